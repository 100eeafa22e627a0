//! `cargo xtask bench`: compares Quorate with etcd on this machine, using etcd's benchmark tool.
//!
//! Rounds alternate between the two servers, so that background load affects both. Both sync every
//! acknowledged write on a quorum. CPU time is read from `/proc`, summed over the three members and
//! divided by the number of successful requests.

mod archive;
mod backup;
mod load;
mod trials;

use anyhow::{Context, Result, bail};
use clap::Args;
use quorate_support::cluster;
use quorate_support::cluster::{Cluster, Server};
use quorate_support::{etcd, shell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Options of the benchmark.
#[derive(Args, Debug)]
pub struct Options {
    /// The number of rounds for each workload. The table shows medians.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Multiply the requests per round by this factor. Use 0.1 for a quick run.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Run only the workloads and trials whose name contains this text.
    #[arg(long, default_value = "")]
    only: String,
    /// Also load a million keys and measure restart time and memory (takes a few minutes).
    #[arg(long)]
    million: bool,
    /// Also measure watchers, leases, backups and a migration at scale (takes 25 minutes).
    #[arg(long)]
    trials: bool,
    /// The first client port. The next few hundred ports must be free.
    #[arg(long, default_value_t = 23790)]
    base_port: u16,
    /// Fail unless every workload meets its goals for CPU, p50 and p99.
    #[arg(long)]
    check: bool,
    /// Also measure this `quorate` binary, such as a build of an earlier commit.
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
}

/// Which members the clients talk to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    All,
    Leader,
    Follower,
}

/// One kind of load.
struct Row {
    name: &'static str,
    clients: u32,
    connections: u32,
    total: u32,
    command: &'static [&'static str],
    at: At,
    /// Quorate's CPU per request may be this share of etcd's.
    cpu_share_max: f64,
}

const PUT: &[&str] = &[
    "put",
    "--key-size=16",
    "--val-size=256",
    "--key-space-size=100000",
    "--sequential-keys",
];
const TXN_PUT: &[&str] = &[
    "txn-put",
    "--key-size=16",
    "--val-size=256",
    "--key-space-size=100000",
    "--txn-ops=8",
];
/// A request is an event: each put makes one for every watcher.
const WATCH: &[&str] = &["watch", "--streams=10", "--watch-per-stream=100"];
const WATCHERS: u32 = 1000;
const LINEARIZABLE: &[&str] = &["range", KEY, "--consistency=l"];
const SERIALIZABLE: &[&str] = &["range", KEY, "--consistency=s"];
/// A key that the put rows have written: eight bytes of number, eight of zeros.
const KEY: &str = "bench-key-000001";

const ROWS: &[Row] = &[
    row("put, 1 client", 1, 1, 3_000, PUT, 0.33).at(At::Leader),
    row("put, 1 client", 1, 1, 3_000, PUT, 0.33).at(At::Follower),
    row("put, 64 clients", 64, 8, 40_000, PUT, 0.33),
    row("put, 512 clients", 512, 32, 60_000, PUT, 0.33),
    row("linearizable get, 1 client", 1, 1, 5_000, LINEARIZABLE, 0.3).at(At::Leader),
    row("linearizable get, 1 client", 1, 1, 5_000, LINEARIZABLE, 0.3).at(At::Follower),
    row(
        "linearizable get, 512 clients",
        512,
        32,
        100_000,
        LINEARIZABLE,
        0.4,
    ),
    row(
        "serializable get, 512 clients",
        512,
        32,
        120_000,
        SERIALIZABLE,
        0.3,
    ),
    row("put, 4000 connections", 4_000, 4_000, 60_000, PUT, 0.33),
    row("txn of 8 puts, 256 clients", 256, 32, 20_000, TXN_PUT, 0.33),
    row("event, 1000 watchers", 10, 10, 2_000_000, WATCH, 0.33),
];

const fn row(
    name: &'static str,
    clients: u32,
    connections: u32,
    total: u32,
    command: &'static [&'static str],
    cpu_share_max: f64,
) -> Row {
    Row {
        name,
        clients,
        connections,
        total,
        command,
        at: At::All,
        cpu_share_max,
    }
}

impl Row {
    /// The same load on one member.
    const fn at(mut self, at: At) -> Self {
        self.at = at;
        self
    }

