//! `cargo xtask locks`: twenty contenders take one lock through restarts, partitions and signals.
//!
//! Most are `quorate lock`, and the others use etcd's Go client. Each command appends its fencing
//! token to one file, also from a child process. The tokens in that file must never fall, which
//! they would if two commands overlapped. One fault is active at a time, so a quorum always serves.

use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{self, Cluster};
use quorate_support::process::Process;
use quorate_support::relay::{Link, Relay};
use quorate_support::{etcd, shell, wait};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const BASE_PORT: u16 = 24_990;
const CONTENDERS: usize = 20;
const GO_CONTENDERS: usize = 6;
const TTL_S: u64 = 5;
const TTL: Duration = Duration::from_secs(TTL_S);
/// The time for an expiry to commit, and for the next command to start.
const HANDOVER: Duration = Duration::from_millis(500);
/// The number of times that the lock is taken between two faults.
const CALM_TURNS: usize = 40;

/// If the file `slow` exists, a `quorate lock` takes it, and its child works for longer than a TTL.
const WORK: &str = r#"
    echo $QUORATE_LOCK_REVISION >>tokens
    steps=1
    if [ -n "$QUORATE_LOCK_KEY" ] && rm slow 2>/dev/null; then steps=400; echo $PPID >holder; fi
    trap 'sleep 0.2; echo $QUORATE_LOCK_REVISION >>tokens; exit 1' TERM INT HUP
    (while [ $((steps -= 1)) -ge 0 ]; do sleep 0.02; echo $QUORATE_LOCK_REVISION >>tokens; done)
"#;

/// Options of `cargo xtask locks`.
#[derive(clap::Args)]
pub struct Options {
    /// How often the lock is taken.
    #[arg(long, default_value_t = 2000)]
    turns: usize,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(usize),
    Stop(usize),
    CutOff(usize),
    SignalHolder(&'static str),
    SignalWaiters,
}

struct Contest<'a> {
    dir: &'a Path,
    contenders: Vec<(Command, Process)>,
    /// The size of the file of tokens, and when it last grew.
    progress: (u64, Instant),
    longest_wait: Duration,
    /// The contenders that have failed, in Quorate's and in etcd's client.
    failures: [usize; 2],
}

/// Runs the contenders, and fails if two of them hold the lock at once.
pub fn run(options: &Options) -> Result<()> {
    let server = cluster::quorate()?;
    let dir = shell::target().join(format!("locks-{}", std::process::id()));
    let mut cluster = Cluster::start(&server, &dir, BASE_PORT)?;
    let relays = (0..3).map(|slot| cluster.relay_peers(slot));
    let relays = relays.collect::<Result<Vec<_>>>()?;
    fs::write(dir.join("tokens"), "")?;
    let mut contest = Contest::start(&dir, &server.program.canonicalize()?, &cluster)?;
    let faults = (0..3).flat_map(|slot| {
        let signals = [["TERM", "KILL"], ["INT", "STOP"], ["HUP", "KILL"]][slot];
        let of_members = [Fault::CutOff(slot), Fault::Kill(slot), Fault::Stop(slot)];
        let of_clients = signals.map(Fault::SignalHolder);
        [&of_members[..], &of_clients, &[Fault::SignalWaiters]].concat()
    });
    let mut count = 0;
    for fault in faults.cycle() {
        let goal = options.turns.min(contest.turns()? + CALM_TURNS);
        contest.until(|contest| Ok(contest.turns()? >= goal))?;
        if goal == options.turns {
            break;
        }
        let injected = inject(fault, &mut contest, &mut cluster, &relays);
        injected.with_context(|| format!("during {fault:?}"))?;
        count += 1;
    }
    println!(
        "locks: {} turns through {count} faults; no overlap; the longest wait was {:.2?} with a \
         TTL of {TTL:?}; {} of Quorate's and {} of etcd's contenders failed without a signal",
        contest.turns()?,
        contest.longest_wait,
        contest.failures[0],
        contest.failures[1],
    );
    ensure!(
        contest.failures[0] == 0,
        "{}",
        shell::read(&dir.join("errors"))?
    );
    Ok(())
}

fn inject(
    fault: Fault,
    contest: &mut Contest<'_>,
    cluster: &mut Cluster,
    relays: &[Relay],
) -> Result<()> {
    match fault {
        Fault::Kill(slot) | Fault::Stop(slot) => {
            let is_kill = matches!(fault, Fault::Kill(_));
            shell::signal(cluster.pid(slot), if is_kill { "KILL" } else { "TERM" })?;
            contest.until(|_| Ok(cluster.exit_status(slot).is_some()))?;
            contest.pass(Duration::from_secs(1))?;
            cluster.spawn_relayed(slot)?;
        }
        Fault::CutOff(slot) => {
            relays[slot].set(Link::Closed);
            contest.pass(TTL + TTL / 2)?;
            relays[slot].set(Link::Open);
        }
        Fault::SignalHolder(signal) => contest.signal_holder(signal)?,
        Fault::SignalWaiters => {
            contest.replace(0, "KILL")?;
            contest.replace(1, "TERM")?;
            contest.pass(TTL)?;
        }
    }
    let is_healthy = |slot| quorate_support::http::is_ok(cluster.port(slot), "/health");
    contest.until(|_| Ok((0..3).all(is_healthy)))
}

