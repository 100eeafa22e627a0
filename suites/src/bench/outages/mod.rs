//! Compares what a client with all three endpoints loses while something happens to one member.
//!
//! Each event happens to the leader and to a follower, with and without TLS. Every such case runs
//! in a child process with its own network. The servers run side by side, because they mostly wait.

mod network;
pub mod scene;

use super::load::{ETCD, QUORATE, Stage, above, figures};
use super::publish::pair;
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use quorate_support::{etcd, packages};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Event {
    Restarts,
    Removal,
    Replacement,
    SlowCatchUp,
    RestartWithoutDns,
    ResetConnections,
    SilentConnections,
    Partition,
    StalledDisk,
    Freeze,
    FreezeWithPings,
}

/// One event, on one new cluster.
#[derive(Args, Debug)]
pub struct Case {
    event: Event,
    /// A new directory for the members' data.
    dir: PathBuf,
    /// The `quorate` binary. Without it, the members run etcd.
    #[arg(long, value_name = "PROGRAM")]
    quorate: Option<PathBuf>,
    /// Let the event happen to the leader instead of a follower.
    #[arg(long)]
    on_leader: bool,
    /// Use mutual TLS for clients and peers.
    #[arg(long)]
    tls: bool,
}

/// The flags of the four cases of each event.
const CASES: [&str; 4] = ["", "--on-leader", "--tls", "--on-leader --tls"];

/// What the client may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Nothing,
    /// The members need time to notice the fault, so requests may fail in its first seconds.
    EarlyRequests,
    /// Only the client can notice the fault.
    Anything,
}

impl Event {
    const fn describe(self) -> (&'static str, Goal) {
        match self {
            Self::Restarts => ("20 restarts by SIGTERM", Goal::Nothing),
            Self::Removal => ("removal", Goal::Nothing),
            Self::Replacement => ("replacement", Goal::Nothing),
            Self::SlowCatchUp => ("a slow catch-up", Goal::Nothing),
            Self::RestartWithoutDns => ("a DNS outage with a restart", Goal::Nothing),
            Self::ResetConnections => ("reset peer connections", Goal::Nothing),
            Self::SilentConnections => ("silent peer connections", Goal::Nothing),
            Self::Partition => ("a partition of 30 s", Goal::EarlyRequests),
            Self::StalledDisk => ("a stalled disk, and another restart", Goal::EarlyRequests),
            Self::Freeze => ("a host frozen for 30 s", Goal::Anything),
            Self::FreezeWithPings => ("a frozen host, with client pings", Goal::Anything),
        }
    }
}

/// The failed requests, the late ones among them, the lost leases and the lost events.
type Losses = [f64; 4];

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for &event in Event::value_variants() {
        let (title, goal) = event.describe();
        let name = format!("outage: {title}");
        if !stage.selects(&name) {
            continue;
        }
        report.print_heading(Table::Outages, "outages, under 400 requests per second");
        let mut sums = vec![Losses::default(); stage.servers.len()];
        for flags in CASES {
            let losses = measure(stage, event, flags).with_context(|| format!("{name} {flags}"))?;
            for ((server, sum), losses) in stage.servers.iter().zip(&mut sums).zip(losses) {
                let [failed, late, leases, events] = losses;
                println!(
                    "{title:<36} {flags:<17} {:<8} {failed:>5} failed, {late:>5} of them late; \
                     {leases} leases and {events} events lost",
                    server.name
                );
                *sum = std::array::from_fn(|at| sum[at] + losses[at]);
            }
        }
        let ours = sums[usize::from(QUORATE)];
        let theirs = sums[usize::from(ETCD)];
        let missed = missed(goal, ours).map(|what| format!("{name}: {what}"));
        report.missed.extend(missed);
        let cells = ours
            .iter()
            .zip(theirs)
            .map(|(ours, theirs)| pair(*ours, theirs, 0));
        let mut cells = Vec::from_iter(cells);
        if goal == Goal::Nothing {
            // These events have no single moment from which a failure would count as late.
            "n/a".clone_into(&mut cells[1]);
        }
        report.add(Table::Outages, title, cells, None);
        report.failures.push((title, [ours[0], theirs[0]]));
    }
    Ok(())
}

fn missed(goal: Goal, [failed, late, leases, events]: Losses) -> impl Iterator<Item = String> {
    let failed = if goal == Goal::Nothing { failed } else { late };
    let counts = [
        ("the number of failed requests", failed),
        ("the number of lost leases", leases),
        ("the number of lost events", events),
    ];
    let judged = counts.into_iter().filter(move |_| goal != Goal::Anything);
    judged.filter_map(|(what, count)| above(what, count, 0.0))
}

/// Runs one case on every server.
fn measure(stage: &Stage, event: Event, flags: &str) -> Result<Vec<Losses>> {
    // The children have no route to a registry.
    packages::need("iptables", "iptables")?;
    packages::need("tc", "iproute2")?;
    packages::need("openssl", "openssl")?;
    etcd::client("outage")?;
    let event = event.to_possible_value().context("the event has no name")?;
    let start = |which: u16| -> Result<Child> {
        let server = &stage.servers[usize::from(which)];
        let mut child = Command::new("unshare");
        child
            .args(["--net", "--mount"])
            .arg(std::env::current_exe()?);
        child.args(["bench-outage", event.get_name()]);
        child.arg(stage.dir.join(server.name));
        child.args(flags.split_whitespace());
        if which != ETCD {
            child.arg("--quorate").arg(&server.program);
        }
        Ok(child.stdout(Stdio::piped()).spawn()?)
    };
    let finish = |child: Result<Child>| {
        let output = child?.wait_with_output()?;
        ensure!(output.status.success(), "the case failed. It needs root");
        figures(String::from_utf8(output.stdout)?.trim_end())
    };
    let children = Vec::from_iter((0..).zip(stage.servers).map(|(which, _)| start(which)));
    // Wait for every child, even after one has failed.
    let results = Vec::from_iter(children.into_iter().map(finish));
    results.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_goal_decides_which_losses_count_as_a_miss() {
        let goals = [Goal::Nothing, Goal::EarlyRequests, Goal::Anything];
        let misses = |losses| goals.map(|goal| missed(goal, losses).count());
        assert_eq!(misses([0.0; 4]), [0, 0, 0]);
        assert_eq!(misses([9.0, 0.0, 0.0, 0.0]), [1, 0, 0]);
        assert_eq!(misses([9.0, 1.0, 1.0, 1.0]), [3, 3, 0]);
    }
}
