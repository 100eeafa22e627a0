//! `cargo xtask deny`: checks the locked dependencies against `deny.toml`.

use anyhow::{Context, Result};
use quorate_support::{conda, shell};
use std::path::PathBuf;

const VERSION: &str = "0.19.0";

/// Installs cargo-deny if it is missing, and returns its path.
pub fn program() -> Result<PathBuf> {
    conda::rust_program("cargo-deny", VERSION)
}

pub fn run() -> Result<()> {
    deny(&[
        "--log-level=error",
        "--locked",
        "check",
        "licenses",
        "bans",
        "sources",
    ])
}

/// Checks the published security advisories. It fails if their database cannot be downloaded.
pub fn advisories() -> Result<()> {
    deny(&["fetch", "db"]).context("the advisories cannot be downloaded, so none was checked")?;
    deny(&["check", "--disable-fetch", "advisories"])
}

fn deny(args: &[&str]) -> Result<()> {
    shell::run(&program()?.to_string_lossy(), args)
}
