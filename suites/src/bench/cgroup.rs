//! Limits the CPU time or the memory of a process with a cgroup, which needs root.

use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

const PERIOD_US: u32 = 20_000;

/// A cgroup with one process. Drop it after the process has ended.
pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn limiting_cpu(pid: u32, percent: u32) -> Result<Self> {
        let quota_us = PERIOD_US / 100 * percent;
        let version_1 = [
            ("cpu.cfs_period_us", PERIOD_US.to_string()),
            ("cpu.cfs_quota_us", quota_us.to_string()),
        ];
        let version_2 = [("cpu.max", format!("{quota_us} {PERIOD_US}"))];
        Self::new(pid, "cpu", &version_1, &version_2)
    }

    /// The limit includes the page cache of the files that the process reads and writes.
    pub fn limiting_memory(pid: u32, bytes: u64) -> Result<Self> {
        let version_1 = [("memory.limit_in_bytes", bytes.to_string())];
        Self::new(
            pid,
            "memory",
            &version_1,
            &[("memory.max", bytes.to_string())],
        )
    }

    /// Writes the settings for the version of cgroups that this machine has.
    fn new(
        pid: u32,
        controller: &str,
        version_1: &[(&str, String)],
        version_2: &[(&str, String)],
    ) -> Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let (parent, settings) = match root.join("cgroup.controllers").exists() {
            true => (root.to_owned(), version_2),
            false => (root.join(controller), version_1),
        };
        let group = Self(parent.join(format!("quorate-bench-{pid}")));
        let process = ("cgroup.procs", pid.to_string());
        let mut files = settings.iter().chain([&process]);
        fs::create_dir(&group.0)
            .and_then(|()| files.try_for_each(|(name, value)| fs::write(group.0.join(name), value)))
            .with_context(|| {
                let path = group.0.display();
                format!("cannot set up {path}: run as root, or skip this trial")
            })?;
        Ok(group)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // Ignore a failed removal, because a leftover empty cgroup is harmless.
        let _ = fs::remove_dir(&self.0);
    }
}
