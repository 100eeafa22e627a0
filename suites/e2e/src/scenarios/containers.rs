//! Finds container processes by their control group, and kills them or stalls their disks.

use super::Kube;
use crate::topology::Node;
use crate::traces::processes_of;
use crate::versions;
use anyhow::{Context, Result, ensure};
use quorate_support::process::Process;
use quorate_support::{conda, shell, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Kills the program of a pod's container with SIGKILL, and returns its process ID.
pub fn kill_container(kube: &Kube, pod_uid: &str) -> Result<u32> {
    kill(program_of(kube, pod_uid)?)
}

/// Stalls the disk of a pod's member.
/// The syncs continue when the returned tracer is dropped.
pub fn stall_disk(kube: &Kube, pod_uid: &str) -> Result<Process> {
    let strace = conda::program("strace", versions::STRACE, "strace")?;
    let mut command = Command::new(strace.context("strace is not available")?);
    command.arg(format!("--attach={}", program_of(kube, pod_uid)?));
    command.args(["--follow-forks", "--quiet=all", "--output=/dev/null"]);
    command.args([
        "--trace=fsync,fdatasync",
        "--inject=fsync,fdatasync:delay_enter=600s",
    ]);
    Process::spawn(&mut command)
}

fn program_of(kube: &Kube, pod_uid: &str) -> Result<u32> {
    find(kube, |group, command| {
        let uid = pod_uid.replace('-', "_");
        (group.contains(pod_uid) || group.contains(&uid)) && command.starts_with(PROGRAM)
    })
}

/// Kills the kubelet, the container runtime and all containers of a node, and keeps them stopped.
/// From then on, the node sends no packet, so it does not reset its connections either.
pub fn power_off(kube: &Kube, node: Node) -> Result<()> {
    let namespace = node.namespace().context("the first node must stay on")?;
    let network = format!("--net={}", kube.inside(Path::new(&namespace)).display());
    for family in kube.topology.families() {
        let version = family.choose("-4", "-6");
        let rule = [
            &network,
            "ip",
            &version,
            "rule",
            "add",
            "blackhole",
            "priority",
            "1",
        ];
        shell::output("nsenter", &rule)?;
    }

    std::fs::write(kube.run().power_off(node), "")?;
    let group = kube.run().cgroup_of(node) + "/";
    let folder = kube.run().node(node);
    let kubelet = format!("--config={}/kubelet/", folder.display());
    wait::try_until(
        "the node's processes are dead",
        Duration::from_secs(30),
        || {
            let left = all(kube, |its, _| its.contains(&group))?;
            let killed = left.into_iter().filter(|pid| kill(*pid).is_ok()).count();
            Ok(killed == 0 && processes_of(&kubelet)?.is_empty())
        },
    )
}

/// Kills every operator process in the test cluster with SIGKILL, and returns their number.
pub fn kill_operators(kube: &Kube) -> Result<usize> {
    let found = all(kube, |_, command| command.contains(OPERATOR))?;
    // A process that has already exited is not an error, and is not counted.
    Ok(found.into_iter().filter(|pid| kill(*pid).is_ok()).count())
}

/// Kills a member of the store behind the API server with SIGKILL, if it runs.
pub fn kill_store(kube: &Kube, name: &str) -> Result<usize> {
    let data = format!("--data-dir={}\0", kube.run().join(name).display());
    let found = all(kube, |_, command| command.contains(&data))?;
    Ok(found.into_iter().filter(|pid| kill(*pid).is_ok()).count())
}

#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
}

/// Returns the CPU time and the memory of the operator. Exactly one must be running.
pub fn operator_usage(kube: &Kube) -> Result<Usage> {
    let pid = find(kube, |_, command| command.contains(OPERATOR))?;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Fields are counted after the command name, which may itself contain spaces.
    let fields: Vec<&str> = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .collect();
    let number = |at: usize| -> Result<u64> {
        let field = fields.get(at).context("a field of /proc/PID/stat")?;
        Ok(field.parse()?)
    };
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    Ok(Usage {
        cpu_seconds: (number(11)? + number(12)?) as f64 / ticks,
        resident_bytes: number(21)? * rustix::param::page_size() as u64,
    })
}

/// The operator's binary name and first arguments, as they appear in `/proc/PID/cmdline`.
const OPERATOR: &str = "quorate\0operator\0run";
const PROGRAM: &str = crate::image::PROGRAM;

fn find(kube: &Kube, is_it: impl Fn(&str, &str) -> bool) -> Result<u32> {
    let found = all(kube, is_it)?;
    ensure!(found.len() <= 1, "several processes match: {found:?}");
    found.first().copied().context("no such process")
}

/// Returns the test cluster's processes whose cgroup and command line match, including containers.
fn all(kube: &Kube, is_it: impl Fn(&str, &str) -> bool) -> Result<Vec<u32>> {
    let ours = kube.run().cgroup();
    let folder = kube.run().shown() + "/";
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").context("cannot list processes")? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let Ok(pid) = name.parse() else { continue };
        // A process may exit during the scan, so ignore read errors.
        let read = |file: &str| std::fs::read(path.join(file)).unwrap_or_default();
        let group = String::from_utf8_lossy(&read("cgroup")).into_owned();
        let command = String::from_utf8_lossy(&read("cmdline")).into_owned();
        if (group.contains(&ours) || command.starts_with(&folder)) && is_it(&group, &command) {
            found.push(pid);
        }
    }
    Ok(found)
}

fn kill(pid: u32) -> Result<u32> {
    let raw = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let process = raw.context("a process ID")?;
    kill_process(process, Signal::KILL).with_context(|| format!("cannot kill {pid}"))?;
    Ok(pid)
}
