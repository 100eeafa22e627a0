//! Applies the steps of a keyspace's move, in the source and in the target.

use super::Store;
use super::leases::PAUSED_MS;
use crate::access::Access;
use crate::command::{Command, Op};
use crate::error::Error;
use crate::keyspace::{Entry, Keyspace, KeyspaceError, Keyspaces, MoveStep, Page, Stage};
use crate::leases::{Lease, LeaseOp};
use crate::provenance::Made;
use crate::types::{LeaseId, REVISION_MAX, Revision};
use bytes::Bytes;
use quorate_raft::mark;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The longest description of a restore.
const REQUEST_BYTES_MAX: usize = 1024;

impl Store {
    /// Rejects even root's writes to a keyspace that a move has made inactive. They would be lost.
    pub(super) fn check_not_moving(&self, op: &Op) -> Result<(), KeyspaceError> {
        let table = self.shared.keyspaces.load();
        let mut changed = None;
        match op {
            _ if table.moving().len() == 0 => {}
            Op::Lease(LeaseOp::Revoke(id)) => {
                let lease = self.lease(*id, None).ok();
                changed = lease.and_then(|it| table.moving_with_id(it.owner));
            }
            _ => {
                Access::of(op).all_ranges(&mut |range, writes| {
                    changed = writes.then(|| table.moving_in(range)).flatten();
                    changed.is_none()
                });
            }
        }
        match changed {
            Some(keyspace) => Err(KeyspaceError::InMove(Arc::clone(&keyspace.name))),
            None => Ok(()),
        }
    }

    /// Applies one step of a move. Returns the keyspace after it, or its last state if discarded.
    pub(super) fn step_move(
        &mut self,
        table: &Keyspaces,
        name: &Arc<str>,
        expected: u64,
        move_id: u64,
        step: &MoveStep,
        command: &Command,
    ) -> Result<Arc<Keyspace>, Error> {
        let generation = table.generation + 1;
        let mut keyspace = match (step, expected) {
            (MoveStep::Prepare { .. } | MoveStep::PrepareExact { .. }, 0) => Keyspace {
                stage: filling(&Bytes::new()),
                arrived_by: move_id,
                ..self.new_keyspace(table, name, generation)?
            },
            _ => Keyspace::clone(table.expect(name, expected)?),
        };
        self.check_step(&keyspace, move_id, step)?;
        if matches!(step, MoveStep::Import { .. } | MoveStep::ImportExact { .. }) {
            // The feature level may have risen, or a user been added, since the clients were set.
            self.check_unbound_clients(table, &keyspace, &keyspace.settings.clients)?;
        }
        keyspace.generation = generation;
        match step {
            MoveStep::Prepare { revision, progress } => {
                mark!("keyspace: a move starts again", expected != 0);
                self.empty_keyspace(&mut keyspace, command);
                keyspace.created = self.leap(&keyspace.prefix(), *revision, command);
                keyspace.stage = filling(progress);
            }
            MoveStep::PrepareExact { identity, progress } => {
                mark!("keyspace: a move starts again", expected != 0);
                self.empty_keyspace(&mut keyspace, command);
                self.save_identity(&mut keyspace, Some(*identity));
                keyspace.stage = filling(progress);
            }
            MoveStep::Import { page, progress } => {
                self.import(&mut keyspace, page, None, command)?;
                keyspace.stage = filling(progress);
            }
            MoveStep::ImportExact {
                page,
                modified,
                progress,
            } => {
                self.import(&mut keyspace, page, Some(modified), command)?;
                keyspace.stage = filling(progress);
            }
            MoveStep::Bind {
                credentials,
                adopted,
            } => self.bind_clients(table, &mut keyspace, credentials, adopted)?,
            MoveStep::Restore(restoring) => self.save_restoring(&mut keyspace, restoring.clone()),
            MoveStep::Freeze => keyspace.stage = Stage::Frozen { move_id },
            MoveStep::Seal { endpoints, .. } => {
                let endpoints = endpoints.clone();
                keyspace.stage = Stage::Moved { move_id, endpoints };
                keyspace.generation = expected;
            }
            MoveStep::Thaw => self.resume(&mut keyspace),
            MoveStep::Activate => self.activate(&mut keyspace, Revision(0), command)?,
            MoveStep::Serve { above } => self.activate(&mut keyspace, *above, command)?,
            MoveStep::Discard => {
                self.remove_keyspace(&keyspace, command);
                return Ok(Arc::new(keyspace));
            }
        }
        let keyspace = Arc::new(keyspace);
        self.save_keyspace(name, Some(Arc::clone(&keyspace)));
        Ok(keyspace)
    }

