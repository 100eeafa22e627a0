//! Prints the rounds of one workload on all servers, and judges Quorate's figures against etcd's.

use super::load::{ETCD, Measured, QUORATE, Stage};
use super::publish::pair;
use super::report::{Report, Table};
use super::stats::{Ratio, median};

/// The highest Quorate-to-etcd ratio for a measurement in which Quorate only has to match etcd.
pub const BELOW_ETCD: f64 = 1.0;

/// The measurements of one repetition of a workload on one server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub cpu_us: f64,
    /// The memory usage, in the unit that [`Comparison::memory`] names.
    pub memory: f64,
}

impl Sample {
    pub fn new(measured: &Measured, memory: f64) -> Self {
        Self {
            per_second: measured.per_second(),
            p50_ms: measured.p50_ms,
            p99_ms: measured.p99_ms,
            cpu_us: measured.cpu_us,
            memory,
        }
    }
}

/// Selects one measurement from a `Sample`.
type Figure = fn(&Sample) -> f64;

const PER_SECOND: Figure = |sample| sample.per_second;
const P50: Figure = |sample| sample.p50_ms;
const P99: Figure = |sample| sample.p99_ms;
const CPU: Figure = |sample| sample.cpu_us;
const MEMORY: Figure = |sample| sample.memory;

/// The latencies that must be no worse than etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    /// The workload has no meaningful latency.
    Unknown,
    P99,
    /// Both the p50 and the p99 latency must be no worse than etcd's.
    Both,
}

/// A workload's name and goals.
pub struct Comparison<'a> {
    pub title: &'a str,
    pub table: Table,
    pub latency: Latency,
    /// The unit of [`Sample::memory`], or `None` if memory is not measured.
    pub memory: Option<&'a str>,
}

fn column(rounds: &[Sample], figure: Figure) -> Vec<f64> {
    rounds.iter().map(figure).collect()
}

fn ratio(samples: &[Vec<Sample>], which: u16, figure: Figure) -> Ratio {
    let [ours, theirs] = [which, ETCD].map(|server| column(&samples[usize::from(server)], figure));
    Ratio::of(&ours, &theirs)
}

impl Comparison<'_> {
    /// Prints the medians of `samples[server][round]`, and adds the workload to the report.
    pub fn record(&self, stage: &Stage, samples: &[Vec<Sample>], report: &mut Report) {
        let heading = format!(
            "{:<44} {:<8} {:>9} {:>9} {:>9} {:>11}  CPU ratio (spread)",
            "load", "", "req/s", "p50 ms", "p99 ms", "CPU us/req"
        );
        report.print_heading(self.table, &heading);
        for ((which, server), rounds) in (0..).zip(stage.servers).zip(samples) {
            let [per_second, p50, p99, cpu, memory] =
                [PER_SECOND, P50, P99, CPU, MEMORY].map(|figure| median(&column(rounds, figure)));
            let title = if which == ETCD { self.title } else { "" };
            let memory = self.memory.map(|unit| format!("{memory:.0} {unit}"));
            let line = format!(
                "{title:<44} {:<8} {per_second:>9.1} {p50:>9.2} {p99:>9.2} {cpu:>11.1}  {:<22} {}",
                server.name,
                ratio(samples, which, CPU).to_string(),
                memory.unwrap_or_default()
            );
            println!("{}", line.trim_end());
        }
        self.judge(samples, report);
        report.add(self.table, self.title, self.cells(samples));
    }

    /// Returns the cells of the workload's row in its Markdown table.
    fn cells(&self, samples: &[Vec<Sample>]) -> Vec<String> {
        let cell = |figure, decimals| {
            let [ours, theirs] =
                [QUORATE, ETCD].map(|server| column(&samples[usize::from(server)], figure));
            pair(median(&ours), median(&theirs), decimals)
        };
        let latency = |figure| match self.latency {
            Latency::Unknown => "n/a".to_owned(),
            Latency::P99 | Latency::Both => cell(figure, 2),
        };
        let mut cells = Vec::new();
        if self.table != Table::Trials {
            let is_slow = median(&column(&samples[usize::from(ETCD)], PER_SECOND)) < 100.0;
            cells.extend([cell(PER_SECOND, usize::from(is_slow)), latency(P50)]);
        }
        cells.extend([
            latency(P99),
            cell(CPU, 1),
            ratio(samples, QUORATE, CPU).to_string(),
        ]);
        if !matches!(self.table, Table::Requests | Table::Realistic) {
            let memory = self
                .memory
                .map(|unit| format!("{} {unit}", cell(MEMORY, 0)));
            cells.push(memory.unwrap_or_else(|| "n/a".to_owned()));
        }
        cells
    }

    fn judge(&self, samples: &[Vec<Sample>], report: &mut Report) {
        let goals = [
            ("CPU", CPU, BELOW_ETCD, true),
            ("p50", P50, BELOW_ETCD, self.latency == Latency::Both),
            ("p99", P99, BELOW_ETCD, self.latency != Latency::Unknown),
            (
                "memory",
                MEMORY,
                BELOW_ETCD,
                self.memory.is_some() && self.table == Table::Trials,
            ),
        ];
        for (what, figure, goal, applies) in goals {
            if applies {
                report.judge(self.title, what, ratio(samples, QUORATE, figure), goal);
            }
        }
    }
}
