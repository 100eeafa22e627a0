//! Runs seeds in parallel and reports their results.
//!
//! A panic in the code under test is caught and reported as a violation, with its source location.
//! Seeds share no state, so they run on several threads. The totals do not depend on the order in
//! which they finish.

use crate::marks::Marks;
use crate::mixture::Mixture;
use crate::trace::Trace;
use crate::violation::Violation;
use std::cell::RefCell;
use std::fmt::Debug;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One in this many seeds runs twice, and must produce the same run both times.
const SAMPLE: u64 = 101;
/// A batch stops after this many failures.
const FAILURES_MAX: usize = 20;

thread_local! {
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The statistics of one run, or the totals of several.
pub trait Total: Copy + Default + Debug + PartialEq + Send {
    /// Adds the statistics of another run. The sum does not depend on the order.
    fn add(&mut self, other: &Self);
    /// Returns the number of events, from which the event rate is computed.
    fn events(&self) -> u64;
}

/// Lets panics be reported as violations, instead of being printed where they happen.
pub fn keep_panics_quiet() {
    std::panic::set_hook(Box::new(|panic| {
        if let Some(why) = panic
            .payload_as_str()
            .filter(|it| it.starts_with("failed printing"))
        {
            if !why.contains("Broken pipe") {
                eprintln!("sim: {why}");
            }
            std::process::exit(2);
        }
        let place = panic
            .location()
            .map(|place| format!(" ({}:{})", place.file(), place.line()));
        PANIC.set(place.unwrap_or_default());
    }));
}

/// Runs one seed.
pub fn verdict<M: Mixture>(mixture: &M, trace: &mut Trace) -> Result<M::Summary, Violation> {
    caught(|| mixture.run(trace))
}

/// Runs a simulation, and converts a panic into a violation.
pub fn caught<T>(run: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Violation {
            property: "no-panic",
            what: format!("{}{}", text.unwrap_or("a panic"), PANIC.take()),
        })
    })
}

/// The results of running a batch of seeds.
#[derive(Debug)]
pub struct Batch<M: Mixture> {
    /// The number of seeds that were run.
    pub seeds: usize,
    /// The totals of the runs that passed. Its hash covers all of them.
    pub total: M::Summary,
    /// The coverage probes (marks) that the runs have reached.
    pub marks: Marks,
    /// The runs that failed, ordered by seed.
    pub failed: Vec<(M, Violation)>,
}

/// Runs many seeds on `jobs` threads, with parameters from `mixture`. Stops after a few failures.
pub fn batch<M: Mixture, S: Copy + Sync>(
    seeds: &[S],
    mixture: &(impl Fn(S) -> M + Sync),
    jobs: NonZeroUsize,
) -> Batch<M> {
    let next = AtomicUsize::new(0);
    let batch = Mutex::new(Batch::<M> {
        seeds: 0,
        total: M::Summary::default(),
        marks: Marks::default(),
        failed: Vec::new(),
    });
    on_threads(jobs, || {
        while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mixture = mixture(*seed);
            let ended = checked(&mixture);
            let mut batch = batch.lock().expect("no worker panics");
            batch.seeds += 1;
            batch.marks.count_history();
            match ended {
                Ok(summary) => batch.total.add(&summary),
                Err(violation) => {
                    // Print the failure immediately, because a long batch takes an hour.
                    println!("seed {}: {violation}", mixture.seed());
                    batch.failed.push((mixture, violation));
                }
            }
            if batch.failed.len() >= FAILURES_MAX {
                return;
            }
        }
    });
    let mut batch = batch.into_inner().expect("no worker panics");
    batch.failed.sort_by_key(|(mixture, _)| mixture.seed());
    batch
}

fn on_threads(jobs: NonZeroUsize, work: impl Fn() + Sync) {
    std::thread::scope(|scope| {
        for _ in 1..jobs.get() {
            scope.spawn(&work);
        }
        work();
    });
}

/// Runs a seed. A sample of seeds runs twice, to check that the simulation is deterministic.
fn checked<M: Mixture>(mixture: &M) -> Result<M::Summary, Violation> {
    let first = verdict(mixture, &mut Trace::Off);
    if !mixture.seed().number.is_multiple_of(SAMPLE) || first == verdict(mixture, &mut Trace::Off) {
        return first;
    }
    Err(Violation {
        property: "one-history",
        what: "two runs of the same seed differ: the simulation is not deterministic".to_owned(),
    })
}
