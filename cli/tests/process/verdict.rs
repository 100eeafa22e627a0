//! Every member gives the same verdict on the cluster's health, and `quorate status` prints it.
//! `cargo xtask chart --states` covers more faults, and the dashboards and alerts.

use serde_json::Value;

use super::harness::{Cluster, http, json, wait_for};
use super::shell::run;

fn status(cluster: &Cluster, slot: usize) -> Value {
    let answer = json(cluster.port(slot), "GET", "/status", "");
    answer.map(|(_, status)| status).unwrap_or_default()
}

/// Returns the slots of the leader and of its two followers.
fn roles(cluster: &Cluster) -> [usize; 3] {
    let mut leader = None;
    wait_for("a leader", || {
        leader = (0..3).find(|slot| status(cluster, *slot)["role"] == "leader");
        leader.is_some()
    });

    let leader = leader.expect("the wait has found one");
    [0, 1, 2].map(|step| (leader + step) % 3)
}

/// Waits until `quorate status` on a member starts with `verdict` and contains every part.
fn wait_until_told(cluster: &Cluster, slot: usize, verdict: &str, parts: &[&str]) {
    let script = format!("quorate status --endpoints {} 2>&1", cluster.endpoint(slot));
    wait_for(&format!("m{slot} to say {verdict} {parts:?}"), || {
        let said = run(cluster, &script);
        said.starts_with(verdict) && parts.iter().all(|part| said.contains(part))
    });
}

fn wait_for_metric(cluster: &Cluster, slot: usize, line: &str) {
    wait_for(line, || {
        http(cluster.port(slot), "GET", "/metrics", "").is_ok_and(|(_, text)| text.contains(line))
    });
}

#[test]
fn follower_reports_a_frozen_member_as_the_leader_does() {
    let cluster = Cluster::start();
    let [leader, follower, frozen] = roles(&cluster);
    wait_until_told(
        &cluster,
        follower,
        "Healthy.",
        &["tolerates 1 member failure"],
    );

    cluster.signal(frozen, "STOP");
    let fault = format!("Member m{frozen} is unreachable.");
    let series =
        format!(r#"quorate_cluster_member_fault{{member="m{frozen}",reason="unreachable"}} 1"#);
    for slot in [leader, follower] {
        wait_until_told(&cluster, slot, "Degraded.", &[&fault, "cannot tolerate"]);
        wait_for_metric(&cluster, slot, &series);
        wait_for_metric(&cluster, slot, "quorate_cluster_failures_tolerated 0");
    }

    cluster.signal(frozen, "CONT");
    wait_until_told(&cluster, frozen, "Healthy.", &["All 3 members serve"]);
}

#[test]
fn survivor_names_the_members_that_its_quorum_lacks() {
    let mut cluster = Cluster::start();
    cluster.kill(1);
    cluster.kill(2);

    let parts = ["no quorum", "m1 is unreachable", "m2 is unreachable"];
    wait_until_told(&cluster, 0, "Unavailable.", &parts);

    let script = format!("quorate status -o json --endpoints {}", cluster.endpoint(0));
    let printed: Value = serde_json::from_str(&run(&cluster, &script)).unwrap();
    assert_eq!(printed[0]["name"], "m0");
    assert_eq!(printed[0]["health"]["failures_tolerated"], Value::Null);

    let (_, metrics) = http(cluster.port(0), "GET", "/metrics", "").unwrap();
    assert!(!metrics.contains("quorate_cluster_failures_tolerated"));
}

#[test]
fn member_that_hears_from_nobody_does_not_guess() {
    let cluster = Cluster::start();
    let [leader, follower, other] = roles(&cluster);
    cluster.signal(leader, "STOP");
    cluster.signal(other, "STOP");

    wait_until_told(&cluster, follower, "Unknown.", &["cannot tell"]);
}
