//! Holds a fault in place, and checks that clients are served while a connected majority is
//! healthy.
//!
//! Writes, reads and keep-alives must succeed on every healthy member within five election timeouts
//! of the last fault. Keep-alives must also succeed on a member that lags. No member may report
//! that it serves while it does not.

use super::history::Request;
use super::machine::Machine;
use super::network::Dns;
use super::upgrades::Binary;
use super::world::{World, sleep_ms};
use super::{clients, failover};
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_kv::LeaseId;
use quorate_member::Serving;
use quorate_node::client::Terms;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const ELECTION_MS: u64 = 1000;
/// The time from the last fault until every healthy member serves again.
const RESUME_MS: u64 = 5 * ELECTION_MS;
/// How long the drill waits for links and followers to recover from earlier faults.
const SETTLE_MS: u64 = 3000;
const LEASE_TTL_S: i64 = 40;
/// The mean time of a sync on a stalled disk. Even half of it outlasts the checks.
const STALLED_SYNC_US: u64 = 30_000_000;
/// The rate of a slow link. The bulk writers keep four seconds of data in flight.
const SLOW_BYTES_PER_S: u64 = 50_000;
const BULK_WRITERS: usize = 8;
const BULK_VALUE_BYTES: u64 = 25_000;

/// A fault, or a pair of faults. Unless stated otherwise, it affects one member, the victim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Partition,
    /// The victim receives packets, but its own are lost.
    OneWayPartition,
    Freeze,
    StalledDisk,
    StalledDiskAndOtherRestarts,
    /// These two affect all connections.
    SilentConnections,
    ResetConnections,
    RestartWithoutDns,
    /// A follower cannot keep up with the writes.
    SlowLink,
    /// A bulk writer fills all links. Writes queue, but reads and keep-alives must not.
    FullLinks,
}

impl Fault {
    const ALL: [Self; 11] = [
        Self::Partition,
        Self::OneWayPartition,
        Self::Freeze,
        Self::StalledDisk,
        Self::StalledDiskAndOtherRestarts,
        Self::StalledDiskAndOtherRestarts,
        Self::SilentConnections,
        Self::ResetConnections,
        Self::RestartWithoutDns,
        Self::SlowLink,
        Self::FullLinks,
    ];

