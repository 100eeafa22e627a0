//! Generates `docs/reference/metrics.md` from the lists of metric families.

use super::{code, row, table};
use anyhow::{Result, bail};
use quorate_support::shell;

const INTRODUCTION: &str = "\
# Metrics reference

Members and the operator serve Prometheus metrics at `/metrics`. A family with labels may be absent
until its first series has a value. [Size and monitor](../monitoring.md) explains how to
scrape the metrics, and which dashboards and alerts use them.
";

/// The metric families that a member exports but `families.txt` lacks, in that file's format.
const PROCESS: &str = "\
etcd_server_version gauge_vec server_version 1 for the etcd version that the member reports.
os_fd_limit gauge - Maximum number of open file descriptors.
os_fd_used gauge - Number of open file descriptors.
process_cpu_seconds_total counter - User and system CPU time of the process.
process_max_fds gauge - Maximum number of open file descriptors.
process_open_fds gauge - Number of open file descriptors.
process_resident_memory_bytes gauge - Resident memory of the process.
process_start_time_seconds gauge - Unix time at which the process started.
process_virtual_memory_bytes gauge - Virtual memory of the process.
quorate_build_info gauge_vec version 1 for the running version of Quorate.
";

pub fn page() -> Result<String> {
    let read = |path: &str| shell::read(&shell::root().join(path));
    let member = read("node/member/src/metrics/families.txt")?;
    let operator = read("operator/src/process/families.txt")?;
    let (own, etcd) = member.lines().partition(|it| it.starts_with("quorate_"));
    let sections: [(&str, Vec<&str>); 4] = [
        ("Member metrics with etcd's names", etcd),
        ("Member metrics specific to Quorate", own),
        ("Member process and version", PROCESS.lines().collect()),
        ("Operator metrics", operator.lines().collect()),
    ];
    let mut page = INTRODUCTION.to_owned();
    for (heading, families) in sections {
        page.push_str(&format!("\n## {heading}\n\n"));
        page.push_str(&table(&["Metric", "Type", "Labels", "Description"]));
        for line in families {
            page.push_str(&family(line)?);
        }
    }
    Ok(page)
}

fn family(line: &str) -> Result<String> {
    let [name, kind, labels, help] = Vec::from_iter(line.splitn(4, ' '))[..] else {
        bail!("families.txt: {line:?} needs a name, a type, labels and a help text");
    };
    let labels = Vec::from_iter(labels.split(',').filter(|label| *label != "-").map(code));
    let kind = kind.trim_end_matches("_vec");
    Ok(row(&[&code(name), kind, &labels.join(", "), help]))
}
