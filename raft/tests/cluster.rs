//! An in-memory cluster of real nodes, with a network and disks that the test controls.
//!
//! Scripts, random runs and the search drive it, and `checker.rs` checks every step.

use crate::checker::Checker;
use crate::member::{Disk, Member, Write};
use crate::shared::{Shared, fingerprint};
use quorate_raft::{
    Change, ChangeError, Config, Entry, EntryId, Envelope, InstallOutcome, LoadWanted, LogIndex,
    MemberId, Node, Notice, Output, Persist, PersistId, ProposeError, ReadError, ReadFloor, ReadId,
    Restored, SnapshotMeta, SnapshotWanted, Term, TransferError,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// An event that a script prints.
#[derive(Clone, Debug)]
pub enum Event {
    Notice(MemberId, Notice),
    Read(MemberId, ReadFloor),
    Applied(MemberId, Vec<Entry>),
    SnapshotWanted(MemberId, SnapshotWanted),
    Loaded(MemberId, MemberId, Vec<Entry>),
    Written(MemberId, Persist),
}

#[derive(Clone, Default)]
pub struct Cluster {
    pub members: BTreeMap<MemberId, Shared<Member>>,
    /// Messages in flight, oldest first.
    pub network: VecDeque<Envelope>,
    /// Directed links that drop all messages.
    pub cut: BTreeSet<(MemberId, MemberId)>,
    pub wanted: Vec<(MemberId, SnapshotWanted)>,
    /// The reads from disk that members have requested.
    loads: VecDeque<(MemberId, LoadWanted)>,
    pub events: Vec<Event>,
    pub checker: Checker,
    /// Whether `settle` leaves it to the test to send snapshots.
    pub snapshots_held: bool,
    /// Print every event and message as it happens.
    pub trace: bool,
    next_read: u64,
}

impl Cluster {
    /// Returns a hash of everything that can affect later steps and checks, except for the network.
    pub fn fingerprint(&self) -> u128 {
        let Self {
            members,
            network: _,
            cut,
            wanted,
            loads,
            events: _,
            checker,
            snapshots_held,
            trace: _,
            next_read,
        } = self;
        fingerprint(&(
            members,
            cut,
            wanted,
            loads,
            checker,
            snapshots_held,
            next_read,
        ))
    }

    pub fn add(&mut self, config: Config, base: SnapshotMeta) {
        let disk = Disk {
            base,
            ..Disk::default()
        };
        let id = config.id;
        let member = Member {
            config,
            node: None,
            written: disk.clone(),
            disk,
            writes: VecDeque::new(),
            deferred: Vec::new(),
            disk_held: false,
            damaged: None,
            repair: None,
            image: None,
            applied: BTreeMap::new(),
        };
        assert!(
            self.members.insert(id, Shared::new(member)).is_none(),
            "member {id} exists"
        );
        self.restart(id);
    }

    pub fn member(&self, id: MemberId) -> &Member {
        self.members
            .get(&id)
            .unwrap_or_else(|| panic!("no member {id}"))
    }

    pub fn member_mut(&mut self, id: MemberId) -> &mut Member {
        self.members
            .get_mut(&id)
            .unwrap_or_else(|| panic!("no member {id}"))
    }

    pub fn node(&self, id: MemberId) -> &Node {
        self.member(id)
            .node
            .as_ref()
            .unwrap_or_else(|| panic!("member {id} is down"))
    }

    pub fn is_up(&self, id: MemberId) -> bool {
        self.member(id).node.is_some()
    }

    pub fn up(&self) -> Vec<MemberId> {
        self.members
            .iter()
            .filter(|(_, m)| m.node.is_some())
            .map(|(id, _)| *id)
            .collect()
    }

    pub fn repaired(&mut self, id: MemberId) {
        self.member_mut(id).damaged = None;
        self.member_mut(id).repair = None;
        self.with(id, |node, out| node.repaired(out));
    }

    pub fn start(&mut self, id: MemberId, applied: LogIndex) -> Result<(), String> {
        let member = self.member_mut(id);
        let restored = Restored {
            hard_state: member.disk.hard_state,
            snapshot: member.disk.base.clone(),
            entries: member.disk.entries.clone(),
            commit: applied,
            applied,
            repair: member.repair.clone(),
        };
        let node = Node::new(member.config.clone(), restored).map_err(|e| e.to_string())?;
        member.written = member.disk.clone();
        member.applied.retain(|index, _| *index <= applied);
        member.node = Some(node);
        self.checker.started(id, &self.members);
        Ok(())
    }

    pub fn restart(&mut self, id: MemberId) {
        let base = self.member(id).disk.base.last.index;
        self.start(id, base)
            .unwrap_or_else(|error| panic!("member {id} cannot start: {error}"));
    }

    /// Simulates a power loss. Only the oldest `keep` unsynced writes survive.
    pub fn crash(&mut self, id: MemberId, keep: usize) {
        let member = self.member_mut(id);
        member.node = None;
        for write in member.writes.drain(..).take(keep) {
            member.disk.write(&write.persist);
        }
        member.deferred.clear();
        self.checker.crashed(id);
        self.wanted.retain(|(leader, _)| *leader != id);
    }

    /// Runs one step on a node and carries out its output.
    pub fn with<T>(&mut self, id: MemberId, act: impl FnOnce(&mut Node, &mut Output) -> T) -> T {
        let mut out = Output::default();
        let member = self.member_mut(id);
        let node = member
            .node
            .as_mut()
            .unwrap_or_else(|| panic!("member {id} is down"));
        let before = node.clone();
        let result = act(node, &mut out);
        self.carry_out(id, &before, out);
        result
    }

    fn carry_out(&mut self, id: MemberId, before: &Node, out: Output) {
        let Output {
            persist,
            messages,
            after_persist,
            apply,
            reads,
            snapshots,
            loads,
            notices,
        } = out;
        self.events
            .extend(notices.into_iter().map(|notice| Event::Notice(id, notice)));
        for persist in persist {
            self.checker.written(id, &persist, before, &self.members);
            let member = self.members.get_mut(&id).expect("it has just stepped");
            member.written.write(&persist);
            if member.disk_held {
                self.events.push(Event::Written(id, persist.clone()));
            }
            member.writes.push_back(Write {
                persist,
                reported: false,
            });
        }
        for read in reads {
            self.checker.read_ended(&read);
            self.events.push(Event::Read(id, read));
        }
        if !apply.is_empty() {
            self.checker.applied(id, before, &apply, &self.members);
            let member = self.members.get_mut(&id).expect("it has just stepped");
            member
                .applied
                .extend(apply.iter().map(|entry| (entry.id.index, entry.clone())));
            self.events.push(Event::Applied(id, apply));
        }
        self.loads.extend(loads.into_iter().map(|it| (id, it)));
        for wanted in snapshots {
            self.wanted.push((id, wanted));
            self.events.push(Event::SnapshotWanted(id, wanted));
        }
        self.members
            .get_mut(&id)
            .expect("it has just stepped")
            .deferred
            .extend(after_persist);
        for envelope in messages {
            self.send(envelope);
        }
        if self.trace {
            self.events
                .drain(..)
                .for_each(|event| println!("{event:?}"));
        }
        self.checker.stepped(id, before, &self.members);
    }

    fn send(&mut self, envelope: Envelope) {
        if self.trace {
            println!("    {envelope:?}");
        }
        self.checker.sent(&envelope, &self.members);
        self.network.push_back(envelope);
    }

    pub fn tick(&mut self, id: MemberId) {
        self.with(id, Node::tick);
    }

    pub fn campaign(&mut self, id: MemberId) {
        self.with(id, Node::campaign);
    }

    pub fn forget_leader(&mut self, id: MemberId) {
        self.with(id, |node, out| {
            let leader = node.leader().expect("it follows a leader");
            assert!(node.forget_leader(leader, out));
        });
    }

    pub fn repeat_pre_vote(&mut self, id: MemberId, peer: MemberId) {
        self.with(id, |node, out| node.repeat_pre_vote(peer, out));
    }

    pub fn withdraw(&mut self, id: MemberId) {
        self.with(id, Node::withdraw);
    }

    pub fn propose(&mut self, id: MemberId, commands: &[&str]) -> Result<EntryId, ProposeError> {
        let mut commands: Vec<Arc<[u8]>> = commands
            .iter()
            .map(|command| Arc::from(command.as_bytes()))
            .collect();
        self.with(id, |node, out| node.propose(&mut commands, out))
    }

    pub fn change(
        &mut self,
        id: MemberId,
        changes: &[Change],
        expected: LogIndex,
        context: &str,
    ) -> Result<EntryId, ChangeError> {
        let context = Arc::from(context.as_bytes());
        self.with(id, |node, out| {
            node.propose_membership(changes, expected, context, out)
        })
    }

    pub fn transfer(&mut self, id: MemberId, to: MemberId) -> Result<(), TransferError> {
        self.with(id, |node, out| node.transfer_leadership(to, out))
    }

    pub fn abandon(&mut self, id: MemberId) {
        self.with(id, |node, out| node.abandon_transfer(out));
    }

    pub fn read(&mut self, id: MemberId) -> Result<ReadId, ReadError> {
        self.next_read += 1;
        let read = ReadId(self.next_read);
        self.checker.read_began(id, read);
        let asked = self.with(id, |node, out| node.read(read, out));
        if asked.is_err() {
            self.checker.read_refused(read);
        }
        asked.map(|()| read)
    }

    /// Hands a message to its receiver; lost if the link is cut or the receiver is down.
    pub fn deliver(&mut self, envelope: Envelope) -> bool {
        let lost = self.cut.contains(&(envelope.from, envelope.to))
            || self
                .members
                .get(&envelope.to)
                .is_none_or(|member| member.node.is_none());
        if lost {
            return false;
        }

        self.checker.delivered(&envelope, &self.members);
        if self.node(envelope.to).proves_loss(&envelope) {
            self.record_loss(envelope.to);
        } else {
            self.with(envelope.to, |node, out| node.step(envelope, out));
        }
        true
    }

    /// Reports the unreported write at `position`, counted from the oldest, as durable.
    pub fn complete(&mut self, id: MemberId, position: usize) {
        let member = self.member_mut(id);
        let mut unreported = member.writes.iter_mut().filter(|write| !write.reported);
        let write = unreported.nth(position).expect("no such write");
        write.reported = true;
        let name = write.persist.id;
        // A write survives a crash only if all earlier ones do: recovery stops at the first gap.
        while member.writes.front().is_some_and(|write| write.reported) {
            let write = member.writes.pop_front().expect("it is there");
            member.disk.write(&write.persist);
        }
        self.with(id, |node, out| node.persisted(name, out));
        let member = self.member_mut(id);
        let waiting_for = member.writes.front().map(|write| write.persist.id);
        let (now, later) = std::mem::take(&mut member.deferred)
            .into_iter()
            .partition(|(needs, _)| waiting_for.is_none_or(|oldest| *needs < oldest));
        member.deferred = later;
        let now: Vec<(PersistId, Envelope)> = now;
        for (_, envelope) in now {
            self.send(envelope);
        }
    }

    pub fn unreported(&self, id: MemberId) -> usize {
        self.member(id)
            .writes
            .iter()
            .filter(|write| !write.reported)
            .count()
    }

    /// Replaces the applied, durable entries up to `up_to` with a snapshot, in memory and on disk.
    pub fn trim(&mut self, id: MemberId, up_to: LogIndex) {
        let node = self.node(id);
        let up_to = up_to.min(node.status().applied).min(node.durable());
        let Some(meta) = self.snapshot_meta(id, up_to) else {
            return;
        };
        let member = self.member_mut(id);
        member.node.as_mut().expect("it runs").trim(up_to);
        for disk in [&mut member.disk, &mut member.written] {
            disk.entries
                .retain(|entry| entry.id.index > meta.last.index);
            disk.base = meta.clone();
        }
    }

    /// Returns the metadata of a snapshot of `id` at `index`, or `None` if none can end there.
    pub fn snapshot_meta(&self, id: MemberId, index: LogIndex) -> Option<SnapshotMeta> {
        let node = self.node(id);
        let (membership, membership_index) = node.membership_at(index)?;
        let last = EntryId {
            term: node.term_at(index)?,
            index,
        };
        Some(SnapshotMeta {
            last,
            membership: membership.clone(),
            membership_index,
        })
    }

    /// Returns a snapshot of member `id` at its last index that is both applied and durable.
    pub fn newest_snapshot(&self, id: MemberId) -> (SnapshotMeta, BTreeMap<LogIndex, Entry>) {
        let node = self.node(id);
        let index = node.status().applied.min(node.durable());
        let meta = self
            .snapshot_meta(id, index)
            .expect("the member has applied a membership");
        let data = self.member(id).applied.range(..=index);
        (
            meta,
            data.map(|(index, entry)| (*index, entry.clone())).collect(),
        )
    }

    /// Installs a received snapshot, first in the state machine and the WAL, then in the node.
    pub fn install(
        &mut self,
        from: MemberId,
        to: MemberId,
        term: Term,
        meta: &SnapshotMeta,
        data: &BTreeMap<LogIndex, Entry>,
    ) -> InstallOutcome {
        if self.node(to).refuses_snapshot(from, term, meta).is_none() {
            let member = self.member_mut(to);
            let Member {
                disk,
                written,
                writes,
                ..
            } = member;
            writes.iter().for_each(|write| disk.write(&write.persist));
            disk.install(meta);
            written.install(meta);
            member.applied = data.clone();
            if let Some(repair) = &mut member.repair {
                repair.state_is_lost = false;
            }
            self.checker.installed(to, meta.last.index);
        }
        let meta = meta.clone();
        self.with(to, |node, out| node.install_snapshot(from, term, meta, out))
    }

    pub fn snapshot_sent(&mut self, id: MemberId, to: MemberId, outcome: Result<LogIndex, ()>) {
        self.wanted
            .retain(|(leader, wanted)| *leader != id || wanted.to != to);
        self.with(id, |node, out| node.snapshot_sent(to, outcome, out));
    }

    pub fn set_receipts(&mut self, id: MemberId, is_on: bool) {
        self.with(id, |node, out| node.set_receipts(is_on, out));
    }

    pub fn connection_lost(&mut self, id: MemberId, to: MemberId) {
        self.with(id, |node, _| node.connection_lost(to));
    }

    /// Sends a snapshot from `id` to `to` and reports the result. Returns whether it arrived.
    pub fn send_snapshot(&mut self, id: MemberId, to: MemberId, term: Term) -> bool {
        let (meta, data) = self.newest_snapshot(id);
        let lost =
            self.cut.contains(&(id, to)) || !self.members.contains_key(&to) || !self.is_up(to);
        if lost {
            self.snapshot_sent(id, to, Err(()));
        } else {
            let _ = self.install(id, to, term, &meta, &data);
            self.snapshot_sent(id, to, Ok(meta.last.index));
        }
        !lost
    }

    /// Drops the applied, durable entries from memory, and keeps them on disk.
    pub fn unload(&mut self, id: MemberId) {
        self.with(id, |node, _| node.unload(LogIndex(u64::MAX)));
    }

    pub fn step_down(&mut self, id: MemberId) {
        self.with(id, Node::step_down);
    }

    /// Completes the oldest read from disk. Returns whether there was one.
    pub fn load(&mut self) -> bool {
        let Some((id, wanted)) = self.loads.pop_front() else {
            return false;
        };
        if self.up().contains(&id) {
            let mut entries = self.member(id).disk.entries.clone();
            entries.retain(|it| (wanted.first.index..=wanted.last).contains(&it.id.index));
            assert!(entries.iter().all(|it| it.id.term == wanted.first.term));
            entries.truncate(wanted.bytes_max);
            self.events
                .push(Event::Loaded(id, wanted.to, entries.clone()));
            self.with(id, |node, out| node.loaded(wanted.to, entries, out));
        }
        true
    }

    /// Completes the writes on disks that are not held, and then all reads from disk.
    pub fn run_disks(&mut self) {
        for id in self.up() {
            while !self.member(id).disk_held && self.unreported(id) > 0 {
                self.complete(id, 0);
            }
        }
        while self.load() {}
    }

    /// Runs all pending work that needs no ticks: writes on disks that are not held, then reads
    /// from disk, then messages, then snapshots.
    pub fn settle(&mut self) {
        loop {
            self.run_disks();
            if let Some(envelope) = self.network.pop_front() {
                self.deliver(envelope);
            } else if let Some((leader, wanted)) = self.wanted.first().copied()
                && !self.snapshots_held
            {
                self.send_snapshot(leader, wanted.to, wanted.term);
            } else {
                return;
            }
        }
    }
}
