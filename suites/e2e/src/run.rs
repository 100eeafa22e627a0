//! A run is one instance of the test cluster. This module defines its state directory.
//!
//! The directory is named after the run. Runs can coexist, and the process that creates a directory
//! owns it. This module must not know which processes are started.

use crate::topology::{Node, Topology};
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Maximum length of a test cluster's name. It is part of socket paths, which must fit 108 bytes.
const NAME_MAX: usize = 24;
/// The free disk space in bytes that a test cluster needs for images and volumes, with a margin.
const SPACE: u64 = 6 << 30;

#[derive(Clone, Debug)]
pub struct Run {
    path: PathBuf,
}

/// The configuration of a test cluster. It is written once, before any process starts.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Options {
    /// Client URLs of the API server's store. If empty, a dedicated etcd is started.
    pub etcd_servers: String,
    /// Whether the API server stores its data in three Quorate members instead of etcd.
    pub on_quorate: bool,
    pub images: Vec<PathBuf>,
    pub bin: PathBuf,
    pub topology: Topology,
}

/// The PID 1 of the test cluster's namespaces, as the host sees it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct FirstProcess {
    pub pid: u32,
    /// The start time in clock ticks since boot. It identifies the process if its PID is reused.
    pub start_ticks: u64,
}

impl FirstProcess {
    /// Returns whether the process is running, and is not another one with the same PID.
    pub fn is_alive(&self) -> bool {
        start_ticks(self.pid).is_some_and(|ticks| ticks == self.start_ticks)
    }
}

/// Returns the start time of a process from `/proc`, or `None` if it has exited or is a zombie.
pub fn start_ticks(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Fields are counted after the command name, which may itself contain spaces: the state is the
    // third field of the line and the start time the 22nd.
    let fields: Vec<&str> = stat.rsplit(')').next()?.split_whitespace().collect();
    if fields.first() == Some(&"Z") {
        return None;
    }
    fields.get(19)?.parse().ok()
}

/// Fails if the disk is nearly full. Members would reject writes, and every scenario would time
/// out.
fn check_space(folder: &Path) -> Result<()> {
    let disk = rustix::fs::statvfs(folder)
        .with_context(|| format!("cannot read the free space of {}", folder.display()))?;
    let free = disk.f_bavail * disk.f_frsize;
    ensure!(
        free >= SPACE,
        "a run needs {} GiB of free disk at {}, but only {:.1} are free: free up space, or set \
         QUORATE_KUBE_RUN to another directory",
        SPACE >> 30,
        folder.display(),
        free as f64 / f64::from(1 << 30)
    );
    Ok(())
}

impl Run {
    /// Returns the parent directory of all test clusters: `QUORATE_KUBE_RUN`, or a temporary one.
    pub fn base() -> PathBuf {
        std::env::var_os("QUORATE_KUBE_RUN")
            .map_or_else(|| std::env::temp_dir().join("quorate-e2e"), PathBuf::from)
    }

    pub fn create(name: &str) -> Result<Self> {
        let run = Self::named(name)?;
        std::fs::create_dir_all(Self::base())?;
        check_space(&Self::base())?;
        let base = Self::base().canonicalize()?;
        // The test cluster mounts over `/run` and `/var`, so it cannot share files there.
        if base.starts_with("/run") || base.starts_with("/var") {
            bail!(
                "{} cannot hold a run: it is below /run or /var; set QUORATE_KUBE_RUN to another \
                 directory",
                base.display()
            );
        }
        std::fs::create_dir(&run.path).with_context(|| {
            format!("does a run called {name:?} already exist? {}", run.shown())
        })?;
        std::fs::create_dir(run.path.join("log"))?;
        Ok(run)
    }

    /// Returns a handle for the test cluster with this name, which need not exist.
    pub fn named(name: &str) -> Result<Self> {
        let usable = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(usable) {
            bail!(
                "{name:?} is not a valid run name: use up to {NAME_MAX} lower-case letters, \
                digits and dashes"
            );
        }
        Ok(Self {
            path: Self::base().join(name),
        })
    }