    const fn spares_the_victim(self) -> bool {
        matches!(
            self,
            Self::SilentConnections
                | Self::ResetConnections
                | Self::RestartWithoutDns
                | Self::FullLinks
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Write,
    Read,
    KeepAlive,
}

struct Drill {
    fault: Fault,
    voters: Vec<Arc<Machine>>,
    leader: Arc<Machine>,
    victim: Arc<Machine>,
    /// A voter other than the victim.
    other: Arc<Machine>,
    lease: LeaseId,
    /// Whether no voter runs an older version.
    is_upgraded: bool,
    has_ended: AtomicBool,
}

pub fn drill(world: &Arc<World>) -> Result<(), Violation> {
    // Reset all connections: a corrupted frame length can stall an idle one for a minute.
    world.network.reset();
    world.run_for(SETTLE_MS)?;
    let tape = &mut Tape::new(world.random());
    let Some(drill) = Drill::prepare(world, tape).map(Arc::new) else {
        return Ok(());
    };
    drill
        .victim
        .note(&format!("is the victim of {:?}", drill.fault));
    drill.start_writers(world);
    sleep_ms(tape.between(1, ELECTION_MS));
    let checked = match drill.fault {
        Fault::Freeze => {
            let mut checked = Ok(());
            drill.victim.suspend(|| checked = drill.check(world));
            checked
        }
        _ => drill.strike(world, tape).and_then(|()| drill.check(world)),
    };
    drill.has_ended.store(true, Ordering::Relaxed);
    world.network.heal();
    drill.victim.restore_device(&world.options);
    checked?;
    match drill.fault {
        // A sync that has started stays stalled, and would disturb the next drill.
        Fault::StalledDisk | Fault::StalledDiskAndOtherRestarts => {
            world.run_for(STALLED_SYNC_US * 3 / 2000)
        }
        _ => Ok(()),
    }
}

impl Drill {
    /// Chooses the fault and its victim. Returns `None` if a repair could disturb the cluster.
    fn prepare(world: &World, tape: &mut Tape) -> Option<Self> {
        let voters = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
        if voters.len() < 3 || voters.iter().any(|machine| machine.may_be_damaged()) {
            return None;
        }
        let leader = failover::leader(world)?;
        let fault = one_of(tape, &Fault::ALL);
        let is_upgraded = voters.iter().all(|it| *it.binary.lock() == Binary::New);
        // An older version has only one connection to each peer.
        if fault == Fault::FullLinks && !is_upgraded {
            return None;
        }
        let mut pick_except = |excluded: &Machine| {
            let others = Vec::from_iter(voters.iter().filter(|it| it.number != excluded.number));
            Arc::clone(one_of(tape, &others))
        };
        let victim = match fault != Fault::SlowLink && world.random().is_multiple_of(2) {
            true => Arc::clone(&leader),
            false => pick_except(&leader),
        };
        let other = pick_except(&victim);
        let lease = leader.ask(|client| async move {
            let call = client.call(Terms::default());
            let (_, lease, _) = call.grant(LeaseId(0), LEASE_TTL_S).await.ok()?;
            // The first keep-alive of a lease is a write.
            call.keep_alive(lease).await.ok().map(|_| lease)
        })??;
        Some(Self {
            fault,
            voters,
            leader,
            victim,
            other,
            lease,
            is_upgraded,
            has_ended: AtomicBool::new(false),
        })
    }

    /// Keeps writes in flight, so that a stalled disk or a slow link has an effect.
    fn start_writers(self: &Arc<Self>, world: &Arc<World>) {
        let (writers, value_bytes, pause_ms) = match self.fault {
            Fault::FullLinks => (BULK_WRITERS, BULK_VALUE_BYTES, 1000),
            Fault::SlowLink => (1, BULK_VALUE_BYTES, 200),
            _ => (self.voters.len(), 0, 500),
        };
        for number in 0..writers {
            let drill = Arc::clone(self);
            world.spawn(move |world, tape| {
                let through = match value_bytes {
                    0 => &drill.voters[number],
                    _ => &drill.leader,
                };
                while !drill.has_ended.load(Ordering::Relaxed) {
                    let began_ms = world.now_ms();
                    let answer = clients::call(world, through, put(world, value_bytes));
                    let is_excused = drill.fault != Fault::ResetConnections || !drill.is_upgraded;
                    let what = || format!("a reset made {} respond {answer:?}", through.name);
                    (world.observer).ensure(is_excused || answer.is_success(), "resends", what);
                    let due_ms = began_ms + tape.between(pause_ms / 2, pause_ms);
                    sleep_ms(due_ms.saturating_sub(world.now_ms()));
                }
            });
        }
    }

    fn strike(&self, world: &World, tape: &mut Tape) -> Result<(), Violation> {
        let network = &world.network;
        let victim = self.victim.address;
        let peers = self.voters.iter().map(|machine| machine.address);
        match self.fault {
            Fault::Partition | Fault::OneWayPartition => {
                for peer in peers.filter(|peer| *peer != victim) {
                    network.cut(victim, peer);
                    if self.fault == Fault::Partition {
                        network.cut(peer, victim);
                    }
                }
            }
            Fault::Freeze => {}
            Fault::StalledDisk => self.victim.set_sync_us(STALLED_SYNC_US),
            Fault::StalledDiskAndOtherRestarts => {
                self.victim.set_sync_us(STALLED_SYNC_US);
                sleep_ms(tape.between(1, 2 * ELECTION_MS));
                return restart(world, &self.other, tape);
            }
            Fault::SilentConnections | Fault::ResetConnections => {
                network.set_dns(one_of(tape, &[Dns::Works, Dns::Fails, Dns::IsSilent]));
                match self.fault {
                    Fault::SilentConnections => network.silence(),
                    _ => network.reset(),
                }
            }
            Fault::RestartWithoutDns => {
                network.set_dns(one_of(tape, &[Dns::Fails, Dns::IsSilent]));
                return restart(world, &self.victim, tape);
            }
            Fault::SlowLink => network.throttle(victim, SLOW_BYTES_PER_S / 5),
            Fault::FullLinks => peers.for_each(|peer| network.throttle(peer, SLOW_BYTES_PER_S)),
        }
        Ok(())
    }

    /// Checks the members, from the moment of the last fault on.
    fn check(&self, world: &Arc<World>) -> Result<(), Violation> {
        let deadline_ms = world.now_ms() + RESUME_MS;
        world.run_for(RESUME_MS - ELECTION_MS)?;
        let is_victim = |machine: &Machine| machine.number == self.victim.number;
        let healthy = self.voters.iter();
        let healthy =
            healthy.filter(|machine| self.fault.spares_the_victim() || !is_victim(machine));
        for machine in healthy.clone() {
            for check in [Check::Write, Check::Read, Check::KeepAlive] {
                if check != Check::Write || self.fault != Fault::FullLinks {
                    self.expect_by(world, machine, check, deadline_ms);
                }
            }
        }
        if self.fault == Fault::SlowLink && self.is_upgraded {
            self.expect_by(world, &self.victim, Check::KeepAlive, deadline_ms);
        }
        world.run_for(ELECTION_MS + ELECTION_MS / 2)?;
        for machine in healthy.filter(|_| self.fault != Fault::FullLinks) {
            let serving = machine.serving();
            ensure(serving == Some(Serving::Serving), "available", || {
                format!("{} is healthy, but reports {serving:?}", machine.name)
            })?;
        }
        self.check_victim(world)
    }

    /// Repeats a request on a separate thread, until it succeeds or the deadline has passed.
    fn expect_by(&self, world: &Arc<World>, machine: &Arc<Machine>, check: Check, by_ms: u64) {
        let machine = Arc::clone(machine);
        let fault = self.fault;
        let lease = self.lease;
        world.spawn(move |world, _| {
            while world.now_ms() <= by_ms && !passes(world, &machine, check, lease) {
                sleep_ms(20);
            }
            let late_ms = world.now_ms().saturating_sub(by_ms);
            world.observer.ensure(late_ms == 0, "available", || {
                let name = &machine.name;
                format!("during {fault:?}, a {check:?} on {name} was at least {late_ms} ms late")
            });
        });
    }

    /// Checks that the victim either serves, or reports that it does not.
    fn check_victim(&self, world: &World) -> Result<(), Violation> {
        let claims = || self.victim.serving() == Some(Serving::Serving);
        let is_honest = match self.fault {
            Fault::Partition | Fault::OneWayPartition | Fault::SlowLink => !claims(),
            Fault::StalledDisk | Fault::StalledDiskAndOtherRestarts => {
                let checks = [Check::Write, Check::Read, Check::KeepAlive];
                let holds = |check| !claims() || passes(world, &self.victim, check, self.lease);
                checks.into_iter().all(holds) || !claims()
            }
            // A frozen process reports nothing, and the other victims were checked as healthy.
            _ => true,
        };
        ensure(is_honest, "reports-truly", || {
            let name = &self.victim.name;
            format!(
                "during {:?}, {name} wrongly reports that it serves",
                self.fault
            )
        })
    }
}

/// Restarts a member, and waits until it has opened its data.
fn restart(world: &World, machine: &Arc<Machine>, tape: &mut Tape) -> Result<(), Violation> {
    match tape.chance(500) {
        true => machine.terminate(),
        false => machine.kill(),
    }
    machine.start();
    world.eventually(60_000, || {
        let runs = machine.status().is_some_and(|status| status.term > 0);
        ensure(runs, "available", || {
            format!("{} does not start", machine.name)
        })
    })
}

fn passes(world: &World, machine: &Machine, check: Check, lease: LeaseId) -> bool {
    match check {
        Check::Write => clients::call(world, machine, put(world, 0)).is_success(),
        Check::Read => clients::call(world, machine, Request::read_all(0, false)).is_success(),
        Check::KeepAlive => {
            let renewed = machine.ask(move |client| async move {
                client.call(Terms::default()).keep_alive(lease).await
            });
            matches!(renewed, Some(Ok((_, Some(_)))))
        }
    }
}

fn put(world: &World, padding: u64) -> Request {
    Request::Put {
        keys: vec!["k0".to_owned()],
        value: format!("held-{:x}+{padding}", world.random()),
        reading: 0,
    }
}
