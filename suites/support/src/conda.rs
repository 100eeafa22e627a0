//! Installs third-party tools from conda-forge, which is much faster than compiling them.

use crate::{go, shell};
use anyhow::{Context, Result};
use std::path::PathBuf;

/// Returns the path of `program` from a conda-forge package, which is installed into the cache
/// once. Returns `None` if `micromamba` or the package is not available.
pub fn program(package: &str, version: &str, program: &str) -> Result<Option<PathBuf>> {
    let name = format!("{package}-{version}");
    let path = go::cache()?.join(&name).join("bin").join(program);
    if !path.exists()
        && let Err(error) = environment(&name, &[format!("{package}=={version}")])
    {
        eprintln!("{program} is not available from conda-forge: {error:#}");
        return Ok(None);
    }
    Ok(Some(path))
}

/// Like [`program`], but fails if the program is not available.
pub fn required(package: &str, version: &str, name: &str) -> Result<PathBuf> {
    program(package, version, name)?
        .with_context(|| format!("cannot install {name} {version}: put micromamba on the PATH"))
}

/// Installs packages into one directory of the cache, and returns that directory.
pub fn environment(name: &str, packages: &[String]) -> Result<PathBuf> {
    let cache = go::cache()?;
    std::fs::create_dir_all(&cache)?;
    // Several checks can install at the same time, and they share micromamba's package cache.
    let lock = std::fs::File::create(cache.join("conda.lock"))?;
    lock.lock()?;
    let prefix = cache.join(name);
    let target = format!("--prefix={}", prefix.display());
    let mut args = vec![
        "create",
        "--yes",
        "--override-channels",
        "--channel=conda-forge",
        &target,
    ];
    args.extend(packages.iter().map(String::as_str));
    shell::output("micromamba", &args)?;
    Ok(prefix)
}

/// Returns the path of a Rust program. Without conda-forge, it is compiled into the cache once.
pub fn rust_program(name: &str, version: &str) -> Result<PathBuf> {
    if let Some(path) = program(name, version, name)? {
        return Ok(path);
    }
    let root = go::cache()?.join(format!("{name}-{version}"));
    let package = format!("{name}@{version}");
    let option = format!("--root={}", root.display());
    shell::run(
        "cargo",
        &["install", "--locked", "--debug", &option, &package],
    )?;
    Ok(root.join("bin").join(name))
}
