//! Requests that arrive as soon as the client port opens.

use super::harness::{free_ports, json, rounds, spawn_node, wait_for};
use std::net::TcpStream;

#[test]
fn the_first_request_succeeds_and_status_never_reports_an_old_revision() {
    let port = free_ports();
    let [client, peer] = [port, port + 1].map(|port| format!("http://127.0.0.1:{port}"));
    for round in 0..10 * rounds() {
        let dir = tempfile::tempdir().unwrap();
        let args = [
            format!("--data-dir={}", dir.path().join("data").display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ];
        // On the first start, send either a put or a status call first. Then SIGKILL and restart.
        let first = [("kv/put", "2"), ("maintenance/status", "1")][round % 2];
        let last = ["3", "2"][round % 2];
        for calls in [
            &[first, ("kv/put", last)][..],
            &[("maintenance/status", last)],
        ] {
            let _member = spawn_node(&args, &dir.path().join("log"));
            // Connect in a tight loop, so that the request arrives right after the port opens.
            wait_for("the client port", || {
                (0..1000).any(|_| TcpStream::connect(("127.0.0.1", port)).is_ok())
            });
            for (path, revision) in calls {
                let (_, body) =
                    json(port, "POST", &format!("/v3/{path}"), r#"{"key":"YQ=="}"#).unwrap();
                assert_eq!(body["header"]["revision"], *revision, "{path}: {body}");
            }
        }
    }
}
