//! Opens the data that released binaries have written, and compares it with what they printed.

use super::harness::{free_ports, spawn_node, wait_for, wait_serving};
use crate::binary;
use crate::guard;
use quorate_storage::format;
use quorate_support::cluster::{Cluster, Server};
use quorate_support::fixtures;
use serde_json::Value;
use std::process::Output;
use tempfile::TempDir;

/// JSON fields that are not compared, because they depend on the responding member or on elections.
const VARYING: [&str; 3] = ["raft_term", "member_id", "leader"];
const CHEAP_HASHES: &str = "--bcrypt-cost=4";

struct Fixture {
    dir: TempDir,
    expected: Value,
}

impl Fixture {
    fn unpack(name: &str, entries: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        fixtures::unpack(name, entries, dir.path()).expect("the fixture unpacks");
        let expected =
            std::fs::read(dir.path().join("expected.json")).expect("it is in the archive");
        let expected = serde_json::from_slice(&expected).expect("it is JSON");
        Self { dir, expected }
    }

    fn outputs(&self) -> impl Iterator<Item = (&str, &Value)> {
        let outputs = self.expected["outputs"].as_array().expect("a list");
        assert!(outputs.len() > 30, "only {} outputs", outputs.len());
        outputs
            .iter()
            .map(|it| (it["command"].as_str().expect("text"), &it["output"]))
    }

    /// Runs the recorded commands that `is_wanted` selects on these ports in turn, and compares
    /// their output, except for the `ignored` fields.
    fn assert_outputs(&self, ports: &[u16], ignored: &[&str], is_wanted: fn(&str) -> bool) {
        let compare = |outputs: Vec<(&str, &Value)>| {
            for ((command, output), port) in outputs.into_iter().zip(ports.iter().cycle()) {
                assert_contains(&self.json(*port, command), output, ignored, command);
            }
        };
        let wanted = self.outputs().filter(|(command, _)| is_wanted(command));
        let (past, current) = wanted.partition(|(command, _)| command.contains("--rev="));
        compare(current);
        if self.expected["login"] != "" {
            // Each command logs in, so replace the stored hash with one that is faster to check.
            let output = self.run_with_input(ports[0], "user passwd root", b"root");
            assert!(output.status.success(), "{output:?}");
        }
        compare(past);
    }

    fn run(&self, port: u16, command: &str) -> Output {
        self.run_with_input(port, command, b"")
    }

    fn run_with_input(&self, port: u16, command: &str, input: &[u8]) -> Output {
        let login = self.expected["login"].as_str().expect("text");
        let login = if command.contains("--user") {
            ""
        } else {
            login
        };
        let line =
            format!("{command}{login} --endpoints=127.0.0.1:{port} --output=json --timeout=60s");
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        guard::run(&args, input, self.dir.path())
    }

    fn json(&self, port: u16, command: &str) -> Value {
        let output = self.run(port, command);
        assert!(output.status.success(), "{command}: {output:?}");
        serde_json::from_slice(&output.stdout).expect("it is JSON")
    }
}

/// Asserts that `actual` has everything that `expected` has. Later versions may add fields.
fn assert_contains(actual: &Value, expected: &Value, ignored: &[&str], path: &str) {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            for (name, field) in fields
                .iter()
                .filter(|(name, _)| !ignored.contains(&name.as_str()))
            {
                assert_contains(&actual[name], field, ignored, &format!("{path}.{name}"));
            }
        }
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            for (actual, expected) in actual.iter().zip(expected) {
                assert_contains(actual, expected, ignored, &format!("{path}[]"));
            }
        }
        _ => assert_eq!(actual, expected, "{path}"),
    }
}

fn cluster_opens_in_full(name: &str) {
    let fixture = Fixture::unpack(name, &[]);
    let server = Server {
        name: "quorate",
        program: binary().into(),
        first: &["node"],
        more: &["--feature-gates=InitialCorruptCheck=true", CHEAP_HASHES],
    };
    let base_port = fixtures::base_port(name);
    quorate_support::ports::reserve_at(base_port).expect("the fixture's ports");
    let cluster = Cluster::start(&server, fixture.dir.path(), base_port);
    let mut cluster = cluster.expect("the voters start");
    let all =
        [0, 1, 2, 3].map(|slot| format!("m{slot}=http://127.0.0.1:{}", cluster.port(slot) + 1));
    cluster
        .start_fourth(&all.join(","))
        .expect("the learner starts");
    // A learner serves no linearizable read until it is promoted.
    let promote = || {
        fixture
            .run(cluster.port(0), "member promote m3")
            .status
            .success()
    };
    let voters = [0, 1, 2].map(|slot| cluster.port(slot));
    fixture.assert_outputs(&voters, &VARYING, |_| true);
    wait_for("the learner to be promoted", promote);
    wait_serving(cluster.port(3));
    let before = fixture.expected["compacted"].as_u64().expect("a revision") - 1;
    let compacted = fixture.run(cluster.port(0), &format!("get counter --rev={before}"));
    assert!(
        String::from_utf8_lossy(&compacted.stderr).contains("compacted"),
        "{compacted:?}"
    );

    // Compare `hashkv` results, which cover every revision on every member.
    let put = fixture.json(cluster.port(2), "put new value");
    let hash = |slot| {
        let port = cluster.port(slot);
        assert_eq!(fixture.json(port, "get new")["kvs"][0]["value"], "value");
        let hashes = fixture.json(port, &format!("hashkv --rev={}", put["header"]["revision"]));
        let hash = hashes["members"][0]["hash"].as_u64();
        hash.unwrap_or_else(|| panic!("no hash in {hashes}"))
    };
    assert_eq!([1, 2, 3].map(hash), [hash(0); 3]);
    for slot in 0..4 {
        let log = cluster.log(slot);
        assert!(!log.contains("ERROR"), "m{slot}:\n{log}");
    }
}