    fn activate(
        &mut self,
        keyspace: &mut Keyspace,
        above: Revision,
        command: &Command,
    ) -> Result<(), Error> {
        self.install_credentials(keyspace)?;
        if matches!(keyspace.stage, Stage::Moved { .. }) {
            // Store the keyspace's identity first: a derived one depends on `created`, set below.
            let identity = keyspace.identity(self.shared.members.load().cluster.id);
            self.save_identity(keyspace, Some(identity));
        }
        // Activate at a new revision, so that a backup with this revision has the active keyspace.
        keyspace.created = self.leap(&keyspace.prefix(), above, command);
        keyspace.compacted = keyspace.created;
        self.resume(keyspace);
        Ok(())
    }

    fn check_step(
        &self,
        keyspace: &Keyspace,
        id: u64,
        step: &MoveStep,
    ) -> Result<(), KeyspaceError> {
        let is_target =
            matches!(keyspace.stage, Stage::Filling { .. }) && keyspace.arrived_by == id;
        let is_frozen = keyspace.stage == Stage::Frozen { move_id: id };
        let is_exact = keyspace.lineage.identity.is_some();
        let is_valid = match step {
            MoveStep::Prepare { revision, .. } => revision.0 <= REVISION_MAX && id != 0,
            MoveStep::PrepareExact { .. } => id != 0,
            MoveStep::Import { .. } | MoveStep::Activate => !(is_target && is_exact),
            MoveStep::ImportExact { .. } => is_exact || !is_target,
            MoveStep::Serve { above } => above.0 <= REVISION_MAX,
            MoveStep::Restore(Some(restoring)) => restoring.request.len() <= REQUEST_BYTES_MAX,
            MoveStep::Freeze if keyspace.lineage.restoring.is_some() => {
                return Err(KeyspaceError::Restoring(Arc::clone(&keyspace.name)));
            }
            MoveStep::Bind { .. }
            | MoveStep::Restore(None)
            | MoveStep::Freeze
            | MoveStep::Thaw
            | MoveStep::Seal { .. }
            | MoveStep::Discard => true,
        };
        if !is_valid {
            return Err(KeyspaceError::InvalidStep);
        }
        let is_expected = match step {
            MoveStep::Prepare { .. }
            | MoveStep::PrepareExact { .. }
            | MoveStep::Import { .. }
            | MoveStep::ImportExact { .. }
            | MoveStep::Bind { .. }
            | MoveStep::Activate
            | MoveStep::Discard => is_target,
            MoveStep::Serve { .. } => {
                is_target || matches!(keyspace.stage, Stage::Moved { move_id, .. } if move_id == id)
            }
            MoveStep::Freeze | MoveStep::Restore(_) => keyspace.stage == Stage::Active,
            MoveStep::Thaw => is_frozen,
            MoveStep::Seal { below, .. } => is_frozen && self.revision() < below.0,
        };
        let changed = || KeyspaceError::Changed(Arc::clone(&keyspace.name));
        is_expected.then_some(()).ok_or_else(changed)
    }

    /// Makes a keyspace active, and gives each of its leases its whole TTL.
    fn resume(&mut self, keyspace: &mut Keyspace) {
        keyspace.stage = Stage::Active;
        let ids = Vec::from_iter(self.shared.state.read().leases.owned(keyspace.id));
        for id in ids {
            if let Ok(lease) = self.lease(id, None) {
                self.write_lease(id, lease, None);
            }
        }
    }

