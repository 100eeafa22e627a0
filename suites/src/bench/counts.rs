//! Counts the system calls, context switches, page faults and allocations of a request, summed over
//! the members. They vary far less between runs than times do. It needs `perf` and root.

use super::control::leader;
use super::control_plane;
use super::load::{Measured, Stage};
use super::publish::number;
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::shell;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const KERNEL_EVENTS: [&str; EVENTS] = ["raw_syscalls:sys_enter", "context-switches", "page-faults"];
/// The functions of mimalloc that Rust's allocator calls. Those that zero or resize memory with an
/// alignment above 16 bytes are left out.
const ALLOCATORS: [&str; 6] = [
    "mi_wmalloc_small",
    "mi_malloc",
    "mi_malloc_aligned",
    "mi_wzalloc_small",
    "mi_zalloc",
    "mi_realloc",
];
/// The number of events that one run counts. A processor has only a few hardware breakpoints.
const EVENTS: usize = 3;

/// The name of a request, the generator that sends it, and the generator's arguments.
type Load<'a> = (&'a str, &'a Path, &'a str);

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    let objects = stage.scaled(20_000, 1);
    let put = "--clients=1 --connections=1 --keys=1000 --for=3s put";
    let update = format!("--objects={objects} update");
    let list = format!("--objects={objects} --lists=3 list");
    let plain: [Load; 3] = [
        ("lone put", &stage.tools.load, put),
        ("Kubernetes update", &stage.tools.kubernetes, &update),
        ("Kubernetes list", &stage.tools.kubernetes, &list),
    ];
    for (which, server) in (0..).zip(stage.servers) {
        if !stage.selects(&format!("counts: {}", server.name)) {
            continue;
        }
        record(stage, which, false, &plain, report)?;
        for rate in control_plane::RATES {
            let name = format!("control plane, {rate} writes/s");
            let args = control_plane::arguments(rate, stage.options.scale);
            let load: Load = (&name, &stage.tools.large, &args);
            record(stage, which, true, &[load], report)?;
        }
    }
    Ok(())
}

/// Runs the loads in turn on a new cluster, and adds a row for each.
fn record(
    stage: &Stage,
    which: u16,
    is_tls: bool,
    loads: &[Load],
    report: &mut Report,
) -> Result<()> {
    let server = &stage.servers[usize::from(which)];
    let mut figures = vec![Vec::new(); loads.len()];
    let offsets = allocator_offsets(&server.program)?;
    // Allocations get clusters of their own, because counting them slows the members down.
    let groups = offsets.iter().flat_map(|all| all.chunks(EVENTS));
    for offsets in [None].into_iter().chain(groups.map(Some)) {
        let cluster = stage.start_secured(which, is_tls)?;
        // A lone client uses the first endpoint, so that must be the same role in every run.
        let leader = leader(&stage.tools.etcdctl, &cluster)?;
        let endpoints = [0, 1, 2].map(|offset| cluster.endpoint((leader + offset) % 3));
        for ((_, program, args), figures) in loads.iter().zip(&mut figures) {
            let args = format!("--endpoints={} {args}", endpoints.join(","));
            figures.extend(count(&cluster, offsets, program, &args)?);
        }
    }
    let heading = "per request: system calls, context switches, page faults, allocations";
    report.print_heading(Table::Counts, heading);
    for ((load, ..), figures) in loads.iter().zip(figures) {
        let (kernel, allocations) = figures.split_at(EVENTS);
        let mut cells = Vec::from_iter(kernel.iter().map(|figure| number(*figure, 1)));
        cells.push(match offsets {
            Some(_) => number(allocations.iter().sum(), 1),
            None => "n/a".to_owned(),
        });
        let title = format!("{load}, {}", server.name);
        println!("{title:<40} {}", cells.join("  "));
        report.add(Table::Counts, &title, cells);
    }
    Ok(())
}

/// Returns the addresses of [`ALLOCATORS`] in a binary, or `None` if it lacks their symbols.
fn allocator_offsets(program: &Path) -> Result<Option<Vec<u64>>> {
    let symbols = shell::output("nm", &["--quiet", &program.to_string_lossy()])?;
    let offset = |name: &&str| {
        let line = symbols
            .lines()
            .find(|line| line.split(' ').nth(2) == Some(name))?;
        u64::from_str_radix(line.split(' ').next()?, 16).ok()
    };
    Ok(ALLOCATORS.iter().map(offset).collect())
}

/// Runs a load. Returns the kernel events per request, or the calls of the functions at `offsets`.
fn count(
    cluster: &Cluster,
    offsets: Option<&[u64]>,
    program: &Path,
    args: &str,
) -> Result<Vec<f64>> {
    let start = |slot| {
        let pid = cluster.pid(slot);
        let Some(offsets) = offsets else {
            return Counter::start(pid, &KERNEL_EVENTS.join(","));
        };
        // A hardware breakpoint counts the calls. The first mapped file is the binary.
        let maps = shell::read(Path::new(&format!("/proc/{pid}/maps")))?;
        let binary = maps.lines().find(|line| line.contains('/'));
        let (base, _) = binary
            .and_then(|it| it.split_once('-'))
            .context("no binary is mapped")?;
        let base = u64::from_str_radix(base, 16)?;
        let events = offsets
            .iter()
            .map(|offset| format!("mem:{:#x}:x", base + offset));
        Counter::start(pid, &Vec::from_iter(events).join(","))
    };
    let mut counters = (0..cluster.size()).map(start).collect::<Result<Vec<_>>>()?;
    let switch = |is_on| {
        counters
            .iter_mut()
            .try_for_each(|counter| counter.command(if is_on { "enable" } else { "disable" }))
    };
    let measured = Measured::run_with(program, cluster, args, switch)?;
    let mut sums = vec![0.0; EVENTS];
    for counter in counters {
        for (sum, count) in sums.iter_mut().zip(counter.finish()?) {
            *sum += count / measured.count;
        }
    }
    ensure!(sums.iter().any(|sum| *sum > 0.0), "perf counted nothing");
    Ok(sums)
}

/// `perf stat` for one process. It starts disabled, and exits with that process at the latest.
struct Counter(Child);

impl Counter {
    fn start(pid: u32, events: &str) -> Result<Self> {
        let child = Command::new("perf")
            .args(["stat", "-x;", "--delay=-1", "--control=fd:0", "-e", events])
            .arg(format!("--pid={pid}"))
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        Ok(Self(child.context(
            "cannot start perf: install linux-perf, or add --skip counts",
        )?))
    }

    fn command(&mut self, command: &str) -> Result<()> {
        let input = self.0.stdin.as_mut().context("perf has no input")?;
        writeln!(input, "{command}").context("perf has exited: run as root, or add --skip counts")
    }

    fn finish(self) -> Result<Vec<f64>> {
        shell::signal(self.0.id(), "INT")?;
        let text = String::from_utf8(self.0.wait_with_output()?.stderr)?;
        let counts = Vec::from_iter(
            text.lines()
                .filter_map(|it| it.split(';').next()?.parse().ok()),
        );
        ensure!(
            counts.len() == EVENTS,
            "perf did not count every event:\n{text}"
        );
        Ok(counts)
    }
}
