//! The `alone:` rows compare a lone client with `--before`, to show what fairness costs it.

use super::generator::Generator;
use super::{BUSY, start};
use crate::bench::kubernetes::OBJECTS;
use crate::bench::load::{BEFORE, ETCD, Measured, QUORATE, Stage, above};
use crate::bench::publish::number;
use crate::bench::report::Report;
use crate::bench::stats::{Ratio, median};
use anyhow::{Context, Result, ensure};

const THROUGHPUT_RATIO_MIN: f64 = 0.9;
const CPU_RATIO_MAX: f64 = 1.03;
const UPDATES: &str = "alone: guarded updates";

pub fn run(stage: &Stage, generator: &Generator, report: &mut Report) -> Result<()> {
    if stage.options.before.is_none() {
        ensure!(
            !stage.options.only.starts_with("alone"),
            "the `alone:` rows compare two binaries: name the earlier one with `--before`"
        );
        return Ok(());
    }
    for flood in BUSY {
        let name = format!("alone: {}", flood.title());
        if !stage.selects(&name) {
            continue;
        }
        let ratio = compare(stage, &name, "per second", |which| {
            let cluster = start(stage, generator, which, flood)?;
            let mut flooder =
                generator.start(&cluster, &format!("--for=4s {}", flood.command()))?;
            Ok(flooder.totals()?.per_second)
        })?;
        if ratio.value < THROUGHPUT_RATIO_MIN {
            let goal = format!("the goal is at least {THROUGHPUT_RATIO_MIN:.2}");
            let missed = format!("{name}: the throughput ratio is {ratio}; {goal}");
            report.missed.push(missed);
        }
    }
    if stage.selects(UPDATES) {
        let args = format!("--objects={} update", stage.scaled(OBJECTS, 1));
        let ratio = compare(stage, UPDATES, "µs of CPU each", |which| {
            Ok(Measured::run(&stage.tools.kubernetes, &stage.start(which)?, &args)?.cpu_us)
        })?;
        let what = format!("{UPDATES}: the CPU ratio");
        report
            .missed
            .extend(above(&what, ratio.value, CPU_RATIO_MAX));
    }
    Ok(())
}

/// Measures both binaries in alternating rounds, and returns the ratio to the earlier one.
fn compare(
    stage: &Stage,
    name: &str,
    unit: &str,
    measure: impl Fn(u16) -> Result<f64>,
) -> Result<Ratio> {
    let round = |which| (which != ETCD).then(|| measure(which)).transpose();
    let rounds = stage.interleave(stage.options.rounds, round);
    let rounds = rounds.with_context(|| name.to_owned())?;
    let of = |which: u16| Vec::from_iter(rounds[usize::from(which)].iter().flatten().copied());
    let ratio = Ratio::of(&of(QUORATE), &of(BEFORE));
    println!(
        "{name:<24} {} {unit}, and {} before; the ratio is {ratio}",
        number(median(&of(QUORATE)), 1),
        number(median(&of(BEFORE)), 1)
    );
    Ok(ratio)
}