    /// Writes a page of copied keys and leases. `modified` has the mod revisions to keep, if any.
    fn import(
        &mut self,
        keyspace: &mut Keyspace,
        page: &Page,
        modified: Option<&[Revision]>,
        command: &Command,
    ) -> Result<(), Error> {
        let listed = BTreeSet::from_iter(page.leases.iter().map(|(id, _)| *id));
        self.check_page(keyspace, page, modified, &listed)?;
        for &(id, ttl) in &page.leases {
            if !self.lease(id, None).is_ok_and(|lease| lease.ttl == ttl) {
                let lease = Lease {
                    ttl,
                    remaining_ms: Some(PAUSED_MS),
                    written: self.applied.index,
                    owner: keyspace.id,
                };
                self.save_lease(id, Some(lease));
            }
        }
        let made = self.made(command);
        let mut change = self.change(made);
        let together = page
            .entries
            .iter()
            .filter(|it| modified.is_none() || it.version == 0);
        together.for_each(|entry| change.import(entry));
        change.publish();
        self.import_exactly(
            keyspace,
            page.entries.iter().zip(modified.unwrap_or_default()),
            made,
        );
        let Some((first, last)) = page.lease_span else {
            return Ok(());
        };
        let state = self.shared.state.read();
        let ids = state
            .leases
            .owned_from(keyspace.id, first)
            .take_while(|id| *id <= last);
        // A lease that ended in the source cluster stays here until a later page deletes its keys.
        let has_ended =
            |id: &LeaseId| !listed.contains(id) && state.leases.keys(*id).next().is_none();
        let ended = Vec::from_iter(ids.filter(has_ended));
        drop(state);
        ended.into_iter().for_each(|id| self.save_lease(id, None));
        Ok(())
    }

    /// Stores each key at a separate revision, which is not below its original mod revision.
    fn import_exactly<'a>(
        &mut self,
        keyspace: &mut Keyspace,
        entries: impl Iterator<Item = (&'a Entry, &'a Revision)>,
        made: Made,
    ) {
        let (entries, modified): (Vec<&Entry>, Vec<Revision>) =
            entries.filter(|(entry, _)| entry.version > 0).unzip();
        let Some(highest) = modified.iter().max() else {
            return;
        };
        let first = highest.0.max(self.revision() + 1);
        for entry in entries {
            let mut change = self.change(made);
            change.leap_to(first);
            change.import(entry);
            change.publish();
        }
        self.save_origins(keyspace, Revision(first), modified);
    }

    fn check_page(
        &self,
        keyspace: &Keyspace,
        page: &Page,
        modified: Option<&[Revision]>,
        listed: &BTreeSet<LeaseId>,
    ) -> Result<(), KeyspaceError> {
        let is_valid = |(at, entry): (usize, &Entry)| {
            let newest = modified.map_or(Some(self.revision()), |all| Some(all.get(at)?.0));
            let newest = newest
                .filter(|it| modified.is_none() || *it <= REVISION_MAX)
                .unwrap_or(0);
            keyspace.strip(&entry.key).is_some()
                && (entry.lease.0 == 0 || listed.contains(&entry.lease))
                && (0..REVISION_MAX).contains(&entry.version)
                && (entry.version == 0 || (1..=newest).contains(&entry.created.0))
        };
        let is_ordered = page.entries.is_sorted_by(|a, b| a.key < b.key);
        if !is_ordered
            || !page.entries.iter().enumerate().all(is_valid)
            || listed.contains(&LeaseId(0))
        {
            return Err(KeyspaceError::InvalidStep);
        }
        let is_taken = |id: &&LeaseId| {
            self.lease(**id, None)
                .is_ok_and(|lease| lease.owner != keyspace.id)
        };
        listed
            .iter()
            .find(is_taken)
            .map_or(Ok(()), |id| Err(KeyspaceError::LeaseTaken(*id)))
    }
}

fn filling(progress: &Bytes) -> Stage {
    Stage::Filling {
        progress: progress.clone(),
    }
}
