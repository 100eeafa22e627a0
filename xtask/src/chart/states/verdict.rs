//! Checks that the CLI, the console and the dashboard give a state's verdict, and that it is true.

use super::expected;
use super::world::World;
use crate::chart::alerts;
use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::{http, shell, wait};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time within which every reader must give the verdict.
const AGREEMENT: Duration = Duration::from_secs(30);

/// The field `verdict` of a state in `expected.yaml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    is: String,
    tolerates: Option<u64>,
    #[serde(default)]
    faults: BTreeMap<String, String>,
    /// The slots that are dead or frozen.
    #[serde(default)]
    silent: Vec<usize>,
    /// The slots that run, but have no current view.
    #[serde(default)]
    uninformed: Vec<usize>,
    /// Whether writes continue once m1 is killed too. It is not tried unless this is set.
    survives_a_kill: Option<bool>,
}

impl Expected {
    fn accepts_writes(&self) -> bool {
        matches!(self.is.as_str(), "healthy" | "degraded")
    }
}

/// Waits until all readers give the expected verdict, and a client finds it true.
pub fn check(world: &World<'_>, expected: &Expected) -> Result<()> {
    let began = wait::now();
    while let Err(error) = compare(world, expected) {
        ensure!(
            began.elapsed() < AGREEMENT,
            "after {AGREEMENT:?}, {error:#}"
        );
        std::thread::sleep(Duration::from_millis(500));
    }

    let seconds = began.elapsed().as_secs_f64();
    println!(
        "chart: {}: all say {} after {seconds:.0} s",
        world.setup.state, expected.is
    );
    Ok(())
}

fn compare(world: &World<'_>, expected: &Expected) -> Result<()> {
    for slot in (0..world.setup.members).filter(|slot| !expected.silent.contains(slot)) {
        let is_informed = !expected.uninformed.contains(&slot);
        let wanted = match is_informed {
            true => json!([expected.is, expected.tolerates, expected.faults]),
            false => json!(["unknown", null, {}]),
        };

        for (reader, health) in [
            ("CLI", of_cli(world, slot)?),
            ("console", of_console(world, slot)?),
        ] {
            let given = essence(&health);
            ensure!(
                given == wanted,
                "the {reader} on m{slot} says {given}, not {wanted}"
            );
        }
    }

    let (serving, tolerated) = match (expected.is.as_str(), expected.tolerates) {
        ("no-space", Some(failures)) => (1.0, failures as f64),
        (_, Some(failures)) => (2.0, failures as f64),
        ("unavailable", None) => (0.0, -1.0),
        (_, None) => (-2.0, -2.0),
    };
    for (panel, wanted) in [("Serving", serving), ("Failures tolerated", tolerated)] {
        let shown = expected::current(&world.prometheus, panel)?;
        ensure!(
            shown == [wanted],
            "the panel {panel} shows {shown:?}, not {wanted}"
        );
    }

    let works = can_write(world);
    ensure!(
        works == expected.accepts_writes(),
        "whether a put succeeds is {works}"
    );
    Ok(())
}

fn essence(health: &Value) -> Value {
    let faults = health["faults"].as_array().into_iter().flatten();
    let faults = faults.filter_map(|it| Some((it["name"].as_str()?, &it["reason"])));
    json!([
        health["verdict"],
        health["failures_tolerated"],
        BTreeMap::from_iter(faults)
    ])
}

fn of_cli(world: &World<'_>, slot: usize) -> Result<Value> {
    let endpoint = world.cluster.endpoint(slot);
    let args = ["status", "--output=json", "--endpoints", &endpoint];
    let printed = shell::output(&world.setup.cli.to_string_lossy(), &args)?;
    Ok(serde_json::from_str::<Value>(&printed)?[0]["health"].take())
}

/// Returns the verdict in the response that the console's pages show.
fn of_console(world: &World<'_>, slot: usize) -> Result<Value> {
    let url = format!(
        "http://{}/console/v3/inspect/overview",
        world.cluster.endpoint(slot)
    );
    let body = http::agent()
        .post(url)
        .send("{}")?
        .body_mut()
        .read_to_string()?;

    let overview: Value = serde_json::from_str(&body)?;
    let status = overview["status"].as_str().with_context(|| body.clone())?;
    Ok(serde_json::from_str::<Value>(status)?["health"].take())
}

/// Returns whether m0 completes a put of a new key within three seconds.
fn can_write(world: &World<'_>) -> bool {
    let url = format!("http://{}/v3/kv/put", world.cluster.endpoint(0));
    let put = json!({"key": STANDARD.encode("k0"), "value": STANDARD.encode("x".repeat(1000))});

    let request = http::agent().post(url).header("grpc-timeout", "3S");
    request
        .send(put.to_string())
        .is_ok_and(|it| it.status() == 200)
}

/// Checks that an outage pages exactly once, and that a degraded cluster warns without a page.
pub fn check_pages(expected: &Expected, firing: &Value) -> Result<()> {
    let firing: Vec<String> = serde_json::from_value(firing.clone())?;
    let is_page = |it: &alerts::Alert| it.severity == "critical" && firing.contains(&it.name);
    let pages = alerts::all()?.into_iter().filter(is_page).count();

    ensure!(
        pages == usize::from(!expected.accepts_writes()),
        "{pages} critical alerts fire"
    );
    ensure!(
        expected.is != "degraded" || !firing.is_empty(),
        "no warning fires"
    );
    Ok(())
}

/// Kills one more voter, and checks that writes continue if the verdict has promised that.
pub fn check_tolerance(world: &mut World<'_>, expected: &Expected) -> Result<()> {
    let Some(survives) = expected.survives_a_kill else {
        return Ok(());
    };
    ensure!(
        survives || expected.tolerates == Some(0),
        "a tolerated failure must be survived"
    );

    world.cluster.kill(1);
    let works = (0..3).any(|_| can_write(world));
    ensure!(
        works == survives,
        "after one more failure, whether a put succeeds is {works}"
    );
    Ok(())
}
