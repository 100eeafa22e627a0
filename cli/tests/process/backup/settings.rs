//! Runs members whose backup settings differ, and checks what reaches the archive.

use super::super::harness::{Cluster, json, wait_for};
use super::live::leader;
use super::{Shell, random_key};
use quorate_support::shell;
use std::collections::BTreeSet;

/// Returns the IDs of the keys that encrypt the objects in a directory. 0 stands for plaintext.
fn key_ids(sh: &Shell, dir: &str) -> BTreeSet<[u8; 8]> {
    let found = shell::output("find", &[&sh.path(dir).to_string_lossy(), "-type", "f"]);
    let id = |path| std::fs::read(path).ok()?.get(16..24)?.try_into().ok();
    found.expect("it exists").lines().filter_map(id).collect()
}

fn restart(cluster: &mut Cluster, slot: usize, flags: &[String]) {
    cluster.terminate(slot);
    cluster.wait_exit(slot);
    cluster.spawn_with(slot, flags);
    cluster.wait_ready(&[0, 1, 2]);
}

fn wait_for_problem(sh: &Shell, text: &str) {
    wait_for(text, || {
        String::from_utf8_lossy(&sh.output("backup status").stderr).contains(text)
    });
}

#[test]
fn member_without_the_key_uploads_nothing_until_an_administrator_ends_the_encryption() {
    let mut sh = Shell::new();
    let url = format!("--backup-url=file://{}", sh.path("archive").display());
    let keyed = [format!(
        "--backup-key-file={}",
        sh.write("keys", &random_key())
    )];
    let mut cluster = Cluster::start_with(&format!("{url} {}", keyed[0]));
    sh.endpoints = cluster.endpoints();
    sh.ok("backup wait");
    let odd = (leader(&cluster) + 1) % 3;
    let keyless = ["--backup-key-file=".to_owned()];
    restart(&mut cluster, odd, &keyless);
    for slot in 0..3 {
        sh.endpoints = cluster.endpoint(slot);
        wait_for_problem(&sh, &format!("member m{odd} has no encryption key"));
    }
    sh.endpoints = cluster.endpoint(odd);
    sh.ok("put a 1");
    sh.fails("backup keep before", "uploads nothing");
    sh.fails("backup wait --new-base", "uploads nothing");

    // Not even all members together end the encryption.
    restart(&mut cluster, (odd + 1) % 3, &keyless);
    restart(&mut cluster, (odd + 2) % 3, &keyless);
    sh.ok("put b 2");
    wait_for_problem(&sh, "--accept-settings");
    assert_eq!(key_ids(&sh, "archive").len(), 1);
    sh.ok("backup wait --accept-settings");
    assert_eq!(sh.pairs("--archive archive"), "a=1 b=2");
}

#[test]
fn member_that_missed_a_rotation_never_uses_the_retired_key() {
    let mut sh = Shell::new();
    let url = format!("--backup-url=file://{}", sh.path("archive").display());
    let old = random_key();
    let new = random_key();
    let flags = format!(
        "{url} --backup-interval=1m --backup-key-file={}",
        sh.write("keys", &old)
    );
    let mut cluster = Cluster::start_with(&flags);
    let first = leader(&cluster);
    let odd = (first + 1) % 3;
    restart(
        &mut cluster,
        odd,
        &[format!("--backup-key-file={}", sh.write("old", &old))],
    );
    sh.endpoints = cluster.endpoint(first);
    sh.ok("backup wait");
    sh.write("keys", &format!("{new}{old}"));
    sh.write("new", &new);
    wait_for_problem(
        &sh,
        &format!("member m{odd} has the retired encryption key"),
    );
    sh.ok("backup wait --new-base");

    sh.endpoints = cluster.endpoint(odd);
    sh.ok("put a 1");
    cluster.terminate(odd);
    cluster.wait_exit(odd);
    sh.endpoints = cluster.endpoints();
    sh.ok("backup wait");
    let output = sh.output("export --archive archive --backup-key-file new");
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && !message.contains("Warning"),
        "{message}"
    );
}

#[test]
fn url_changes_only_when_most_members_have_the_new_one() {
    let mut sh = Shell::new();
    let url = |dir: &str| format!("--backup-url=file://{}", sh.path(dir).display());
    let moved = [url("second")];
    std::fs::create_dir(sh.path("second")).unwrap();
    let mut cluster = Cluster::start_with(&url("first"));
    let first = leader(&cluster);
    sh.endpoints = cluster.endpoints();
    sh.ok("backup wait");
    restart(&mut cluster, (first + 1) % 3, &moved);
    sh.endpoints = cluster.endpoint((first + 1) % 3);
    wait_for_problem(&sh, "has the backup URL");
    sh.fails("backup keep before", "uploads nothing");
    assert_eq!(key_ids(&sh, "second"), BTreeSet::new());
    restart(&mut cluster, (first + 2) % 3, &moved);
    restart(&mut cluster, first, &moved);
    sh.ok("put a 1");
    wait_for("the backup", || sh.output("backup wait").status.success());
    assert_eq!(sh.pairs("--archive second"), "a=1");
}

#[test]
fn leader_without_the_key_does_not_start_a_backup_in_plaintext() {
    let mut sh = Shell::new();
    let url = format!("--backup-url=file://{}", sh.path("archive").display());
    let key_file = format!("--backup-key-file={}", sh.write("keys", &random_key()));
    std::fs::create_dir(sh.path("archive")).unwrap();
    let mut cluster = Cluster::start();
    sh.endpoints = cluster.endpoints();
    sh.ok("put a 1");
    // The member without the key has the flag first, and then becomes the leader.
    let odd = (leader(&cluster) + 1) % 3;
    restart(&mut cluster, odd, std::slice::from_ref(&url));
    let (_, status) = json(cluster.port(odd), "GET", "/status", "").unwrap();
    sh.ok(&format!(
        "move-leader {}",
        status["member_id"].as_str().unwrap()
    ));
    sh.endpoints = cluster.endpoint(odd);
    wait_for_problem(&sh, "until the leader and most voters have the same");
    assert_eq!(key_ids(&sh, "archive"), BTreeSet::new());

    for slot in [(odd + 1) % 3, (odd + 2) % 3, odd] {
        restart(&mut cluster, slot, &[url.clone(), key_file.clone()]);
    }
    wait_for("the backup", || sh.output("backup wait").status.success());
    assert!(!key_ids(&sh, "archive").contains(&[0; 8]));

    std::fs::remove_file(sh.path("keys")).unwrap();
    wait_for_problem(&sh, "cannot read its backup settings");
}
