//! Starts etcd and Quorate with the same settings. Quorate must serve whenever etcd does.
//!
//! The cases are in `suites/compat/startup/`. An exception must be listed in the manual.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::cluster::Server;
use quorate_support::{shell, wait};
use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

const BASE_PORT: u16 = 27100;
/// The number of concurrent test cases. Each mostly waits for an election, so it uses little CPU.
const WORKERS: u16 = 6;
const START_TIMEOUT: Duration = Duration::from_secs(60);
const MANUAL: &str = "docs/reference/etcd-differences.md";

enum Expected {
    /// etcd and Quorate must both start and accept a write.
    Serves,
    /// Neither etcd nor Quorate may accept a write with these settings.
    Rejected,
    /// Only etcd accepts a write. The manual's list of differences must contain this text.
    Exception(String),
    /// Quorate must accept a write if etcd does, unless the manual lists this text as a difference.
    AsEtcd(String),
}

struct Case {
    script: String,
    expected: Expected,
}

struct Bench<'a> {
    etcdctl: &'a Path,
    quorate: &'a Path,
    /// The directory with the certificates that all test cases share.
    dir: &'a Path,
}

/// Runs the startup test cases. `every_flag` adds generated cases for each etcd flag.
pub fn run(
    etcdctl: &Path,
    [etcd, quorate]: [&Server; 2],
    dir: &Path,
    every_flag: bool,
) -> Result<usize> {
    eprintln!("compat: startup");
    let mut cases = table()?;
    if every_flag {
        cases.extend(flag_cases(&etcd.program)?);
    }
    let dir = &dir.join("startup");
    fs::create_dir_all(dir)?;
    let mut certificates = Command::new("sh");
    certificates
        .arg("-e")
        .arg(source("certificates.sh"))
        .current_dir(dir);
    let made = certificates.output()?;
    ensure!(
        made.status.success(),
        "certificates.sh: {}",
        String::from_utf8_lossy(&made.stderr)
    );
    let manual = shell::read(&shell::root().join(MANUAL))?;
    let (_, exceptions) = manual
        .split_once("## Rejected at startup")
        .context("the manual has no section `Rejected at startup`")?;
    let exceptions = exceptions.split("\n## Behavior").next().unwrap_or_default();
    let bench = Bench {
        etcdctl,
        quorate: &quorate.program,
        dir,
    };
    let count = cases.len();
    let queue = Mutex::new(cases);
    let work = |port| -> Result<usize> {
        let mut wrong = 0;
        while let Some(case) = queue.lock().ok().and_then(|mut queue| queue.pop()) {
            let theirs = bench.play(&etcd.program, &case.script, port)?;
            let ours = bench.play(&quorate.program, &case.script, port)?;
            let is_right = match (&case.expected, &theirs, &ours) {
                (Expected::Serves | Expected::AsEtcd(_), Ok(()), Ok(())) => true,
                (Expected::Rejected, Err(_), Err(_)) | (Expected::AsEtcd(_), Err(_), _) => true,
                (Expected::Exception(text) | Expected::AsEtcd(text), Ok(()), Err(_)) => {
                    exceptions.contains(text)
                }
                _ => false,
            };
            if !is_right {
                println!(
                    "startup: {}\n  etcd: {theirs:?}\n  quorate: {ours:?}",
                    case.script
                );
                wrong += 1;
            }
        }
        Ok(wrong)
    };
    let wrong = std::thread::scope(|scope| {
        let work = &work;
        let workers = Vec::from_iter(
            (0..WORKERS).map(|worker| scope.spawn(move || work(BASE_PORT + 10 * worker))),
        );
        let results = workers
            .into_iter()
            .map(|worker| worker.join().ok().context("a worker panicked")?);
        results.sum::<Result<usize>>()
    })?;
    println!("startup: {count} configurations, {wrong} unexpected results");
    ensure!(wrong == 0, "fix these cases, or list them in {MANUAL}");
    Ok(count)
}

fn source(name: &str) -> PathBuf {
    shell::root().join("suites/compat/startup").join(name)
}

