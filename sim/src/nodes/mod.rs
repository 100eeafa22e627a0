//! Full-node simulation: production code, from storage to the service layer, on simulated machines.
//!
//! ```text
//! clients, watchers, holders --> machines (node + disk) <-- faults, damage, traps
//!         |                         |        ^
//!         v                         v        `-- admin or kubernetes
//!      history <-- compared --> revisions
//! ```
//!
//! Every thread of every node runs here, one at a time, in an order that the seed determines
//! (`threads`). `clients` send requests while `faults` and `damage` inject failures. Either an
//! `admin` or the operator (`kubernetes`) changes the membership. Then all faults are healed, and
//! the responses that clients received (`history`) are checked against a copy of every revision of
//! the store (`revisions`). So are the restores of `backups`.
//!
//! Some promises hold only in a healthy cluster. Drills check them after healing: `failover`,
//! `availability`, `quiet_clients`, `removal`, `fast_clocks`, `last_upload`, `no_space`, `rot`,
//! `lost_segment`, `old_image` and `two_histories`.

mod admin;
mod availability;
mod backups;
mod bucket;
mod clients;
mod copier;
mod coroutine;
mod crash_states;
mod damage;
mod disk;
mod failover;
mod fast_clocks;
mod faults;
mod guarantees;
mod history;
mod holders;
mod kubernetes;
mod last_upload;
mod lost_segment;
mod machine;
mod moves;
mod network;
mod no_space;
mod observer;
mod old_image;
mod options;
mod permissions;
mod plain_calls;
mod quiet_clients;
mod removal;
mod revisions;
mod rot;
mod switch;
mod tenants;
mod threads;
mod traps;
mod two_histories;
mod upgrades;
mod verdict;
mod watchers;
mod world;

pub use options::Options;

use crate::trace::Trace;
use crate::verdict::Total;
use crate::violation::{Violation, ensure};
use backups::Backups;
use history::{Answer, Request};
use kubernetes::Kubernetes;
use machine::Machine;
use observer::Observer;
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_member::Serving;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use threads::Threads;
use world::{Stage, World};

/// How long a healed cluster may take to settle. A member that found no peer to fetch the revision
/// log from waits for minutes before it retries. So does the operator after a learner has failed.
const HEALING_MS_MAX: u64 = 600_000;
/// How long clients keep sending requests after fault injection ends.
const CALM_MS: u64 = 2_000;

/// The statistics of one run, or the totals of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// A hash of the thread schedule, which identical runs share.
    pub hash: u64,
    /// Simulated time.
    pub seconds: u64,
    /// The number of client requests.
    pub calls: u64,
    /// The number of revisions that the requests created.
    pub revisions: u64,
    /// The number of responses that watchers received.
    pub watch_responses: u64,
    /// The number of lease grants and keep-alives that were acknowledged.
    pub lease_promises: u64,
    /// The number of machine and network faults that were injected.
    pub faults: u64,
    /// The number of post-crash disk states that were recovered outside the cluster.
    pub crash_states: u64,
    /// The number of times that the operator reconciled the cluster.
    pub passes: u64,
}

impl Total for Summary {
    fn add(&mut self, other: &Self) {
        self.hash = self.hash.wrapping_add(other.hash);
        self.seconds += other.seconds;
        self.calls += other.calls;
        self.revisions += other.revisions;
        self.watch_responses += other.watch_responses;
        self.lease_promises += other.lease_promises;
        self.faults += other.faults;
        self.crash_states += other.crash_states;
        self.passes += other.passes;
    }

    fn events(&self) -> u64 {
        self.calls
    }
}