    /// Returns all test clusters that have a directory, sorted by name.
    pub fn all() -> Vec<Self> {
        let entries = std::fs::read_dir(Self::base());
        let mut names: Vec<String> = entries
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
            .iter()
            .filter_map(|name| Self::named(name).ok())
            .collect()
    }

    pub fn name(&self) -> String {
        self.path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub fn shown(&self) -> String {
        self.path.display().to_string()
    }

    pub fn exists(&self) -> bool {
        self.path.is_dir()
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.join("kubeconfig")
    }

    /// Returns the socket on which the test cluster's owning process receives shutdown requests.
    pub fn control(&self) -> PathBuf {
        self.join("control.sock")
    }

    pub fn log(&self, process: &str) -> PathBuf {
        self.join("log").join(format!("{process}.log"))
    }

    /// Returns the directory of a node's kubelet and container runtime.
    pub fn node(&self, node: Node) -> PathBuf {
        self.join(&node.name())
    }

    pub fn containerd(&self, node: Node) -> PathBuf {
        self.node(node).join("containerd/c.sock")
    }

    /// Returns the file that keeps a node's processes stopped while it exists.
    pub fn power_off(&self, node: Node) -> PathBuf {
        self.node(node).join("off")
    }

    /// Returns the path of a marker file. While it exists, the named process is kept stopped.
    pub fn stopped(&self, process: &str) -> PathBuf {
        self.join(&format!("{process}.stopped"))
    }

    /// Returns the path of a file with extra flags for the named process's next start, one per
    /// line. They override the process's flags of the same name.
    pub fn extra_args(&self, process: &str) -> PathBuf {
        self.join(&format!("{process}.args"))
    }

    pub fn cgroup_of(&self, node: Node) -> String {
        format!("{}/{}", self.cgroup(), node.name())
    }

    /// Returns the name of the test cluster's cgroup, which is the same in every hierarchy.
    pub fn cgroup(&self) -> String {
        format!("quorate-e2e-{}", self.name())
    }

    pub fn write_options(&self, options: &Options) -> Result<()> {
        let text = serde_json::to_string_pretty(options)?;
        std::fs::write(self.join("options.json"), text).context("cannot write the options")
    }

    pub fn options(&self) -> Result<Options> {
        let path = self.join("options.json");
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Records the host PID and start time of the test cluster's PID 1, which calls this itself.
    pub fn write_first_process(&self, first: FirstProcess) -> Result<()> {
        let whole = self.join("first-process.json");
        let part = self.join("first-process.part");
        std::fs::write(&part, serde_json::to_string(&first)?)?;
        std::fs::rename(part, whole).context("cannot record the first process")
    }

    pub fn first_process(&self) -> Option<FirstProcess> {
        let text = std::fs::read_to_string(self.join("first-process.json")).ok()?;
        serde_json::from_str(&text).ok()
    }

    /// The last lines of every log, for a message about a failure.
    pub fn log_tails(&self, lines: usize) -> String {
        let mut text = String::new();
        let entries = std::fs::read_dir(self.join("log"));
        let mut paths: Vec<PathBuf> = entries
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect();
        paths.sort();
        for path in paths {
            let bytes = std::fs::read(&path).unwrap_or_default();
            let log = String::from_utf8_lossy(&bytes);
            let all: Vec<&str> = log.lines().collect();
            let tail = &all[all.len().saturating_sub(lines)..];
            if !tail.is_empty() {
                let name = path.file_name().unwrap_or_default().display();
                text.push_str(&format!("--- {name}\n{}\n", tail.join("\n")));
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_cluster_name_cannot_escape_the_base_directory() {
        for name in [
            "",
            "..",
            "a/b",
            "A",
            "a b",
            "a23456789012345678901234567890",
        ] {
            assert!(Run::named(name).is_err(), "{name:?} was accepted");
        }
        assert!(Run::named("b-17").is_ok());
    }

    #[test]
    fn process_is_identified_by_pid_and_start_time() {
        let pid = std::process::id();
        let start_ticks = start_ticks(pid).expect("this test is a process");
        assert!(FirstProcess { pid, start_ticks }.is_alive());
        let other = FirstProcess {
            pid,
            start_ticks: start_ticks + 1,
        };
        assert!(!other.is_alive());
    }
}
