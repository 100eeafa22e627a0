//! Commands that are typed as they would be for etcdctl.

use super::harness::Cluster;
use super::shell::run;

#[test]
fn etcdctl_command_names_and_flags_are_accepted() {
    let cluster = Cluster::start();
    let txn = r#"printf 'mod("a") > "0"\n\nput a 2\n\nput a 1\nget a\n\n' | quorate txn"#;
    for (script, expected) in [
        (txn, "FAILURE  OK  a 1 "),
        (txn, "SUCCESS  OK "),
        (
            "quorate get a -w json | grep -o '\"value\":\"2\"'",
            "\"value\":\"2\" ",
        ),
        ("quorate set b 1; quorate rm b", "OK 1 "),
        ("quorate compaction 2", "compacted revision 2 "),
        ("quorate endpoint status --cluster -w simple | wc -l", "3 "),
        ("quorate endpoint health | grep -c 'is healthy'", "3 "),
        ("quorate endpoint hashkv --write-out=simple | wc -l", "3 "),
        (r#""$0" get a --command-timeout=30s"#, "a 2 "),
        ("quorate lock l echo held --ttl 30", "held "),
        ("quorate lock l --ttl 30 -- echo --ttl 1", "--ttl 1 "),
    ] {
        assert_eq!(run(&cluster, script), expected, "{script}");
    }
}
