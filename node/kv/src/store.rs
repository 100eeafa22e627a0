//! The single writer, which applies commands in log order.
//!
//! Only one iteration of the member's event loop uses it at a time. It waits for the disk only when
//! a command needs a stored value, for a compare or for `ignore_value`. This module must not know
//! the current time or which member is the leader.

mod authors;
mod credentials;
mod keys;
mod keyspaces;
mod leaps;
mod leases;
mod lineages;
mod moves;
mod provenance;
mod switch;

pub use leaps::{PendingLeap, Raise};

use super::access::{Access, authorize};
use super::alarms::{self, Alarm};
use super::auth::{AuthOp, Row, SessionTime};
use super::authorities::AUTHORITIES_ROW;
use super::authors::Authors;
use super::change::{Change, RangeDeletion};
use super::command::{Applied, Command, Op, OpKind, RequestId, Response};
use super::compactor::Compactor;
use super::digest::Digest;
use super::error::{Error, Fatal};
use super::keyspace::KeyspaceError;
use super::leases::Lease;
use super::membership::Members;
use super::provenance::Made;
use super::quota::check_alarms;
use super::reader::Reader;
use super::rebuild::{self, MEMBERS_ROW};
use super::state::{Shared, Tables};
use super::types::{LeaseId, Revision};
use bytes::Bytes;
use quorate_base::caller::Identity;
use quorate_base::codec::{Codec, DecodeError, encoded};
use quorate_base::env::{Disk, OpenMode};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{Entry, EntryId, LogIndex, Membership, Payload, SnapshotMeta};
use quorate_storage::revision_log::{
    self, AppliedMark, MetaKind, Opened, Options, Record, RevisionLog,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The state machine's single writer, which applies committed Raft entries in log order.
pub struct Store {
    shared: Arc<Shared>,
    log: RevisionLog,
    digest: Digest,
    applied: EntryId,
    membership_index: LogIndex,
    /// The member whose requests get complete responses. If `None`, all requests do.
    origin: Option<u64>,
    lease_changes: Vec<(LeaseId, Option<Lease>)>,
    /// How the command that is being applied records the deletion of a range.
    range_deletion: RangeDeletion,
    max_level: FeatureLevel,
    session_time: SessionTime,
    /// A copy of `State::pending_leap`, so that a command can check it without the lock.
    pending_leap: Option<PendingLeap>,
    /// The first parts of a large command of a switch.
    switch_parts: BTreeMap<u32, Bytes>,
}

/// A store that was read from disk, but is not open yet.
pub struct Examined {
    /// The last applied entry, and the snapshot that the store was installed from.
    pub found: Opened,
    /// The membership at that entry.
    pub members: Members,
    rebuild: rebuild::Rebuild,
    log: revision_log::Examined,
}

impl Store {
    /// Opens the revision log in `dir` and rebuilds the index from it. The state is that of the
    /// last complete batch, and the caller replays the WAL from there.
    pub fn open(disk: Arc<dyn Disk>, dir: &str, options: Options) -> Result<(Self, Opened), Fatal> {
        Self::recover(Self::examine(&disk, dir, options, OpenMode::Existing)?)
    }

    /// Reads the revision log in `dir` like [`Store::open`], but changes nothing.
    pub fn examine(
        disk: &Arc<dyn Disk>,
        dir: &str,
        options: Options,
        mode: OpenMode,
    ) -> Result<Examined, Fatal> {
        let (rebuild, log) = rebuild::Rebuild::read(disk, dir, options, mode)?;
        Ok(Examined {
            found: log.found().clone(),
            members: rebuild.members()?,
            rebuild,
            log,
        })
    }

    /// Opens a store that was examined with [`OpenMode::Existing`].
    pub fn recover(examined: Examined) -> Result<(Self, Opened), Fatal> {
        let mut rebuild = examined.rebuild;
        let (log, opened) = examined.log.open()?;

        let switch_parts = std::mem::take(&mut rebuild.switch.parts);
        let (state, tables) = rebuild.finish(&log.reader())?;
        let store = Self {
            pending_leap: state.pending_leap,
            switch_parts,
            shared: Arc::new(Shared::new(state, log.reader(), tables)),
            log,
            digest: Digest(opened.mark.digest),
            applied: opened.mark.applied,
            membership_index: opened.mark.membership_index,
            origin: None,
            lease_changes: Vec::new(),
            range_deletion: RangeDeletion::Whole,
            max_level: FeatureLevel::LATEST,
            session_time: SessionTime::default(),
        };
        store.check_supported(store.feature_level())?;
        store.compactor().prune_all();
        Ok((store, opened))
    }

    /// Builds complete responses only for requests from `member`. Other commands are still
    /// executed, but no keys or values are collected for them, because no client waits here.
    pub fn answer_only(&mut self, member: u64) {
        self.origin = Some(member);
    }

    /// Limits the supported feature level to `max`. A higher level is fatal, now or when applied.
    pub fn support_up_to(&mut self, max: FeatureLevel) -> Result<(), Fatal> {
        self.max_level = self.max_level.min(max);
        self.check_supported(self.feature_level())
    }

    /// Sets the current time, from which new auth tokens' TTLs count. It is not replicated.
    pub fn set_session_time(&mut self, now: SessionTime) {
        self.session_time = now;
    }

    /// Returns the timestamp of the last change, in milliseconds since 1970.
    pub fn last_change_ms(&self) -> u64 {
        self.shared.state.read().made_ms
    }

    /// Returns the feature level at which the next entry is applied.
    pub fn feature_level(&self) -> FeatureLevel {
        self.shared.members.load().feature_level
    }

    fn check_supported(&self, level: FeatureLevel) -> Result<(), Fatal> {
        let max = self.max_level;
        if level > max {
            return Err(Fatal::UnsupportedLevel { level, max });
        }
        Ok(())
    }

    /// Stops this store, because another one replaces it. Afterward it writes nothing, and is only
    /// queried for members and log positions. Returns its old state, which is slow to drop.
    pub fn retire(&mut self) -> impl Send + use<> {
        let state = self.shared.state.read().without_keys();
        let tables = Tables {
            members: self.members(),
            authors: Authors::default(),
            auth: self.shared.auth.load_full(),
            keyspaces: self.shared.keyspaces.load_full(),
            switch: self.shared.switch.load_full(),
        };
        let rest = Arc::new(Shared::new(state, self.log.reader(), tables));
        self.log.stop();
        std::mem::replace(&mut self.shared, rest)
    }

    /// Returns the term and index of the last applied Raft entry.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// Returns the index of the entry that set the membership in effect at [`Store::applied`].
    pub fn membership_index(&self) -> LogIndex {
        self.membership_index
    }

    /// Returns the digest of all changes so far, which is equal on members at the same entry.
    pub fn digest(&self) -> u64 {
        self.digest.0
    }

    /// Returns the revision of the last compaction of the whole store.
    pub fn compact_revision(&self) -> Revision {
        Revision(self.shared.state.read().compacted)
    }

    /// Returns a handle that other threads can use to read while commands are applied.
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.shared))
    }

    /// Returns the background compactor, which the member must drive. Create only one per store.
    pub fn compactor(&self) -> Compactor {
        Compactor::new(Arc::clone(&self.shared), self.log.compactor())
    }

    /// Returns the underlying revision log, which the member flushes and snapshots.
    pub fn log(&self) -> &RevisionLog {
        &self.log
    }

    /// Returns whether a command needs a stored value that cannot be read now.
    pub fn would_wait(&self, command: &Arc<[u8]>) -> bool {
        super::values::would_wait(&self.shared, command)
    }

    /// Advances the applied position past an entry that has no command.
    pub fn apply_empty(&mut self, entry: EntryId) {
        self.advance(entry);
    }

    /// Applies an entry and discards its response.
    pub fn replay(&mut self, entry: &Entry) -> Result<(), Fatal> {
        match &entry.payload {
            Payload::Empty => self.apply_empty(entry.id),
            Payload::Command(command) => drop(self.apply(entry.id, command)?),
            Payload::Membership {
                membership,
                context,
            } => drop(self.apply_membership(entry.id, membership, context)?),
        }
        Ok(())
    }

    /// Executes a command.
    ///
    /// # Panics
    /// If `entry` is not after the last one applied.
    pub fn apply(
        &mut self,
        entry: EntryId,
        command: &Arc<[u8]>,
    ) -> Result<(RequestId, Applied), Fatal> {
        let command = match Command::decode_shared(command) {
            Ok(command) => command,
            Err(DecodeError::TooMany { .. }) => return self.reject_oversized(entry, command),
            Err(reason) => return Err(unreadable(entry, reason)),
        };
        let before = self.applied;
        self.advance(entry);
        let request = command.request;
        let answer = self.answers(&command);
        self.range_deletion = match request {
            RequestId::CONVERTED => RangeDeletion::KeyByKey,
            _ => RangeDeletion::Whole,
        };
        let shared = Arc::clone(&self.shared);
        let _applying = shared.applying.lock();
        let (revision, result) = match self.execute(&command, answer) {
            Ok((revision, response)) => (revision, Ok(response)),
            Err(Stop::Refused(error)) => (self.revision(), Err(error)),
            Err(Stop::Unreadable(error)) => {
                self.applied = before;
                return Err(Fatal::UnreadableValue(error));
            }
            Err(Stop::Fatal(fatal)) => return Err(fatal),
        };
        self.reset_digest_if_converted(request);
        Ok((
            request,
            Applied {
                kind: command.op.kind(),
                revision: Revision(revision),
                result,
            },
        ))
    }

    /// Rejects a committed command that has too many items. Members check this limit before they
    /// propose, but the log of an older member can hold such a command. No member has ever
    /// executed one, so rejecting it gives the same state everywhere.
    fn reject_oversized(
        &mut self,
        entry: EntryId,
        command: &[u8],
    ) -> Result<(RequestId, Applied), Fatal> {
        let request =
            Command::decode_request_id(command).map_err(|reason| unreadable(entry, reason))?;
        self.advance(entry);
        let applied = Applied {
            kind: OpKind::Txn,
            revision: Revision(self.revision()),
            result: Err(Error::TooManyOps),
        };
        Ok((request, applied))
    }

    /// Executes the context of a Raft membership entry, which may be empty, and mirrors the entry's
    /// membership. It never rejects the change: see [`Members::apply_raft`].
    pub fn apply_membership(
        &mut self,
        entry: EntryId,
        membership: &Membership,
        context: &Arc<[u8]>,
    ) -> Result<Option<(RequestId, Applied)>, Fatal> {
        let command = match context.as_ref() {
            [] => None,
            _ => Some(Command::decode_shared(context).map_err(|reason| unreadable(entry, reason))?),
        };
        self.advance(entry);
        self.membership_index = entry.index;
        let op = match command.as_ref().map(|command| &command.op) {
            Some(Op::Member(op)) => Some(op),
            Some(_) | None => None,
        };
        let mut members = self.members();
        members.apply_raft(membership, op);
        let response = Response::Members(members.list());
        self.save_members(members);
        if let Some(command) = &command {
            self.reset_digest_if_converted(command.request);
        }
        let applied = Applied {
            kind: OpKind::Member,
            revision: Revision(self.revision()),
            result: Ok(response),
        };
        Ok(command.map(|command| (command.request, applied)))
    }

    /// Turns this store into the state of a new cluster that starts with the membership entry
    /// `first`. The old members and their alarms are removed. The result is durable on return.
    pub fn hand_to_new_cluster(
        mut self,
        first: &SnapshotMeta,
        context: &Arc<[u8]>,
        raise: Raise,
        backup_record: &str,
    ) -> Result<(), Fatal> {
        self.shared.members.store(Arc::new(Members {
            backup_record: self.reader().backup_record() + backup_record,
            feature_level: self.feature_level(),
            ..Members::default()
        }));
        self.apply_membership(first.last, &first.membership, context)?;
        for alarm in self.reader().alarms() {
            self.set_alarm(alarm, false);
        }
        self.hand_over_switch();
        self.raise_restored(raise);
        self.end_batch();
        Ok(self.log.flush_all()?)
    }

    /// Ends a batch of applied entries by recording the applied position and digest in the log.
    ///
    /// This does not sync the log. After a crash, the store resumes from the last durable batch.
    pub fn end_batch(&mut self) {
        let index = self.applied.index.0;
        self.shared.batch_end.store(index, Ordering::Release);
        self.log.mark(AppliedMark {
            applied: self.applied,
            membership_index: self.membership_index,
            digest: self.digest.0,
        });
    }

    /// Returns whether a request on this member waits for the command's response.
    fn answers(&self, command: &Command) -> bool {
        self.origin
            .is_none_or(|origin| origin == command.request.member)
    }

    fn reset_digest_if_converted(&mut self, request: RequestId) {
        if request == RequestId::CONVERTED {
            self.digest = Digest::default();
        }
    }

    fn advance(&mut self, entry: EntryId) {
        assert!(
            entry.index > self.applied.index,
            "entry {entry} is applied after {}",
            self.applied
        );
        self.applied = entry;
    }

    fn revision(&self) -> i64 {
        self.shared.state.read().revision
    }

    fn members(&self) -> Members {
        Members::clone(&self.shared.members.load())
    }

    fn record(&mut self, record: &Record<'_>) {
        self.digest.add(record);
        self.log.append(record);
    }

    /// Writes a metadata record, such as a lease or a user. `None` deletes the record.
    fn save_row(&mut self, kind: MetaKind, name: &impl Codec, row: Option<&impl Codec>) {
        let key = encoded(name);
        let bytes = row.map(encoded).unwrap_or_default();
        self.record(&Record::Meta {
            kind,
            key: &key,
            bytes: &bytes,
        });
    }

    fn execute(&mut self, command: &Command, answer: bool) -> Result<(i64, Response), Stop> {
        if self.pending_leap == Some(PendingLeap::AtFirstCommand) {
            self.leap_at_first_command(command);
        }
        self.check_open(&command.op)?;
        let credentials = command.credentials.as_ref();
        let keyspace = match command.caller.identity {
            Identity::Node => None,
            _ => authorize(&self.shared, credentials, Access::of(&command.op))?,
        };
        let keyspace = keyspace.as_ref();
        let level = self.feature_level();
        check_alarms(&self.shared.state.read().alarms, &command.op, level)?;
        self.check_not_moving(&command.op).map_err(Error::from)?;
        match &command.op {
            Op::Noop => Ok((self.revision(), Response::Done)),
            Op::CorrectTime => Ok((self.correct_time(command.stamp_ms), Response::Done)),
            Op::RaiseRevision(revision) => {
                self.raise_revision(*revision, command);
                Ok((self.revision(), Response::Done))
            }
            Op::TrustAuthorities(trusted) => {
                self.trust_authorities(trusted);
                self.save_time(command);
                Ok((self.revision(), Response::Done))
            }
            Op::Alarm { alarm, raised } => {
                let was_raised = self.set_alarm(*alarm, *raised);
                Ok((self.revision(), Response::Alarm { was_raised }))
            }
            Op::Put(put) => self.put(put, command, answer, keyspace),
            Op::DeleteRange(delete) => {
                let made = self.made(command);
                self.delete(delete, made, answer, keyspace)
            }
            Op::Txn(txn) => self.txn(txn, command, answer, keyspace),
            Op::Compact(compact) => {
                let made = self.made(command);
                self.compact(*compact, made)
            }
            Op::Auth(op) => {
                self.change_auth(op)?;
                self.save_time(command);
                Ok((self.revision(), Response::Done))
            }
            Op::Login(login) => {
                let mut sessions = self.shared.sessions.lock();
                sessions.add(login.clone(), command.stamp_ms, self.session_time);
                Ok((self.revision(), Response::LoggedIn(self.applied.index.0)))
            }
            Op::Lease(op) => {
                let response = self.execute_lease(op, command, keyspace.map(Arc::as_ref))?;
                Ok((self.revision(), response))
            }
            Op::Keyspace(op) => {
                let response = self.execute_keyspace(op, command)?;
                self.save_time(command);
                Ok((self.revision(), response))
            }
            Op::Switch(op) => {
                self.execute_switch(op, command)?;
                Ok((self.revision(), Response::Done))
            }
            Op::Member(_) | Op::RaiseFeatureLevel(_) | Op::BackupRecord(_) => {
                let response = self.change_members(&command.op)?;
                Ok((self.revision(), response))
            }
        }
    }

    /// Applies a command that changes [`Members`].
    fn change_members(&mut self, op: &Op) -> Result<Response, Stop> {
        let mut members = self.members();
        let mut response = Response::Done;
        match op {
            Op::Member(op) => {
                members.apply(op)?;
                response = Response::Members(members.list());
            }
            Op::RaiseFeatureLevel(level) => {
                self.check_supported(*level)?;
                members.feature_level = members.feature_level.max(*level);
            }
            Op::BackupRecord(record) => members.backup_record.clone_from(record),
            _ => unreachable!("{op:?} does not change the membership row"),
        }
        self.save_members(members);
        Ok(response)
    }

    fn change(&mut self, made: Made) -> Change<'_> {
        Change::begin(
            &self.shared,
            &mut self.log,
            &mut self.digest,
            made,
            self.range_deletion,
        )
    }

    fn trust_authorities(&mut self, trusted: &[String]) {
        let cluster = self.shared.members.load().cluster.uuid;
        let authorities = self.reader().authorities().after(cluster, trusted);
        self.record(&Record::Meta {
            kind: MetaKind::Cluster,
            key: AUTHORITIES_ROW,
            bytes: &encoded(&authorities),
        });
        self.shared.state.write().authorities = Arc::new(authorities);
    }

    fn set_alarm(&mut self, alarm: Alarm, raised: bool) -> bool {
        let was_raised = alarms::set(&mut self.shared.state.write().alarms, alarm, raised);
        if raised != was_raised {
            self.save_row(MetaKind::Alarm, &alarm, raised.then_some(&true));
        }
        was_raised
    }

    fn change_auth(&mut self, op: &AuthOp) -> Result<(), Error> {
        if *op == AuthOp::Disable && self.shared.keyspaces.load().all().len() > 0 {
            return Err(KeyspaceError::AuthRequired.into());
        }
        let (auth, rows) = self.shared.auth.load().changed(op, self.feature_level())?;
        for row in rows.iter().chain([&Row::Status]) {
            match row {
                Row::Status => self.save_row(MetaKind::Auth, row, Some(&auth.status)),
                Row::User(name) => self.save_row(MetaKind::Auth, row, auth.user(name).ok()),
                Row::Role(name) => self.save_row(MetaKind::Auth, row, auth.roles.get(name)),
            }
        }
        self.shared.auth.store(Arc::new(auth));
        if let AuthOp::AddUser { user, .. } = op {
            self.lift_tombstone(user);
        }
        Ok(())
    }

    fn save_members(&mut self, members: Members) {
        for alarm in self.reader().alarms() {
            if members.removed.contains(&alarm.member) {
                self.set_alarm(alarm, false);
            }
        }
        let bytes = members.encode();
        let record = Record::Meta {
            kind: MetaKind::Membership,
            key: MEMBERS_ROW,
            bytes: &bytes,
        };
        self.record(&record);
        self.shared.members.store(Arc::new(members));
    }
}

fn unreadable(entry: EntryId, reason: DecodeError) -> Fatal {
    Fatal::UnreadableCommand {
        index: entry.index.0,
        reason,
    }
}

enum Stop {
    /// The command was rejected, identically on every member.
    Refused(Error),
    /// A value could not be read, before the command had changed anything.
    Unreadable(revision_log::Error),
    Fatal(Fatal),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<Fatal> for Stop {
    fn from(fatal: Fatal) -> Self {
        Self::Fatal(fatal)
    }
}