/// Returns the entries of a file. An indented line continues the entry before it.
fn entries(name: &str) -> Result<Vec<String>> {
    let text = shell::read(&source(name))?.replace("\n  ", " ");
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(lines.map(str::to_owned).collect())
}

fn table() -> Result<Vec<Case>> {
    let case = |entry: String| {
        let (head, script) = entry.split_once(": ").with_context(|| entry.clone())?;
        let expected = match (head, head.strip_prefix("exception ")) {
            ("serves", _) => Expected::Serves,
            ("rejected", _) => Expected::Rejected,
            (_, Some(text)) => Expected::Exception(text.to_owned()),
            _ => bail!("{head:?} is not serves, rejected or exception"),
        };
        let script = script.to_owned();
        Ok(Case { script, expected })
    };
    entries("cases")?.into_iter().map(case).collect()
}

/// Returns cases for each etcd flag: an empty variable, and empty, default and unusual values.
fn flag_cases(etcd: &Path) -> Result<Vec<Case>> {
    let help = Command::new(etcd).arg("--help").output()?;
    let help = String::from_utf8([help.stdout, help.stderr].concat())?;
    let unusual = entries("unusual-values")?;
    let mut cases = Vec::new();
    for line in help.lines().filter_map(|line| line.strip_prefix("  --")) {
        let mut words = line.split_whitespace();
        let flag = words.next().unwrap_or_default();
        let listed = unusual.iter().find_map(|entry| {
            let (flags, values) = entry.split_once(": ")?;
            flags
                .split(' ')
                .any(|given| given == flag)
                .then_some(values)
        });
        let listed = listed.with_context(|| format!("unusual-values lacks {flag}"))?;
        // Skip defaults that contain a port, which may be in use, or that are only descriptions.
        let default = words
            .next()
            .filter(|word| !word.contains([':', '{']) && *word != "''");
        let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
        let values = ["''"].into_iter().chain(default).chain(listed.split(' '));
        let scripts = values.map(|value| format!("serve --{flag}={value}"));
        let scripts = scripts.chain([format!("export {variable}=; serve")]);
        cases.extend(scripts.map(|script| Case {
            script,
            expected: Expected::AsEtcd(format!("`--{flag}`")),
        }));
    }
    Ok(cases)
}

impl Bench<'_> {
    /// Runs a case with `program` as `etcd`. The inner error says why no write succeeded.
    fn play(&self, program: &Path, script: &str, port: u16) -> Result<Result<(), String>> {
        let dir = self.dir.join(port.to_string());
        fs::create_dir(&dir)?;
        std::os::unix::fs::symlink(program, dir.join("etcd"))?;
        let ready = UnixDatagram::bind(dir.join("notify"))?;
        ready.set_nonblocking(true)?;
        let sh = |script: &str| -> Result<Command> {
            let mut sh = Command::new("sh");
            let log = File::options()
                .create(true)
                .append(true)
                .open(dir.join("log"))?;
            sh.arg("-c")
                .arg(format!(". \"$PRELUDE\"; {script}"))
                .current_dir(&dir);
            sh.env("PRELUDE", source("prelude.sh"))
                .env("PORT", port.to_string());
            sh.env("ETCDCTL", self.etcdctl).env("QUORATE", self.quorate);
            sh.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            Ok(sh)
        };
        let (start, write) = script.split_once(" => ").unwrap_or((script, "put"));
        let mut server = sh(start)?
            .env("NOTIFY_SOCKET", dir.join("notify"))
            .spawn()?;
        let mut has_exited = false;
        let settled = wait::until(script, START_TIMEOUT, || {
            has_exited = !matches!(server.try_wait(), Ok(None));
            has_exited || ready.recv(&mut [0; 64]).is_ok()
        });
        let has_written = settled.is_ok()
            && !has_exited
            && sh(write)?.status().is_ok_and(|status| status.success());
        server.kill()?;
        server.wait()?;
        let log = fs::read(dir.join("log"))?;
        fs::remove_dir_all(&dir)?;
        settled?;
        let end = String::from_utf8_lossy(&log[log.len().saturating_sub(600)..]);
        Ok(has_written.then_some(()).ok_or_else(|| end.into_owned()))
    }
}
