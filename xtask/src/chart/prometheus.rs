//! Runs a Prometheus server with the project's alerts, and sends queries to it.
//!
//! Time runs sixty times as fast: it scrapes twice a second, and a minute in a rule is a second.

use super::alerts::{self, Alert};
use super::tools::Tools;
use anyhow::{Context, Result, ensure};
use quorate_support::process::Process;
use quorate_support::{http, shell, wait};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The longest time that an alert stays pending before it fires in the test Prometheus.
pub const PENDING_SECONDS_MAX: u64 = 10;
const SHORTENED: [(&str, &str); 5] = [
    ("m]", "s]"),
    ("h]", "m]"),
    ("[4m]", "[1m]"),
    ("4 * 3600", "60"),
    ("+ 300", "+ 5"),
];

/// The labels of a series, and its values in the period that was queried.
pub struct Series {
    pub labels: BTreeMap<String, String>,
    pub values: Vec<f64>,
}

/// The time range of a query: the `seconds` that precede the Unix time `end`.
#[derive(Clone, Copy)]
pub struct Period {
    end: f64,
    seconds: f64,
}

impl Period {
    pub fn now() -> Self {
        Self {
            end: unix_seconds(),
            seconds: 0.0,
        }
    }

    pub const fn lasting(self, seconds: f64) -> Self {
        Self { seconds, ..self }
    }
}

/// A running Prometheus server. Dropping this stops it and deletes its directory.
pub struct Prometheus {
    child: Process,
    dir: PathBuf,
    port: u16,
}

impl Prometheus {
    /// Starts Prometheus with these scrape jobs, and with the alerts that `is_loaded` selects.
    pub fn start(
        tools: &Tools,
        dir: &Path,
        port: u16,
        jobs: &[Value],
        is_loaded: impl Fn(&Alert) -> bool,
    ) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let file = dir.join("prometheus.json");
        let rules = dir.join("rules.json");
        std::fs::write(&rules, shortened_rules(is_loaded)?.to_string())?;
        let global = json!({"scrape_interval": "500ms", "evaluation_interval": "500ms"});
        let config = json!({"global": global, "rule_files": [rules], "scrape_configs": jobs});
        std::fs::write(&file, config.to_string())?;
        let log = dir.join("prometheus.log");
        let child = Command::new(&tools.prometheus)
            .arg(format!("--config.file={}", file.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                dir.join("tsdb").display()
            ))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log)?)
            .spawn()
            .map(Process::from)
            .context("cannot start prometheus")?;
        let dir = dir.to_path_buf();
        let server = Self { child, dir, port };
        wait::until("the first scrapes", Duration::from_mins(1), || {
            server
                .query("sum_over_time(up[5s]) > 2", Period::now())
                .is_ok_and(|series| !series.is_empty())
        })
        .with_context(|| shell::read(&log).unwrap_or_default())?;
        Ok(server)
    }

    /// Runs a PromQL range query over the period, with a step of 0.25 s.
    pub fn query(&self, expression: &str, Period { end, seconds }: Period) -> Result<Vec<Series>> {
        let form = [
            ("query", expression.to_owned()),
            ("start", (end - seconds).to_string()),
            ("end", end.to_string()),
            ("step", "0.25".to_owned()),
        ];
        let url = format!("http://127.0.0.1:{}/api/v1/query_range", self.port);
        let mut response = http::agent().post(url).send_form(form)?;
        let response: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
        ensure!(response["status"] == "success", "{expression}: {response}");
        let all = response["data"]["result"].as_array().into_iter().flatten();
        all.map(|series| {
            let values = series["values"].as_array().into_iter().flatten();
            Ok(Series {
                labels: serde_json::from_value(series["metric"].clone())?,
                values: Vec::from_iter(values.filter_map(|it| it[1].as_str()?.parse::<f64>().ok())),
            })
        })
        .collect()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.child.end();
        drop(std::fs::remove_dir_all(&self.dir));
    }
}

/// Returns the job that scrapes members, each given by its pod and its address.
pub fn member_job(members: impl IntoIterator<Item = (String, String)>) -> Value {
    let targets = members.into_iter().map(|(pod, address)| {
        let labels = json!({"namespace": "local", "cluster": "demo", "pod": pod});
        json!({"targets": [address], "labels": labels})
    });
    json!({"job_name": "quorate-member", "static_configs": Vec::from_iter(targets)})
}

pub fn unix_seconds() -> f64 {
    let since = std::time::UNIX_EPOCH.elapsed();
    since.unwrap_or_default().as_secs_f64()
}

fn shortened_rules(is_loaded: impl Fn(&Alert) -> bool) -> Result<Value> {
    let alerts = alerts::all()?.into_iter();
    let rules = alerts.filter(is_loaded).map(|alert| {
        let shorten = |text: String, (long, short): &(&str, &str)| text.replace(long, short);
        let expression = SHORTENED.iter().fold(alert.expression, shorten);
        let pending = format!("{}s", alert.pending_minutes.min(PENDING_SECONDS_MAX));
        json!({"alert": alert.name, "expr": expression, "for": pending})
    });
    Ok(json!({"groups": [{"name": "shortened", "rules": Vec::from_iter(rules)}]}))
}