/// Runs one seed from beginning to end.
fn run(options: &Options, trace: &mut Trace) -> Result<Summary, Violation> {
    let mut tape = Tape::new(options.seed);
    let threads = Threads::new(tape.next_u64());
    let observer = Observer::new(&threads, std::mem::take(trace));
    let second = (options.has_moves || options.has_switch).then(|| {
        World::new(
            options.clone(),
            'n',
            &threads,
            &observer,
            Tape::new(tape.next_u64()),
        )
    });
    let world = World::new(options.clone(), 'm', &threads, &observer, tape);
    let verdict = Arc::new(OnceLock::new());
    let worlds = second.iter().chain([&world]);
    let machines = Vec::from_iter(worlds.flat_map(|it| it.machines.clone()));
    let result = Arc::clone(&verdict);
    let ran = catch_unwind(AssertUnwindSafe(|| {
        tracing::subscriber::with_default(observer.clone(), || {
            threads.run(move || {
                result.get_or_init(|| match second {
                    Some(second) if world.options.has_moves => {
                        moves::history(&[Arc::clone(&world), second])
                    }
                    etcd => history(&world, etcd),
                });
                world.observer.end();
            });
        });
    }));
    // A node holds a reference to its machine, so break that cycle to avoid a leak.
    machines.iter().for_each(|machine| machine.end());
    quorate_operator::sim::install(None);
    *trace = observer.take_trace();
    if let Err(panic) = ran {
        resume_unwind(panic);
    }
    verdict.get().expect("the first thread has ended").clone()
}

/// Runs a seed with one cluster, which takes over from `etcd` if that is set.
fn history(world: &Arc<World>, etcd: Option<Arc<World>>) -> Result<Summary, Violation> {
    upgrades::start(world);
    let kubernetes = world.options.operator.then(|| Kubernetes::start(world));
    if kubernetes.is_none() {
        admin::start(world);
    }
    if let Some(etcd) = &etcd {
        switch::start(world, etcd);
    }
    if world.options.has_auth {
        for machine in &world.machines {
            *machine.caller.lock() = permissions::caller("root");
        }
        world.spawn(permissions::run);
    }
    if world.options.has_auth && world.options.has_keyspaces {
        tenants::start(world);
    }
    let backups = world.options.has_backup.then(|| Backups::start(world));
    faults::start(world);
    clients::start(world);
    world.spawn(revisions::follow);
    (0..world.options.watchers).for_each(|_| world.spawn(watchers::run));
    (0..world.options.holders).for_each(|_| world.spawn(holders::run));
    if world.options.value_bytes >= 1000 {
        world.spawn(copier::run);
    }
    world.run_for(10 * world.options.ticks)?;

    world.enter(Stage::Healing);
    if let Some(etcd) = &etcd {
        etcd.enter(Stage::Healing);
        switch::settle(world, etcd)?;
    }
    world.run_for(CALM_MS)?;
    world.enter(Stage::Quiet);
    world.observer.skip_repeats();
    world.eventually(HEALING_MS_MAX, || has_healed(world, kubernetes.as_deref()))?;
    run_drills(world, backups.as_deref())?;
    let summary = judge(world)?;

    // This drill loses acknowledged writes, so it comes after the check of all responses.
    if world.options.has_history_drill {
        two_histories::drill(world)?;
    }
    Ok(summary)
}

fn run_drills(world: &Arc<World>, backups: Option<&Backups>) -> Result<(), Violation> {
    let heal = || world.eventually(HEALING_MS_MAX, || has_healed(world, None));
    if world.options.has_drill {
        failover::drill(world)?;
        heal()?;
    }
    if world.options.has_availability_drill {
        // This drill is short, and repeated elections are a likely cause of its failure.
        world.observer.show_repeats();
        availability::drill(world)?;
        world.observer.skip_repeats();
        heal()?;
    }
    if world.options.has_quiet_drill {
        quiet_clients::drill(world)?;
        heal()?;
    }
    if world.options.has_removal_drill {
        removal::drill(world)?;
        heal()?;
    }
    if let Some(backups) = backups {
        backups.check(world)?;
        if world.options.has_shutdown_drill {
            last_upload::drill(world, backups)?;
            heal()?;
        }
        // This drill follows the checks that need true times in the archive.
        if world.options.has_clock_drill {
            fast_clocks::drill(world, backups)?;
            heal()?;
        }
    }
    if world.options.has_space_drill {
        no_space::drill(world)?;
        heal()?;
    }
    if world.options.has_rot_drill {
        rot::drill(world)?;
        heal()?;
    }
    if world.options.has_segment_drill {
        lost_segment::drill(world)?;
        heal()?;
    }
    if world.options.has_image_drill {
        old_image::drill(world)?;
        heal()?;
    }
    Ok(())
}

