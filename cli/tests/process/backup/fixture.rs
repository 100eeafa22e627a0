//! Restores the archives in `node/fixtures/archive-1.tar.gz`, intact and damaged.
//!
//! Every later version must read them. One is plain, and the other is encrypted with the number 1
//! as its key. Both have this history, and a kept snapshot `early` of revision 4:
//!
//! ```text
//! put a one; put b two; lease grant; put c three --lease; user add; del a; compact 4; put b four
//! ```

use super::{Shell, random_key};
use quorate_support::shell;
use std::fs;
use std::path::PathBuf;

/// The CLI arguments that open each archive, and the final hash of the cluster that wrote it.
const ARCHIVES: [(&str, u32); 2] = [
    ("plain", 1_896_971_465),
    ("encrypted --backup-key-file=keys", 262_422_896),
];

fn unpack() -> Shell {
    let sh = Shell::new();
    let fixture = shell::root().join("node/fixtures/archive-1.tar.gz");
    let args = [
        "-xzf",
        &fixture.to_string_lossy(),
        "-C",
        &sh.dir.path().to_string_lossy(),
    ];
    shell::output("tar", &args).expect("the fixture unpacks");
    sh.write("keys", &format!("{:064x}", 1));
    sh
}

/// Returns the files below a directory, sorted.
fn files(dir: PathBuf) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(&dir) else {
        return vec![dir];
    };
    let mut all = Vec::from_iter(entries.flat_map(|it| files(it.expect("an entry").path())));
    all.sort();
    all
}

#[test]
fn an_archive_of_format_1_restores_every_revision_and_time() {
    let sh = unpack();
    let states = [
        "",
        "a=one",
        "a=one b=two",
        "a=one b=two c=three",
        "b=two c=three",
        "b=four c=three",
    ];
    for (number, (archive, hash)) in ARCHIVES.into_iter().enumerate() {
        for (revision, state) in (1..).zip(states) {
            assert_eq!(
                sh.pairs(&format!("--archive {archive} --at {revision}")),
                state
            );
        }
        let span = &sh.json(&format!("backup list {archive}"))["timelines"][0]["restorable"][0];
        for (end, state) in [("from", states[0]), ("to", states[5])] {
            let time = span[end]["time"].as_str().unwrap();
            assert_eq!(sh.pairs(&format!("--archive {archive} --at {time}")), state);
        }
        assert_eq!(
            sh.json(&format!("backup verify --deep {archive}"))["hash"],
            hash
        );
        let restored = sh.json(&format!(
            "snapshot restore {archive} --data-dir new{number}"
        ));
        let expected =
            serde_json::json!({"revision": 6, "hash": hash, "keys": 2, "leases": 1, "users": 1});
        assert_eq!(restored, expected);
    }
    assert_eq!(sh.pairs("--archive plain/kept/early"), states[3]);
}

#[test]
fn restore_error_names_the_damaged_missing_or_renamed_backup_object() {
    let sh = unpack();
    let restore = "snapshot restore encrypted --backup-key-file=keys --data-dir=new";
    let is_needed = |path: &PathBuf| {
        let path = path.to_string_lossy();
        // A restore needs neither the named snapshots nor the first log object, which is empty.
        !path.contains("/kept/") && !path.contains("/log/0000000000000004-")
    };
    let objects = Vec::from_iter(files(sh.path("encrypted")).into_iter().filter(is_needed));
    let last_log = objects
        .iter()
        .rfind(|it| it.to_string_lossy().contains("/log/"));
    assert_eq!(objects.len(), 6);
    for path in &objects {
        let bytes = fs::read(path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for damaged in [&flipped[..], &bytes[..bytes.len() - 1], &[]] {
            fs::write(path, damaged).unwrap();
            sh.fails(restore, &format!("{name} is damaged"));
        }
        fs::remove_file(path).unwrap();
        // Losing the newest log object is undetectable: the backup just seems to end earlier.
        if Some(path) != last_log {
            let is_marker = path.parent().unwrap().ends_with("base");
            sh.fails(
                restore,
                if is_marker {
                    "/base is empty"
                } else {
                    &name[..name.len().min(33)]
                },
            );
        }
        let renamed = path.with_file_name(name.replacen("-179", "-178", 1));
        fs::write(&renamed, &bytes).unwrap();
        if renamed != *path {
            sh.fails(restore, renamed.file_name().unwrap().to_str().unwrap());
        }
        fs::rename(renamed, path).unwrap();
    }
    sh.ok(restore);
}

#[test]
fn backup_commands_explain_wrong_encryption_keys_urls_and_options() {
    let sh = unpack();
    sh.write("other", &random_key());
    sh.write("short", "c2hvcnQ=");
    for (line, text) in [
        ("backup verify encrypted", "Give the key file"),
        (
            "backup verify encrypted --backup-key-file=other",
            "but the key file has only",
        ),
        (
            "backup verify encrypted --backup-key-file=short",
            "invalid key in line 1",
        ),
        (
            "backup verify plain --backup-key-file=keys",
            "is not encrypted",
        ),
        ("backup verify plain --timeline=1999", "has no timeline"),
        ("backup verify plain --timeline=kept/early", "URL/kept/NAME"),
        ("export --archive plain --at 1799024789", "not a Unix time"),
        ("backup verify .", "is not an archive"),
        ("backup list .", "is not an archive"),
        ("backup list s3://bucket/path", "a bucket needs credentials"),
        ("backup list ftp://host/path", "is not supported"),
        ("backup prune plain --kept=early", "Add --yes"),
        ("backup prune plain --kept=late --yes", "does not exist"),
        ("export --archive plain --at 7", "is after the last point"),
        (
            "export --archive plain --at 2020-01-01T00:00:00Z",
            "is before the first point",
        ),
        (
            "export --archive plain/kept/early --at 2",
            "holds one point",
        ),
        ("revert a --archive plain", "--to"),
        ("snapshot status plain", "quorate backup verify"),
        ("snapshot restore keys --at 2", "need a backup archive"),
        ("snapshot restore plain --data-dir encrypted", "encrypted"),
    ] {
        sh.fails(line, text);
    }
}

#[test]
fn backup_prune_deletes_only_the_selected_timeline_or_snapshot() {
    let sh = unpack();
    sh.ok("backup prune plain --timeline=2026 --yes --force");
    let listed = sh.json("backup list plain");
    assert_eq!(
        (&listed["timelines"], &listed["kept"][0]["name"]),
        (&serde_json::json!([]), &"early".into())
    );
    sh.ok("backup prune encrypted --kept=early --yes");
    assert_eq!(
        sh.json("backup list encrypted")["kept"],
        serde_json::json!([])
    );
    sh.ok("backup verify encrypted --backup-key-file=keys");
}
