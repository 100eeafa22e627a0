//! Checks that a revision names the same state, whichever base a restore starts from.

use super::super::harness::{copy, free_ports, spawn_node, wait_serving};
use super::Shell;
use quorate_support::keyspaces::Admin;
use serde_json::{Value, json};

/// Restores a revision, and returns the summary and the messages.
fn restored(sh: &Shell, archive: &str, revision: i64) -> (Value, String) {
    let output = sh.output(&format!(
        "backup restore {archive} --at={revision} --data-dir=trial -o json"
    ));
    assert!(output.status.success(), "{output:?}");
    std::fs::remove_dir_all(sh.path("trial")).expect("it was restored");
    let summary = serde_json::from_slice(&output.stdout).expect("it prints JSON");
    (
        summary,
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[test]
fn revision_is_restored_with_every_change_of_access_before_the_next_one() {
    let mut sh = Shell::new();
    let port = free_ports();
    let flags = format!(
        "--data-dir={} --backup-url=file://{} --bcrypt-cost=4 \
         --listen-client-urls=http://127.0.0.1:{port} --advertise-client-urls=http://127.0.0.1:{port} \
         --listen-peer-urls=http://127.0.0.1:{}",
        sh.path("data").display(),
        sh.path("archive").display(),
        port + 1
    );
    let flags = Vec::from_iter(flags.split(' ').map(str::to_owned));
    let _node = spawn_node(&flags, &sh.path("log"));
    wait_serving(port);
    sh.endpoints = format!("127.0.0.1:{port}");
    sh.ok("backup wait");
    let put = sh.json("put keyspaces x");
    let first = put["header"]["revision"].as_i64().unwrap();
    sh.ok("backup wait");
    let admin = Admin::enable(sh.endpoints.clone()).unwrap();
    admin.add_keyspace("shop", json!({})).unwrap();
    let root = |line: &str| sh.ok(&format!("{line} --user=root:root"));
    root("put keyspaces/shop/a 1");
    root("backup wait");
    root("user delete shop");
    root("lease grant 600");
    root("backup wait");
    copy(&sh.path("archive"), &sh.path("one-base"));
    root("backup wait --new-base");
    root("keyspace remove shop --delete-keys");
    admin
        .call("history/raise", &json!({"above": 1000}))
        .unwrap();
    root("backup wait");

    let (summary, said) = restored(&sh, "archive", first);
    assert_eq!(summary["users"], 2);
    assert!(
        said.contains("Authentication is enabled") && said.contains("choose a time"),
        "{said}"
    );
    for archive in ["one-base", "archive"] {
        let (summary, _) = restored(&sh, archive, first + 1);
        assert_eq!(
            [&summary["users"], &summary["leases"], &summary["keys"]],
            [1, 1, 2]
        );
        // The command that has made the next revision removes the keyspace first.
        let line = format!("snapshot export out.db --from={archive} --at={}", first + 1);
        let said = String::from_utf8(sh.output(&line).stderr).unwrap();
        assert!(said.contains("this data has 1."), "{archive}: {said}");
    }
    let neighbors = format!("(revision {}) to", first + 2);
    sh.fails(
        "backup restore archive --at=500 --data-dir=trial",
        &neighbors,
    );
}
