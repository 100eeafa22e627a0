//! Installs third-party tools from conda-forge, which is much faster than compiling them.

use crate::{go, shell};
use anyhow::Result;
use std::path::PathBuf;

/// Returns the path of `program` from a conda-forge package, which is installed into the cache
/// once. Returns `None` if `micromamba` or the package is not available.
pub fn program(package: &str, version: &str, program: &str) -> Result<Option<PathBuf>> {
    let prefix = go::cache()?.join(format!("{package}-{version}"));
    let path = prefix.join("bin").join(program);
    if path.exists() {
        return Ok(Some(path));
    }
    let args = [
        "create",
        "--yes",
        "--override-channels",
        "--channel=conda-forge",
        &format!("--prefix={}", prefix.display()),
        &format!("{package}=={version}"),
    ];
    if let Err(error) = shell::output("micromamba", &args) {
        eprintln!("{program} is not available from conda-forge: {error:#}");
        return Ok(None);
    }
    Ok(Some(path))
}

/// Returns the path of a Rust program. Without conda-forge, it is compiled into the cache once.
pub fn rust_program(name: &str, version: &str) -> Result<PathBuf> {
    if let Some(path) = program(name, version, name)? {
        return Ok(path);
    }
    let root = go::cache()?.join(format!("{name}-{version}"));
    let (package, option) = (
        format!("{name}@{version}"),
        format!("--root={}", root.display()),
    );
    shell::run(
        "cargo",
        &["install", "--locked", "--debug", &option, &package],
    )?;
    Ok(root.join("bin").join(name))
}
