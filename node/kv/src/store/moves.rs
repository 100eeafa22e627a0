//! Applies the steps of a keyspace's move, in the source and in the target.

use super::Store;
use super::leases::PAUSED_MS;
use crate::access::Access;
use crate::command::{Command, Op};
use crate::error::Error;
use crate::keyspace::{Entry, Keyspace, KeyspaceError, Keyspaces, MoveStep, Page, Stage};
use crate::leases::{Lease, LeaseOp};
use crate::types::{LeaseId, REVISION_MAX, Revision};
use bytes::Bytes;
use quorate_raft::mark;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Store {
    /// Rejects a write to a keyspace that is not active, even from root. It would be lost.
    pub(super) fn check_not_moving(&self, op: &Op) -> Result<(), KeyspaceError> {
        let table = self.shared.keyspaces.load();
        let changes = |keyspace: &&Arc<Keyspace>| match op {
            Op::Lease(LeaseOp::Revoke(id)) => self.lease(*id, Some(keyspace)).is_ok(),
            _ => {
                let keys = keyspace.keys();
                !Access::of(op).all_ranges(&mut |range, writes| !(writes && range.overlaps(&keys)))
            }
        };
        match table.moving().find(changes) {
            Some(keyspace) => Err(KeyspaceError::InMove(Arc::clone(&keyspace.name))),
            None => Ok(()),
        }
    }

    /// Returns the keyspace after the step, or before it was discarded.
    pub(super) fn step_move(
        &mut self,
        table: &Keyspaces,
        (name, expected): (&Arc<str>, u64),
        move_id: u64,
        step: &MoveStep,
        command: &Command,
    ) -> Result<Arc<Keyspace>, Error> {
        let generation = table.generation + 1;
        let mut keyspace = match (step, expected) {
            (MoveStep::Prepare { progress, .. }, 0) => Keyspace {
                stage: Stage::Filling {
                    progress: progress.clone(),
                },
                arrived_by: move_id,
                ..self.new_keyspace(table, name, generation)?
            },
            _ => Keyspace::clone(table.expect(name, expected)?),
        };
        self.check_step(&keyspace, move_id, step)?;
        keyspace.generation = generation;
        match step {
            MoveStep::Prepare { revision, progress } => {
                mark!("keyspace: a move starts again", expected != 0);
                self.empty_keyspace(&keyspace, command);
                keyspace.created = self.leap(&keyspace.prefix(), *revision, command);
                keyspace.stage = Stage::Filling {
                    progress: progress.clone(),
                };
            }
            MoveStep::Import { page, progress } => {
                self.import(&keyspace, page, command)?;
                keyspace.stage = Stage::Filling {
                    progress: progress.clone(),
                };
            }
            MoveStep::Freeze => keyspace.stage = Stage::Frozen { move_id },
            MoveStep::Seal { endpoints, .. } => {
                let endpoints = endpoints.clone();
                (keyspace.stage, keyspace.generation) =
                    (Stage::Moved { move_id, endpoints }, expected);
            }
            MoveStep::Thaw => self.resume(&mut keyspace),
            MoveStep::Activate => {
                // A backup holds the activation once it holds this revision.
                keyspace.created = self.leap(&keyspace.prefix(), Revision(0), command);
                keyspace.compacted = keyspace.created;
                self.resume(&mut keyspace);
            }
            MoveStep::Discard => {
                self.remove_keyspace(&keyspace, command);
                return Ok(Arc::new(keyspace));
            }
        }
        let keyspace = Arc::new(keyspace);
        self.save_keyspace(name, Some(Arc::clone(&keyspace)));
        Ok(keyspace)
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
        let is_expected = match step {
            MoveStep::Prepare { revision, .. } if revision.0 > REVISION_MAX || id == 0 => {
                return Err(KeyspaceError::InvalidStep);
            }
            MoveStep::Prepare { .. }
            | MoveStep::Import { .. }
            | MoveStep::Activate
            | MoveStep::Discard => is_target,
            MoveStep::Freeze => keyspace.stage == Stage::Active,
            MoveStep::Thaw => is_frozen,
            MoveStep::Seal { below, .. } => is_frozen && self.revision() < below.0,
        };
        let changed = || KeyspaceError::Changed(Arc::clone(&keyspace.name));
        is_expected.then_some(()).ok_or_else(changed)
    }

    /// Raises the store's revision to at least `revision`, and returns the new one. A revision is
    /// only durable as a record, so this writes and deletes `key`. A move uses the prefix itself,
    /// which no client of the keyspace can see.
    pub(super) fn leap(&mut self, key: &Bytes, revision: Revision, command: &Command) -> Revision {
        let (made, first) = (self.made(command), revision.0.max(self.revision() + 1));
        for version in [1, 0] {
            let mut change = self.change(made);
            change.leap_to(first);
            change.import(&Entry {
                key: key.clone(),
                created: Revision(first),
                version,
                ..Entry::default()
            });
            change.publish();
        }
        Revision(self.revision())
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

    fn import(&mut self, keyspace: &Keyspace, page: &Page, command: &Command) -> Result<(), Error> {
        let listed = BTreeSet::from_iter(page.leases.iter().map(|(id, _)| *id));
        self.check_page(keyspace, page, &listed)?;
        for &(id, ttl) in &page.leases {
            if !self.lease(id, None).is_ok_and(|it| it.ttl == ttl) {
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
        page.entries.iter().for_each(|entry| change.import(entry));
        change.publish();
        let Some((first, last)) = page.lease_span else {
            return Ok(());
        };
        let state = self.shared.state.read();
        let ids = state
            .leases
            .owned_from(keyspace.id, first)
            .take_while(|id| *id <= last);
        // A lease that has ended since this round's revision stays until its keys are deleted.
        let has_ended =
            |id: &LeaseId| !listed.contains(id) && state.leases.keys(*id).next().is_none();
        let ended = Vec::from_iter(ids.filter(has_ended));
        drop(state);
        ended.into_iter().for_each(|id| self.save_lease(id, None));
        Ok(())
    }

    fn check_page(
        &self,
        keyspace: &Keyspace,
        page: &Page,
        listed: &BTreeSet<LeaseId>,
    ) -> Result<(), KeyspaceError> {
        let is_valid = |entry: &Entry| {
            keyspace.strip(&entry.key).is_some()
                && (entry.lease.0 == 0 || listed.contains(&entry.lease))
                && (0..REVISION_MAX).contains(&entry.version)
                && (entry.version == 0 || (1..=self.revision()).contains(&entry.created.0))
        };
        let is_ordered = page.entries.is_sorted_by(|a, b| a.key < b.key);
        if !is_ordered || !page.entries.iter().all(is_valid) || listed.contains(&LeaseId(0)) {
            return Err(KeyspaceError::InvalidStep);
        }
        let is_taken = |id: &&LeaseId| {
            self.lease(**id, None)
                .is_ok_and(|it| it.owner != keyspace.id)
        };
        listed
            .iter()
            .find(is_taken)
            .map_or(Ok(()), |id| Err(KeyspaceError::LeaseTaken(*id)))
    }
}
