//! The state shared by all actors in a run: the machines, the current stage and the recorded
//! results.

use super::Summary;
use super::guarantees::Watched;
use super::history::{Call, Keys};
use super::machine::Machine;
use super::network::SimNetwork;
use super::observer::Observer;
use super::options::Options;
use super::threads::{BEGINNING_MS, Process, Threads};
use crate::violation::Violation;
use quorate_base::env::Rng;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::sleep;
use quorate_member::{Member, MemberStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// The polling interval for conditions that have no wakeup.
pub const POLL_MS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Faults,
    /// No new faults are injected.
    Healing,
    /// No new faults are injected, and no new requests are sent.
    Quiet,
}

pub struct World {
    pub options: Options,
    pub threads: Arc<Threads>,
    pub network: Arc<SimNetwork>,
    pub observer: Observer,
    pub machines: Vec<Arc<Machine>>,
    pub calls: Mutex<Vec<Call>>,
    pub watched: Arc<Mutex<Vec<Watched>>>,
    /// Every revision so far, from the first on.
    pub revisions: Mutex<BTreeMap<i64, Keys>>,
    /// The revisions at which a compaction was requested.
    pub compactions: Mutex<BTreeSet<i64>>,
    /// The members that have lost their data, or whose replacement was requested.
    pub expendable: Mutex<BTreeSet<u64>>,
    pub summary: Mutex<Summary>,
    /// The number of threads started by [`World::spawn`] that are still running.
    pub actors: AtomicUsize,
    /// Whether the administrator leaves the membership alone, because a drill is changing it.
    pub is_admin_paused: AtomicBool,
    /// The keyspaces for which a mover that saw a feature level below 4 requested an inexact move.
    pub inexact_moves: Mutex<BTreeSet<String>>,
    stage: Mutex<Stage>,
    /// The status of the member with the highest applied index that has been observed.
    furthest: Mutex<Option<Arc<MemberStatus>>>,
    tape: Mutex<Tape>,
}

impl World {
    /// Creates a simulated cluster. `cluster` is the first letter of its machines' names.
    pub fn new(
        options: Options,
        cluster: char,
        threads: &Arc<Threads>,
        observer: &Observer,
        mut tape: Tape,
    ) -> Arc<Self> {
        let network = SimNetwork::new(threads, tape.next_u64(), options.latency_us * 1000);
        network.set_proxied(options.has_proxies);
        let spares = if options.changes_ms > 0 { 2 } else { 0 };
        let machines = (0..options.voters + spares).map(|number| {
            let machine = Machine::new(
                cluster,
                number,
                threads,
                &network,
                observer,
                tape.next_u64(),
            );
            machine.restore_device(&options);
            machine
        });
        Arc::new(Self {
            machines: machines.collect(),
            options,
            threads: Arc::clone(threads),
            network,
            observer: observer.clone(),
            calls: Mutex::default(),
            watched: Arc::default(),
            compactions: Mutex::default(),
            revisions: Mutex::default(),
            expendable: Mutex::default(),
            summary: Mutex::default(),
            actors: AtomicUsize::new(0),
            is_admin_paused: AtomicBool::new(false),
            inexact_moves: Mutex::new(BTreeSet::new()),
            stage: Mutex::new(Stage::Faults),
            furthest: Mutex::default(),
            tape: Mutex::new(tape),
        })
    }

    /// Spawns a thread that must exit before the run ends.
    pub fn spawn(self: &Arc<Self>, work: impl FnOnce(&World, &mut Tape) + Send + 'static) {
        self.actors.fetch_add(1, Ordering::Relaxed);
        self.spawn_daemon(|world, tape| {
            work(world, tape);
            world.actors.fetch_sub(1, Ordering::Relaxed);
        });
    }

    /// Spawns a thread that the run does not wait for.
    pub fn spawn_daemon(self: &Arc<Self>, work: impl FnOnce(&World, &mut Tape) + Send + 'static) {
        let world = Arc::clone(self);
        let mut tape = Tape::new(self.random());
        self.threads
            .spawn_in(Process::default(), move || work(&world, &mut tape));
    }

