//! Measures how writes scale with the partitions of a keyspace, and the pause of a move.

use super::cgroup::Cgroup;
use super::load::{Measured, QUORATE, Stage, Trial, above};
use super::stats::median;
use anyhow::{Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_support::cluster::Cluster;
use quorate_support::keyspaces::Admin;
use quorate_support::wait;
use serde_json::json;
use std::process::{Command, Stdio};
use std::time::Duration;

pub const ALL: &[Trial] = &[
    ("keyspace: three partitions", scaling),
    ("keyspace: a move under load", moving),
];

/// The minimum ratio of the put throughput of three clusters to that of one.
const SCALING_GOAL: f64 = 2.4;
/// Each member gets this share of a core, so that nine members and the load fit on two cores.
const CPU_PERCENT: u32 = 10;
const PAUSE_GOAL_SECONDS: f64 = 3.0;
const PUT_INTERVAL: Duration = Duration::from_millis(10);
const CONTEXTS: &str = "contexts.json";

/// Clusters that each have the user `t0`. The CLI contexts `c0`, `c1` and so on connect to them.
struct Pool {
    clusters: Vec<Cluster>,
    admins: Vec<Admin>,
}

impl Pool {
    fn start(stage: &Stage, size: u16) -> Result<Self> {
        let contexts = stage.dir.join(CONTEXTS);
        if contexts.exists() {
            std::fs::remove_file(contexts)?;
        }
        let mut clusters = Vec::new();
        let mut admins = Vec::new();
        for number in 0..size {
            let server = &stage.servers[usize::from(QUORATE)];
            let dir = stage.dir.join(format!("c{number}"));
            let cluster = Cluster::start_with(server, &dir, stage.port(number), "--bcrypt-cost=4")?;
            let admin = Admin::enable(cluster.endpoint(0))?;
            admin.add_user("t0")?;
            let endpoints = cluster.endpoints();
            run(
                stage,
                &format!("context add c{number} --endpoints={endpoints}"),
            )?;
            clusters.push(cluster);
            admins.push(admin);
        }
        Ok(Self { clusters, admins })
    }
}

/// Runs a `quorate` CLI command as the user `root`.
fn run(stage: &Stage, line: &str) -> Result<()> {
    let status = Command::new(&stage.servers[usize::from(QUORATE)].program)
        .args(line.split(' '))
        .arg("--user=root")
        .env("QUORATE_PASSWORD", "root")
        .env("QUORATE_CONTEXTS", stage.dir.join(CONTEXTS))
        .stdout(Stdio::null())
        .status()?;
    ensure!(status.success(), "`quorate {line}` failed");
    Ok(())
}

fn puts_per_second(stage: &Stage, size: u16) -> Result<f64> {
    // Declare the CPU limits first, so that they are dropped after the processes that they limit.
    let mut limits = Vec::new();
    let pool = Pool::start(stage, size)?;
    let mut route = "keyspace route t0 --partition=p0=c0".to_owned();
    for number in 0..size {
        run(
            stage,
            &format!("keyspace add t0 --client=t0 --context=c{number}"),
        )?;
        if number > 0 {
            route += &format!(" --partition=p{number}=c{number}:{number}/");
        }
    }
    run(stage, &route)?;
    for (cluster, slot) in pool
        .clusters
        .iter()
        .flat_map(|it| (0..3).map(move |slot| (it, slot)))
    {
        limits.push(Cgroup::limiting_cpu(cluster.pid(slot), CPU_PERCENT)?);
    }
    Ok(Measured::run(&stage.tools.tenants, &pool.clusters[0], "routed")?.per_second())
}

fn scaling(stage: &Stage) -> Result<Vec<String>> {
    let mut rounds = [Vec::new(), Vec::new()];
    for _ in 0..stage.options.rounds.max(1) {
        for (figures, size) in rounds.iter_mut().zip([1, 3]) {
            figures.push(puts_per_second(stage, size)?);
        }
    }
    let [one, three] = rounds.map(|it| median(&it));
    let ratio = three / one;
    println!(
        "  three clusters take {three:.0} puts/s, and one takes {one:.0}: {ratio:.2} times as many"
    );
    let missed =
        format!("the ratio of the puts is {ratio:.2}; the goal is at least {SCALING_GOAL}");
    Ok(Vec::from_iter((ratio < SCALING_GOAL).then_some(missed)))
}

fn moving(stage: &Stage) -> Result<Vec<String>> {
    let pool = Pool::start(stage, 2)?;
    let batches = stage.scaled(250, 1);
    run(stage, "keyspace add t0 --client=t0 --context=c0")?;
    let log_in = |at: usize| Admin::logged_in(pool.clusters[at].endpoint(0), "t0");
    let mut tenant = log_in(0)?;
    let value = STANDARD.encode([7; 4000]);
    let put = |key: String| json!({"key": STANDARD.encode(key), "value": value});
    for batch in 0..batches {
        let puts = (0..100).map(|number| json!({"request_put": put(format!("{batch}/{number}"))}));
        tenant.call("kv/txn", &json!({"success": Vec::from_iter(puts)}))?;
    }
    let began = wait::now();
    let mut written = 0;
    let mut last = began;
    let mut pause = Duration::ZERO;
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| run(stage, "keyspace move t0 --context=c0 --to=c1"));
        let mut has_ended = false;
        let mut has_lost_token = false;
        let mut attempts = 0;
        while !has_ended {
            has_ended = mover.is_finished();
            match tenant.call("kv/put", &put(format!("new/{written}"))) {
                Ok(_) => {
                    pause = pause.max(last.elapsed());
                    last = wait::now();
                    written += 1;
                }
                Err(error) if error.to_string().contains("has moved") => {
                    tenant = log_in(1)?;
                    has_ended = false;
                }
                // The last step of the move replaces the target's user, and so ends its tokens.
                Err(error) if error.to_string().contains("invalid auth token") => {
                    ensure!(!std::mem::replace(&mut has_lost_token, true), error);
                    tenant = log_in(1)?;
                    has_ended = false;
                }
                Err(error) => ensure!(error.to_string().contains("is moving"), error),
            }
            attempts += 1;
            std::thread::sleep((PUT_INTERVAL * attempts).saturating_sub(began.elapsed()));
        }
        mover.join().expect("the thread does not panic")
    })?;
    let seconds = began.elapsed().as_secs_f64();
    let pause = pause.as_secs_f64();
    let keys = pool.admins[1].call("keyspace/list", &json!({}))?["keyspaces"][0]["keys"].take();
    let expected = (100 * batches + written).to_string();
    ensure!(keys == expected, "the target has {keys} keys");
    println!(
        "  {} MB move in {seconds:.1} s under {written} puts, which pause for {pause:.3} s",
        batches * 2 / 5
    );
    Ok(Vec::from_iter(above(
        "the pause in seconds",
        pause,
        PAUSE_GOAL_SECONDS,
    )))
}
