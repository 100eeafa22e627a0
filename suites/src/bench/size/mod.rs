//! Measures how maintenance operations scale from one data size to ten times that size, and how
//! much they delay concurrent puts. These trials run only Quorate.

mod pods;
mod separate;
mod store;
mod writes;

use super::load::{Stage, above};
use super::publish::{number, pair};
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use quorate_support::shell;
use store::Store;
use writes::Timing;

/// With ten times the data, an operation may take at most this many times as long.
const GROWTH_GOAL: f64 = 12.0;
/// The p99 of concurrent puts may be this many times their usual p99.
const P99_GOAL: f64 = 2.0;

/// The contents of a store.
struct Shape {
    name: &'static str,
    /// The number of keys at the smaller size.
    keys: u32,
    value_bytes: u32,
    /// The number of puts in each transaction that loads the data.
    batch: u32,
    /// Before the compaction, every second key is overwritten in the first `1 / part` of the keys.
    part: u32,
}

const SHAPES: [Shape; 2] = [
    Shape {
        name: "9 kB values",
        keys: 111_100,
        value_bytes: 9_000,
        batch: 100,
        part: 5,
    },
    Shape {
        name: "small keys",
        keys: 1_000_000,
        value_bytes: 64,
        batch: 1_000,
        part: 1,
    },
];

type Operation = fn(&mut Store) -> Result<Timing>;

/// The backup is last, because it changes the members' flags and can delete a member.
const OPERATIONS: [(&str, Operation); 4] = [
    ("restart", |store| store.restart()),
    ("compaction", |store| store.compact()),
    ("catch-up", |store| store.replace_member()),
    ("backup", |store| store.back_up()),
];

impl Shape {
    /// Returns the key counts of the small and the large store, as multiples of the batch size.
    fn sizes(&self, stage: &Stage) -> [u32; 2] {
        let keys = stage.scaled(self.keys / self.batch, 2 * self.part) * self.batch;
        [keys, 10 * keys]
    }

    /// Estimates the disk space for three members, and for three members and an archive.
    fn disk_bytes(&self, keys: u32) -> [f64; 2] {
        /// The bytes that each key and its record header add to a value.
        const OVERHEAD: u32 = 96;
        /// The disk space for the write-ahead logs, and for the files that are being rewritten.
        const WORKING_BYTES: f64 = 1.5e9;
        let data = f64::from(keys) * f64::from(self.value_bytes + OVERHEAD);
        let members = 3.0 * (1.0 + 0.5 / f64::from(self.part));
        [members, members.max(4.0)].map(|copies| copies * data + WORKING_BYTES)
    }

    /// Returns whether the archive fits on the disk in addition to all three members.
    ///
    /// # Errors
    /// The three members do not fit.
    fn check_disk(&self, stage: &Stage) -> Result<bool> {
        let [_, keys] = self.sizes(stage);
        let [least, with_archive] = self.disk_bytes(keys);
        let dir = std::env::temp_dir();
        let printed = shell::output("df", &["--output=avail", "-B1", &dir.to_string_lossy()])?;
        let free = printed
            .split_whitespace()
            .last()
            .context("df printed nothing")?;
        let free: f64 = free.parse()?;
        ensure!(
            free >= least,
            "\"size: {}\" needs {:.1} GB in {}, but {:.1} GB are free: free some space, set TMPDIR to \
             another disk, or lower --scale",
            self.name,
            least / 1e9,
            dir.display(),
            free / 1e9
        );
        Ok(free >= with_archive)
    }
}

fn selected<'a>(stage: &'a Stage) -> impl Iterator<Item = &'static Shape> + 'a {
    SHAPES
        .iter()
        .filter(|shape| operations(stage, shape).next().is_some())
}

/// Returns the selected operations, which have names such as "size: small keys, restart".
fn operations(stage: &Stage, shape: &Shape) -> impl Iterator<Item = (&'static str, Operation)> {
    OPERATIONS
        .into_iter()
        .filter(move |(name, _)| stage.selects(&format!("size: {}, {name}", shape.name)))
}

/// Fails if the disk is too small for the selected trials, so that a long run fails at its start.
pub fn check_disk(stage: &Stage) -> Result<()> {
    selected(stage).try_for_each(|shape| shape.check_disk(stage).map(drop))
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for shape in selected(stage) {
        report.print_heading(Table::Size, "operations at two sizes");
        trial(stage, shape, report).context(shape.name)?;
    }
    pods::run(stage, report)?;
    separate::run(stage, report)
}

fn trial(stage: &Stage, shape: &Shape, report: &mut Report) -> Result<()> {
    let archive_fits = shape.check_disk(stage)?;
    let [few, many] = shape.sizes(stage);
    let small = measure(stage, shape, few, archive_fits)?;
    let large = measure(stage, shape, many, archive_fits)?;
    for ((name, _), (small, large)) in operations(stage, shape).zip(small.iter().zip(&large)) {
        let mut title = format!("size: {}, {name}", shape.name);
        if name == "backup" && !archive_fits {
            title += " on two members";
        }
        let growth = large.seconds / small.seconds;
        println!("{title}: ten times the data takes {growth:.1} times as long");
        let slowdown = |keys: u32, timing: &Timing| {
            let what = format!("with {keys} keys, the ratio of the puts' p99 to their usual p99");
            above(&what, timing.p99_ms / timing.usual_p99_ms, P99_GOAL)
        };
        let missed = [
            above("the ratio of the times", growth, GROWTH_GOAL),
            slowdown(few, small),
            slowdown(many, large),
        ];
        let missed = missed.into_iter().flatten();
        report
            .missed
            .extend(missed.map(|what| format!("{title}: {what}")));
        let cells = vec![
            pair(few.into(), many.into(), 0),
            pair(small.seconds, large.seconds, 2),
            number(growth, 1),
            pair(small.p99_ms, large.p99_ms, 1),
            pair(small.usual_p99_ms, large.usual_p99_ms, 1),
        ];
        report.add(Table::Size, &title, cells);
    }
    Ok(())
}

/// Runs all operations on a new cluster with this many keys.
fn measure(stage: &Stage, shape: &Shape, keys: u32, archive_fits: bool) -> Result<Vec<Timing>> {
    println!("{}, {} keys", shape.name, number(keys.into(), 0));
    let mut store = Store::load(stage, shape, keys, archive_fits)?;
    let mut timings = Vec::new();
    for (name, operation) in operations(stage, shape) {
        let timing = operation(&mut store).with_context(|| format!("{name} with {keys} keys"))?;
        println!("  {name:<12} {timing}");
        timings.push(timing);
    }
    Ok(timings)
}
