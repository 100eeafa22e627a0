//! Finds the highest write rate of a very large Kubernetes cluster that each server sustains
//! between zones, and then offers twice that rate.
//!
//! `suites/go/large/large.go` describes the load.

mod generator;
mod sustained;

use super::load::{ETCD, QUORATE, Stage};
use super::publish::number;
use super::realistic::{ROUND_TRIP, Zones};
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use generator::{Load, Step};

const TITLE: &str = "large cluster";
/// Each rate is offered for this long, with one compaction.
const STEP_SECONDS: f64 = 10.0;
/// The search starts at this many writes per second, and gives up below a quarter of it.
const FIRST_RATE: f64 = 500.0;
/// The search ends when a failed rate is at most this many times the best one.
const PRECISION: f64 = 1.1;
/// Quorate must sustain this many times etcd's rate.
const RATE_GOAL: f64 = 8.0;
/// At twice its sustained rate, Quorate must still complete this share of that rate.
const OVERLOAD_GOAL: f64 = 0.8;

/// The steps that are reported for one server.
#[derive(Clone, Copy)]
struct Outcome {
    /// The step at etcd's sustained rate, where both servers do the same work.
    common: Step,
    best: Step,
    /// The step at twice the best rate.
    overload: Step,
}

impl Outcome {
    fn cells(&self) -> Vec<String> {
        let figures = [
            self.best.offered,
            self.best.p99_ms,
            self.common.cpu_us,
            self.overload.completed,
            self.overload.failures,
            self.overload.term - self.best.term,
            self.overload.expired,
        ];
        figures.map(|it| number(it, 0)).into()
    }
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    if !stage.selects(TITLE) {
        return Ok(());
    }

    let mut outcomes: Vec<Outcome> = Vec::new();
    for (which, server) in (0..).zip(stage.servers) {
        let row = format!("{TITLE}, {}", server.name);
        println!("\n{row}");
        let zones = Zones::start(stage, which, ROUND_TRIP)?;
        let outcome = measure(stage, &zones, outcomes.get(usize::from(ETCD)));
        let outcome = outcome.with_context(|| row.clone())?;
        report.add(Table::Large, &row, outcome.cells());
        outcomes.push(outcome);
    }

    let [theirs, ours] = [ETCD, QUORATE].map(|server| outcomes[usize::from(server)]);
    let times = ours.best.offered / theirs.best.offered;
    println!("{TITLE}: Quorate sustains {times:.1} times etcd's rate");
    let missed = missed_goals(ours, times).map(|what| format!("{TITLE}: {what}"));
    report.missed.extend(missed);

    sustained::run(stage, ours.best.offered / 2.0, report)
}

fn missed_goals(ours: Outcome, times: f64) -> impl Iterator<Item = &'static str> {
    let Outcome { best, overload, .. } = ours;
    let goals = [
        (times >= RATE_GOAL, "the rate is below eight times etcd's"),
        (
            overload.completed >= OVERLOAD_GOAL * best.offered,
            "an overload completes less than 80% of the sustained rate",
        ),
        (overload.failures == 0.0, "an overload fails requests"),
        (overload.term == best.term, "an overload causes an election"),
        (overload.expired == 0.0, "a renewed lease has expired"),
    ];
    let missed = goals.into_iter().filter(|(is_met, _)| !is_met);
    missed.map(|(_, what)| what)
}

/// Measures one server. `etcd` is `None` for etcd itself, which runs first.
fn measure(stage: &Stage, zones: &Zones, etcd: Option<&Outcome>) -> Result<Outcome> {
    let mut load = Load::start(stage, &zones.cluster)?;
    let mut offer = |rate| {
        load.offer(rate, STEP_SECONDS, true)?;
        load.next_step(&zones.cluster)
    };

    let best = search(&mut offer)?;
    let overload = offer(2.0 * best.offered)?;
    let common = etcd.map_or(Ok(best), |etcd| offer(etcd.best.offered))?;
    Ok(Outcome {
        common,
        best,
        overload,
    })
}

/// Doubles the rate until it is not sustained, and then bisects. Returns the best step.
fn search(mut offer: impl FnMut(f64) -> Result<Step>) -> Result<Step> {
    let mut best = None::<Step>;
    let mut failed = None::<f64>;
    loop {
        let rate = match (best, failed) {
            (None, None) => FIRST_RATE,
            (Some(best), None) => 2.0 * best.offered,
            (None, Some(failed)) => failed / 2.0,
            (Some(best), Some(failed)) if failed <= PRECISION * best.offered => return Ok(best),
            (Some(best), Some(failed)) => (best.offered * failed).sqrt().round(),
        };
        ensure!(rate >= FIRST_RATE / 4.0, "the server sustains no rate");
        // A rate gets a second step, so that one stall of the machine does not end the search.
        let mut step = offer(rate)?;
        if !step.is_sustained() && step.completed >= 0.9 * rate {
            step = offer(rate)?;
        }
        match step.is_sustained() {
            true => best = Some(step),
            false => failed = Some(rate),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_ends_within_a_tenth_below_the_capacity() {
        let search = |capacity: f64| {
            search(|offered| {
                Ok(Step {
                    offered,
                    completed: offered.min(capacity),
                    p99_ms: if offered > capacity { 5e3 } else { 1.0 },
                    ..Step::default()
                })
            })
        };
        for capacity in [130.0, 500.0, 1_234.0, 20_000.0] {
            let found = search(capacity).unwrap().offered;
            assert!(
                found <= capacity && PRECISION * found >= capacity,
                "{found}"
            );
        }
        assert!(search(100.0).is_err());
    }
}
