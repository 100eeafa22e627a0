//! One simulation run: virtual time, the event queue, all members, and the phases of the run.
//!
//! Everything runs on one thread, ordered by time and sequence number. Time jumps to the next
//! event, and all random choices come from the tape.
//!
//! The fault phase comes first. Then all faults are healed, and clients continue until they are
//! served again. Finally the clients stop, and the liveness properties are checked.

use crate::agenda::Agenda;
use crate::core::checkers::{Checks, Hosts};
use crate::core::host::{Host, Running};
use crate::core::machine::mix;
use crate::core::net::Net;
use crate::core::options::{Options, Storage, TICK_US};
use crate::core::snapshots::Transfer;
use crate::core::store::{Durable, Recovery, Store, parallel::Parallel, wal::WalStore};
use crate::trace::{self, Trace};
use crate::verdict::Total;
use crate::violation::Violation;
use quorate_base::env::sim::Tape;
use quorate_raft::{
    Envelope, LogIndex, MemberId, Membership, Notice, Output, Persist, PersistId, SnapshotMeta,
};

/// An event in the simulation.
pub(crate) enum Event {
    /// Raft's clock ticks at a member.
    Tick { member: MemberId, life: u64 },
    /// A message arrives.
    Deliver(Envelope),
    /// A whole snapshot arrives.
    Snapshot(Box<Transfer>),
    /// The sender of a snapshot learns how the transfer ended.
    SnapshotSent {
        from: MemberId,
        life: u64,
        to: MemberId,
        outcome: Result<LogIndex, ()>,
    },
    /// A member's disk sync completes.
    Sync { member: MemberId, life: u64 },
    /// A crashed member starts again.
    Restart { member: MemberId },
    /// The workload and the fault injector run, once per tick.
    Act,
}

/// The statistics of a run that passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// A hash of the run, which identical runs share.
    pub hash: u64,
    /// The number of simulation events that were handled.
    pub events: u64,
    /// Entries committed.
    pub committed: u64,
    /// Requests acknowledged.
    pub acknowledged: u64,
    /// The number of process crashes, with or without a power loss.
    pub crashes: u64,
    /// Snapshots that replaced a log.
    pub installs: u64,
    /// Members that found their log damaged.
    pub damaged: u64,
    /// The number of corruptions that were skipped because no log could distinguish them from a
    /// torn write: power is lost before the record that confirms a sync is on disk, and the synced
    /// data is then corrupted. The guarantees do not cover that case.
    pub undecidable: u64,
}

impl Total for Summary {
    fn add(&mut self, other: &Self) {
        let Self {
            hash,
            events,
            committed,
            acknowledged,
            crashes,
            installs,
            damaged,
            undecidable,
        } = other;
        // The sum does not depend on the order in which runs are added.
        self.hash = self.hash.wrapping_add(*hash);
        self.events += events;
        self.committed += committed;
        self.acknowledged += acknowledged;
        self.crashes += crashes;
        self.installs += installs;
        self.damaged += damaged;
        self.undecidable += undecidable;
    }

    fn events(&self) -> u64 {
        self.events
    }
}

/// A simulated cluster with its network, clock and checkers.
pub struct World<'t> {
    pub(crate) options: Options,
    pub(crate) tape: Tape,
    pub(crate) now: u64,
    pub(crate) sequence: u64,
    queue: Agenda<Event>,
    pub(crate) hosts: Hosts,
    pub(crate) net: Net,
    pub(crate) checks: Checks,
    pub(crate) faults: bool,
    pub(crate) next_request: u64,
    pub(crate) next_read: u64,
    pub(crate) next_member: u64,
    pub(crate) healed_at: u64,
    pub(crate) acknowledged_at_healing: usize,
    trace: &'t mut Trace,
    pub(crate) summary: Summary,
}

/// Runs one seed from beginning to end.
pub fn run(options: &Options, trace: &mut Trace) -> Result<Summary, Violation> {
    let mut world = World::new(options.clone(), trace);
    world.log(|| options.to_string());
    if let Err(violation) = world.history() {
        world.log(|| format!("violated: {violation}"));
        return Err(violation);
    }
    world.summary.committed = world.checks.committed.len() as u64;
    world.summary.acknowledged = world.checks.acknowledged.len() as u64;
    Ok(world.summary)
}

