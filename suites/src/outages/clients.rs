//! Runs the clients of one round. They are in one process of `suites/go/outage`.

use super::routes::{Entrance, Routes, Target};
use super::scenario::{
    Activity, Client, LARGE_INTERVAL_MS, LARGE_SENDERS, Library, Load, REQUEST_INTERVAL_MS,
    RETRY_TIMEOUT_MS, Round, Route, VANISHING_HOST,
};
use anyhow::{Context, Result};
use quorate_support::process::Process;
use quorate_support::shell;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdout, Command, Stdio};

const TIMEOUT_MS: u32 = 5000;
const LARGE_VALUE_BYTES: u32 = 300_000;
const LARGE_TTL_S: u32 = 10;

pub struct Clients {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
    /// The programs between the clients and the members, which run for as long as the clients.
    _routes: Routes,
}

impl Clients {
    /// Starts the clients, and waits until all of them have their watches, leases and locks.
    pub fn start(
        name: &str,
        round: &Round,
        target: &Target,
        password: Option<&str>,
    ) -> Result<Self> {
        let cluster = target.cluster;
        let mut routes = Routes::new();
        let mut command = Command::new(&target.tools.client);
        if let Load::Steady { has_pings } = round.load {
            command.args(["--leader-watches", "--endpoints", &cluster.endpoints()]);
            command.args(has_pings.then_some("--pings=10s"));
            if let Some(dir) = cluster.certificates() {
                command.arg("--certificates").arg(dir);
            }
        } else {
            let file = cluster.dir().join(name).with_extension("json");
            let plan = plan(name, round, target, password, &mut routes)?;
            std::fs::write(&file, plan.to_string())?;
            command.arg("--plan").arg(file);
        }

        let log = File::create(cluster.dir().join(name).with_extension("log"))?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(command.stderr(log))?;
        let output = process.stdout.take().context("no output")?;
        let mut clients = Self {
            process,
            output: BufReader::new(output).lines(),
            _routes: routes,
        };
        clients.line()?;
        Ok(clients)
    }

    /// Sends a command, and waits until it is done.
    pub fn command(&mut self, command: &str) -> Result<()> {
        let input = self.process.stdin.as_mut().context("no input")?;
        writeln!(input, "{command}").context("the clients have exited")?;
        self.line().map(drop)
    }

    /// Lets the clients recover, and returns the figures of each by its name.
    pub fn finish(mut self) -> Result<Value> {
        drop(self.process.stdin.take());
        let _totals = self.line()?;
        Ok(serde_json::from_str(&self.line()?)?)
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.output.next().context("the clients have exited")??)
    }
}

/// Returns the description that `suites/go/outage/plan.go` reads.
fn plan(
    name: &str,
    round: &Round,
    target: &Target,
    password: Option<&str>,
    routes: &mut Routes,
) -> Result<Value> {
    let members = target.cluster.size();
    let access = |entrance: Entrance| {
        let certificates = target.cluster.certificates().filter(|_| !entrance.ends_tls);
        json!({"Endpoints": entrance.endpoints, "Certificates": certificates, "Password": password})
    };

    let mut clients = Vec::new();
    for client in round.clients() {
        let mut access = access(routes.entrance(client.route, target)?);
        if client.activity == Activity::Vanishing {
            access["Source"] = json!(VANISHING_HOST);
        }
        clients.push(json!({
            "Name": client.to_string(),
            "Library": library(client),
            "Access": access,
            "Copies": client.copies(members),
            "Activities": activities(client.activity),
        }));
    }

    // The member before the victim is the last one that a fault reaches.
    let mut direct = routes.entrance(Route::AllMembers, target)?;
    let bystander = (round.victim.0 + members - 1) % members;
    direct.endpoints.rotate_left(bystander);

    let script = shell::root().join("suites/outages/grpcio_calls.py");
    Ok(json!({
        "Prefix": format!("{name}/"),
        "Members": access(direct),
        "Clients": clients,
        "Grpcio": [target.tools.python, script],
    }))
}

const fn library(client: &Client) -> &'static str {
    match client.library {
        Library::Go => "go",
        Library::Grpcio => "grpcio",
        Library::Gateway => "gateway",
    }
}

fn activities(activity: Activity) -> Vec<Value> {
    let interval_us = 1000 * REQUEST_INTERVAL_MS;
    let only = match activity {
        Activity::LargeValues => return large_values(),
        Activity::Fleet => json!({"Kind": "watch"}),
        Activity::Vanishing => json!({"Kind": "vanish"}),
        Activity::Watch {
            is_busy,
            requires_leader,
        } => json!({"Kind": "watch", "IsBusy": is_busy, "RequiresLeader": requires_leader}),
        Activity::Replay => json!({"Kind": "replay"}),
        Activity::Lease { ttl_s, is_slow } => {
            json!({"Kind": "lease", "TTL": ttl_s, "IsSlow": is_slow})
        }
        Activity::HoldLock { ttl_s } => json!({"Kind": "hold-lock", "TTL": ttl_s}),
        Activity::AwaitLock => json!({"Kind": "await-lock"}),
        Activity::Requests { timeout_s } => {
            json!({"Kind": "requests", "TimeoutMs": 1000 * timeout_s, "IntervalUs": interval_us})
        }
        Activity::Retries => {
            json!({"Kind": "retries", "TimeoutMs": RETRY_TIMEOUT_MS, "IntervalUs": interval_us})
        }
        Activity::Nothing => json!({"Kind": "nothing", "TimeoutMs": TIMEOUT_MS}),
    };
    vec![only]
}

fn large_values() -> Vec<Value> {
    let sender = json!({
        "Kind": "requests",
        "ValueBytes": LARGE_VALUE_BYTES,
        "TimeoutMs": TIMEOUT_MS,
        "IntervalUs": 1000 * LARGE_INTERVAL_MS,
    });

    let mut activities = vec![sender; LARGE_SENDERS];
    activities.push(json!({"Kind": "watch", "ValueBytes": LARGE_VALUE_BYTES}));
    activities.push(json!({"Kind": "lease", "TTL": LARGE_TTL_S}));
    activities
}
