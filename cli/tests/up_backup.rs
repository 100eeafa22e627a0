//! `quorate up` with an encrypted archive in a directory: backup, restore, standby and promotion.

use std::path::Path;
use std::sync::LazyLock;

use quorate_support::s3::Key;
use serde_json::Value;

use crate::process::harness::{http, wait_for};
use crate::up::Up;

static KEYS: LazyLock<String> = LazyLock::new(|| {
    let key = Key::random().expect("random bytes").secret.repeat(2);
    format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: keys}}\nstringData:\n  keys: '{key}'\n"
    )
});

/// Returns the manifest fields with the backup archive's URL and encryption Secret.
fn source(archive: &Path) -> String {
    let url = format!("file://{}/orders", archive.display());
    format!("url: '{url}', encryption: {{secretName: keys}}")
}

fn write_manifest(up: &Up, fields: &[&str]) {
    up.write_text(&format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: demo}}\n\
         spec: {{replicas: 1, {}}}\n---\n{}",
        fields.join(", "),
        *KEYS
    ));
}

fn start(fields: &[&str], reason: &str) -> Up {
    let mut up = Up::new(1);
    write_manifest(&up, fields);
    up.start();
    wait_ready(&up, reason);
    up
}

fn wait_ready(up: &Up, reason: &str) {
    let is_ready = |entry: &Value| entry["type"] == "Ready" && entry["reason"] == reason;
    wait_for(&format!("Ready with the reason {reason}"), || {
        let conditions = up.status("/conditions").unwrap_or_default();
        conditions
            .as_array()
            .is_some_and(|all| all.iter().any(is_ready))
    });
}

/// Writes a key, and waits until it is in the archive.
fn put_and_archive(up: &Up, key: &str) {
    let written = http(
        up.port(0),
        "PUT",
        &format!("/key/{key}"),
        r#"{"value":"kept"}"#,
    );
    assert_eq!(written.expect("the member responds").0, 200);
    let archived = http(up.port(0), "POST", "/v3/backup/wait", "{}");
    assert_eq!(archived.expect("the member responds").0, 200);
}

fn has(up: &Up, key: &str) -> bool {
    let read = http(up.port(0), "GET", &format!("/key/{key}"), "");
    read.is_ok_and(|(status, body)| status == 200 && body.contains("kept"))
}

#[test]
fn data_survives_a_restore_and_the_promotion_of_a_standby() {
    let archive = tempfile::tempdir().expect("a directory");
    let source = source(archive.path());
    let backup = format!("backup: {{{source}, interval: 1s}}");
    let restore = |more: &str| format!("bootstrap: {{restore: {{{source}, {more}}}}}");
    let same_manifest = [&*backup, &restore("ifEmpty: New")];

    let first = start(&same_manifest, "AllReady");
    assert_eq!(first.status("/restore/state"), Some("Empty".into()));
    assert_eq!(first.log().matches("runs no CronJob").count(), 1);
    put_and_archive(&first, "first");
    // Dropping the cluster kills its member and deletes its directory.
    drop(first);

    let mut second = start(&same_manifest, "AllReady");
    assert_eq!(second.status("/restore/state"), Some("Restored".into()));
    assert!(has(&second, "first"));

    let standby = start(&[&restore("follow: true")], "Standby");
    assert!(!has(&standby, "first"), "a standby serves no clients");
    put_and_archive(&second, "second");
    assert_eq!(second.interrupt(), Some(0));
    assert!(!second.data().join("backup-secrets").exists());
    write_manifest(&standby, &[&restore("follow: false")]);
    wait_ready(&standby, "AllReady");
    assert!(has(&standby, "first") && has(&standby, "second"));
}
