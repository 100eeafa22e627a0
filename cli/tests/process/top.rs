//! Tests `quorate top` against three members.

use super::harness::{Cluster, http, wait_for};
use super::shell::{output, run, spawn};
use serde_json::{Value, json};

/// Runs one update of `top`, and repeats `load` until it has ended.
fn top_during(cluster: &Cluster, flags: &str, load: impl Fn()) -> Value {
    let mut top = spawn(cluster, &format!("quorate top --count 1 -o json {flags}"));
    wait_for("the update", || {
        load();
        top.try_wait().expect("a child process").is_some()
    });
    serde_json::from_str(&output(top)).expect("JSON")
}

#[test]
fn top_finds_all_members_and_reports_the_missing_ones_without_a_quorum() {
    let mut cluster = Cluster::start();
    let flags = format!("--endpoints {} --interval 3s", cluster.endpoint(0));
    let seen = top_during(&cluster, &flags, || {
        http(cluster.port(1), "GET", "/key/read/a", "").unwrap();
        http(cluster.port(2), "PUT", "/key/written/a", r#"{"value":"1"}"#).unwrap();
    });
    assert_eq!(seen["members"], json!(["m0", "m1", "m2"]), "{seen}");
    assert_eq!(seen["clients"][0]["user"], "");
    assert_eq!(seen["clients"][0]["address"], "127.0.0.1");
    let prefixes = seen["prefixes"].as_array().unwrap();
    for prefix in ["read/", "written/"] {
        assert!(prefixes.iter().any(|it| it["prefix"] == prefix), "{seen}");
    }
    assert_eq!(seen["busiest"][0]["name"], "written/a");
    assert!(seen["busiest"][0]["puts_per_s"].as_f64() > Some(0.0));
    assert_eq!(seen["busiest_is_sampled"], false);

    cluster.kill(1);
    cluster.kill(2);
    wait_for("the loss of the quorum", || {
        http(cluster.port(0), "GET", "/readyz", "").is_ok_and(|(status, _)| status != 200)
    });
    let table = run(&cluster, "quorate top --count 1 --interval 100ms");
    for expected in [
        "(anonymous)",
        "Members: m0 ",
        "Not included: m1",
        "Not included: m2",
    ] {
        assert!(table.contains(expected), "{table}");
    }
}

#[test]
fn top_samples_heavy_writes_unless_it_is_given_a_prefix() {
    let cluster = Cluster::start();
    std::fs::write(cluster.dir.path().join("value"), vec![b'x'; 1 << 20]).unwrap();
    for (flags, is_sampled) in [("--interval 1s", true), ("--interval 1s large/", false)] {
        wait_for("an update with a write", || {
            let put = || drop(run(&cluster, "quorate put large/a - <value"));
            let seen = top_during(&cluster, flags, put);
            let has_write = seen["busiest"][0]["name"] == "large/a";
            assert!(
                !has_write || seen["busiest_is_sampled"] == is_sampled,
                "{seen}"
            );
            has_write
        });
    }
}
