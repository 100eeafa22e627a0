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

#[test]
fn endpoint_health_fails_for_an_alarm_or_an_unstarted_voter() {
    let cluster = Cluster::start_with("--strict-reconfig-check=false");
    let health = |flags: &str| {
        let script = format!("quorate endpoint health {flags} 2>&1 || echo failed");
        run(&cluster, &script)
    };
    run(
        &cluster,
        "quorate member add --voter --peer-urls=http://127.0.0.1:1",
    );
    assert!(!health("").contains("failed"));
    let said = health("--cluster");
    assert!(
        said.contains("never started") && said.contains("failed"),
        "{said}"
    );

    let alarm = r#"{"action":"ACTIVATE","alarm":"NOSPACE","memberID":1}"#;
    let raised = super::harness::http(cluster.port(0), "POST", "/v3/maintenance/alarm", alarm);
    assert_eq!(raised.unwrap().0, 200);
    let said = health("");
    assert!(
        said.contains("NOSPACE") && said.contains("failed"),
        "{said}"
    );
}
