//! Compares an ordinary control plane: the Kubernetes mix at a fixed rate, with mutual TLS for
//! clients and peers. `suites/go/large/large.go` describes the mix.

use super::compare::{Comparison, Latency, Sample};
use super::kubernetes::peak_mib;
use super::load::{Measured, Stage};
use super::report::{Report, Table};
use anyhow::{Context, Result};

/// The rates, in writes per second.
pub const RATES: [u32; 2] = [200, 1000];
const SECONDS: u32 = 10;

/// Returns the arguments of the load generator.
pub fn arguments(rate: u32, scale: f64) -> String {
    let seconds = (f64::from(SECONDS) * scale).ceil();
    format!("--nodes=5000 --pods=2000 --rate={rate} --for={seconds}s")
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for rate in RATES {
        let title = format!("control plane, {rate} writes/s, mutual TLS");
        if !stage.selects(&title) {
            continue;
        }
        let samples = stage.interleave(stage.options.rounds, |which| {
            let cluster = stage.start_secured(which, true)?;
            let measured = Measured::run(
                &stage.tools.large,
                &cluster,
                &arguments(rate, stage.options.scale),
            )?;
            Ok(Sample::new(&measured, peak_mib(&cluster)?))
        });
        let comparison = Comparison {
            title: &title,
            table: Table::Kubernetes,
            latency: Latency::Both,
            memory: Some("MiB at peak"),
        };
        comparison.record(stage, &samples.context(title.clone())?, report);
    }
    Ok(())
}
