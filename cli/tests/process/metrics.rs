//! A running member must export every metric that the dashboards and alerts use.

use quorate_support::keyspaces::Admin;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;

use super::harness::{Cluster, free_ports, http, spawn_node, wait_for};

/// Returns the member metrics that `deploy/metrics.txt` lists.
fn wanted() -> BTreeSet<String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/metrics.txt");
    let list = fs::read_to_string(path).expect("a list made by `cargo xtask fix`");
    let names = list.lines().filter_map(|line| line.strip_prefix("member "));
    names.map(str::to_owned).collect()
}

/// Returns the metric names of all members combined, because only the leader reports some.
fn reported(cluster: &Cluster) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for slot in 0..3 {
        let answer = http(cluster.port(slot), "GET", "/metrics", "");
        let (status, text) = answer.expect("a member that serves");
        assert_eq!(status, 200, "{text}");
        let series = text.lines().filter(|line| !line.starts_with('#'));
        names.extend(series.filter_map(|line| {
            let end = line.find(['{', ' '])?;
            Some(line[..end].to_owned())
        }));
    }
    names
}

/// Gives the last member a second client port with TLS, and sends plain HTTP to it.
fn fail_a_handshake(cluster: &mut Cluster) {
    let secure = cluster.port(2) + 2;
    let urls = format!("http://{},https://127.0.0.1:{secure}", cluster.endpoint(2));
    cluster.kill(2);
    cluster.spawn_with(
        2,
        &[
            format!("--listen-client-urls={urls}"),
            "--auto-tls".to_owned(),
        ],
    );
    cluster.wait_ready(&[0, 1, 2]);
    assert!(!http(secure, "GET", "/health", "").is_ok_and(|(status, _)| status == 200));
}

#[test]
fn request_is_logged_only_if_slower_than_the_warning_threshold() {
    let mut cluster = Cluster::start();
    for (allowed, is_logged) in [("1h", false), ("0s", true)] {
        cluster.kill(0);
        cluster.spawn_with(0, &[format!("--warning-unary-request-duration={allowed}")]);
        cluster.wait_ready(&[0]);
        let before = cluster.log(0).len();
        wait_for("a write", || {
            http(cluster.port(0), "PUT", "/key/a", r#"{"value":""}"#).is_ok_and(|it| it.0 == 200)
        });
        let log = cluster.log(0);
        assert_eq!(log[before..].contains("request stats"), is_logged, "{log}");
    }
}

#[test]
fn probe_succeeds_when_ready_and_reports_why_it_failed() {
    let cluster = Cluster::start();
    let probe = |path: &str| {
        let page = format!("http://127.0.0.1:{}{path}", cluster.port(0));
        let args = ["probe".to_owned(), page, "--timeout=20s".to_owned()];
        crate::guard::run(&args, b"", cluster.dir.path())
    };
    assert_eq!(probe("/readyz").status.code(), Some(0));
    let nobody = ["probe", "http://127.0.0.1:1/readyz", "--timeout=1s"].map(str::to_owned);
    let refused = crate::guard::run(&nobody, b"", cluster.dir.path());
    assert_eq!(refused.status.code(), Some(1));
    let words = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(words.contains("cannot connect to 127.0.0.1:1"), "{words}");
}

#[test]
fn cluster_exports_every_metric_that_dashboards_and_alerts_use() {
    let mut cluster = Cluster::start();
    fail_a_handshake(&mut cluster);
    let mut wanted = wanted();
    assert!(wanted.len() > 30, "the list is short: {wanted:?}");
    // The next test covers this one.
    wanted.remove("quorate_switch_stage");
    wait_for("a write", || {
        let answer = http(cluster.port(0), "PUT", "/key/a", r#"{"value":"1"}"#);
        answer.is_ok_and(|(status, _)| status == 200)
    });
    let admin = Admin::enable(cluster.endpoint(0)).unwrap();
    admin.add_keyspace("shop", json!({})).unwrap();
    let alarm = json!({"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"});
    admin.call("maintenance/alarm", &alarm).unwrap();
    // The verdict names a learner that never starts.
    let learner = json!({"peerURLs": ["http://127.0.0.1:1"], "isLearner": true});
    wait_for("a learner", || {
        admin.call("cluster/member/add", &learner).is_ok()
    });

    let mut missing = BTreeSet::new();
    wait_for("the leader to hear from its peers", || {
        let reported = reported(&cluster);
        missing = wanted.difference(&reported).cloned().collect();
        [
            "quorate_raft_peer_matched_index",
            "quorate_cluster_failures_tolerated",
            "quorate_cluster_member_fault",
            "etcd_debugging_server_alarms",
            "quorate_tls_handshake_failures_total",
        ]
        .iter()
        .all(|name| reported.contains(*name))
    });
    assert!(missing.is_empty(), "no member reports {missing:?}");
}

#[test]
fn node_that_switches_from_etcd_exports_its_stage() {
    let dir = tempfile::tempdir().unwrap();
    let base = free_ports();
    let [client, peer, admin, metrics, stopped] = [0, 1, 2, 3, 4].map(|offset| base + offset);
    let mut args = vec![format!("--data-dir={}", dir.path().join("data").display())];
    for (flag, port) in [
        ("listen-client-urls", client),
        ("advertise-client-urls", client),
        ("listen-peer-urls", peer),
        ("initial-advertise-peer-urls", peer),
        ("listen-metrics-urls", metrics),
        ("switch-from", stopped),
    ] {
        args.push(format!("--{flag}=http://127.0.0.1:{port}"));
    }
    args.push(format!("--listen-admin=127.0.0.1:{admin}"));

    let _node = spawn_node(&args, &dir.path().join("log"));
    let stage = r#"quorate_switch_stage{diverged="false",stage="Seeding"} 1"#;
    wait_for("the stage", || {
        http(metrics, "GET", "/metrics", "").is_ok_and(|(_, page)| page.contains(stage))
    });
}
