//! The Debian packages that the test cluster needs: the container runtime, plugins and small tools.

use anyhow::{Result, bail};
use quorate_support::packages;
use std::path::{Path, PathBuf};

pub const CNI_FOLDER: &str = "/usr/lib/cni";

/// Each required file, and the package that provides it.
const NEEDED: &[(&str, &str)] = &[
    ("containerd", "containerd"),
    ("ctr", "containerd"),
    ("runc", "runc"),
    ("/usr/lib/cni/ptp", "containernetworking-plugins"),
    ("/usr/lib/cni/host-local", "containernetworking-plugins"),
    ("/usr/lib/cni/portmap", "containernetworking-plugins"),
    ("iptables", "iptables"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
];

/// Installs the missing packages with `apt-get`.
pub fn install() -> Result<()> {
    let missing = missing();
    if missing.is_empty() {
        return Ok(());
    }
    if find("apt-get").is_none() {
        bail!(
            "missing binaries: install your system's packages for {}",
            missing.join(", ")
        );
    }
    packages::install(&missing.join(" "))?;
    let missing = self::missing();
    if !missing.is_empty() {
        bail!(
            "still missing after the installation: {}",
            missing.join(", ")
        );
    }
    Ok(())
}

fn missing() -> Vec<&'static str> {
    let mut packages: Vec<&str> = NEEDED
        .iter()
        .filter(|(file, _)| find(file).is_none())
        .map(|(_, package)| *package)
        .collect();
    packages.dedup();
    packages
}

fn find(file: &str) -> Option<PathBuf> {
    let on_path = std::env::var_os("PATH").unwrap_or_default();
    // `ip` and `iptables` are in `sbin`, which is not on every user's `PATH`.
    let extra = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    std::env::split_paths(&on_path)
        .chain(extra)
        .map(|folder| folder.join(Path::new(file)))
        .find(|path| path.is_file())
}
