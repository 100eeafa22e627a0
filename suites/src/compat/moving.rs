//! Tests both ways to migrate from etcd: `quorate migrate` under writes, and restoring an etcd
//! snapshot. Afterward, etcdctl must read the same data from both clusters.

use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Server};
use quorate_support::shell;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const VALUES: [&str; 2] = ["get --from-key !", "lease list"];
const HISTORY_AND_USERS: [&str; 7] = [
    "get --from-key ! -w fields --user root:r",
    "get --from-key ! -w fields --rev 30 --user root:r",
    "get k/1 --user ada:a",
    "lease list --user root:r",
    "user get ada --detail --user root:r",
    "user list --user root:r",
    "auth status --user root:r",
];
const USERS: [&str; 8] = [
    "user add root:r",
    "user add ada:a",
    "user add robot --no-password",
    "role add reader",
    "role grant-permission reader read k/ --prefix",
    "user grant-role ada reader",
    "user grant-role root root",
    "auth enable",
];

struct Move<'a> {
    etcdctl: &'a Path,
    old: Cluster,
    new: Cluster,
    compared: usize,
}

/// Runs the migration tests, and returns the number of etcdctl commands that were compared.
pub fn run(etcdctl: &Path, [etcd, quorate]: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: moving");
    let mut moving = Move {
        etcdctl,
        old: Cluster::start(etcd, &dir.join("old"), port)?,
        new: Cluster::start(quorate, &dir.join("new"), port + 50)?,
        compared: 0,
    };
    moving.migrate(&quorate.program.to_string_lossy())?;
    moving.restore(&dir.join("snapshot").to_string_lossy())?;
    let compared = moving.compared;
    drop(moving.old);
    // etcd cannot raise its revision, so migrating back must recommend `snapshot export`.
    let empty = Cluster::start(etcd, &dir.join("old"), port)?;
    let mut back = Command::new(&quorate.program);
    back.args(["migrate", "--finish", "--from-user=root:r"]);
    back.args([
        "--from",
        &moving.new.endpoints(),
        "--endpoints",
        &empty.endpoints(),
    ]);
    let output = back.output()?;
    let has_warned = String::from_utf8_lossy(&output.stderr).contains("snapshot export");
    ensure!(output.status.success() && has_warned, "{output:?}");
    Ok(compared)
}

impl Move<'_> {
    fn migrate(&mut self, quorate: &str) -> Result<()> {
        (0..30).try_for_each(|n| self.write(n))?;
        let granted = self.ask(&self.old, "lease grant 3600")?;
        let lease = granted.split(' ').nth(1).context("no ID")?;
        self.ask(&self.old, &format!("put leased v --lease {lease}"))?;
        let from = self.old.endpoints();
        let to = self.new.endpoints();
        let migrate = [
            "migrate",
            "--timeout=20s",
            "--from",
            &from,
            "--endpoints",
            &to,
        ];
        follow(
            Command::new(quorate).args(migrate),
            "equal at revision 43",
            || {
                (30..40).try_for_each(|n| self.write(n))?;
                self.ask(&self.old, "del k/2 --prefix").map(drop)
            },
        )?;
        self.compare(&VALUES[..1])?;
        shell::output(quorate, &[&migrate[..], &["--finish"]].concat())?;
        let resumed = self.ask(&self.new, "get k/1 --rev 44");
        ensure!(
            resumed.is_err_and(|it| it.to_string().contains("compacted")),
            "a watcher could resume after the source's revision"
        );
        self.compare(&VALUES)
    }

    fn restore(&mut self, file: &str) -> Result<()> {
        for line in ["compact 30 --physical"].iter().chain(&USERS) {
            self.ask(&self.old, line)?;
        }
        // Restore etcd's snapshot first, and then Quorate's snapshot of the same state.
        for from in ["etcd", "quorate"] {
            let source = if from == "etcd" { &self.old } else { &self.new };
            self.ask(source, &format!("snapshot save {file} --user root:r"))?;
            self.new.restore(file, from)?;
            self.compare(&HISTORY_AND_USERS)?;
            for refused in ["put k/1 v --user ada:a", "get k/1 --rev 29 --user root:r"] {
                ensure!(
                    self.ask(&self.new, refused).is_err(),
                    "etcdctl {refused} succeeds"
                );
            }
        }
        Ok(())
    }

    /// Writes a value of up to several pages, so that etcd's B+tree has branch and overflow pages.
    fn write(&self, n: usize) -> Result<()> {
        let put = format!("put k/{} {n}{}", n % 25, "x".repeat(n * 300));
        self.ask(&self.old, &put).map(drop)
    }

    fn compare(&mut self, lines: &[&str]) -> Result<()> {
        for line in lines {
            let theirs = self.ask(&self.old, line)?;
            let ours = self.ask(&self.new, line)?;
            ensure!(
                theirs == ours,
                "etcdctl {line}\n--- etcd\n{theirs:.2000}\n--- quorate\n{ours:.2000}"
            );
            self.compared += 1;
        }
        Ok(())
    }

    /// Returns etcdctl's output without the cluster ID, the member ID and the Raft term.
    fn ask(&self, cluster: &Cluster, line: &str) -> Result<String> {
        let line = format!(
            "{line} --dial-timeout=20s --command-timeout=20s --endpoints={}",
            cluster.endpoint(0)
        );
        let printed = shell::output(
            &self.etcdctl.to_string_lossy(),
            &Vec::from_iter(line.split(' ')),
        )?;
        let names = ["ClusterID", "MemberID", "RaftTerm"];
        let lines = printed.split_inclusive('\n');
        Ok(lines
            .filter(|line| !names.iter().any(|it| line.contains(it)))
            .collect())
    }
}

/// Starts a migration, calls `write` after the initial copy, and kills the migration at `last`.
fn follow(command: &mut Command, last: &str, write: impl Fn() -> Result<()>) -> Result<()> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    let mut hear = |start: &str| {
        let heard = lines.any(|line| line.is_ok_and(|line| line.starts_with(start)));
        heard
            .then_some(())
            .with_context(|| format!("the migration exited before it printed {start:?}"))
    };
    let followed = hear("copied")
        .and_then(|()| write())
        .and_then(|()| hear(last));
    child.kill()?;
    child.wait()?;
    followed
}