impl<'a> Contest<'a> {
    fn start(dir: &'a Path, quorate: &Path, cluster: &Cluster) -> Result<Self> {
        let go = etcd::client("contender")?;
        let ttl = TTL_S.to_string();
        let mut contest = Self {
            dir,
            contenders: Vec::new(),
            progress: (0, wait::now()),
            longest_wait: Duration::ZERO,
            failures: [0; 2],
        };
        for number in 0..CONTENDERS {
            let endpoints = [0, 1, 2].map(|step| cluster.endpoint((number + step) % 3));
            let endpoints = endpoints.join(",");
            // A signal that this process ignores would stay ignored.
            let mut command = Command::new("env");
            command.arg("--default-signal");
            if is_go(number) {
                command.arg(&go).args([&endpoints, &ttl, "job"]);
            } else {
                let lock = [
                    "lock",
                    "--endpoints",
                    &endpoints,
                    "--ttl",
                    &ttl,
                    "job",
                    "--",
                ];
                command.arg(quorate).args(lock);
            }
            let mut errors = fs::File::options();
            let errors = errors.create(true).append(true).open(dir.join("errors"))?;
            command.args(["sh", "-c", WORK]).current_dir(dir);
            command.stdin(Stdio::null()).stderr(errors);
            let child = command.spawn().map(Process::from)?;
            contest.contenders.push((command, child));
        }
        Ok(contest)
    }

    /// Returns how often the lock has been taken, and checks the order of the tokens.
    fn turns(&self) -> Result<usize> {
        let text = shell::read(&self.dir.join("tokens"))?;
        let complete = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
        let tokens = complete.lines().map(str::parse::<i64>);
        let tokens = tokens.collect::<Result<Vec<_>, _>>()?;
        let fall = tokens.windows(2).find(|pair| pair[1] < pair[0]);
        ensure!(fall.is_none(), "two commands have overlapped: {fall:?}");
        Ok(BTreeSet::from_iter(tokens).len())
    }

    /// Restarts the contenders that exit, and watches the queue, until the condition holds.
    fn until(&mut self, mut is_over: impl FnMut(&Self) -> Result<bool>) -> Result<()> {
        let start = wait::now();
        while !is_over(self)? {
            ensure!(start.elapsed() < 24 * TTL, "a step has not ended");
            for (number, (command, child)) in self.contenders.iter_mut().enumerate() {
                if let Some(status) = child.try_wait()? {
                    self.failures[usize::from(is_go(number))] += usize::from(!status.success());
                    *child = command.spawn().map(Process::from)?;
                }
            }
            let bytes = fs::metadata(self.dir.join("tokens"))?.len();
            if bytes > self.progress.0 {
                self.progress = (bytes, wait::now());
            }
            let blocked = self.progress.1.elapsed();
            self.longest_wait = self.longest_wait.max(blocked);
            ensure!(
                blocked < TTL + HANDOVER,
                "the queue is blocked for {blocked:?}"
            );
            sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Result<()> {
        let start = wait::now();
        self.until(|_| Ok(start.elapsed() >= time))
    }

    fn signal_holder(&mut self, signal: &str) -> Result<()> {
        let file = self.dir.join("holder");
        fs::write(&file, "")?;
        fs::write(self.dir.join("slow"), "")?;
        let holder = || shell::read(&file).ok()?.trim().parse::<u32>().ok();
        self.until(|_| Ok(holder().is_some()))?;
        let mut contenders = self.contenders.iter();
        let number = contenders.position(|(_, child)| Some(child.id()) == holder());
        self.replace(number.context("the holder has exited")?, signal)
    }

    /// Sends a signal to a contender, and starts another one in its place.
    fn replace(&mut self, number: usize, signal: &str) -> Result<()> {
        let (command, child) = &mut self.contenders[number];
        let mut old = std::mem::replace(child, command.spawn().map(Process::from)?);
        let mut end = || {
            shell::signal(old.id(), signal)?;
            if signal == "STOP" {
                self.pass(TTL + TTL / 2)?;
                shell::signal(old.id(), "CONT")?;
            }
            self.until(|_| Ok(old.try_wait()?.is_some()))
        };
        let ended = end();
        let _ = old.kill().and_then(|()| old.wait());
        ended
    }
}

fn is_go(number: usize) -> bool {
    number >= CONTENDERS - GO_CONTENDERS
}