impl<'t> World<'t> {
    fn new(options: Options, trace: &'t mut Trace) -> Self {
        let mut world = Self {
            tape: Tape::new(options.seed.wrapping_add(0x5eed)),
            next_member: options.voters + 1,
            options,
            now: 0,
            sequence: 0,
            queue: Agenda::new(),
            hosts: Hosts::new(),
            net: Net::default(),
            checks: Checks::default(),
            faults: true,
            next_request: 1,
            next_read: 1,
            healed_at: u64::MAX,
            acknowledged_at_healing: 0,
            trace,
            summary: Summary::default(),
        };
        let voters = (1..=world.options.voters).map(MemberId).collect();
        let first = SnapshotMeta {
            membership: Membership {
                voters,
                ..Membership::default()
            },
            ..SnapshotMeta::default()
        };
        for member in 1..=world.options.voters {
            world.add_host(MemberId(member), &first);
        }
        world.push(TICK_US, Event::Act);
        world
    }

    /// Creates a member and starts it.
    pub(crate) fn add_host(&mut self, id: MemberId, first: &SnapshotMeta) {
        let durable = Durable {
            base: first.clone(),
            machine_meta: first.clone(),
            ..Durable::default()
        };
        let store = match self.options.storage {
            Storage::Parallel => Store::Parallel(Box::new(Parallel::new(durable))),
            Storage::Wal => Store::Wal(Box::new(WalStore::new(durable, &self.options, id))),
        };
        self.hosts.insert(id, Host::new(id, store));
        self.start(id).expect("a new member starts");
    }

    pub(crate) fn push(&mut self, after_us: u64, event: Event) {
        self.sequence += 1;
        self.queue
            .insert((self.now + after_us, self.sequence), event);
    }

    pub(crate) fn log(&mut self, line: impl FnOnce() -> String) {
        self.trace.note(self.now, line);
    }

    pub(crate) fn note(&mut self, number: u64) {
        self.summary.hash = mix(self.summary.hash, number);
    }

    /// Runs the fault phase, heals all faults, and waits for the cluster to settle.
    fn history(&mut self) -> Result<(), Violation> {
        self.run_until(self.options.ticks * TICK_US)?;
        self.heal()?;
        self.settle()
    }

    pub(crate) fn run_until(&mut self, end: u64) -> Result<(), Violation> {
        while self.now < end {
            self.next()?;
        }
        Ok(())
    }

    fn next(&mut self) -> Result<(), Violation> {
        let ((time, _), event) = self.queue.pop().expect("the clock always ticks");
        assert!(time >= self.now, "time goes forward");
        self.now = time;
        self.summary.events += 1;
        self.note(time);
        match event {
            Event::Tick { member, life } => self.tick(member, life),
            Event::Deliver(envelope) => self.deliver(envelope),
            Event::Snapshot(transfer) => self.install(*transfer),
            Event::SnapshotSent {
                from,
                life,
                to,
                outcome,
            } => self.with(from, life, |running| {
                running.node.snapshot_sent(to, outcome, &mut running.out);
            }),
            Event::Sync { member, life } => self.sync(member, life),
            Event::Restart { member } => self.restart(member),
            Event::Act => {
                self.push(TICK_US, Event::Act);
                self.act()
            }
        }
    }

    /// Runs `work` on a member if it is still running as incarnation `life`, and then processes the
    /// core's output.
    pub(crate) fn with(
        &mut self,
        member: MemberId,
        life: u64,
        work: impl FnOnce(&mut Running),
    ) -> Result<(), Violation> {
        let Some(host) = self.hosts.get_mut(&member).filter(|host| host.life == life) else {
            return Ok(());
        };
        let Some(running) = &mut host.running else {
            return Ok(());
        };
        work(running);
        self.carry_out(member)
    }

    /// Like [`World::with`], for the member's current incarnation.
    pub(crate) fn with_now(
        &mut self,
        member: MemberId,
        work: impl FnOnce(&mut Running),
    ) -> Result<(), Violation> {
        let life = self.hosts.get(&member).map_or(0, |host| host.life);
        self.with(member, life, work)
    }

    fn tick(&mut self, member: MemberId, life: u64) -> Result<(), Violation> {
        let slow = self.faults && self.options.slow_clock > 0 && member.0.is_multiple_of(3);
        let period = if slow {
            TICK_US + TICK_US * self.options.slow_clock / 1000
        } else {
            TICK_US
        };
        let alive = self
            .hosts
            .get(&member)
            .is_some_and(|host| host.life == life);
        if alive {
            self.push(period, Event::Tick { member, life });
            if let Some(running) = &self.hosts[&member].running {
                self.checks.tick(member, running)?;
            }
        }
        self.with(member, life, |running| running.node.tick(&mut running.out))?;
        self.checks.matches_are_durable(member, &self.hosts)
    }

