//! Tests what a user is told about a value that has no intact copy.

use super::member::Member;
use crate::process::harness::{http, wait_for};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MARKER: &str = "the lost value";

/// Overwrites the first byte of the marker in each file of `dir` that has it.
fn damage(dir: &Path) {
    for entry in fs::read_dir(dir).expect("the member's log") {
        let path = entry.expect("an entry").path();
        let bytes = fs::read(&path).unwrap_or_default();
        let mut windows = bytes.windows(MARKER.len());
        if let Some(at) = windows.position(|window| window == MARKER.as_bytes()) {
            let file = fs::File::options()
                .write(true)
                .open(path)
                .expect("our file");
            file.write_all_at(b"!", at as u64).expect("our file");
        }
    }
}

#[test]
fn cli_and_readiness_probe_name_the_damage() {
    let mut member = Member::with_a_key();
    let port = member.client_port();
    let dir = tempfile::tempdir().unwrap();
    let cli = |words: &[&str], input: &str| {
        let mut args = Vec::from_iter(words.iter().map(ToString::to_string));
        args.push(format!("--endpoints=127.0.0.1:{port}"));
        crate::guard::run(&args, input.as_bytes(), dir.path())
    };
    assert!(cli(&["put", "k", MARKER], "").status.success());
    // The restart empties the member's caches.
    member.stop();
    member.spawn();
    assert_eq!(member.wait_settled(), None);
    wait_for("the first scrub", || {
        member.metric("quorate_history_scrub_last_timestamp_seconds") > 0
    });
    damage(&member.data().join("wal"));
    damage(&member.data().join("history"));

    let compared = cli(
        &["txn", "--timeout=2s"],
        "value(\"k\") = \"x\"\n\nput a b\n\n\n",
    );
    assert_eq!(compared.status.code(), Some(3), "{compared:?}");
    wait_for("the probe to name the cause", || {
        let (_, body) = http(port, "GET", "/readyz/linearizable_read", "").unwrap();
        body.contains("is damaged at byte")
    });
    let read = cli(&["get", "k", "--serializable", "--timeout=2s"], "");
    let said = String::from_utf8_lossy(&read.stderr);
    assert!(said.contains("is damaged at byte"), "{said}");
    assert!(
        said.contains("`quorate status` shows what the repair needs"),
        "{said}"
    );
}
