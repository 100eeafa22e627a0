//! Limits the CPU time of a process with a cgroup, which needs root.

use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

const PERIOD_US: u32 = 20_000;

/// A cgroup with one process. Drop it after the process has ended.
pub struct CpuLimit(PathBuf);

impl CpuLimit {
    pub fn new(pid: u32, percent: u32) -> Result<Self> {
        let (root, quota_us) = (Path::new("/sys/fs/cgroup"), PERIOD_US / 100 * percent);
        let (parent, settings) = match root.join("cgroup.controllers").exists() {
            true => (
                root.to_owned(),
                vec![("cpu.max", format!("{quota_us} {PERIOD_US}"))],
            ),
            false => {
                let period = ("cpu.cfs_period_us", PERIOD_US.to_string());
                (
                    root.join("cpu"),
                    vec![period, ("cpu.cfs_quota_us", quota_us.to_string())],
                )
            }
        };
        let limit = Self(parent.join(format!("quorate-bench-{pid}")));
        let mut files = settings
            .into_iter()
            .chain([("cgroup.procs", pid.to_string())]);
        fs::create_dir(&limit.0)
            .and_then(|()| files.try_for_each(|(name, value)| fs::write(limit.0.join(name), value)))
            .with_context(|| {
                format!(
                    "cannot set up {}: run as root, or skip this trial",
                    limit.0.display()
                )
            })?;
        Ok(limit)
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        // Ignore a failed removal, because a leftover empty cgroup is harmless.
        let _ = fs::remove_dir(&self.0);
    }
}
