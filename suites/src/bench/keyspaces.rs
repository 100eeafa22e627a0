//! Measures what keyspaces cost, and how much a tenant that floods the cluster delays its neighbor.
//!
//! These trials run only Quorate. `suites/go/tenants/tenants.go` sends the requests.

use super::load::{Measured, QUORATE, Stage, Trial, above};
use super::stats::median;
use anyhow::Result;
use quorate_support::cluster::Cluster;
use quorate_support::keyspaces::Admin;
use serde_json::json;

pub const ALL: &[Trial] = &[
    ("keyspace: 1,000 tenants", density),
    ("keyspace: a neighbor floods", fairness),
    ("keyspace: 300 idle and 300 removed", leftovers),
];

/// The highest allowed ratio of CPU time with keyspaces to CPU time without them.
const CPU_GOAL: f64 = 1.2;
/// The highest allowed ratio of a tenant's p99 while another floods the cluster to its usual p99.
const P99_GOAL: f64 = 2.0;

fn start(stage: &Stage) -> Result<(Cluster, Admin)> {
    let cluster = stage.start_with(QUORATE, "--bcrypt-cost=4")?;
    let admin = Admin::enable(cluster.endpoint(0))?;
    Ok((cluster, admin))
}

/// Calls `figure` with false and true in alternation, and returns the median result of each.
fn without_and_with(stage: &Stage, figure: impl Fn(bool) -> Result<f64>) -> Result<[f64; 2]> {
    let mut rounds = [Vec::new(), Vec::new()];
    for _ in 0..stage.options.rounds.max(1) {
        for with in [false, true] {
            rounds[usize::from(with)].push(figure(with)?);
        }
    }
    Ok(rounds.map(|it| median(&it)))
}

/// Compares many tenants with keyspaces to the same number of ordinary users without them.
fn density(stage: &Stage) -> Result<Vec<String>> {
    let tenants = stage.scaled(1000, 10);
    let [without, with] = without_and_with(stage, |has_keyspaces| {
        let (cluster, admin) = start(stage)?;
        let all = json!({"permType": "READWRITE", "key": "AA==", "range_end": "AA=="});
        admin.call("auth/role/add", &json!({"name": "all"}))?;
        admin.call("auth/role/grant", &json!({"name": "all", "perm": all}))?;
        for name in (0..tenants).map(|number| format!("t{number}")) {
            if has_keyspaces {
                let limits = json!({"quota_bytes": 1 << 20, "requests_per_second": 100});
                admin.add_keyspace(&name, limits)?;
            } else {
                admin.add_user(&name)?;
                admin.call("auth/user/grant", &json!({"user": name, "role": "all"}))?;
            }
        }
        let args = format!("--tenants={tenants} density");
        Ok(Measured::run(&stage.tools.tenants, &cluster, &args)?.cpu_us)
    })?;
    println!("  {with:.0} us of CPU per write with {tenants} keyspaces, and {without:.0} without");
    let missed = above("the ratio of CPU per write", with / without, CPU_GOAL);
    Ok(Vec::from_iter(missed))
}

/// Measures the cost of idle keyspaces, half of which are copies left behind by a move.
fn leftovers(stage: &Stage) -> Result<Vec<String>> {
    let count = stage.scaled(300, 10);
    let [alone, among] = without_and_with(stage, |has_others| {
        let (cluster, admin) = start(stage)?;
        admin.add_keyspace("t0", json!({}))?;
        for number in (0..2 * count).filter(|_| has_others) {
            let name = format!("idle{number}");
            let set = json!({"name": name, "settings": {"clients": [name]}});
            let mut generation = admin.call("keyspace/set", &set)?["generation"].take();
            let steps = [
                ("freeze", json!({})),
                ("seal", json!({"below_revision": 1 << 30})),
            ];
            for (step, fields) in steps.into_iter().filter(|_| number % 4 < 2) {
                let body =
                    json!({"name": name, "generation": generation, "move_id": 1, step: fields});
                generation = admin.call("keyspace/move", &body)?["generation"].take();
            }
            if number % 2 == 0 {
                admin.call(
                    "keyspace/remove",
                    &json!({"name": name, "generation": generation}),
                )?;
            }
        }
        Ok(Measured::run(&stage.tools.tenants, &cluster, "calm")?.cpu_us)
    })?;
    println!(
        "  {among:.0} us of CPU per put with {count} keyspaces and {count} tombstones, and {alone:.0} without"
    );
    Ok(Vec::from_iter(above(
        "the ratio of CPU per put",
        among / alone,
        CPU_GOAL,
    )))
}

/// Measures how much a rate-limited tenant that floods the cluster delays another tenant.
fn fairness(stage: &Stage) -> Result<Vec<String>> {
    let [calm, flooded] = without_and_with(stage, |floods| {
        let (cluster, admin) = start(stage)?;
        let limits = json!({
            "quota_bytes": 4 << 20,
            "requests_per_second": 500,
            "write_bytes_per_second": 256 << 10,
        });
        admin.add_keyspace("t0", json!({}))?;
        admin.add_keyspace("t1", limits)?;
        let workload = if floods { "flooded" } else { "calm" };
        Ok(Measured::run(&stage.tools.tenants, &cluster, workload)?.p99_ms)
    })?;
    println!("  the neighbor's puts have a p99 of {flooded:.1} ms, and usually {calm:.1} ms");
    let missed = above("the ratio of the p99s", flooded / calm, P99_GOAL);
    Ok(Vec::from_iter(missed))
}
