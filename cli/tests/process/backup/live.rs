//! Backs up clusters while their leaders are killed, and restores them in every way.

use super::super::harness::{Cluster, http, rounds, wait_for};
use super::super::writers::Writers;
use super::{Shell, random_key};
use quorate_support::process::Process;
use quorate_support::{s3, shell};
use serde_json::Value;
use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;

/// A running `snapshot restore --follow`.
pub(super) struct Standby(Process, PathBuf);

impl Standby {
    pub fn start(sh: &Shell, url: &str, dir: &str) -> Self {
        let log = sh.path(&format!("{dir}.log"));
        let mut command = sh.command(&format!(
            "snapshot restore {url} --follow --data-dir {dir} -o json"
        ));
        command
            .stdout(Stdio::piped())
            .stderr(File::create(&log).expect("a log file"));
        let standby = Self(
            command
                .spawn()
                .map(Process::from)
                .expect("the binary starts"),
            log.clone(),
        );
        wait_for("the standby", || {
            shell::read(&log).is_ok_and(|it| it.contains("Following"))
        });
        standby
    }

    /// Promotes a standby that cannot catch up: one signal must log `text`, and a second forces it.
    pub fn force(self, text: &str) -> Value {
        shell::signal(self.0.id(), "USR1").expect("it runs");
        let log = || shell::read(&self.1).expect("it exists");
        // The message is written in several pieces, and this is the last one.
        wait_for("the rejection", || log().contains("` again."));
        assert!(log().contains(text), "{}", log());
        self.end("USR1").expect("it is promoted")
    }

    /// Sends a signal, and returns the output if the command then succeeds.
    pub fn end(mut self, signal: &str) -> Option<Value> {
        shell::signal(self.0.id(), signal).expect("it runs");
        let printed = serde_json::from_reader(self.0.stdout.take().expect("a pipe"));
        let status = self.0.wait().expect("it is our child");
        status.success().then(|| printed.expect("JSON"))
    }
}

pub(super) fn leader(cluster: &Cluster) -> usize {
    let leads = |slot: &usize| {
        let metrics = http(cluster.port(*slot), "GET", "/metrics", "");
        metrics.is_ok_and(|(_, text)| text.contains("\netcd_server_is_leader 1"))
    };
    let mut found = None;
    wait_for("a leader", || {
        found = (0..3).find(leads);
        found.is_some()
    });
    found.expect("the wait has ended")
}

#[test]
fn backup_stays_continuous_and_restorable_when_leaders_are_killed() {
    let mut sh = Shell::new();
    let server = s3::Embedded::start(None).unwrap();
    let url = format!("s3://{}/orders", s3::BUCKET);
    let old_key = random_key();
    let access = format!(
        "--backup-endpoint={} --backup-credentials={} --backup-key-file={}",
        server.endpoint,
        sh.write("credentials", &server.keys[0].file()),
        sh.write("keys", &old_key),
    );
    let mut cluster =
        Cluster::start_with(&format!("--backup-url={url} --backup-interval=1s {access}"));
    sh.endpoints = cluster.endpoints();
    sh.ok("backup wait");
    let writers = Writers::start(&[0, 1, 2].map(|slot| cluster.port(slot)));
    for round in 0..rounds() {
        let lease = sh.json("lease grant 3600")["id"].clone();
        let put = sh.json(&format!(
            "put leased/{round} x --lease {}",
            lease.as_str().unwrap()
        ));
        sh.ok(&format!("user add user{round} --no-password"));
        sh.ok(&format!("compact {}", put["header"]["revision"]));
        if round == 0 {
            sh.write("keys", &(random_key() + &old_key));
        }
        let victim = leader(&cluster);
        let before = writers.acknowledged();
        cluster.kill(victim);
        wait_for("more writes", || writers.acknowledged() >= before + 100);
        cluster.spawn(victim);
        cluster.wait_ready(&[0, 1, 2]);
    }
    writers.stop();
    sh.ok("backup wait");

    let archive = format!("{url} {access}");
    let source = sh.export("");
    let list = || sh.json(&format!("backup list {archive}"))["timelines"].take();
    wait_for("a base with the new key", || {
        list()[0]["bases"].as_u64() >= Some(2)
    });
    let timelines = list();
    assert_eq!(timelines.as_array().unwrap().len(), 1, "{timelines}");
    // Each key is written once, so filtering the final state by revision gives any earlier state.
    let last = source.len() + 1;
    let targets = (5 * rounds()).div_ceil(2);
    for revision in (0..targets).map(|number| 1 + (number * 7919 + last / 2) % last) {
        let is_earlier = |kv: &&Value| kv["mod_revision"].as_u64() <= Some(revision as u64);
        let restored = sh.export(&format!("--at {revision} --archive {archive}"));
        assert!(
            restored.iter().eq(source.iter().filter(is_earlier)),
            "revision {revision}"
        );
    }
    let verified = sh.json(&format!("backup verify --deep {archive}"));
    let hashes = sh.ok("hashkv -o simple");
    assert!(
        hashes.contains(&verified["hash"].to_string()),
        "{verified}: {hashes}"
    );
    lose_all_disks_and_restore(&sh, &mut cluster, &archive);
}

