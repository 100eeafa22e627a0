//! When the feature level of a running cluster rises, and which requests are then rejected.

use super::harness::{free_ports, wait_for};
use crate::binary;
use crate::guard;
use quorate_support::cluster::{Cluster, Server};
use serde_json::Value;
use std::process::Output;

fn run(cluster: &Cluster, slot: usize, command: &str) -> Output {
    let line = format!(
        "{command} --endpoints={} --timeout=60s",
        cluster.endpoint(slot)
    );
    let args = Vec::from_iter(line.split(' ').map(str::to_owned));
    guard::run(&args, b"", &cluster.data(slot))
}

fn json(cluster: &Cluster, slot: usize, command: &str) -> Value {
    let output = run(cluster, slot, &format!("{command} --output=json"));
    assert!(output.status.success(), "{command}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("it is JSON")
}

fn restart(cluster: &mut Cluster, slot: usize, flag: &str) {
    cluster.stop(slot).expect("it stops");
    cluster.spawn(slot, &[flag.to_owned()]).expect("it starts");
}

#[test]
fn feature_level_can_be_raised_only_when_all_members_support_it() {
    let server = Server {
        name: "quorate",
        program: binary().into(),
        first: &["node"],
        more: &["--max-feature-level=1"],
    };
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(&server, dir.path(), free_ports()).expect("it starts");
    for slot in 0..2 {
        restart(&mut cluster, slot, "--max-feature-level=2");
        cluster.wait_healthy().expect("it serves");
    }
    wait_for("the member that holds the level back to be named", || {
        let rejected = run(&cluster, 0, "feature-level raise");
        assert_eq!(rejected.status.code(), Some(1), "{rejected:?}");
        String::from_utf8_lossy(&rejected.stderr).contains("with --max-feature-level")
    });

    restart(&mut cluster, 2, "--max-feature-level=2");
    cluster.wait_healthy().expect("it serves");
    let status = json(&cluster, 0, "status --cluster");
    let mut members = status.as_array().expect("a list").iter();
    let follower = members
        .find(|it| it["role"] == "follower")
        .expect("one follows");
    assert_eq!(follower["quorate_version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(follower["feature_level"], 1);
    let endpoint = follower["endpoint"].as_str().expect("text");
    let slot = (0..3)
        .find(|slot| endpoint.ends_with(&cluster.endpoint(*slot)))
        .expect("a member");
    wait_for("the rollback window to start", || {
        json(&cluster, slot, "feature-level")["rises_in_seconds"].as_u64() > Some(23 * 3600)
    });
    let raised = json(&cluster, slot, "feature-level raise");
    assert_eq!(
        (&raised["previous_level"], &raised["feature_level"]),
        (&1.into(), &2.into())
    );

    cluster.stop(slot).expect("it stops");
    let identity =
        || std::fs::read(dir.path().join(format!("m{slot}/identity"))).expect("it exists");
    let before = identity();
    cluster.spawn(slot, &[]).expect("it starts");
    wait_for("the member to exit", || cluster.exit_status(slot).is_some());
    assert_eq!(cluster.exit_status(slot).and_then(|it| it.code()), Some(4));
    let log = cluster.log_tail(slot);
    assert!(
        log.contains("is at feature level 2, and this member supports levels up to 1"),
        "{log}"
    );
    assert_eq!(identity(), before);
}