    pub fn random(&self) -> u64 {
        self.tape.lock().next_u64()
    }

    pub fn now_ms(&self) -> u64 {
        self.threads.now_ns() / 1_000_000
    }

    /// Returns the true time, in ms since 1970.
    pub fn unix_ms(&self) -> u64 {
        BEGINNING_MS.cast_unsigned() + self.now_ms()
    }

    pub fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub fn has_faults(&self) -> bool {
        self.stage() == Stage::Faults
    }

    pub fn enter(&self, stage: Stage) {
        self.observer.note(|| format!("stage: {stage:?}"));
        *self.stage.lock() = stage;
    }

    /// Sleeps for up to `ms_max`, but not past the fault phase. Returns whether that phase
    /// continues.
    pub fn pause(&self, tape: &mut Tape, ms_max: u64) -> bool {
        let left_ms = (10 * self.options.ticks).saturating_sub(self.now_ms());
        sleep_ms(tape.between(1, ms_max).min(left_ms + 1));
        self.has_faults()
    }

    /// Runs the simulation for `ms`, or until the first violation.
    pub fn run_for(&self, ms: u64) -> Result<(), Violation> {
        for passed_ms in (0..ms).step_by(POLL_MS as usize) {
            sleep_ms(POLL_MS.min(ms - passed_ms));
            self.observer.verdict()?;
        }
        Ok(())
    }

    /// Runs the simulation until `check` passes. Returns its error if that takes over `ms_max`.
    pub fn eventually(
        &self,
        ms_max: u64,
        check: impl Fn() -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let until_ms = self.now_ms() + ms_max;
        loop {
            match check() {
                Err(_) if self.now_ms() < until_ms => self.run_for(3 * POLL_MS)?,
                checked => return self.observer.verdict().and(checked),
            }
        }
    }

    pub fn any_machine(&self, tape: &mut Tape) -> &Arc<Machine> {
        tape.pick(&self.machines).expect("there are machines")
    }

    pub fn machine_of(&self, member: &Member) -> &Arc<Machine> {
        self.machine_at(&member.peer_urls[0])
    }

    pub fn machine_at(&self, url: &str) -> &Arc<Machine> {
        let authority = url.trim_start_matches("http://");
        let address = self.network.resolve(authority).expect("a known host");
        let mut machines = self.machines.iter();
        let machine = machines.find(|machine| machine.address == address.ip());
        machine.expect("members run on these machines")
    }

    /// Returns the latest membership that any member has been observed to apply.
    pub fn members(&self) -> Vec<(Member, Arc<Machine>)> {
        let mut furthest = self.furthest.lock();
        let live = self.machines.iter().filter_map(|machine| machine.status());
        for status in live.filter(|status| !status.members.is_empty()) {
            let known = furthest.get_or_insert_with(|| Arc::clone(&status));
            let role = |member: &Member| (member.id, member.learner);
            let is_same = status
                .members
                .iter()
                .map(role)
                .eq(known.members.iter().map(role));
            let index = status.membership_index;
            self.observer.ensure(
                is_same || index != known.membership_index,
                "config-index",
                || {
                    format!(
                        "memberships {:?} and {:?} differ, but both have index {index}",
                        status.members, known.members
                    )
                },
            );
            if status.applied > known.applied {
                *known = status;
            }
        }
        let members = furthest.iter().flat_map(|status| status.members.iter());
        members
            .map(|member| (member.clone(), Arc::clone(self.machine_of(member))))
            .collect()
    }

    pub fn voters(&self) -> Vec<(Member, Arc<Machine>)> {
        let mut members = self.members();
        members.retain(|(member, _)| !member.learner);
        members
    }
}

pub fn sleep_ms(ms: u64) {
    sleep(Duration::from_millis(ms));
}
