//! `cargo xtask deny`: checks the locked dependencies against `deny.toml`.

use anyhow::Result;
use quorate_support::{conda, shell};
use std::path::PathBuf;

const VERSION: &str = "0.19.0";

/// Installs cargo-deny if it is missing, and returns its path.
pub fn program() -> Result<PathBuf> {
    conda::rust_program("cargo-deny", VERSION)
}

/// Checks licenses, banned crates and sources.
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

/// Checks the published security advisories, if their database can be downloaded.
pub fn advisories() -> Result<()> {
    if let Err(error) = deny(&["fetch", "db"]) {
        println!("the advisories are NOT checked, because they cannot be fetched: {error:#}");
        return Ok(());
    }
    deny(&["check", "--disable-fetch", "advisories"])
}

fn deny(args: &[&str]) -> Result<()> {
    shell::run(&program()?.to_string_lossy(), args)
}
