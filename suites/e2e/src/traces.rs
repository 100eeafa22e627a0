//! Detects anything that a run has left on the host. `test` checks this after every run.
//!
//! It looks only for that run's resources, so other runs on the machine do not interfere. It also
//! looks for directories that the run's binaries create by default.

use crate::inside::KERNEL_SETTINGS;
use crate::run::Run;
use anyhow::{Result, bail};
use std::collections::BTreeSet;
use std::path::Path;

/// The default directories of Kubernetes, containerd and the CNI plugins.
const USUAL_FOLDERS: &[&str] = &[
    "/etc/cni",
    "/etc/kubernetes",
    "/opt/cni",
    "/opt/containerd",
    "/opt/nri",
    "/run/containerd",
    "/run/netns",
    "/run/nri",
    "/usr/libexec/kubernetes",
    "/var/lib/cni",
    "/var/lib/containerd",
    "/var/lib/kubelet",
    "/var/log/containers",
    "/var/log/pods",
    "/var/run/kubernetes",
];

/// The state of the host before a test cluster starts.
pub struct Before {
    folders: BTreeSet<&'static str>,
    settings: Vec<String>,
}

impl Before {
    pub fn look() -> Self {
        Self {
            folders: usual_folders(),
            settings: kernel_settings(),
        }
    }

    /// Fails if the stopped test cluster has left anything on the host.
    pub fn compare(&self, run: &Run) -> Result<()> {
        let mut traces: Vec<String> = usual_folders()
            .difference(&self.folders)
            .map(|folder| format!("the directory {folder}"))
            .collect();
        let folder = run.shown();
        if run.exists() {
            traces.push(format!("the directory {folder}"));
        }
        for line in std::fs::read_to_string("/proc/mounts")?.lines() {
            if line.contains(&format!("{folder}/")) {
                traces.push(format!("the mount {line}"));
            }
            let path = line.split(' ').nth(1).unwrap_or_default();
            let group = Path::new(path).join(run.cgroup());
            if path.starts_with("/sys/fs/cgroup") && group.exists() {
                traces.push(format!("the control group {}", group.display()));
            }
        }
        for (now, before) in kernel_settings().iter().zip(&self.settings) {
            if now != before {
                traces.push(format!("the setting {now}, which was {before}"));
            }
        }
        traces.extend(processes_of(&folder)?);
        if !traces.is_empty() {
            bail!("{} has left behind:\n  {}", run.name(), traces.join("\n  "));
        }
        Ok(())
    }
}

/// Returns a `name = value` line for each sysctl that a kubelet may change.
fn kernel_settings() -> Vec<String> {
    let read = |(name, _): &(&str, &str)| {
        let value = std::fs::read_to_string(Path::new("/proc/sys").join(name));
        format!("{name} = {}", value.unwrap_or_default().trim())
    };
    KERNEL_SETTINGS.iter().map(read).collect()
}

fn usual_folders() -> BTreeSet<&'static str> {
    let there = |folder: &&&str| Path::new(**folder).exists();
    USUAL_FOLDERS.iter().filter(there).copied().collect()
}

/// Returns the processes whose command line or working directory contains `folder`.
pub fn processes_of(folder: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let path = entry?.path();
        // A process may exit during the scan, so ignore read errors.
        let command = std::fs::read(path.join("cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&command).replace('\0', " ");
        let at = std::fs::read_link(path.join("cwd")).unwrap_or_default();
        if command.contains(&format!("{folder}/")) || at.starts_with(folder) {
            found.push(format!("the process {}: {command}", path.display()));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn process_left_behind_by_a_test_cluster_is_detected() {
        let folder = tempfile::tempdir().expect("a folder");
        let shown = folder.path().to_string_lossy().into_owned();
        assert_eq!(processes_of(&shown).expect("/proc"), Vec::<String>::new());
        // `cat` waits on its standard input, so it exits with the test at the latest.
        let mut child = Command::new("cat")
            .current_dir(folder.path())
            .stdin(Stdio::piped())
            .spawn()
            .expect("cat starts");
        let found = processes_of(&shown).expect("/proc");
        child.kill().expect("killed");
        child.wait().expect("dead");
        assert_eq!(found.len(), 1, "{found:?}");
    }
}