fn lose_all_disks_and_restore(sh: &Shell, cluster: &mut Cluster, archive: &str) {
    let source = sh.export("");
    (0..3).for_each(|slot| cluster.kill(slot));
    for slot in 0..3 {
        std::fs::remove_dir_all(cluster.data(slot)).expect("it exists");
        let identity = cluster.identity(slot).join(" ");
        let restored = sh.json(&format!(
            "snapshot restore {archive} {identity} --initial-cluster-token=2 --bump-revision=1000000000"
        ));
        assert_eq!(
            (&restored["leases"], &restored["users"]),
            (&rounds().into(), &rounds().into())
        );
    }
    (0..3).for_each(|slot| cluster.spawn(slot));
    cluster.wait_ready(&[0, 1, 2]);
    assert_eq!(sh.export(""), source);
    assert_eq!(
        sh.json("put new x")["header"]["revision"],
        1_000_000_002 + source.len()
    );
    sh.ok("backup wait");
    assert_eq!(sh.pairs(&format!("new --archive {archive}")), "new=x");
}

#[test]
fn a_deleted_prefix_is_reverted_and_a_standby_is_promoted() {
    let mut sh = Shell::new();
    let url = format!("file://{}", sh.path("archive").display());
    let cluster = Cluster::start_with(&format!("--backup-url={url} --backup-interval=1h"));
    sh.endpoints = cluster.endpoint((leader(&cluster) + 1) % 3);
    for line in [
        "backup wait",
        "put app/a 1",
        "put app/b 2",
        "backup keep before",
        "put other 3",
    ] {
        sh.ok(line);
    }
    sh.fails("backup keep before", "already exists");
    for line in [
        "del app/ --prefix",
        "put app/c 4",
        "put other 5",
        "compact 7",
        "backup wait",
    ] {
        sh.ok(line);
    }
    let [promoted, interrupted] =
        ["promoted", "interrupted"].map(|dir| Standby::start(&sh, &url, dir));

    sh.fails("revert app/ --prefix --to 4 --yes", "add --archive");
    let undone = sh.ok(&format!(
        "revert app/ --prefix --archive {url}/kept/before --dry-run"
    ));
    assert_eq!(undone, "create\tapp/a\ncreate\tapp/b\ndelete\tapp/c\n");
    sh.ok(&format!(
        "revert app/ --prefix --to 4 --archive {url} --yes"
    ));
    assert_eq!(sh.pairs(""), "app/a=1 app/b=2 other=5");
    assert_eq!(
        sh.pairs(&format!("--archive {url}/kept/before")),
        "app/a=1 app/b=2"
    );
    assert_eq!(sh.json("backup wait")["to"]["revision"], 8);

    let summary = promoted.end("USR1").expect("it is promoted");
    assert_eq!(
        (&summary["revision"], &summary["keys"]),
        (&8.into(), &3.into())
    );
    assert_eq!(interrupted.end("INT"), None);
    let names = std::fs::read_dir(&sh.dir)
        .unwrap()
        .map(|it| it.unwrap().file_name());
    let names = std::collections::BTreeSet::from_iter(names);
    assert!(
        names.iter().eq([
            "archive",
            "interrupted",
            "interrupted.log",
            "promoted",
            "promoted.log"
        ]),
        "{names:?}"
    );

    sh.ok("snapshot save file.db");
    let by_url = sh.json(&format!(
        "snapshot status file://{}",
        sh.path("file.db").display()
    ));
    assert_eq!(by_url["hash"], summary["hash"]);
}