    fn title(&self) -> String {
        match self.at {
            At::All => self.name.to_owned(),
            At::Leader => format!("{}, leader", self.name),
            At::Follower => format!("{}, follower", self.name),
        }
    }
}

/// What one round measured.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    cpu_us: f64,
}

/// Runs the comparison and prints the table.
pub fn run(options: &Options) -> Result<()> {
    let tools = etcd::tools()?;
    let quorate = cluster::quorate()?;
    let etcd = Server {
        name: "etcd",
        program: tools.etcd.clone(),
        first: &[],
        more: &[],
    };
    let before = options.before.as_ref().map(|program| Server {
        name: "before",
        program: program.clone(),
        ..quorate.clone()
    });
    let dir = std::env::temp_dir().join(format!("quorate-bench-{}", std::process::id()));
    println!("{}", machine()?);
    let mut clusters = Vec::new();
    for server in [Some(&etcd), Some(&quorate), before.as_ref()]
        .into_iter()
        .flatten()
    {
        let port = options.base_port + 100 * u16::try_from(clusters.len())?;
        let cluster = Cluster::start(server, &dir.join(server.name), port)?;
        seed(&tools.etcdctl, &cluster)?;
        clusters.push((server.name, cluster));
    }
    println!(
        "{:<40} {:<8} {:>9} {:>9} {:>9} {:>11} {:>6}",
        "load", "", "req/s", "p50 ms", "p99 ms", "CPU us/req", "share"
    );
    let mut failures = Vec::new();
    for row in ROWS
        .iter()
        .filter(|row| row.title().contains(options.only.as_str()))
    {
        let samples = measure(row, options, &tools, &clusters)?;
        let theirs = samples[0];
        for (at, ((name, _), sample)) in clusters.iter().zip(&samples).enumerate() {
            let title = if at == 0 { row.title() } else { String::new() };
            print_sample(&title, name, sample, sample.cpu_us / theirs.cpu_us);
        }
        failures.extend(shortfalls(row, &theirs, &samples[1]));
    }
    drop(clusters);
    if options.million {
        failures.extend(million(&quorate, &tools, &dir, options.base_port + 300)?);
    }
    if options.trials {
        let stage = load::Stage {
            servers: [&etcd, &quorate],
            tools: &tools,
            dir: &dir,
            base_port: options.base_port,
        };
        for (name, trial) in trials::ALL.iter().chain(backup::ALL).chain(archive::ALL) {
            if name.contains(&options.only) {
                println!("{name}");
                let found = trial(&stage).with_context(|| *name)?;
                failures.extend(found.iter().map(|what| format!("{name}: {what}")));
            }
        }
    }
    let _ = std::fs::remove_dir_all(&dir);
    for failure in &failures {
        println!("missed goal: {failure}");
    }
    if options.check && !failures.is_empty() {
        bail!("{} goals were missed", failures.len());
    }
    Ok(())
}

/// The medians of all clusters, whose rounds take turns.
fn measure(
    row: &Row,
    options: &Options,
    tools: &etcd::Tools,
    clusters: &[(&str, Cluster)],
) -> Result<Vec<Sample>> {
    let mut samples = vec![Vec::new(); clusters.len()];
    for _ in 0..options.rounds.max(1) {
        for ((_, cluster), samples) in clusters.iter().zip(&mut samples) {
            samples.push(round(row, options.scale, tools, cluster)?);
        }
    }
    Ok(samples.iter().map(|samples| median(samples)).collect())
}

fn round(row: &Row, scale: f64, tools: &etcd::Tools, cluster: &Cluster) -> Result<Sample> {
    let (flag, each) = match row.command {
        WATCH => ("--put-total", WATCHERS),
        _ => ("--total", 1),
    };
    let total = ((f64::from(row.total / each) * scale) as u32).max(row.clients);
    let endpoints = match row.at {
        At::All => cluster.endpoints(),
        At::Leader => cluster.endpoint(leader(&tools.etcdctl, cluster)?),
        At::Follower => cluster.endpoint((leader(&tools.etcdctl, cluster)? + 1) % 3),
    };
    let before = cluster.cpu_seconds()?;
    let output = Command::new(&tools.benchmark)
        .arg(format!("--endpoints={endpoints}"))
        .arg(format!("--clients={}", row.clients))
        .arg(format!("--conns={}", row.connections))
        .arg("--precise")
        .args(row.command)
        .arg(format!("{flag}={total}"))
        .output()
        .context("cannot start etcd's load tool")?;
    let cpu = cluster.cpu_seconds()? - before;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() || text.contains("Error distribution") {
        bail!("the load tool failed on \"{}\":\n{text}", row.title());
    }
    // A summary of creating watchers comes before that of their events.
    let text = &text[text.rfind("Summary:").unwrap_or(0)..];
    Ok(Sample {
        per_second: number(text, "Requests/sec:")?,
        p50_ms: number(text, "50% in")? * 1e3,
        p99_ms: number(text, "99% in")? * 1e3,
        cpu_us: cpu * 1e6 / f64::from(total * each),
    })
}