/// Checks the recorded calls and watch responses against the revisions, and sums up the run.
fn judge(world: &World) -> Result<Summary, Violation> {
    let calls = world.calls.lock();
    let revisions = world.revisions.lock();
    history::judge(&calls, &revisions)?;
    let watched = world.watched.lock();
    watched
        .iter()
        .try_for_each(|watch| guarantees::judge(watch, &revisions, &world.compactions.lock()))?;
    Ok(Summary {
        hash: world.threads.hash(),
        seconds: world.now_ms() / 1000,
        calls: calls.len() as u64,
        revisions: revisions.len() as u64,
        watch_responses: watched.iter().map(|it| it.heard.len() as u64).sum(),
        ..*world.summary.lock()
    })
}

/// Checks that no request or change is pending, and that every member serves.
fn has_healed(world: &World, kubernetes: Option<&Kubernetes>) -> Result<(), Violation> {
    let is_idle = world.actors.load(Ordering::Relaxed) == 0;
    ensure(is_idle, "requests-end", || {
        "a request is still pending".into()
    })?;
    match kubernetes {
        Some(kubernetes) => kubernetes.has_converged()?,
        None => admin::has_settled(world)?,
    }
    holders::have_ended(world)?;
    upgrades::has_risen(world)?;
    let mut machines = world.members().into_iter().map(|(_, machine)| machine);
    machines.try_for_each(|machine| serves(world, &machine))?;

    let mut machines = world.members().into_iter().map(|(_, machine)| machine);
    machines.try_for_each(|machine| verdict::finds_no_fault(world, &machine))
}

/// Checks that a member is undamaged, accepts a write, and serves reads up to date.
fn serves(world: &World, machine: &Machine) -> Result<(), Violation> {
    let name = &machine.name;
    ensure(!machine.is_lost(), "id-once", || {
        format!("{name} lost durable state, but is still a member")
    })?;
    let damage = machine.damage();
    ensure(damage.is_none(), "repairs", || {
        format!("{name} was not repaired: {damage:?}")
    })?;
    let value = format!("last-{}+0", world.calls.lock().len());
    let put = Request::Put {
        keys: vec!["k0".to_owned()],
        value: value.clone(),
        reading: 0,
    };
    for request in [put, Request::read_all(0, false)] {
        let answer = clients::call(world, machine, request);
        ensure(answer.is_success(), "serves", || {
            format!(
                "{name} responds with {answer:?}; last exit: {:?}",
                machine.exit()
            )
        })?;
        if let Answer::Read { revision, .. } = answer {
            let copied = revisions::copy_from(world, machine);
            ensure(copied >= revision, "serves", || {
                format!("{name} cannot read revision {} of {revision}", copied + 1)
            })?;
        }
    }
    let serving = machine.serving();
    ensure(serving == Some(Serving::Serving), "serves", || {
        format!("{name} serves requests, but reports {serving:?}")
    })?;
    if world.options.watchers > 0 {
        watchers::catches_up(world, machine)?;
    }
    if !machine.may_be_damaged() {
        return Ok(());
    }
    // Check that the revision log is still being synced, which clients would notice much later.
    world.eventually(CALM_MS, || {
        let files = machine.disk.files().into_iter();
        let mut synced = files
            .filter(|file| file.ends_with(".rev"))
            .filter_map(|file| machine.disk.durable(&file))
            .rev();
        let is_synced = synced.any(|bytes| {
            bytes
                .windows(value.len())
                .any(|found| found == value.as_bytes())
        });
        ensure(is_synced, "drains", || {
            format!("{name} does not sync {value} to its revision log")
        })
    })
}
