//! Saves snapshots while a member is cut off from the others.

use super::harness::{self, Cluster, free_ports, http, wait_for};
use super::shell;
use crate::guard;
use serde_json::Value;
use std::process::Output;

fn quorate(cluster: &Cluster, line: &str) -> Output {
    let mut command = guard::quorate();
    command.args(line.split(' ')).args(["-o", "json"]);
    command.current_dir(&cluster.dir).output().expect("it runs")
}

fn json(cluster: &Cluster, line: &str) -> Value {
    let output = quorate(cluster, line);
    assert!(output.status.success(), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("it prints JSON")
}

#[test]
fn snapshot_of_a_cut_off_member_never_replaces_a_file_without_consent() {
    let mut cluster = Cluster::start();
    let alone = format!("--endpoints={}", cluster.endpoint(0));
    let other = format!("--endpoints={} --timeout=1m", cluster.endpoint(1));
    let all = format!("--endpoints={} --timeout=15s", cluster.endpoints());
    json(&cluster, &format!("put early x {alone} --timeout=1m"));
    cluster.terminate(0);
    cluster.wait_exit(0);
    wait_for("a write", || {
        quorate(&cluster, &format!("put late x {other}"))
            .status
            .success()
    });
    let listen = format!("--listen-peer-urls=http://127.0.0.1:{}", free_ports());
    cluster.spawn_with(0, &[listen]);
    wait_for("the member to serve its own state", || {
        let read = http(
            cluster.port(0),
            "POST",
            "/v3/kv/range",
            r#"{"key":"AA==","serializable":true}"#,
        );
        read.is_ok_and(|(status, _)| status == 200)
    });
    let keys = |file: &str| json(&cluster, &format!("snapshot status {file}"))["keys"].take();

    for verb in ["save", "export"] {
        let saved = json(&cluster, &format!("snapshot {verb} out.db {all}"));
        assert!(saved["revision"].as_i64() > Some(2) && saved["member"].is_string());
        assert_eq!(keys("out.db"), 2);
    }
    let rejected = quorate(&cluster, &format!("snapshot save out.db {alone}"));
    let message = String::from_utf8_lossy(&rejected.stderr);
    assert!(
        !rejected.status.success() && message.contains("--allow-stale"),
        "{message}"
    );
    assert_eq!(keys("out.db"), 2);

    for line in ["save new.db", "export out.db --allow-stale"] {
        let output = quorate(&cluster, &format!("snapshot {line} {alone}"));
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && message.contains("Warning: member"),
            "{message}"
        );
    }
    assert_eq!([keys("new.db"), keys("out.db")], [1, 1]);
}

#[test]
fn password_login_without_a_leader_names_the_ways_that_need_none() {
    let mut cluster = Cluster::start();
    let enable = "echo secret | quorate user add root; quorate user grant-role root root
        quorate auth enable";
    shell::run(&cluster, enable);
    let root = format!("--endpoints={} --user=root:secret", cluster.endpoint(0));
    json(&cluster, &format!("put key x {root} --timeout=1m"));
    cluster.kill(1);
    cluster.kill(2);
    wait_for("the member to lose its leader", || {
        let status = harness::json(cluster.port(0), "GET", "/status", "");
        status
            .is_ok_and(|(_, status)| status["leader_id"] == "0" && status["serving"] == "no-quorum")
    });

    let said = shell::run(&cluster, &format!("! quorate status {root} 2>&1"));
    assert!(
        said.starts_with("Unavailable. The cluster has no quorum"),
        "{said}"
    );

    for (line, remedy) in [
        ("status", "`/status`"),
        ("snapshot save out.db --allow-stale", "--from DIR"),
    ] {
        let output = quorate(&cluster, &format!("{line} {root}"));
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains(remedy),
            "{message}"
        );
    }
    cluster.terminate(0);
    cluster.wait_exit(0);
    let dir = cluster.data(0);
    let export = format!("snapshot export out.db --from {}", dir.display());
    json(&cluster, &export);
    assert_eq!(json(&cluster, "snapshot status out.db")["keys"], 1);
}