/// The slot of the member that leads.
fn leader(etcdctl: &Path, cluster: &Cluster) -> Result<usize> {
    for slot in 0..3 {
        let text = control(
            etcdctl,
            cluster,
            slot,
            &["endpoint", "status", "--write-out=json"],
        )?;
        let status: serde_json::Value = serde_json::from_str(&text)?;
        let status = &status[0]["Status"];
        if status["leader"] == status["header"]["member_id"] {
            return Ok(slot);
        }
    }
    bail!("the cluster has no leader")
}

/// What etcd's control tool says about one member.
fn control(etcdctl: &Path, cluster: &Cluster, slot: usize, args: &[&str]) -> Result<String> {
    let endpoint = cluster.endpoint(slot);
    let output = Command::new(etcdctl)
        .args(["--command-timeout=60s", "--endpoints", &endpoint])
        .args(args)
        .output()
        .context("cannot start etcdctl")?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("etcdctl {}: {errors}", args.join(" "));
    }
    Ok(String::from_utf8(output.stdout)?)
}

fn number(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find(|line| line.trim_start().starts_with(label))
        .with_context(|| format!("the load tool printed no \"{label}\":\n{text}"))?;
    let rest = line.trim_start().trim_start_matches(label);
    let word = rest
        .split_whitespace()
        .next()
        .context("nothing after the label")?;
    Ok(word.parse()?)
}