    fn deliver(&mut self, envelope: Envelope) -> Result<(), Violation> {
        if !self.net.connected(envelope.from, envelope.to) {
            return Ok(());
        }
        self.log(|| trace::message(&envelope));
        self.checks.heartbeat_answered(&envelope);
        let to = envelope.to;
        if let Some(running) = self
            .hosts
            .get_mut(&to)
            .and_then(|host| host.running.as_mut())
        {
            self.checks.step(envelope, running)?;
        }
        self.carry_out(to)
    }

    pub(crate) fn sync(&mut self, member: MemberId, life: u64) -> Result<(), Violation> {
        let Some(host) = self.hosts.get_mut(&member).filter(|host| host.life == life) else {
            return Ok(());
        };
        match host.store.finish(&mut self.tape) {
            Ok(done) => {
                for id in done {
                    self.report(member, life, id)?;
                }
                Ok(())
            }
            Err(what) => {
                self.fail(member, &what);
                Ok(())
            }
        }
    }

    fn report(&mut self, member: MemberId, life: u64, id: PersistId) -> Result<(), Violation> {
        let mut released = Vec::new();
        self.log(|| format!("{member}: write {} is durable", id.0));
        self.with(member, life, |running| released = running.persisted(id))?;
        for envelope in released {
            self.send(envelope)?;
        }
        Ok(())
    }

    /// Processes the pending output of a member's core.
    fn carry_out(&mut self, member: MemberId) -> Result<(), Violation> {
        let Some(mut running) = self
            .hosts
            .get_mut(&member)
            .and_then(|host| host.running.take())
        else {
            return Ok(());
        };
        let Output {
            persist,
            messages,
            after_persist,
            apply,
            reads,
            snapshots,
            // Only the full-node simulation unloads entries, because it has the real WAL.
            loads: _,
            notices,
        } = std::mem::take(&mut running.out);
        // The log can have changed only if the core has output a write or a notice.
        let may_change_log = !persist.is_empty() || !notices.is_empty();
        if let Err(what) = self.persist(member, persist, &mut running)? {
            self.host(member).running = Some(running);
            self.fail(member, &what);
            return Ok(());
        }
        for notice in &notices {
            self.notice(member, notice, &running)?;
        }
        for entry in &apply {
            self.checks.applied(member, entry, &mut running.machine)?;
            if let quorate_raft::Payload::Command(bytes) = &entry.payload {
                let request = crate::core::machine::request_of(bytes);
                if running.proposed.remove(&request) {
                    self.checks.acknowledge(request, entry.id.index);
                }
            }
        }
        for (registered, floor) in running.take_reads(reads) {
            self.checks.read(member, floor, registered.due)?;
            if registered.led == Some(running.node.term()) {
                self.checks
                    .confirmed_freshly(member, registered.sequence, &running)?;
            }
        }
        running.waiting.extend(after_persist);
        let released = running.released();
        self.checks.log_is_as_written(member, &running)?;
        if may_change_log {
            self.checks.membership_in_force(member, &running)?;
        }
        self.note(running.node.term().0);
        self.note(running.node.commit().0);
        self.host(member).running = Some(running);
        self.checks.commits(member, &self.hosts)?;
        self.after_commit(member);
        for envelope in messages.into_iter().chain(released) {
            self.send(envelope)?;
        }
        for wanted in snapshots {
            self.send_snapshot(member, wanted)?;
        }
        self.maybe_snapshot(member)
    }

    /// Starts the writes that a member's core has requested. The inner error is a disk error.
    fn persist(
        &mut self,
        member: MemberId,
        writes: Vec<Persist>,
        running: &mut Running,
    ) -> Result<Result<(), String>, Violation> {
        for write in writes {
            self.checks.granted(member, &write, running)?;
            self.checks.appended(member, &write, running)?;
            for entry in &write.entries {
                self.checks.membership_appended(member, entry, running)?;
                running.memory.append(entry);
            }
            self.note(write.id.0);
            self.log(|| format!("{member}: {}", trace::write(&write)));
            let host = self
                .hosts
                .get_mut(&member)
                .expect("members are never forgotten");
            let life = host.life;
            host.store.note_commit(running.node.durable_commit());
            if let Err(what) = host.store.begin(write, &mut self.tape) {
                return Ok(Err(what));
            }
            let slow = member.0 == self.options.slow_disk && self.faults;
            let delay = self.tape.between(1, self.options.sync_us);
            let delay = if slow { 10 * delay } else { delay };
            self.push(delay, Event::Sync { member, life });
        }
        Ok(Ok(()))
    }

