//! Compares what a client with all three endpoints loses while something happens to one member.
//!
//! Each event happens to the leader and to a follower, with and without TLS. The harness of
//! `cargo xtask outages` plays these cases. The servers run side by side, because they mostly wait.

use super::load::{ETCD, QUORATE, Stage, above};
use super::publish::pair;
use super::report::{Report, Table};
use crate::outages::case::{Selection, Store};
use crate::outages::events::Event;
use crate::outages::tools::Tools;
use crate::outages::verdict::{Measure, figure};
use anyhow::{Context, Result};
use clap::ValueEnum;
use serde_json::Value;

/// The four cases of each event: a name, whether it happens to the leader, and whether with TLS.
const CASES: [(&str, bool, bool); 4] = [
    ("follower", false, false),
    ("leader", true, false),
    ("follower, TLS", false, true),
    ("leader, TLS", true, true),
];
/// The share of etcd's failed requests that may fail if the goal allows any.
const FAILED_SHARE: f64 = 0.1;

/// What the client may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Nothing,
    /// The members need time to notice the fault, so requests may fail in its first seconds.
    EarlyRequests,
    /// The client returns to the faulty member now and then, so a few later requests fail too.
    FewRequests,
    /// Only the client can notice the fault.
    Anything,
}

const fn describe(event: Event) -> (&'static str, Goal) {
    match event {
        Event::Restarts => ("20 restarts by SIGTERM", Goal::Nothing),
        Event::Removal => ("removal", Goal::Nothing),
        Event::Replacement => ("replacement", Goal::Nothing),
        Event::SlowCatchUp => ("a slow catch-up", Goal::Nothing),
        Event::RestartWithoutDns => ("a DNS outage with a restart", Goal::Nothing),
        Event::ResetConnections => ("reset peer connections", Goal::Nothing),
        Event::SilentConnections => ("silent peer connections", Goal::Nothing),
        Event::Partition => ("a partition of 30 s", Goal::FewRequests),
        Event::StalledDisk => ("a stalled disk, and another restart", Goal::EarlyRequests),
        Event::Freeze => ("a host frozen for 30 s", Goal::Anything),
        Event::FreezeWithPings => ("a frozen host, with client pings", Goal::Anything),
    }
}

/// The failed requests, the late ones among them, the lost leases, the events that plain watches
/// have lost, and those that watches which require a leader have lost.
type Losses = [f64; 5];

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for &event in Event::value_variants() {
        let (title, goal) = describe(event);
        let name = format!("outage: {title}");
        if !stage.selects(&name) {
            continue;
        }

        report.print_heading(Table::Outages, "outages, under 400 requests per second");
        let sums = measure_cases(stage, event, title).with_context(|| name.clone())?;
        let ours = sums[usize::from(QUORATE)];
        let theirs = sums[usize::from(ETCD)];
        let missed = missed(goal, ours, theirs[0]).map(|what| format!("{name}: {what}"));
        report.missed.extend(missed);

        let mut cells = Vec::from_iter((0..4).map(|at| pair(ours[at], theirs[at], 0)));
        if goal == Goal::Nothing {
            // These events have no single moment from which a failure would count as late.
            "n/a".clone_into(&mut cells[1]);
        }
        report.add(Table::Outages, title, cells);
        report.failures.push((title, [ours[0], theirs[0]]));
    }
    Ok(())
}

fn missed(goal: Goal, ours: Losses, failed_on_etcd: f64) -> impl Iterator<Item = String> {
    let [failed, late, leases, events, leader_events] = ours;
    let (may_fail, late) = match goal {
        Goal::EarlyRequests => (FAILED_SHARE * failed_on_etcd, late),
        Goal::FewRequests => (FAILED_SHARE * failed_on_etcd, 0.0),
        Goal::Nothing | Goal::Anything => (0.0, 0.0),
    };

    let counts = [
        ("the number of failed requests", failed, may_fail),
        ("the number of late failures", late, 0.0),
        ("the number of lost leases", leases, 0.0),
        ("the number of lost events", events, 0.0),
        (
            "the number of events lost with a required leader",
            leader_events,
            0.0,
        ),
    ];
    let judged = counts.into_iter().filter(move |_| goal != Goal::Anything);
    judged.filter_map(|(what, count, limit)| above(what, count, limit))
}

/// Runs and prints the cases of an event, and returns the sums of each server.
fn measure_cases(stage: &Stage, event: Event, title: &str) -> Result<Vec<Losses>> {
    let tools = Tools::install()?;
    let stores = (0..).zip(stage.servers).map(|(which, server)| Store {
        quorate: (which != ETCD).then_some(server.program.as_path()),
        dir: stage.dir.join(server.name),
    });
    let stores = Vec::from_iter(stores);

    let mut sums = vec![Losses::default(); stores.len()];
    for (case, on_leader, tls) in CASES {
        let selection = Selection {
            event: Some(event),
            on_leader,
            tls,
            ..Selection::default()
        };
        let figures = selection.play(&stores, &tools).context(case)?;

        for ((server, sum), rounds) in stage.servers.iter().zip(&mut sums).zip(figures) {
            let losses = losses(&rounds[0])?;
            let [failed, late, leases, events, leader_events] = losses;
            println!(
                "{title:<36} {case:<13} {:<8} {failed:>5} failed, {late:>5} of them late; \
                 {leases} leases and {events} events lost, and {leader_events} with a required leader",
                server.name
            );
            if let Some(error) = rounds[0]["steady"]["errors"][0].as_str() {
                println!("    the first error: {error}");
            }
            *sum = std::array::from_fn(|at| sum[at] + losses[at]);
        }
    }

    // Later workloads use the same directories.
    for store in stores {
        std::fs::remove_dir_all(store.dir)?;
    }
    Ok(sums)
}

fn losses(figures: &Value) -> Result<Losses> {
    let steady = &figures["steady"];
    let counts = [
        figure(steady, Measure::FailedRequests.name())?,
        figure(steady, "late failures")?,
        figure(steady, Measure::LostLeases.name())?,
        figure(steady, Measure::MissedEvents.name())?,
        figure(&figures["leader watches"], Measure::MissedEvents.name())?,
    ];
    Ok(counts.map(|count| count as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_goal_decides_which_losses_count_as_a_miss() {
        let goals = [
            Goal::Nothing,
            Goal::EarlyRequests,
            Goal::FewRequests,
            Goal::Anything,
        ];
        let misses = |losses| goals.map(|goal| missed(goal, losses, 100.0).count());
        assert_eq!(misses([0.0; 5]), [0, 0, 0, 0]);
        assert_eq!(misses([10.0, 0.0, 0.0, 0.0, 0.0]), [1, 0, 0, 0]);
        assert_eq!(misses([11.0, 0.0, 0.0, 0.0, 0.0]), [1, 1, 1, 0]);
        assert_eq!(misses([0.0, 0.0, 0.0, 0.0, 1.0]), [1, 1, 1, 0]);
        assert_eq!(misses([9.0, 1.0, 1.0, 1.0, 0.0]), [3, 3, 2, 0]);
    }
}
