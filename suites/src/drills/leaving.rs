//! The actions that involve a real etcd.

use super::model::{Drill, PATIENCE};
use anyhow::{Result, ensure};
use quorate_support::cluster::{Cluster, Layout};
use quorate_support::{etcd, shell, wait};
use std::process::{Command, Stdio};

/// An installer starts etcd on a member's directory. It must fail, and change nothing.
pub fn swap_binary(drill: &mut Drill) -> Result<()> {
    let member = drill.random.below(drill.production.size());
    drill.production.kill(member);
    let site = &drill.production;
    let url = drill.production.endpoint(member);
    let flags = format!(
        "{} --listen-client-urls=http://{url} --advertise-client-urls=http://{url} \
         --listen-peer-urls={}",
        site.identity(member).join(" "),
        site.peer_url(member)
    );
    drill.note(&format!("etcd {flags}"));
    let mut command = Command::new(etcd::old()?.0.program);
    let mut etcd = command
        .args(flags.split(' '))
        .stderr(Stdio::null())
        .spawn()?;
    let exited = wait::try_until("etcd to fail", PATIENCE, || Ok(etcd.try_wait()?.is_some()));
    drop(etcd.kill());
    ensure!(!etcd.wait()?.success(), "etcd has exited without an error");
    exited.and_then(|()| drill.production.start_all(""))
}

/// Exports a snapshot from a random source, writes to it in etcd, and restores etcd's snapshot.
pub fn round_trip(drill: &mut Drill) -> Result<()> {
    let first = drill.production.endpoint(0);
    let file = drill.dir.join("etcd.db");
    drill.insist(&first, "snapshot save native.db")?;
    let sources = [
        String::new(),
        "--from=native.db".to_owned(),
        format!("--from={} --timeline={}", drill.archive(), drill.timeline),
        format!("--from={}", drill.production.data(0).display()),
    ];
    let source = &sources[drill.random.below(4)];
    let file = file.display().to_string();
    if !source.is_empty() {
        drill.production.kill_all();
    }
    drill.quorate(&format!(
        "snapshot export {file} {source} --endpoints={first}"
    ))?;
    drill.production.kill_all();

    let (server, etcdctl) = etcd::old()?;
    let site = drill.site()?;
    let layout = Layout {
        members: 1,
        ..Layout::default()
    };
    let mut etcd = Cluster::start_as(&server, &drill.dir.join("etcd"), site.port(0), "", layout)?;
    etcd.restore_as(&server, &etcdctl, &[&file])?;
    let endpoint = etcd.endpoint(0);
    let key = format!("key{}", drill.number());
    let keys = drill.keys(&format!("--endpoints={endpoint}"))?;
    ensure!(keys == drill.state.keys, "etcd has wrong data: {keys:?}");
    let put = drill.insist(&endpoint, &format!("put {key} x"))?;
    drill.acknowledged(key, &put)?;
    let save = ["snapshot", "save", &file, "--endpoints", &endpoint];
    shell::output(&etcdctl.to_string_lossy(), &save)?;
    drop(etcd);

    drop(site);
    let attempts = 1 + drill.random.below(2);
    super::mistakes::restore_file(drill, &file, attempts)
}
