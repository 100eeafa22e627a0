//! Runs every command that takes a key against a keyspace with two partitions.

use super::partitions::{SHOP, pool};
use crate::binary;
use std::collections::BTreeSet;
use std::fs;
use std::io::BufRead as _;

/// Each command line, with a part of its output. The lines run in order. The keys with the prefix
/// `app/o/` are in the second cluster, and every command is sent to the first one.
const COMMANDS: &[(&str, &str)] = &[
    ("put app/a near", "OK"),
    ("put app/o/1 old", "OK"),
    ("put app/o/1 paid --prev-kv", "old"),
    ("get app/o/1", "paid"),
    ("get app/o/1 --at=1ms", "paid"),
    ("history app/o/1", "create 3"),
    ("blame app/o/1", "paid"),
    ("diff app/o/1", "+paid"),
    ("watch app/o/1 --rev=1 --count=1", "old"),
    ("top app/ --count=1 --interval=100ms", "(all)"),
    ("top --count=1 --interval=100ms", "Members:"),
    ("edit app/o/1", "OK"),
    ("revert app/o/1", "-edited +paid"),
    ("txn --file=txn", "paid"),
    ("list app/", "app/a app/o/1"),
    ("ls app/", "o/"),
    ("du app/", "app/o/"),
    ("export app/", r#""keys":2"#),
    ("import import.jsonl -o json", r#""created":2"#),
    ("sync :app/ files", "create o/2"),
    ("diff app/ --prefix --from=NOW", "+imported"),
    ("revert app/ --prefix --to=NOW --yes", "delete app/o/2"),
    ("list app/ -o json", r#""count":2"#),
    ("sync files :app/", "create app/b create app/o/2"),
    ("del app/o/2", "1"),
    ("put app/o/3 brief --ttl=10m", "OK"),
    ("lease list --for-key=app/o/ -o json", r#""leases":[""#),
    ("lock app/o/lock -- echo held", "held"),
    (
        "lock app/o/vote -- QUORATE elect app/o/vote --timeout=1s mine",
        "not acquired",
    ),
    ("__complete", "app/o/1"),
];

#[test]
fn every_command_that_takes_a_key_reaches_its_partition() {
    let (_clusters, sh) = pool("");
    sh.ok("keyspace add shop --client=shop --context=b");
    sh.ok("keyspace route shop --partition=main=a --partition=orders=b:app/o/");
    let records =
        ["app/b", "app/o/2"].map(|key| format!(r#"{{"key":"{key}","value":"imported"}}"#));
    fs::write(sh.0.path().join("import.jsonl"), records.join("\n")).unwrap();
    fs::write(sh.0.path().join("txn"), "then get app/o/1\n").unwrap();
    let mut before_import = String::new();
    let mut failed = Vec::new();
    for (line, expected) in COMMANDS {
        if line.starts_with("import") {
            let newest = &sh.json(&format!("history app/o/1 {SHOP}"))["changes"][0];
            before_import = newest["time"].as_str().unwrap().to_owned();
        }
        let line = line.replace("NOW", &before_import);
        let mut command = sh.command(&line.replace("QUORATE", binary()));
        if line == "__complete" {
            command = sh.bare();
            command.args(["__complete", "quorate --timeout=1m get app/o/"]);
        }
        command.env("QUORATE_USER", "shop:shop");
        let output = command.env("VISUAL", "echo edited >").output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        let is_ok = output.status.success() != line.contains("elect");
        if !is_ok || !text.contains(expected) {
            failed.push(format!("{line}: {text}"));
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
    assert_eq!(
        sh.words("list --context=b"),
        "keyspaces/shop/app/o/1 keyspaces/shop/app/o/3"
    );

    let line = ["__complete", "quorate --timeout=1m keyspace suspend s"];
    assert_eq!(sh.bare().args(line).output().unwrap().stdout, b"shop\n");

    // Every command whose usage line has KEY or PREFIX must be in `COMMANDS`.
    let tested = BTreeSet::from_iter(COMMANDS.iter().flat_map(|(line, _)| line.split(' ')));
    for name in sh
        .bare()
        .args(["__complete", "quorate "])
        .output()
        .unwrap()
        .stdout
        .lines()
    {
        let name = name.unwrap();
        let help = sh.bare().args([&name, "--help"]).output().unwrap().stdout;
        let usage = help
            .lines()
            .map_while(Result::ok)
            .find(|it| it.starts_with("Usage:"));
        let has_key = usage.is_some_and(|it| it.contains("KEY") || it.contains("PREFIX"));
        assert!(!has_key || tested.contains(&*name), "{name} is not tested");
    }
}
