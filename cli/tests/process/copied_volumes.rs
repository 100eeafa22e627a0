//! `quorate up` with copies of all volumes, and the quarantine that keeps clients away from them.

use super::harness::{copy, free_ports, http, json, spawn_node, wait_for, wait_serving};
use crate::up::{Up, members_of};
use serde_json::Value;
use std::fs;

fn put(port: u16, value: &str) -> i64 {
    let body = format!(r#"{{"value":"{value}"}}"#);
    let (status, answer) = json(port, "PUT", "/key/a", &body).expect("the member answers");
    assert_eq!(status, 200, "{answer}");
    read(port).expect("the member serves").0
}

/// Returns the store's revision and the key, from the member's own data.
fn read(port: u16) -> Option<(i64, Value)> {
    let range = r#"{"key":"YQ==","serializable":true}"#;
    let (status, answer) = json(port, "POST", "/v3/kv/range", range).ok()?;
    let revision = answer["header"]["revision"].as_str()?.parse().ok()?;
    (status == 200).then(|| (revision, answer["kvs"][0].clone()))
}

#[test]
fn copies_of_all_volumes_serve_only_after_their_adoption_and_at_a_higher_revision() {
    let mut up = Up::new(3);
    let data = up.data();
    let volume = |slot: u16| data.join(format!("slot-{slot}/volume"));
    let saved = |slot: u16| data.with_file_name(format!("copy-{slot}"));
    up.start();
    up.wait_voters(3);
    let early = put(up.port(0), "early");
    let (_, kept) = read(up.port(0)).expect("the member serves");
    assert_eq!(up.interrupt(), Some(0));
    (0..3).for_each(|slot| copy(&volume(slot), &saved(slot)));
    up.start();
    wait_serving(up.port(0));
    let late = put(up.port(0), "late");
    assert_eq!(up.interrupt(), Some(0));
    for slot in 0..3 {
        fs::remove_dir_all(volume(slot)).expect("the volume was there");
        fs::rename(saved(slot), volume(slot)).expect("the copy is there");
    }

    up.start();
    wait_for("the request to adopt", || up.log().contains("adopt-copies"));
    assert_eq!(members_of(&data), Vec::<u32>::new());
    let id = up.status("/copies/id").expect("the copies are recorded");
    up.write_text(&format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata:\n  name: demo\n  \
         annotations: {{quorate.dev/adopt-copies: {id}}}\nspec:\n  replicas: 3\n"
    ));
    wait_for("all members to serve", || {
        let answers = Vec::from_iter((0..3).filter_map(|slot| read(up.port(slot))));
        for (revision, key) in &answers {
            assert!(*revision > late, "a client saw revision {revision}");
            assert_eq!(*key, kept);
        }
        answers.len() == 3
    });
    up.wait_voters(3);
    let old = format!(r#"{{"key":"YQ==","revision":{early}}}"#);
    let (_, answer) = http(up.port(0), "POST", "/v3/kv/range", &old).expect("it answers");
    assert!(answer.contains("compacted"), "{answer}");

    // The annotation stays in the manifest, and a restart needs no step.
    let epoch = up.status("/epoch");
    assert_eq!(up.interrupt(), Some(0));
    up.start();
    wait_serving(up.port(0));
    assert_eq!(up.status("/epoch"), epoch);
}

#[test]
fn quarantine_outlasts_a_restart_and_rejects_every_kind_of_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let port = free_ports();
    let args = [
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls=http://127.0.0.1:{port}"),
        format!("--advertise-client-urls=http://127.0.0.1:{port}"),
        format!("--listen-peer-urls=http://127.0.0.1:{}", port + 1),
    ];
    let run = |check: &dyn Fn()| {
        let _node = spawn_node(&args, &dir.path().join("log"));
        check();
    };
    run(&|| {
        wait_serving(port);
        put(port, "secret");
    });
    fs::write(data.join("quarantine"), "").expect("our directory");
    run(&|| {
        let is_rejected = |method: &str, path: &str, body: &str| {
            let answer = http(port, method, path, body);
            answer.is_ok_and(|(status, text)| status == 503 && text.contains("was restored"))
        };
        wait_for("the rejection", || is_rejected("GET", "/key/a", ""));
        for (path, body) in [
            ("/v3/kv/range", r#"{"key":"YQ==","serializable":true}"#),
            ("/v3/kv/put", r#"{"key":"YQ=="}"#),
            ("/v3/lease/grant", r#"{"TTL":5}"#),
            ("/v3/auth/authenticate", r#"{"name":"a","password":"b"}"#),
            ("/v3/auth/user/list", "{}"),
            ("/v3/maintenance/snapshot", "{}"),
            ("/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#),
        ] {
            assert!(is_rejected("POST", path, body), "{path}");
        }
        let (ready, _) = http(port, "GET", "/readyz", "").expect("the member answers");
        assert_eq!(ready, 503);
    });
    fs::remove_file(data.join("quarantine")).expect("the marker is still there");
    run(&|| wait_serving(port));
}
