//! Moving in from a real etcd: by `quorate migrate` while it is written, and by its snapshot.
//! Afterwards etcdctl must read the same from both.

use crate::cluster::{Cluster, Server};
use anyhow::{Context, Result, ensure};
use quorate_tools::shell;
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

/// Returns how many commands were compared.
pub fn run(etcdctl: &Path, [etcd, quorate]: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: moving");
    let old = Cluster::start(etcd, &dir.join("old"), port)?;
    let mut new = Cluster::start(quorate, &dir.join("new"), port + 50)?;
    let ask = |cluster: &Cluster, line: &str| {
        let line = format!(
            "{line} --command-timeout=20s --endpoints={}",
            cluster.endpoint(0)
        );
        let printed = shell::output(&etcdctl.to_string_lossy(), &Vec::from_iter(line.split(' ')))?;
        let is_own = |line: &&str| {
            ["ClusterID", "MemberID", "RaftTerm"]
                .iter()
                .any(|it| line.contains(it))
        };
        anyhow::Ok(
            printed
                .lines()
                .filter(|line| !is_own(line))
                .collect::<Vec<_>>()
                .join("\n"),
        )
    };
    let compare = |new: &Cluster, lines: &[&str]| {
        for line in lines {
            let (theirs, ours) = (ask(&old, line)?, ask(new, line)?);
            ensure!(
                theirs == ours,
                "etcdctl {line}\n--- etcd\n{theirs:.2000}\n--- quorate\n{ours:.2000}"
            );
        }
        Ok(lines.len())
    };
    // Values of up to several pages, so that the tree of the database has branches and overflows.
    let write = |n: usize| {
        ask(
            &old,
            &format!("put k/{} {n}{}", n % 25, "x".repeat(n * 300)),
        )
        .map(drop)
    };
    (0..30).try_for_each(write)?;
    let granted = ask(&old, "lease grant 3600")?;
    ask(
        &old,
        &format!(
            "put leased v --lease {}",
            granted.split(' ').nth(1).context("no ID")?
        ),
    )?;

    let migrate = [
        "migrate",
        "--from",
        &old.endpoints(),
        "--endpoints",
        &new.endpoints(),
    ];
    follow(
        Command::new(&quorate.program).args(migrate),
        "equal at revision 43",
        || {
            (30..40).try_for_each(write)?;
            ask(&old, "del k/2 --prefix").map(drop)
        },
    )?;
    let mut commands = compare(&new, &VALUES[..1])?;
    shell::output(
        &quorate.program.to_string_lossy(),
        &[&migrate[..], &["--finish"]].concat(),
    )?;
    commands += compare(&new, &VALUES)?;

    ask(&old, "compact 30 --physical")?;
    USERS
        .iter()
        .try_for_each(|line| ask(&old, line).map(drop))?;
    let file = dir.join("snapshot").display().to_string();
    // First etcd's file, then ours of the same state.
    for is_ours in [false, true] {
        ask(
            if is_ours { &new } else { &old },
            &format!("snapshot save {file} --user root:r"),
        )?;
        new.restore(&file)?;
        commands += compare(&new, &HISTORY_AND_USERS)?;
        for refused in ["put k/1 v --user ada:a", "get k/1 --rev 29 --user root:r"] {
            ensure!(ask(&new, refused).is_err(), "etcdctl {refused} succeeds");
        }
    }
    Ok(commands)
}

/// Runs a migration, writes once it has copied, and kills it when it says `last`.
fn follow(command: &mut Command, last: &str, write: impl Fn() -> Result<()>) -> Result<()> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    let mut hear = |start: &str| {
        let heard = lines.any(|line| line.is_ok_and(|line| line.starts_with(start)));
        heard
            .then_some(())
            .with_context(|| format!("the migration has ended before {start:?}"))
    };
    let followed = hear("copied")
        .and_then(|()| write())
        .and_then(|()| hear(last));
    child.kill()?;
    child.wait()?;
    followed
}
