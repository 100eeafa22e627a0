//! Applies the commands of a live switch, and rejects all other changes while etcd has the truth.

use super::{Stop, Store};
use crate::auth::{Auth, Row};
use crate::command::{Command, Compact, Op};
use crate::error::Error;
use crate::keyspace::Entry;
use crate::leases::Lease;
use crate::switch::{
    AccessRules, SWITCH_ROW, Stage, Step, Switch, SwitchError, SwitchOp, Takeover,
};
use crate::types::{Interval, KeyValue, LeaseId, Revision};
use bytes::Bytes;
use quorate_base::checksum::crc32c;
use quorate_base::codec::{Reader, encoded};
use quorate_raft::mark;
use quorate_storage::revision_log::{MetaKind, Record};
use std::sync::Arc;

/// The TTL, in seconds, of a lease that a restored mirror knows only from its keys.
const UNKNOWN_TTL: u64 = 3600;

impl Store {
    /// Rejects a change of keys, leases or users, including an expiry, unless the store is open.
    pub(super) fn check_open(&self, op: &Op) -> Result<(), Error> {
        match op {
            Op::Noop
            | Op::Switch(_)
            | Op::Member(_)
            | Op::Alarm { .. }
            | Op::CorrectTime
            | Op::BackupRecord(_)
            | Op::TrustAuthorities(_)
            | Op::RaiseFeatureLevel(_) => Ok(()),
            _ if self.shared.is_open() => Ok(()),
            _ => Err(SwitchError::Closed.into()),
        }
    }

    pub(super) fn execute_switch(&mut self, op: &SwitchOp, command: &Command) -> Result<(), Stop> {
        let switch = self
            .shared
            .switch
            .load_full()
            .ok_or(SwitchError::Outdated)?;
        match op {
            SwitchOp::Step { attempt, .. } if *attempt != switch.attempt => outdated(),
            SwitchOp::Step { step, .. } => self.step_switch(&switch, step),
            SwitchOp::Part {
                index,
                bytes,
                checksum,
            } => match self.stage_part(*index, bytes, *checksum)? {
                Some(whole) => self.execute_switch(&whole, command),
                None => Ok(()),
            },
            _ if !switch.stage.mirrors() || switch.divergence.is_some() => outdated(),
            SwitchOp::Mirror { after, .. } | SwitchOp::Repair { after, .. }
                if after.0 != self.revision() =>
            {
                outdated()
            }
            SwitchOp::Mirror { changes, .. } => self.copy_revisions(changes, 1, command),
            SwitchOp::Repair { changes, end, .. } => {
                self.copy_revisions(changes, i64::MAX, command)?;
                // An etcd that was restored with a bump looks like a gap too.
                self.step_switch(&switch, &Step::Verified(Revision(0)))?;
                end.map_or(Ok(()), |end| self.end_repair(end, command))
            }
            SwitchOp::Compact(revision) => self.compact_copy(*revision, command),
            SwitchOp::Access(rules) => {
                self.replace_access(rules);
                Ok(())
            }
        }
    }

    fn step_switch(&mut self, switch: &Switch, step: &Step) -> Result<(), Stop> {
        let next = switch.after(step, &self.shared.members.load())?;
        match step {
            Step::Activate(takeover) => self.take_over(takeover)?,
            Step::Drain(_) | Step::Leave if self.shared.keyspaces.load().all().len() > 0 => {
                return Err(SwitchError::HasKeyspaces.into());
            }
            // The holders of leases could not renew them while they waited.
            Step::Abort(_) if next.stage == Stage::Active => {
                for (id, lease) in self.reader().leases() {
                    self.write_lease(id, lease, None);
                }
            }
            _ => {}
        }
        self.save_switch(Some(next));
        Ok(())
    }

    /// Checks that the copy is complete, and starts etcd's leases with their full TTL.
    fn take_over(&mut self, takeover: &Takeover) -> Result<(), Stop> {
        let auth = self.shared.auth.load().status;
        if takeover.revision.0 != self.revision() {
            return outdated();
        }
        if takeover.auth != (auth.enabled, auth.revision) {
            return Err(SwitchError::AuthChanged.into());
        }
        let used = self.shared.state.read().leases.used();
        if let Some(id) = used.iter().find(|id| !takeover.leases.contains_key(id)) {
            return Err(SwitchError::MissingLease(*id).into());
        }
        for id in self.reader().visible_lease_ids() {
            self.save_lease(id, None);
        }
        for (id, ttl) in &takeover.leases {
            self.start_lease(*id, *ttl);
        }
        self.take_parts();
        Ok(())
    }

    fn start_lease(&mut self, id: LeaseId, ttl: u64) {
        let lease = Lease {
            ttl,
            remaining_ms: None,
            written: self.applied.index,
            owner: 0,
        };
        self.save_lease(id, Some(lease));
    }

