//! Starts a cluster with the short flags of `quorate node`, one member at a time in any order.

use super::harness::{free_ports, http, json, spawn_node, wait_for};
use crate::binary;
use quorate_support::process::Process;
use std::process::{Command, Stdio};

fn start(dir: &std::path::Path, base: u16, node: u16) -> Process {
    let peers: Vec<String> = (1..=3)
        .filter(|other| *other != node)
        .map(|other| {
            format!(
                "{}:{}",
                ["127.0.0.1", "localhost"][usize::from(node / 3)],
                base + other
            )
        })
        .collect();
    let args = [
        "--id".to_owned(),
        format!("node{node}"),
        "--port".to_owned(),
        (base + node).to_string(),
        "--peers".to_owned(),
        peers.join(","),
        format!("--data-dir={}", dir.join(format!("node{node}")).display()),
    ];
    spawn_node(&args, &dir.join(format!("node{node}.log")))
}

/// The short form listens for peers 1,000 ports above its client port.
fn short_form_ports() -> u16 {
    quorate_support::ports::reserve(11).expect("enough ports")
}

#[test]
fn mismatched_peer_lists_at_bootstrap_are_both_logged() {
    let dir = tempfile::tempdir().expect("a folder");
    let base = short_form_ports();
    let args = [
        "--id=node2".to_owned(),
        format!("--port={}", base + 2),
        format!("--peers=localhost:{}", base + 1),
        format!("--data-dir={}", dir.path().join("node2").display()),
    ];
    let log = dir.path().join("node2.log");
    let _nodes = [start(dir.path(), base, 1), spawn_node(&args, &log)];
    let [first, second, third] =
        [1, 2, 3].map(|it| format!("\"http://localhost:{}\"", base + 1000 + it));
    let lists = format!("ours={{{first}, {second}}} theirs={{{first}, {second}, {third}}}");
    wait_for(&lists, || {
        std::fs::read_to_string(&log).is_ok_and(|it| it.contains(&lists))
    });
}

#[test]
fn short_flags_bootstrap_and_restart_a_three_member_cluster() {
    let dir = tempfile::tempdir().expect("a folder");
    let base = short_form_ports();
    for (life, order) in [[3, 1, 2], [2, 3, 1]].into_iter().enumerate() {
        let mut nodes = Vec::new();
        nodes.push(start(dir.path(), base, order[0]));
        wait_for("the first to listen, alone", || {
            http(base + order[0], "GET", "/livez", "").is_ok_and(|(status, _)| status == 200)
        });
        let ready =
            |node| http(base + node, "GET", "/health", "").is_ok_and(|(code, _)| code == 200);
        assert!(
            !ready(order[0]),
            "one of three must not call itself healthy"
        );
        nodes.push(start(dir.path(), base, order[1]));
        nodes.push(start(dir.path(), base, order[2]));
        for node in 1..=3 {
            wait_for(&format!("node{node} to be healthy"), || ready(node));
        }
        if life == 0 {
            let (status, _) = http(base + 1, "PUT", "/key/greeting", "{\"value\":\"hello\"}")
                .expect("a put is answered");
            assert_eq!(status, 200);
        }
        for node in 1..=3 {
            let (status, reply) = json(base + node, "GET", "/key/greeting", "").expect("an answer");
            assert_eq!(
                (status, reply["value"].as_str()),
                (200, Some("hello")),
                "node{node}"
            );
        }
    }
}

#[test]
fn command_line_without_node_and_with_common_spellings_works() {
    let dir = tempfile::tempdir().expect("a folder");
    let base = short_form_ports();
    let start = |(id, peer): (u16, &str)| {
        let mut command = crate::guard::quorate();
        command.args(["--node-id", &id.to_string(), "--peers", peer]);
        command.arg(format!("--port={}", base + id));
        command.current_dir(&dir).stderr(Stdio::null());
        command.spawn().map(Process::from).expect("it starts")
    };
    let _nodes = [(1, "2"), (2, "1")].map(start);
    super::harness::wait_serving(base + 1);
    for (flag, line) in [
        ("--server", "put mykey myvalue"),
        ("--endpoint", "delete mykey"),
        ("--server", "health"),
    ] {
        let mut command = crate::guard::quorate();
        command.args([flag, &format!("http://127.0.0.1:{}", base + 1)]);
        let output = command.args(line.split(' ')).output().expect("it runs");
        assert!(output.status.success(), "{line}: {output:?}");
    }
}

/// Tools that start etcd can start Quorate, because a symlink named `etcd` accepts etcd's flags.
#[test]
fn called_as_etcd_with_etcds_flags_three_members_form_a_cluster() {
    let dir = tempfile::tempdir().expect("a folder");
    let etcd = dir.path().join("etcd");
    std::os::unix::fs::symlink(binary(), &etcd).expect("a link");
    let base = free_ports();
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let initial: Vec<String> = (0..3)
        .map(|n| format!("infra{n}={}", url(base + 10 * n + 1)))
        .collect();
    let mut nodes = Vec::new();
    for n in 0..3 {
        let client = url(base + 10 * n);
        let peer = url(base + 10 * n + 1);
        let log = std::fs::File::create(dir.path().join(format!("infra{n}.log"))).expect("a log");
        let child = Command::new(&etcd)
            .args(["--name", &format!("infra{n}")])
            .arg("--data-dir")
            .arg(dir.path().join(format!("infra{n}.etcd")))
            .args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            .args([
                "--initial-cluster",
                &initial.join(","),
                "--initial-cluster-state",
                "new",
            ])
            .args(["--initial-cluster-token", "tkn", "--heartbeat-interval=100"])
            .args(["--election-timeout=1000", "--snapshot-count=10000"])
            .args([
                "--quota-backend-bytes=8589934592",
                "--logger=zap",
                "--log-level=info",
            ])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map(Process::from)
            .expect("the link starts");
        nodes.push(child);
    }
    for n in 0..3 {
        wait_for(&format!("infra{n} to be healthy"), || {
            http(base + 10 * n, "GET", "/health", "").is_ok_and(|(code, _)| code == 200)
        });
    }
    let (status, _) =
        http(base, "PUT", "/key/greeting", "{\"value\":\"hello\"}").expect("an answer");
    assert_eq!(status, 200);
    let (status, reply) = json(base + 20, "GET", "/key/greeting", "").expect("an answer");
    assert_eq!((status, reply["value"].as_str()), (200, Some("hello")));
}
