//! The `flood:` rows compare what a quiet client and root see while another client floods.

use super::generator::{Generator, Totals};
use super::{BUSY, Flood, start, top};
use crate::bench::load::{ETCD, QUORATE, Stage, above};
use crate::bench::publish::{number, pair};
use crate::bench::report::{Report, Table};
use crate::bench::stats::{Ratio, median};
use anyhow::{Context, Result};
use quorate_support::wait;
use std::time::Duration;

/// How long the flood fills the queues before root logs in.
const HEAD_START: Duration = Duration::from_secs(1);
const ROOT_LOGIN_GOAL_MS: f64 = 2000.0;
const TOP_GOAL_SECONDS: f64 = 5.0;

/// The result of one round on one server.
struct Outcome {
    failures: f64,
    p50_ms: f64,
    p99_ms: f64,
    root_login_ms: f64,
    flood: Totals,
    /// The seconds from the start of the flood until `quorate top` named it, if the command ran.
    top_seconds: Option<Result<f64>>,
}

pub fn run(stage: &Stage, generator: &Generator, report: &mut Report) -> Result<()> {
    for flood in BUSY.into_iter().chain([Flood::Connections, Flood::Shared]) {
        let name = format!("flood: {}", flood.title());
        if !stage.selects(&name) {
            continue;
        }
        report.print_heading(Table::Floods, "a quiet client next to a flood");
        let rounds = stage.interleave(stage.options.trial_rounds, |which| {
            if which == ETCD && stage.options.without_etcd {
                return Ok(None);
            }
            let outcome = measure(stage, generator, which, flood)?;
            let server = stage.servers[usize::from(which)].name;
            println!("{name:<24} {server:<8} {}", outcome.describe());
            Ok(Some(outcome))
        });
        let rounds = rounds.with_context(|| name.clone())?;
        let ours = Vec::from_iter(rounds[usize::from(QUORATE)].iter().flatten());
        let theirs = Vec::from_iter(rounds[usize::from(ETCD)].iter().flatten());
        for what in ours.iter().flat_map(|it| it.missed(flood)) {
            report.missed.push(format!("{name}: {what}"));
        }
        if !theirs.is_empty() {
            let p99 = |rounds| column(rounds, |round| round.p99_ms);
            let ratio = Ratio::of(&p99(&ours), &p99(&theirs));
            report.judge(&name, "the quiet client's p99", ratio, p99_goal(flood));
            report.add(Table::Floods, flood.title(), cells(&ours, &theirs));
        }
    }
    Ok(())
}

/// Returns the highest accepted ratio to etcd of the quiet client's p99.
fn p99_goal(flood: Flood) -> f64 {
    match flood {
        Flood::LargePuts | Flood::Shared | Flood::Lists => 0.1,
        _ => 1.0,
    }
}

fn measure(stage: &Stage, generator: &Generator, which: u16, flood: Flood) -> Result<Outcome> {
    let cluster = start(stage, generator, which, flood)?;
    let separate_quiet = (flood != Flood::Shared).then(|| generator.start(&cluster, "quiet"));
    let mut separate_quiet = separate_quiet.transpose()?;
    let mut flooder = generator.start(&cluster, &flood.command())?;
    let quiet = separate_quiet.as_mut().unwrap_or(&mut flooder);
    quiet.release()?;
    let started = wait::now();
    std::thread::sleep(HEAD_START);
    let program = &stage.servers[usize::from(which)].program;
    let endpoints = cluster.endpoints();
    let run_top = || top::check(program, &endpoints).map(|()| started.elapsed().as_secs_f64());
    let (root_login_ms, top_seconds) = std::thread::scope(|scope| {
        let top = scope.spawn(|| (which == QUORATE).then(run_top));
        let login_ms = generator.root_login_ms(&cluster);
        (login_ms, top.join().expect("running `top` does not panic"))
    });
    let [failures, p50_ms, p99_ms] = quiet.figures()?;
    Ok(Outcome {
        failures,
        p50_ms,
        p99_ms,
        root_login_ms: root_login_ms?,
        flood: flooder.stop()?,
        top_seconds,
    })
}

fn column(rounds: &[&Outcome], figure: fn(&Outcome) -> f64) -> Vec<f64> {
    rounds.iter().copied().map(figure).collect()
}

fn cells(ours: &[&Outcome], theirs: &[&Outcome]) -> Vec<String> {
    let cell = |figure: fn(&Outcome) -> f64, decimals| {
        let middle = |rounds| median(&column(rounds, figure));
        pair(middle(ours), middle(theirs), decimals)
    };
    let is_named = ours.iter().all(|it| matches!(it.top_seconds, Some(Ok(_))));
    vec![
        cell(|it| it.failures, 0),
        cell(|it| it.p50_ms, 1),
        cell(|it| it.p99_ms, 1),
        cell(|it| it.root_login_ms, 0),
        cell(|it| it.flood.per_second, 0),
        cell(|it| it.flood.errors, 0),
        if is_named { "Yes" } else { "No" }.to_owned(),
    ]
}

impl Outcome {
    fn describe(&self) -> String {
        let mut text = format!(
            "{:>3} failed, p50 {:>6.1} ms, p99 {:>6.1} ms; root {:>4.0} ms; flood {}/s, {} errors",
            self.failures,
            self.p50_ms,
            self.p99_ms,
            self.root_login_ms,
            number(self.flood.per_second, 0),
            self.flood.errors
        );
        if self.flood.held > 0.0 {
            text += &format!(", {} held", self.flood.held);
        }
        match self.top_seconds {
            Some(Ok(seconds)) => format!("{text}; first in top after {seconds:.1} s"),
            Some(Err(_)) => format!("{text}; not first in top"),
            None => text,
        }
    }

    /// Returns the missed goals that do not depend on etcd's figures.
    fn missed(&self, flood: Flood) -> Vec<String> {
        let top = self.top_seconds.as_ref().and_then(|top| match top {
            Ok(seconds) => above("the delay of `top` in s", *seconds, TOP_GOAL_SECONDS),
            Err(error) => Some(format!("`top` does not name the flood: {error:#}")),
        });
        let is_below_limit = flood == Flood::Connections && self.flood.errors == 0.0;
        let missed = [
            above("the number of quiet failures", self.failures, 0.0),
            above("root's login in ms", self.root_login_ms, ROOT_LOGIN_GOAL_MS),
            top,
            (self.flood.completed == 0.0).then(|| "the flood completed nothing".to_owned()),
            is_below_limit.then(|| "the flood did not reach the connection limit".to_owned()),
        ];
        missed.into_iter().flatten().collect()
    }
}
