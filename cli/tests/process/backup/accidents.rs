//! Tests of archives after mistakes and accidents. `cargo xtask drills` combines these cases.

use super::super::harness::{copy, free_ports, wait_for};
use super::Shell;
use super::live::Standby;
use crate::binary;
use quorate_support::cluster::Cluster;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

/// Starts a cluster that backs up to `mount/archive`, and points the shell at it.
pub(super) fn start(sh: &mut Shell, name: &str, size: usize, more: &str) -> Cluster {
    let mut site = describe(sh, name, size);
    site.start_all(more).expect("it starts");
    sh.endpoints = site.endpoints();
    site
}

pub(super) fn describe(sh: &Shell, name: &str, size: usize) -> Cluster {
    if fs::create_dir(sh.path("bucket")).is_ok() {
        symlink("bucket", sh.path("mount")).expect("the directory is ours");
    }
    let url = format!("file://{}", sh.path("mount/archive").display());
    let flags = format!("--backup-url={url} --backup-interval=1s");
    let program = Path::new(binary());
    Cluster::site(program, &sh.path(name), free_ports(), size, &flags)
        .expect("free ports and a C compiler")
}

fn restore(sh: &mut Shell, name: &str, options: &str) -> Cluster {
    let identity = describe(sh, name, 1).identity(0).join(" ");
    sh.ok(&format!("snapshot restore {ARCHIVE} {options} {identity}"));
    start(sh, name, 1, "--initial-cluster-state=existing")
}

pub(super) const ARCHIVE: &str = "mount/archive";

/// Writes a key, waits for the backup, and returns the name of the backup timeline that has it.
pub(super) fn put(sh: &Shell, pair: &str) -> String {
    sh.ok(&format!("put {pair}"));
    sh.json("backup wait")["timeline"]
        .as_str()
        .expect("a name")
        .to_owned()
}

fn status(sh: &Shell) -> Value {
    serde_json::from_slice(&sh.output("backup status -o json").stdout).unwrap_or_default()
}

fn wait_for_health(sh: &Shell, health: &str) {
    wait_for(health, || status(sh)["health"] == health);
}

#[test]
fn backup_of_a_wiped_cluster_does_not_silently_supersede_the_old_backup() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 1, "");
    let old = put(&sh, "precious 1");
    let mode = fs::metadata(sh.path(ARCHIVE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "the archive is private");
    let standby = Standby::start(&sh, ARCHIVE, "standby");
    site.kill_all();
    fs::remove_dir_all(site.data(0)).unwrap();
    site.start_all("").unwrap();
    put(&sh, "new 1");
    let new = put(&sh, "new 2");

    sh.fails("backup status", "the archive also has timeline");
    sh.fails(
        &format!("export --archive {ARCHIVE}"),
        "competing histories",
    );
    sh.fails(&format!("backup verify {ARCHIVE}"), "competing histories");
    assert_eq!(
        sh.pairs(&format!("--archive {ARCHIVE} --timeline {old}")),
        "precious=1"
    );
    assert_eq!(standby.force("(created, up to revision 3)")["keys"], 1);

    sh.fails(
        &format!("backup prune {ARCHIVE} --timeline {new} --yes"),
        "--force",
    );
    sh.ok(&format!("backup choose {ARCHIVE} --timeline {new}"));
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "new=2");
    wait_for_health(&sh, "OK");
}

#[test]
fn restored_cluster_takes_over_the_backup_unless_the_original_writes_again() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 1, "");
    let parent = put(&sh, "a good");
    put(&sh, "a damaged");
    let standby = Standby::start(&sh, ARCHIVE, "standby");
    site.kill_all();
    let restored = restore(&mut sh, "b", "--at 2");
    put(&sh, "b new");
    sh.ok("backup status");
    drop(restored);

    let listed = &sh.json(&format!("backup list {ARCHIVE}"))["timelines"];
    assert_eq!(
        [&listed[0]["state"], &listed[1]["state"]],
        ["replaced", "current"]
    );
    let origin = serde_json::json!({"kind": "restored", "parent": parent, "revision": 2});
    assert_eq!(listed[1]["origin"], origin);
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=good b=new");
    assert_eq!(standby.force("restored from")["revision"], 3);

    let second = restore(&mut sh, "c", "--at 3");
    put(&sh, "b second");
    sh.ok("backup status");
    drop(second);
    assert_eq!(
        sh.pairs(&format!("--archive {ARCHIVE}")),
        "a=damaged b=second"
    );

    site.start_all("").unwrap();
    sh.endpoints = site.endpoints();
    put(&sh, "c production");
    sh.fails("backup status", "the archive also has timeline");
    sh.fails(
        &format!("export --archive {ARCHIVE}"),
        "competing histories",
    );
}

#[test]
fn cloned_clusters_writes_to_the_same_backup_are_not_restored_by_default() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 1, "");
    let shared = put(&sh, "owner nobody");
    site.kill_all();
    let mut clone = describe(&sh, "clone", 1);
    copy(&site.data(0), &clone.data(0));
    site.start_all("").unwrap();
    sh.ok("backup wait");
    let peer = site.peer_url(0);
    clone
        .start_all(&format!(
            "--initial-advertise-peer-urls={peer} --initial-cluster=m0={peer}"
        ))
        .unwrap();
    sh.endpoints = clone.endpoints();
    for _ in 0..5 {
        put(&sh, "owner clone");
    }
    drop(clone);
    sh.endpoints = site.endpoints();
    let own = put(&sh, "owner production");

    assert_eq!(
        sh.pairs(&format!("--archive {ARCHIVE} --timeline {own}")),
        "owner=production"
    );
    for options in [String::new(), format!("--timeline {shared}")] {
        let output = sh.output(&format!("export --archive {ARCHIVE} {options}"));
        assert!(
            !String::from_utf8_lossy(&output.stdout).contains("clone"),
            "{output:?}"
        );
    }
}

