//! `quorate up` for several clusters and keyspaces. Each change is printed as one line.

use std::collections::BTreeMap;

use quorate_operator::KvKeyspaceStatus;
use quorate_operator::local::{Ended, KeyspaceProgress, Pool, Report, Until};
use serde_json::json;

use super::{Screen, say};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::json_text;
use crate::output::text::printable;

pub async fn run(
    mut pool: Pool,
    until: Until,
    common: &Common,
    stop: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let is_json = common.output == Some(Format::Json);
    let mut screens: Vec<Box<dyn Report>> = Vec::new();
    for local in pool.clusters() {
        let mut screen = Screen {
            live: false,
            ..Screen::new(common, false)
        };
        screen.begin(local);
        screens.push(Box::new(screen));
    }
    let mut shown = BTreeMap::new();
    let mut report = |progress: KeyspaceProgress<'_>| {
        let (name, line) = match progress {
            KeyspaceProgress::Keyspace(name, status, _) if is_json => (
                name,
                json_text(&json!({"keyspace": name, "status": status})),
            ),
            KeyspaceProgress::Keyspace(name, status, message) => {
                (name, line(name, status, message))
            }
            KeyspaceProgress::Invalid(why) if is_json => {
                ("", json_text(&json!({"problems": [why]})))
            }
            KeyspaceProgress::Invalid(why) => ("", format!("problem: {}", printable(why))),
        };
        if !name.is_empty() {
            shown.remove("");
        }
        if shown.insert(name.to_owned(), line.clone()).as_ref() != Some(&line) {
            say(&line);
        }
    };
    match pool.run(until, screens, &mut report, Box::pin(stop)).await {
        Ended::TimedOut { waiting_for } => Err(Failure::refused(format!(
            "the clusters and keyspaces were not ready in time; waiting for: {}.\n\
             The members were stopped and their data was kept.",
            waiting_for.trim_end_matches('.')
        ))),
        Ended::Converged | Ended::Stopped => {
            if !is_json {
                say("members stopped, data kept; run the same command to resume");
            }
            Ok(())
        }
    }
}

fn line(name: &str, status: &KvKeyspaceStatus, message: Option<&str>) -> String {
    let partitions = status.partitions.iter();
    let partitions = partitions.map(|partition| {
        format!(
            "{} in {} at {}",
            partition.name, partition.cluster, partition.endpoint
        )
    });
    let head = format!(
        "keyspace {name} {}",
        status.phase.as_deref().unwrap_or("Pending")
    );
    let parts = [head]
        .into_iter()
        .chain(partitions)
        .chain(message.map(str::to_owned));
    printable(&Vec::from_iter(parts).join(" | ")).into_owned()
}