    /// Writes whole revisions. Each may be at most `distance_max` above the one before it.
    fn copy_revisions(
        &mut self,
        changes: &[KeyValue],
        distance_max: i64,
        command: &Command,
    ) -> Result<(), Stop> {
        let made = self.made(command);
        for events in changes.chunk_by(|one, next| one.mod_revision == next.mod_revision) {
            let revision = events[0].mod_revision;
            let distance = revision.0.saturating_sub(self.revision());
            if !(1..=distance_max).contains(&distance) {
                return Err(SwitchError::Differs(revision).into());
            }
            let mut change = self.change(made);
            change.leap_to(revision.0);
            let mut fits = true;
            for event in events {
                fits &= event.version > 0 || change.count(&Interval::Key(event.key.clone())) > 0;
                change.import(&Entry {
                    key: event.key.clone(),
                    value: event.value.clone(),
                    created: event.create_revision,
                    version: event.version,
                    lease: event.lease,
                });
            }
            change.publish();
            if !fits {
                return Err(SwitchError::Differs(revision).into());
            }
        }
        Ok(())
    }

    /// Compacts at `end`. That also makes the revision durable if no change of it remains.
    fn end_repair(&mut self, end: Revision, command: &Command) -> Result<(), Stop> {
        mark!("switch: a gap is repaired");
        if self.revision() < end.0 {
            let mut state = self.shared.state.write();
            state.revision = end.0;
            state.timeline.note(end.0, command.stamp_ms);
        }
        self.compact_copy(end, command)
    }

    fn compact_copy(&mut self, revision: Revision, command: &Command) -> Result<(), Stop> {
        let compact = Compact {
            revision,
            physical: false,
        };
        let made = self.made(command);
        self.compact(compact, made).map(drop)
    }

    fn replace_access(&mut self, rules: &AccessRules) {
        let old = self.shared.auth.load_full();
        let users = old.user_names().into_iter().map(Row::User);
        for row in users.chain(old.roles.keys().cloned().map(Row::Role)) {
            self.save_row(MetaKind::Auth, &row, None::<&bool>);
        }
        let mut auth = Auth::default();
        auth.status = rules.status;
        self.save_row(MetaKind::Auth, &Row::Status, Some(&rules.status));
        for (name, user) in &rules.users {
            let row = auth.set_user(name, Some(Arc::new(user.clone())));
            self.save_row(MetaKind::Auth, &row, Some(user));
        }
        for (name, role) in &rules.roles {
            let row = auth.set_role(name, Some(role.clone()));
            self.save_row(MetaKind::Auth, &row, Some(role));
        }
        self.shared.auth.store(Arc::new(auth));
    }

    /// Stores a part, or returns the entire command with its last part.
    fn stage_part(
        &mut self,
        index: u32,
        bytes: &Bytes,
        checksum: Option<u32>,
    ) -> Result<Option<SwitchOp>, Stop> {
        if index == 0 {
            self.take_parts();
        }
        if index as usize != self.switch_parts.len() || bytes.is_empty() {
            return outdated();
        }
        let Some(checksum) = checksum else {
            self.save_switch_row(&encoded(&index), bytes);
            self.switch_parts.insert(index, bytes.clone());
            return Ok(None);
        };
        let mut parts = self.take_parts();
        parts.push(bytes.clone());
        let whole = Bytes::from(parts.concat());
        // A former leader's parts can be mixed with the present one's.
        if crc32c(&whole) != checksum {
            return outdated();
        }
        match Reader::sharing(&whole, whole.len()).read_all() {
            Ok(SwitchOp::Part { .. }) | Err(_) => outdated(),
            Ok(op) => Ok(Some(op)),
        }
    }

    fn take_parts(&mut self) -> Vec<Bytes> {
        let parts = std::mem::take(&mut self.switch_parts);
        for index in parts.keys() {
            self.save_switch_row(&encoded(index), &[]);
        }
        parts.into_values().collect()
    }

    /// Starts to mirror in a new cluster that was seeded. Restored data leaves its switch behind.
    pub(super) fn hand_over_switch(&mut self) {
        let Some(switch) = self.shared.switch.load_full() else {
            return;
        };
        if switch.stage == Stage::Seeded {
            return self.save_switch(Some(Switch {
                stage: Stage::Mirroring,
                ..Switch::clone(&switch)
            }));
        }
        let used = self.shared.state.read().leases.used();
        for id in used {
            if self.lease(id, None).is_err() {
                self.start_lease(id, UNKNOWN_TTL);
            }
        }
        self.take_parts();
        self.save_switch(None);
    }

    fn save_switch(&mut self, switch: Option<Switch>) {
        let bytes = switch.as_ref().map(Switch::encode).unwrap_or_default();
        self.save_switch_row(&[], &bytes);
        self.shared.switch.store(switch.map(Arc::new));
    }

    fn save_switch_row(&mut self, suffix: &[u8], bytes: &[u8]) {
        self.record(&Record::Meta {
            kind: MetaKind::Cluster,
            key: &[SWITCH_ROW, suffix].concat(),
            bytes,
        });
    }
}

fn outdated<T>() -> Result<T, Stop> {
    Err(SwitchError::Outdated.into())
}

impl From<SwitchError> for Stop {
    fn from(error: SwitchError) -> Self {
        Self::Refused(error.into())
    }
}
