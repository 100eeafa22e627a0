//! `cargo xtask compat`: runs the same etcdctl scripts against etcd and against Quorate, on the
//! same ports, and compares the output and exit codes byte for byte.
//!
//! The scripts are `suites/compat/*.txt`. The module `script` documents their syntax, and `mask`
//! lists the allowed differences. Set `QUORATE_BIN` to compare an existing binary.

mod buckets;
mod coverage;
pub mod differential;
pub(crate) mod gateway;
mod generated;
mod keyspace;
mod mask;
mod moving;
mod player;
mod probes;
mod round_trip;
mod runbooks;
mod script;
mod settled;
mod startup;
mod storage;

pub(crate) use generated::Generator;

use anyhow::{Context, Result, bail};
use player::Player;
use quorate_support::cluster;
use quorate_support::cluster::{Cluster, Server};
use quorate_support::{etcd, shell};
use script::Step;
use std::path::Path;
use std::time::{Duration, Instant};

/// The first port. Both clusters use the same ports in turn, for three members and one that joins.
const BASE_PORT: u16 = 26790;
/// How long `@settle` waits after all peer connections exist. etcd's checks for membership changes
/// count only connections that are 5 s old, and no API reports their age.
const SETTLE: Duration = Duration::from_secs(6);
/// For this long after startup, etcd's membership checks count no peer connection as established.
const YOUNG: Duration = Duration::from_secs(5);
/// The number of attempts for a script that misses its `@young` deadline on a busy machine.
const PLAYS_MAX: u32 = 5;
/// Raises the election timeout. A busy machine may pause a process for longer than etcd's default
/// of one second, and the resulting election would show up as a spurious difference.
const PATIENT: &[&str] = &["--heartbeat-interval=100", "--election-timeout=3000"];

struct Exchange {
    line: String,
    printed: String,
}

/// Runs every script whose name contains `filter` against both servers and prints the differences.
pub fn run(filter: &str) -> Result<()> {
    if filter == "kubernetes-storage" {
        return storage::run(&cluster::quorate()?.program);
    }
    if filter == "buckets" {
        return buckets::run(&cluster::quorate()?.program.canonicalize()?);
    }
    let tools = etcd::oracle()?;
    let quorate = Server {
        more: PATIENT,
        ..cluster::quorate()?
    };
    let etcd = Server {
        name: "etcd",
        program: tools.etcd.clone(),
        first: &[],
        more: PATIENT,
    };
    coverage::check(&tools.etcdctl)?;
    let dir = std::env::temp_dir().join(format!("quorate-compat-{}", std::process::id()));
    let compared = compare(filter, &tools.etcdctl, [&etcd, &quorate], &dir);
    let _ = std::fs::remove_dir_all(&dir);
    let (commands, different) = compared?;
    let version = etcd::VERSION;
    println!("compat: {commands} commands, {different} differences from etcd {version}");
    if different > 0 {
        bail!("{different} commands have different output on etcd and Quorate");
    }
    if commands == 0 {
        bail!("no script in suites/compat has {filter:?} in its name");
    }
    Ok(())
}

/// Returns the number of commands that were compared, and the number that differ.
fn compare(
    filter: &str,
    etcdctl: &Path,
    [etcd, quorate]: [&Server; 2],
    dir: &Path,
) -> Result<(usize, usize)> {
    let mut commands = 0;
    let mut different = 0;
    for path in shell::files("suites/compat", ".txt")? {
        let name = shell::shown(&path);
        if !name.contains(filter) {
            continue;
        }
        eprintln!("compat: {name}");
        let script = script::parse(&shell::read(&path)?).with_context(|| name.clone())?;
        let play = |server: &Server| {
            play(server, etcdctl, &script, dir)
                .with_context(|| format!("{name} on {}", server.name))
        };
        let theirs = play(etcd)?;
        let ours = play(quorate)?;
        for (theirs, ours) in theirs.iter().zip(&ours) {
            commands += 1;
            if theirs.printed != ours.printed {
                different += 1;
                let line = &theirs.line;
                let theirs = &theirs.printed;
                let ours = &ours.printed;
                println!("{name}: etcdctl {line}\n--- etcd\n{theirs}--- quorate\n{ours}");
            }
        }
    }
    if "moving".contains(filter) {
        commands += moving::run(etcdctl, [etcd, quorate], dir, BASE_PORT)?;
    }
    if "round-trip".contains(filter) {
        commands += round_trip::run([etcd, quorate], dir, BASE_PORT)?;
    }
    if "switch".contains(filter) {
        commands += crate::switch::briefly(etcd)?;
    }
    if "runbooks".contains(filter) {
        commands += runbooks::run(etcdctl, [etcd, quorate], dir, BASE_PORT)?;
    }
    if "auth-matrix".contains(filter) {
        commands += probes::auth([etcd, quorate], dir, BASE_PORT)?;
    }
    if "certificates".contains(filter) {
        commands += probes::certificates([etcd, quorate], dir, BASE_PORT)?;
    }
    // `startup-flags` takes minutes, so it runs only when the filter names it exactly.
    if "startup".contains(filter) || filter == "startup-flags" {
        commands += startup::run(etcdctl, [etcd, quorate], dir, filter == "startup-flags")?;
    }
    // The Go client comparison takes two minutes, so it runs only when it is named.
    if filter == "go-client" {
        commands += probes::go_client([etcd, quorate], dir, BASE_PORT)?;
    }
    Ok((commands, different))
}

/// Runs a script on a new cluster, and retries if it misses an `@young` deadline.
fn play(server: &Server, etcdctl: &Path, script: &[Step], dir: &Path) -> Result<Vec<Exchange>> {
    for _ in 0..PLAYS_MAX {
        if let Some(exchanges) = play_once(server, etcdctl, script, dir)? {
            return Ok(exchanges);
        }
    }
    bail!(
        "the script did not reach `@young` within {YOUNG:?} in {PLAYS_MAX} attempts: the \
         machine is too busy"
    )
}

/// Runs a script once. Returns `None` if it reached an `@young` step too late.
#[expect(clippy::disallowed_methods, reason = "how old connections may be")]
fn play_once(
    server: &Server,
    etcdctl: &Path,
    script: &[Step],
    dir: &Path,
) -> Result<Option<Vec<Exchange>>> {
    let started = Instant::now();
    let mut cluster = Cluster::start(server, &dir.join(server.name), BASE_PORT)?;
    let all: Vec<String> = (0..3).map(|slot| cluster.endpoint(slot)).collect();
    let mut player = Player::new(etcdctl, &all, dir.join("file"))?;
    let mut exchanges = Vec::new();
    for step in script {
        match step {
            Step::Run(command) => exchanges.push(Exchange {
                line: command.line.clone(),
                printed: player.run(command).context(command.line.clone())?,
            }),
            Step::Endpoint(slot) => player.endpoints = cluster.endpoint(*slot),
            Step::All => player.endpoints = all.join(","),
            Step::Start => {
                let started = player.started()? + 1;
                cluster.start_fourth(&player.initial_cluster("m3")?)?;
                player.wait_started(started)?;
            }
            Step::Kill(slot) => {
                cluster.kill(*slot);
                player.killed(cluster.endpoint(*slot))?;
            }
            Step::Settle => {
                player.wait_at_rest()?;
                std::thread::sleep(SETTLE);
            }
            Step::Young if started.elapsed() < YOUNG => {}
            Step::Young => return Ok(None),
        }
    }
    Ok(Some(exchanges))
}