    pub(crate) fn host(&mut self, member: MemberId) -> &mut Host {
        self.hosts
            .get_mut(&member)
            .expect("members are never forgotten")
    }

    fn after_commit(&mut self, member: MemberId) {
        if let Some(running) = &mut self.host(member).running {
            running.commit = running.node.commit();
        }
    }

    fn notice(
        &mut self,
        member: MemberId,
        notice: &Notice,
        running: &Running,
    ) -> Result<(), Violation> {
        self.log(|| format!("{member}: {}", trace::notice(notice)));
        match notice {
            Notice::RoleChanged { to, term, .. } => self.checks.role(member, *to, *term, running),
            Notice::SnapshotInstalled { .. } => {
                self.summary.installs += 1;
                Ok(())
            }
            Notice::LeaderChanged { .. }
            | Notice::VoteRefused { .. }
            | Notice::MembershipChanged { .. }
            | Notice::LogCut { .. }
            | Notice::TransferAborted { .. }
            | Notice::MessageIgnored { .. } => Ok(()),
        }
    }

    pub(crate) fn send(&mut self, envelope: Envelope) -> Result<(), Violation> {
        let sender = self
            .hosts
            .get(&envelope.from)
            .expect("members are never forgotten");
        self.checks.sent(&envelope, sender.store.durable())?;
        self.checks.heartbeat_sent(&envelope, self.sequence);
        for delay in self.net.copies(&self.options, self.faults, &mut self.tape) {
            self.push(delay, Event::Deliver(envelope.clone()));
        }
        Ok(())
    }

    /// Crashes a member after a disk error, or after a power loss during a disk operation.
    pub(crate) fn fail(&mut self, member: MemberId, what: &str) {
        self.log(|| format!("{member}: the disk failed: {what}"));
        self.crash(member);
    }

    /// Kills the process of a member. Unsynced data may be lost.
    pub(crate) fn crash(&mut self, member: MemberId) {
        let host = self
            .hosts
            .get_mut(&member)
            .expect("members are never forgotten");
        if host.running.take().is_none() {
            return;
        }
        self.log(|| format!("{member}: crashes"));
        self.lose_power(member);
    }

    fn lose_power(&mut self, member: MemberId) {
        let host = self
            .hosts
            .get_mut(&member)
            .expect("members are never forgotten");
        host.store.crash(&mut self.tape);
        self.summary.crashes += 1;
        let delay = self.tape.between(1, 40) * TICK_US;
        self.push(delay, Event::Restart { member });
    }

    pub(crate) fn restart(&mut self, member: MemberId) -> Result<(), Violation> {
        let host = self.host(member);
        if host.running.is_some() || host.damaged {
            return Ok(());
        }
        self.maybe_rot(member);
        self.maybe_stop_recovery(member);
        match self.host(member).store.recover() {
            Err(what) => Err(Violation {
                property: "nothing-lost",
                what: format!("{member}: {what}"),
            }),
            Ok(Recovery::Stopped) => {
                self.log(|| format!("{member}: crashes during recovery"));
                self.lose_power(member);
                Ok(())
            }
            Ok(Recovery::Damaged(verdict)) => {
                self.host(member).damaged = true;
                self.summary.damaged += 1;
                self.log(|| format!("{member}: stays down, {verdict}"));
                Ok(())
            }
            Ok(Recovery::Ready) => {
                self.log(|| format!("{member}: starts"));
                self.start(member).map_err(|what| Violation {
                    property: "no-panic",
                    what: format!("{member} rejects its recovered state: {what}"),
                })
            }
        }
    }

    fn start(&mut self, member: MemberId) -> Result<(), quorate_raft::StartError> {
        let options = self.options.clone();
        let host = self.host(member);
        host.start(&options)?;
        let life = host.life;
        let phase = self.tape.between(1, TICK_US);
        self.push(phase, Event::Tick { member, life });
        Ok(())
    }
}
