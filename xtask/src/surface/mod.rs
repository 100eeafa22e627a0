//! `cargo xtask surface`: compares the public surface with its record, `docs/public-surface.txt`.
//!
//! Each line names something that a program can depend on, with its type. A changed type therefore
//! shows up as a missing line. This command never removes a line from the record.

mod commands;
mod declared;
mod outputs;
mod rust;

pub use commands::subcommands;
pub use declared::variant_names;

use anyhow::{Result, bail};
use quorate_support::releases::{self, Release};
use quorate_support::{cluster, shell};
use std::collections::BTreeSet;
use std::path::Path;

const RECORD: &str = "docs/public-surface.txt";
const HEADER: &str = "\
# Everything that programs can depend on, one entry on each line. See docs/upgrades.md.
# `cargo xtask surface --record` adds new entries. Never remove an entry that was released.
";

type Entries = BTreeSet<String>;

#[derive(clap::Args)]
pub struct Options {
    /// Add new entries to the record.
    #[arg(long)]
    record: bool,
    /// Instead, list the entries of this released commit that the record lacks.
    #[arg(long, value_name = "VERSION", value_parser = releases::parse, conflicts_with = "record")]
    release: Option<Release>,
}

pub fn run(options: &Options) -> Result<()> {
    let path = shell::root().join(RECORD);
    let text = shell::read(&path)?;
    let recorded: Entries = text
        .lines()
        .filter(|it| !it.starts_with('#'))
        .map(str::to_owned)
        .collect();
    if let Some(release) = options.release {
        let source = release.source()?;
        let program = release.program()?;
        let mut theirs = without_rust(&source, &program)?;
        // The first release offered no library API.
        if release.format >= 2 {
            theirs.extend(rust::entries(&source, &source.join("target"))?);
        }
        println!("surface: {} has {} entries", release.commit, theirs.len());
        return require_subset(&theirs, &recorded, "that the record lacks");
    }
    let mut current = without_rust(&shell::root(), &cluster::quorate()?.program)?;
    current.extend(rust::entries(&shell::root(), &shell::target())?);
    require_subset(
        &recorded,
        &current,
        "that were removed or changed. Restore them, or keep the old name as an alias. An \
         exhaustive type cannot gain fields or variants: put a node's settings into NodeOptions",
    )?;
    require_subset(
        &exhaustive_types(&current),
        &recorded,
        "for new types that could never be extended. Mark them #[non_exhaustive]",
    )?;
    if options.record {
        let lines: String = current.iter().map(|entry| format!("{entry}\n")).collect();
        return Ok(std::fs::write(path, format!("{HEADER}{lines}"))?);
    }
    require_subset(
        &current,
        &recorded,
        "that are new. Review them, then run `cargo xtask surface --record`",
    )?;
    println!("surface: {} entries are unchanged", current.len());
    Ok(())
}

fn exhaustive_types(entries: &Entries) -> Entries {
    let marker = format!(": {} {{", rust::EXHAUSTIVE);
    let found = entries.iter().filter(|entry| entry.contains(&marker));
    found.cloned().collect()
}

fn without_rust(tree: &Path, program: &Path) -> Result<Entries> {
    let mut entries = declared::entries(tree)?;
    entries.extend(commands::entries(program)?);
    entries.extend(outputs::entries(program)?);
    Ok(entries)
}

fn require_subset(entries: &Entries, others: &Entries, problem: &str) -> Result<()> {
    let missing: Vec<&str> = entries.difference(others).map(String::as_str).collect();
    if !missing.is_empty() {
        bail!(
            "there are {} entries {problem}:\n  {}",
            missing.len(),
            missing.join("\n  ")
        );
    }
    Ok(())
}