#[test]
fn backup_wait_returns_only_after_lost_backup_data_is_uploaded_again() {
    let mut sh = Shell::new();
    let _site = start(&mut sh, "a", 1, "");
    let timeline = put(&sh, "a 1");
    sh.ok(&format!(
        "backup prune {ARCHIVE} --timeline {timeline} --yes --force"
    ));
    put(&sh, "b 2");
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=1 b=2");

    let parts = sh.path(&format!("{ARCHIVE}/{timeline}/parts"));
    let first_parts = || {
        let bases = fs::read_dir(&parts).unwrap();
        Vec::from_iter(bases.map(|it| it.unwrap().path().join("000000")))
    };
    first_parts()
        .iter()
        .for_each(|it| fs::remove_file(it).unwrap());
    put(&sh, "c 3");
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=1 b=2 c=3");

    let before = first_parts();
    sh.ok("backup wait --new-base");
    let newest = first_parts().into_iter().find(|it| !before.contains(it));
    fs::write(newest.expect("there is a new base"), "damaged").unwrap();
    put(&sh, "d 4");
    let output = sh.output(&format!("export --archive {ARCHIVE}"));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("an earlier base was used"),
        "{output:?}"
    );
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=1 b=2 c=3 d=4");
    sh.fails(&format!("backup verify {ARCHIVE}"), "is damaged");
}

#[test]
fn every_member_reports_a_backup_outage_and_its_lag_after_a_restart() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 3, "");
    put(&sh, "a 1");
    fs::remove_file(sh.path("mount")).unwrap();
    sh.ok("put b 2");
    let lag = |sh: &Shell| status(sh)["lag_seconds"].as_f64();
    wait_for("a lag", || lag(&sh) > Some(8.0));
    site.kill_all();
    site.start_all("").unwrap();
    for member in 0..3 {
        sh.endpoints = site.endpoint(member);
        wait_for_health(&sh, "Misconfigured");
        assert!(lag(&sh) > Some(8.0), "{}", status(&sh));
    }
    symlink("bucket", sh.path("mount")).unwrap();
    for member in 0..3 {
        sh.endpoints = site.endpoint(member);
        wait_for_health(&sh, "OK");
    }
}

#[test]
fn member_whose_backup_url_differs_from_the_leaders_is_misconfigured() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 3, "");
    put(&sh, "a 1");
    site.kill(2);
    sh.ok("put a 2");
    let typo = format!("--backup-url=file://{}", sh.path("typo").display());
    site.start_member(2, &typo).unwrap();
    sh.endpoints = site.endpoint(2);
    wait_for_health(&sh, "Misconfigured");
    sh.fails("backup status", "the same backup settings");
}

#[test]
fn standby_in_a_symlinked_directory_is_promoted_after_losing_its_archive() {
    let mut sh = Shell::new();
    let site = start(&mut sh, "a", 1, "");
    put(&sh, "a precious");
    drop(site);
    fs::create_dir_all(sh.path("volume/lost+found")).unwrap();
    symlink("volume", sh.path("data")).unwrap();
    drop(Standby::start(&sh, ARCHIVE, "data"));
    sh.fails(
        &format!("snapshot restore {ARCHIVE} --data-dir data"),
        "Add --follow",
    );
    let mut node = crate::guard::quorate();
    let started = node.args(["node", "--data-dir"]).arg(sh.path("data"));
    let port = free_ports();
    let started = started
        .arg(format!("--listen-peer-urls=http://127.0.0.1:{port}"))
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&started.stderr).contains("holds a standby"),
        "{started:?}"
    );

    fs::remove_dir_all(sh.path(ARCHIVE)).unwrap();
    let standby = Standby::start(&sh, ARCHIVE, "data");
    assert_eq!(standby.force("Cannot catch up")["keys"], 1);
    assert!(sh.path("volume/identity").exists() && !sh.path("volume/restoring").exists());
}

#[test]
fn standby_keeps_its_data_when_another_cluster_replaces_its_archive() {
    let mut sh = Shell::new();
    let site = start(&mut sh, "a", 1, "");
    put(&sh, "a old");
    drop(site);
    for dir in ["kept", "moved"] {
        drop(Standby::start(&sh, ARCHIVE, dir));
    }
    fs::remove_dir_all(sh.path(ARCHIVE)).unwrap();
    let _site = start(&mut sh, "b", 1, "");
    put(&sh, "b new");
    let chosen = format!("{ARCHIVE} --timeline {}", put(&sh, "c new"));
    let kept = Standby::start(&sh, ARCHIVE, "kept").force("If it has expired");
    let moved = Standby::start(&sh, &chosen, "moved").end("USR1").unwrap();
    assert_eq!([&kept["keys"], &moved["keys"]], [1, 2]);
}
