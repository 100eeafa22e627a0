//! The client requests, administrative changes and faults of one tick.

use crate::core::host::{Host, Registered};
use crate::core::options::COMMAND_BYTES_MIN;
use crate::core::store::Damage;
use crate::core::world::World;
use crate::seed::Edition;
use crate::violation::Violation;
use quorate_raft::{Change, MemberId, ReadId, RoleKind, SnapshotMeta};
use std::sync::Arc;

/// The maximum number of members that are created in one run.
const MEMBERS_MAX: u64 = 9;

impl World<'_> {
    /// Runs the client requests, administrative changes and faults of one tick.
    pub(crate) fn act(&mut self) -> Result<(), Violation> {
        let members: Vec<MemberId> = self.hosts.keys().copied().collect();
        for member in &members {
            self.clients(*member)?;
        }
        if self.faults {
            self.administrator(&members)?;
            self.misfortune(&members);
        }
        Ok(())
    }

    fn clients(&mut self, member: MemberId) -> Result<(), Violation> {
        // After healing, traffic continues until the cluster has shown that it serves again. It
        // then stops, so that the cluster can settle.
        if self.quiet() {
            return Ok(());
        }
        if self.tape.chance(self.options.proposals) {
            let count = self.tape.between(1, self.options.batch);
            let first = self.next_request;
            self.next_request += count;
            let largest = self.options.command_bytes;
            let smallest = if self.options.one_size {
                largest
            } else {
                COMMAND_BYTES_MIN
            };
            let mut commands: Vec<Arc<[u8]>> = (first..first + count)
                .map(|request| command(request, self.tape.between(smallest, largest)))
                .collect();
            self.with_now(member, |running| {
                if running
                    .node
                    .propose(&mut commands, &mut running.out)
                    .is_ok()
                {
                    running.proposed.extend(first..first + count);
                }
            })?;
        }
        if self.tape.chance(self.options.reads) {
            let read = ReadId(self.next_read);
            self.next_read += 1;
            let due = self.checks.floor;
            let sequence = self.sequence;
            self.with_now(member, |running| {
                let leads = running.node.role() == RoleKind::Leader;
                let led = leads.then(|| running.node.term());
                running
                    .reads
                    .insert(read, Registered { due, sequence, led });
                if running.node.read(read, &mut running.out).is_err() {
                    running.reads.remove(&read);
                }
            })?;
        }
        Ok(())
    }

    /// Returns the members that consider themselves the leader.
    fn leaders(&self) -> Vec<MemberId> {
        let leads = |host: &&Host| {
            let running = host.running.as_ref();
            running.is_some_and(|running| running.node.role() == RoleKind::Leader)
        };
        self.hosts
            .values()
            .filter(leads)
            .map(|host| host.id)
            .collect()
    }

    /// Picks the target of a fault. Some seeds prefer a leader.
    fn aimed(&mut self, members: &[MemberId]) -> MemberId {
        let leaders = self.leaders();
        let strike = if self.tape.chance(self.options.aim) && !leaders.is_empty() {
            &leaders[..]
        } else {
            members
        };
        *self.tape.pick(strike).expect("a cluster has members")
    }

    fn administrator(&mut self, members: &[MemberId]) -> Result<(), Violation> {
        if self.tape.chance(self.options.changes)
            && let Some(leader) = self.tape.pick(&self.leaders()).copied()
        {
            self.change(leader)?;
        }
        if self.tape.chance(self.options.transfers)
            && let Some(leader) = self.tape.pick(&self.leaders()).copied()
            && let Some(to) = self.tape.pick(members).copied()
        {
            self.with_now(leader, |running| {
                let _ = running.node.transfer_leadership(to, &mut running.out);
            })?;
            // Occasionally restart the target, so that it has no leader when `TimeoutNow` arrives.
            if self.faults && self.options.crash > 0 && self.sequence.is_multiple_of(32) {
                self.crash(to);
                self.restart(to)?;
            }
        }
        if self.tape.chance(self.options.transfers)
            && let Some(member) = self.tape.pick(members).copied()
        {
            self.with_now(member, |running| running.node.campaign(&mut running.out))?;
        }
        if self.options.edition >= Edition::FAILOVER && self.tape.chance(self.options.transfers) {
            self.suspect_leader(members)?;
        }
        Ok(())
    }

    /// Makes some members suspect that their leader is down, and start or abandon an election.
    fn suspect_leader(&mut self, members: &[MemberId]) -> Result<(), Violation> {
        for member in members {
            let choice = self.tape.below(4);
            self.with_now(*member, |running| {
                let node = &mut running.node;
                let out = &mut running.out;
                let leader = node.leader().filter(|_| choice > 0);
                if leader.is_some_and(|it| node.forget_leader(it, out)) && choice == 1 {
                    node.campaign(out);
                } else if choice == 2 {
                    node.withdraw(out);
                }
            })?;
        }
        Ok(())
    }

    fn change(&mut self, leader: MemberId) -> Result<(), Violation> {
        let mut changes = vec![self.one_change(leader)];
        if self.tape.chance(300) {
            changes.push(self.one_change(leader));
        }
        for change in &changes {
            let (Change::AddLearner(id) | Change::AddVoter(id) | Change::Remove(id)) = change;
            if !self.hosts.contains_key(id) {
                self.add_host(*id, &SnapshotMeta::default());
            }
        }
        let context: Arc<[u8]> = Arc::from(&b"context"[..]);
        self.log(|| format!("{leader} receives the membership change {changes:?}"));
        self.with_now(leader, |running| {
            let expected = running.node.status().membership_index;
            let _ = running
                .node
                .propose_membership(&changes, expected, context, &mut running.out);
        })
    }

    fn one_change(&mut self, leader: MemberId) -> Change {
        let Some(running) = &self.hosts[&leader].running else {
            return Change::Remove(leader);
        };
        let membership = running.node.membership();
        let voters: Vec<MemberId> = membership.voters.iter().copied().collect();
        let learners: Vec<MemberId> = membership.learners.iter().copied().collect();
        let fresh = self.next_member <= MEMBERS_MAX;
        match self.tape.below(5) {
            0 if fresh => {
                self.next_member += 1;
                Change::AddLearner(MemberId(self.next_member - 1))
            }
            1 if fresh => {
                self.next_member += 1;
                Change::AddVoter(MemberId(self.next_member - 1))
            }
            2 if !learners.is_empty() => {
                Change::AddVoter(*self.tape.pick(&learners).expect("not empty"))
            }
            3 => Change::AddLearner(*self.tape.pick(&voters).unwrap_or(&leader)),
            _ => Change::Remove(*self.tape.pick(&voters).unwrap_or(&leader)),
        }
    }

    fn misfortune(&mut self, members: &[MemberId]) {
        if self.tape.chance(self.options.crash) {
            let member = self.aimed(members);
            let stop = self.tape.chance(self.options.stop);
            let host = self.host(member);
            if !stop || host.running.is_none() || !host.store.can_stop() {
                self.crash(member);
            } else {
                self.stop_soon(member, 16);
            }
        }
        if self.tape.chance(self.options.crash / 8) {
            // Simulate a power loss of the whole site.
            members.iter().for_each(|member| self.crash(*member));
        }
        if self.tape.chance(self.options.partition) {
            let aim = self.aimed(members);
            let what = self.net.partition(members, aim, &mut self.tape);
            self.log(|| format!("network: {what} ({aim})"));
        }
        if self.tape.chance(self.options.heal) {
            self.net.heal();
            self.log(|| "network: healed".to_owned());
        }
    }

    /// Makes a member's machine crash at a random one of its next disk operations.
    fn stop_soon(&mut self, member: MemberId, operations_max: u64) {
        let operations = self.tape.below(operations_max);
        self.host(member).store.stop_after(operations);
        self.log(|| format!("{member}: its machine stops after {operations} disk operations"));
    }

    /// Sometimes interrupts a recovery too, in seeds that crash between disk operations (N10).
    pub(crate) fn maybe_stop_recovery(&mut self, member: MemberId) {
        let wanted = self.faults && self.options.crash > 0;
        if wanted && self.tape.chance(self.options.stop / 3) {
            self.stop_soon(member, 12);
        }
    }

    /// Damages the log of a member that is down. At most one member per run is damaged, so that the
    /// others can continue.
    pub(crate) fn maybe_rot(&mut self, member: MemberId) {
        if !self.faults || !self.options.rot || self.tape.chance(300) {
            return;
        }
        let host = self
            .hosts
            .get_mut(&member)
            .expect("members are never forgotten");
        match host.store.damage(&mut self.tape) {
            Damage::None => {}
            Damage::Undecidable => self.summary.undecidable += 1,
            Damage::Done(what) => {
                self.options.rot = false;
                self.log(|| format!("{member}: {what}"));
            }
        }
    }
}

/// Builds a command of the given size from the request number and filler derived from it. The
/// filler has no zeros, which could be mistaken for bytes that were never written.
fn command(request: u64, bytes: u64) -> Arc<[u8]> {
    let mut command = vec![request as u8 | 1; bytes as usize];
    command[..COMMAND_BYTES_MIN as usize].copy_from_slice(&request.to_le_bytes());
    command.into()
}