#[test]
fn data_in_disk_format_1_is_migrated_without_loss() {
    cluster_opens_in_full("format-1");
}

#[test]
fn data_in_disk_format_2_opens_without_loss() {
    cluster_opens_in_full("format-2");
}

#[test]
fn data_in_disk_format_3_opens_without_loss() {
    cluster_opens_in_full("format-3");
}

#[test]
fn data_in_disk_format_4_opens_with_its_keyspaces() {
    cluster_opens_in_full("format-4");
}

#[test]
fn data_written_by_release_0_1_1_opens_without_loss() {
    cluster_opens_in_full("release-0.1.1");
}

#[test]
fn data_in_disk_format_5_opens_without_loss() {
    cluster_opens_in_full("format-5");
}

#[test]
fn data_written_by_release_0_2_0_opens_without_loss() {
    cluster_opens_in_full("release-0.2.0");
}

#[test]
fn data_in_disk_format_6_opens_without_loss() {
    cluster_opens_in_full("format-6");
}

#[test]
fn data_written_by_release_0_3_0_opens_without_loss() {
    cluster_opens_in_full("release-0.3.0");
}

#[test]
fn current_disk_format_has_a_test_fixture() {
    assert!(
        fixtures::ALL
            .iter()
            .any(|(_, listed)| *listed == format::CURRENT),
        "run `cargo xtask fixture`, and open it here"
    );
}

#[test]
fn snapshot_files_of_every_format_restore_in_full() {
    // The first release could not save a snapshot.
    for (name, _) in &fixtures::ALL[1..] {
        let fixture = Fixture::unpack(name, &["snapshot.db", "expected.json"]);
        restores_in_full(&fixture, "snapshot.db");
    }
}

#[test]
fn a_data_directory_is_exported_for_etcd_and_restored_in_full() {
    let fixture = Fixture::unpack("release-0.1.1", &["m0", "expected.json"]);
    fixture.json(1, "snapshot export --format=etcd etcd.db --from=m0");
    restores_in_full(&fixture, "etcd.db");
}

/// `quorate snapshot export` wrote this etcd snapshot from the fixture of on-disk format 5.
#[test]
fn etcd_snapshot_with_version_1_of_quorate_metadata_restores_fully() {
    let fixture = Fixture::unpack("format-5", &["expected.json"]);
    fixtures::unpack("etcd-snapshot-1", &[], fixture.dir.path()).unwrap();
    restores_in_full(&fixture, "etcd.db");
}

fn restores_in_full(fixture: &Fixture, file: &str) {
    let port = free_ports();
    let client = format!("http://127.0.0.1:{port}");
    let peer = format!("http://127.0.0.1:{}", port + 1);
    let identity = format!(
        "--name=new --data-dir={} --initial-advertise-peer-urls={peer} \
         --initial-cluster=new={peer}",
        fixture.dir.path().join("restored").display()
    );
    fixture.json(
        port,
        &format!("snapshot restore {file} --bump-revision=0 {identity}"),
    );
    let flags = format!(
        "{identity} --listen-client-urls={client} --advertise-client-urls={client} \
         --listen-peer-urls={peer} {CHEAP_HASHES}"
    );
    let flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
    let _node = spawn_node(&flags, &fixture.dir.path().join("log"));
    wait_serving(port);
    let ignored = [&VARYING[..], &["cluster_id"]].concat();
    fixture.assert_outputs(&[port], &ignored, |command| !command.starts_with("member"));
}

#[test]
fn wal_inspect_names_the_format_of_an_old_directory() {
    let fixture = Fixture::unpack("format-1", &["small", "expected.json"]);
    let args = ["wal", "inspect", "small"].map(str::to_owned);
    let output = guard::run(&args, b"", fixture.dir.path());
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.contains("has on-disk format 1") && !stderr.contains("damaged"),
        "{stderr}"
    );
    assert_eq!(output.status.code(), Some(1));
}
