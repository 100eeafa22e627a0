//! Installs the system packages that a task needs.

use crate::{go, shell};
use anyhow::{Context, Result};

/// Installs these space-separated Debian packages, unless `program` is on the PATH.
pub fn need(program: &str, packages: &str) -> Result<()> {
    if shell::output("sh", &["-c", "command -v \"$0\"", program]).is_ok() {
        return Ok(());
    }
    install(packages)
        .with_context(|| format!("{program} is needed: install it (Debian: {packages})"))
}

/// Installs Debian packages. Their names are separated by spaces.
pub fn install(packages: &str) -> Result<()> {
    // Several checks can install at the same time, and apt fails instead of waiting for another.
    let cache = go::cache()?;
    std::fs::create_dir_all(&cache)?;
    let lock = std::fs::File::create(cache.join("apt.lock"))?;
    lock.lock()?;

    shell::run("apt-get", &["update", "-qq"])?;
    let install = format!("install -y -qq --no-install-recommends {packages}");
    let args = Vec::from_iter(install.split(' '));
    shell::run_with("apt-get", &args, &[("DEBIAN_FRONTEND", "noninteractive")])
}
