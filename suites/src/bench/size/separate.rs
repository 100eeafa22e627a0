//! Measures how much background work delays puts if each member has its own disk.
//!
//! The members' files are in memory, and `syncs.c` makes each sync wait for a modeled disk.

use super::store::Store;
use super::{OPERATIONS, P99_GOAL, SHAPES, Shape};
use crate::bench::load::{QUORATE, Stage, above};
use crate::bench::publish::number;
use crate::bench::report::{Report, Table};
use anyhow::{Context, Result};
use quorate_support::wrappers::with_delays;
use std::path::Path;

/// The bandwidth of a basic cloud disk.
const MEGABYTES_PER_S: u32 = 125;

/// Runs the selected trials, which have names such as "background: small keys, backup".
pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    let memory = Path::new("/dev/shm").join(stage.dir.file_name().context("no directory")?);
    let ran = SHAPES
        .iter()
        .try_for_each(|shape| trial(stage, &memory, shape, report));
    let _ = std::fs::remove_dir_all(memory);
    ran
}

fn trial(stage: &Stage, memory: &Path, shape: &Shape, report: &mut Report) -> Result<()> {
    let operations = OPERATIONS
        .into_iter()
        .filter(|(name, _)| *name != "restart");
    let mut operations = operations
        .map(|(name, operation)| (format!("background: {}, {name}", shape.name), operation))
        .filter(|(title, _)| stage.selects(title))
        .peekable();
    if operations.peek().is_none() {
        return Ok(());
    }
    report.print_heading(Table::Background, "background work on separate disks");
    let mut servers = stage.servers.to_vec();
    let server = &mut servers[usize::from(QUORATE)];
    *server = with_delays(server, stage.dir, MEGABYTES_PER_S)?;
    let stage = Stage {
        servers: &servers,
        dir: memory,
        ..*stage
    };
    let [keys, _] = shape.sizes(&stage);
    let mut store = Store::load(&stage, shape, keys, true)?;
    for (title, operation) in operations {
        let timing = operation(&mut store).context(title.clone())?;
        println!("{title}: {timing}");
        let ratio = timing.p99_ms / timing.usual_p99_ms;
        let missed = above(
            "the ratio of the puts' p99 to their usual p99",
            ratio,
            P99_GOAL,
        );
        report
            .missed
            .extend(missed.map(|it| format!("{title}: {it}")));
        let cells = [timing.seconds, timing.p99_ms, timing.usual_p99_ms];
        report.add(
            Table::Background,
            &title,
            cells.map(|it| number(it, 1)).into(),
        );
    }
    Ok(())
}