fn median(samples: &[Sample]) -> Sample {
    let middle = |value: fn(&Sample) -> f64| {
        let mut all: Vec<f64> = samples.iter().map(value).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    Sample {
        per_second: middle(|sample| sample.per_second),
        p50_ms: middle(|sample| sample.p50_ms),
        p99_ms: middle(|sample| sample.p99_ms),
        cpu_us: middle(|sample| sample.cpu_us),
    }
}

fn print_sample(title: &str, name: &str, sample: &Sample, share: f64) {
    println!(
        "{title:<40} {name:<8} {:>9.0} {:>9.2} {:>9.2} {:>11.1} {share:>6.2}",
        sample.per_second, sample.p50_ms, sample.p99_ms, sample.cpu_us,
    );
}

fn shortfalls(row: &Row, theirs: &Sample, ours: &Sample) -> Vec<String> {
    let mut found = Vec::new();
    let share = ours.cpu_us / theirs.cpu_us;
    if share > row.cpu_share_max {
        found.push(format!(
            "{}: CPU is {share:.2} of etcd's; the goal is {}",
            row.title(),
            row.cpu_share_max
        ));
    }
    for (what, theirs, ours) in [
        ("p50", theirs.p50_ms, ours.p50_ms),
        ("p99", theirs.p99_ms, ours.p99_ms),
    ] {
        if ours > theirs {
            found.push(format!(
                "{}: {what} is {ours:.2} ms; etcd has {theirs:.2} ms",
                row.title()
            ));
        }
    }
    found
}

fn seed(etcdctl: &Path, cluster: &Cluster) -> Result<()> {
    control(etcdctl, cluster, 0, &["put", KEY, &"v".repeat(256)]).map(drop)
}

/// A million keys of 256 bytes: how fast a member comes back, and what a key costs in memory.
fn million(
    quorate: &Server,
    tools: &etcd::Tools,
    dir: &Path,
    base_port: u16,
) -> Result<Vec<String>> {
    const KEYS: u32 = 1_000_000;
    const KEY_BYTES: f64 = 16.0;
    let mut cluster = Cluster::start(quorate, &dir.join("million"), base_port)?;
    let empty = cluster.resident_bytes(0)?;
    let status = Command::new(&tools.benchmark)
        .arg(format!("--endpoints={}", cluster.endpoints()))
        .args([
            "--clients=512",
            "--conns=32",
            "put",
            "--key-size=16",
            "--val-size=256",
        ])
        .args([
            "--sequential-keys",
            &format!("--key-space-size={KEYS}"),
            &format!("--total={KEYS}"),
        ])
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .status()?;
    if !status.success() {
        bail!("loading a million keys failed: {status}");
    }
    let loaded = cluster.resident_bytes(0)?;
    let seconds = cluster.restart(0)?;
    let resident = cluster.resident_bytes(0)?;
    let per_key = resident.saturating_sub(empty) as f64 / f64::from(KEYS) - KEY_BYTES;
    println!(
        "a million keys: restart {seconds:.2} s; resident {} MiB after load, {} MiB after restart, \
         {per_key:.0} bytes per key, excluding the key",
        loaded >> 20,
        resident >> 20
    );
    let mut found = Vec::new();
    if seconds > 3.0 {
        found.push(format!(
            "restart with a million keys takes {seconds:.2} s; the goal is 3 s"
        ));
    }
    if per_key > 250.0 {
        found.push(format!(
            "a key costs {per_key:.0} bytes of overhead; the goal is 250"
        ));
    }
    found.extend(delete_all(tools, &cluster)?);
    Ok(found)
}

/// Deletes a million keys at once while others write, compacts, and looks at what a member keeps.
fn delete_all(tools: &etcd::Tools, cluster: &Cluster) -> Result<Vec<String>> {
    const PUT_MS_MAX: f64 = 100.0;
    const RESIDENT_MIB_MAX: u64 = 150;
    /// Until then memory that nobody needs must be back with the system.
    const SETTLED: Duration = Duration::from_secs(30);
    let mut puts = Command::new(&tools.benchmark);
    puts.arg(format!("--endpoints={}", cluster.endpoints()))
        .args(["--clients=8", "--conns=8", "--precise"])
        .args([
            "put",
            "--rate=2000",
            "--total=20000",
            "--key-size=16",
            "--val-size=256",
        ])
        .stderr(std::process::Stdio::null())
        .stdout(std::process::Stdio::piped());
    let puts = puts.spawn().context("cannot start etcd's load tool")?;
    std::thread::sleep(Duration::from_secs(1));
    let etcdctl = &tools.etcdctl;
    control(etcdctl, cluster, 0, &["del", "", "--prefix"])?;
    let output = puts.wait_with_output()?;
    let slowest_ms = number(&String::from_utf8_lossy(&output.stdout), "Slowest:")? * 1e3;
    let status = control(
        etcdctl,
        cluster,
        0,
        &["endpoint", "status", "--write-out=json"],
    )?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let revision = status[0]["Status"]["header"]["revision"].to_string();
    control(
        etcdctl,
        cluster,
        0,
        &["compaction", "--physical", &revision],
    )?;
    let mut resident = u64::MAX;
    let mut waited = Duration::ZERO;
    while resident > RESIDENT_MIB_MAX && waited < SETTLED {
        std::thread::sleep(Duration::from_secs(1));
        waited += Duration::from_secs(1);
        resident = (0..3)
            .map(|slot| cluster.resident_bytes(slot))
            .try_fold(0, |most, bytes| bytes.map(|bytes| most.max(bytes >> 20)))?;
    }
    println!(
        "a million keys deleted at once: the slowest concurrent put took {slowest_ms:.0} ms; \
         after a compaction no member holds more than {resident} MiB"
    );
    let mut found = Vec::new();
    if slowest_ms > PUT_MS_MAX {
        found.push(format!(
            "a put waits {slowest_ms:.0} ms for a large delete; the goal is {PUT_MS_MAX} ms"
        ));
    }
    if resident > RESIDENT_MIB_MAX {
        found.push(format!(
            "{resident} MiB stay resident after a large delete; the goal is {RESIDENT_MIB_MAX} MiB"
        ));
    }
    Ok(found)
}

fn machine() -> Result<String> {
    let cpu = shell::read(Path::new("/proc/cpuinfo"))?;
    let model = cpu
        .lines()
        .find(|line| line.starts_with("model name"))
        .and_then(|line| line.split(": ").nth(1))
        .unwrap_or("unknown processor");
    let cores = cpu
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    let commit = shell::output("git", &["rev-parse", "--short", "HEAD"]).unwrap_or_default();
    Ok(format!(
        "{cores} x {model}; commit {}; etcd {}; three members each, real fsync",
        commit.trim(),
        etcd::VERSION
    ))
}
