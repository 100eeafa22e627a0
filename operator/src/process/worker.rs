//! Runs the passes of one cluster, and reports them in logs, metrics and events.
//!
//! Must not know: the queue, other clusters, the planner's rules.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Client, Resource as _};
use tokio::time::{Instant, timeout};

use super::http::{Board, on};
use super::queue::{Ended, Key};
use crate::crd::KvCluster;
use crate::ids::Slot;
use crate::message::shorten_to_bytes;
use crate::plan::Step;
use crate::platform::kubernetes::events::{self, Notice};
use crate::platform::kubernetes::{Clock, Error, Kubernetes};
use crate::reconcile::{Memory, Pass, reconcile};
use crate::validate::SettingsCheck;

/// The timeout of a pass. If it expires, the outcome of the step is unknown, as after a crash.
pub(super) const PASS_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const EVENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum length of an event's note, in bytes. The API server rejects a longer one.
const NOTE_BYTES_MAX: usize = 1_024;

#[derive(Clone)]
pub(super) struct Tools {
    pub client: Client,
    pub reporter: Reporter,
    pub board: Board,
    pub domain: Option<String>,
    pub settings: SettingsCheck,
    pub clock: Clock,
}

impl Tools {
    /// Waits for as long as the API server has asked the operator to.
    pub async fn yield_to_api_server(&self) {
        let throttle = on(&self.board, |shared| shared.throttle.clone());
        throttle.wait().await;
    }
}

pub(super) struct Worker {
    key: Key,
    platform: Kubernetes,
    memory: Memory,
    /// The last logged reason for waiting, which is kept so that it is logged only once.
    awaited: String,
    /// The last event note and its recorder, by reason and pod ordinal. A recorder merges repeated
    /// events even if their notes differ, so a new note needs a new recorder.
    said: BTreeMap<(&'static str, Option<Slot>), (String, Recorder)>,
}

impl Worker {
    pub fn new(key: Key, tools: &Tools) -> Worker {
        let client = tools.client.clone();
        let domain = tools.domain.clone();
        let platform = Kubernetes::new(client, &key.namespace, &key.name, domain, tools.settings);
        Worker {
            platform: platform.with_clock(tools.clock.clone()),
            key,
            memory: Memory::default(),
            awaited: String::new(),
            said: BTreeMap::new(),
        }
    }

    pub async fn pass(&mut self, tools: &Tools) -> Ended {
        tools.yield_to_api_server().await;
        let began = Instant::now();
        let pass = reconcile(&mut self.platform, &mut self.memory);
        let outcome = timeout(PASS_TIMEOUT, pass).await.unwrap_or_else(|_| {
            Err(Error::Unanswered(format!(
                "reconciliation took longer than {PASS_TIMEOUT:?}"
            )))
        });
        let took = began.elapsed();
        let (result, ended) = match &outcome {
            Ok(Some(pass)) if pass.failure.is_some() => {
                ("step-failed", Ended::Again(pass.requeue()))
            }
            Ok(Some(pass)) => ("ok", Ended::Again(pass.requeue())),
            Ok(None) => ("gone", Ended::Gone),
            // Another client has written the object, so retry soon without the failure backoff.
            Err(Error::Conflict(_)) => ("conflict", Ended::Again(crate::plan::Requeue::Soon)),
            Err(_) => ("failed", Ended::Failed),
        };
        on(&tools.board, |shared| shared.metrics.pass(result, took));
        match outcome {
            Ok(Some(pass)) => self.tell(tools, &pass).await,
            Ok(None) => {
                on(&tools.board, |shared| shared.metrics.forget(&self.key));
                tracing::info!(cluster = %self.key, "the cluster was deleted");
            }
            Err(error) => self.trouble(tools, &error).await,
        }
        ended
    }

    async fn trouble(&mut self, tools: &Tools, error: &Error) {
        on(&tools.board, |shared| {
            shared.metrics.error(error.category())
        });
        let cluster = &self.key;
        let category = error.category();
        match error {
            Error::Conflict(_) => {
                tracing::info!(%cluster, %error, "conflict; retrying reconciliation");
            }
            _ => tracing::warn!(%cluster, category, %error, "reconciliation failed"),
        }
        if let Error::Unreadable(why) = error {
            let now = Time::from(tools.clock.now()).0.to_string();
            if let Err(error) = self.platform.report_unreadable(why, &now).await {
                tracing::warn!(%cluster, %error, "cannot report the error in the status");
            }
        }
    }

    async fn tell(&mut self, tools: &Tools, pass: &Pass<Error>) {
        let cluster = &self.key;
        let before = pass.cluster.status.clone().unwrap_or_default();
        on(&tools.board, |shared| {
            let now = tools.clock.now();
            let desired = pass.cluster.spec.replicas;
            shared.metrics.cluster(cluster, desired, &pass.status, now);
            if let Some(plan) = &pass.plan {
                shared.metrics.plan(plan, pass.failure.is_some());
            }
            if let Some(error) = &pass.failure {
                shared.metrics.error(error.category());
            }
        });
        let mut said = Vec::new();
        if let Some(plan) = &pass.plan {
            let why = plan.notes.first().map_or("", |note| note.message.as_str());
            match (&plan.step, &pass.failure) {
                (Some(step), None) => {
                    let step_name = step.name();
                    let rule = plan.rule;
                    tracing::info!(%cluster, step = step_name, rule, detail = brief(step), why, "done");
                    said.extend(events::of_step(step, &before));
                }
                (Some(step), Some(error @ Error::NotYet(_))) => {
                    let step_name = step.name();
                    tracing::info!(%cluster, step = step_name, why = %error, "step is waiting");
                }
                (Some(step), Some(error)) => {
                    let step_name = step.name();
                    let rule = plan.rule;
                    let category = error.category();
                    tracing::warn!(%cluster, step = step_name, rule, category, %error, "the step failed");
                }
                (None, _) if why != self.awaited => {
                    let reason = plan.notes.first().map_or("Idle", |note| note.reason.name());
                    tracing::info!(%cluster, rule = plan.rule, reason, why, "no step to run");
                }
                (None, _) => {}
            }
            if plan.step.is_none() {
                why.clone_into(&mut self.awaited);
            }
        }
        said.extend(events::of_conditions(&before, &pass.status));
        for said in said {
            self.say(tools, &pass.cluster, said).await;
        }
        self.platform.brief(&pass.status).await;
    }

    /// Publishes an event. A failure is only logged, because events are informational.
    async fn say(&mut self, tools: &Tools, cluster: &KvCluster, said: Notice) {
        let secondary = said.slot.map(|slot| ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some("Pod".to_owned()),
            name: Some(format!("{}-{slot}", self.key.name)),
            namespace: Some(self.key.namespace.clone()),
            ..ObjectReference::default()
        });
        let note = noted(&said.text(&self.key.name));
        let fresh = || {
            let recorder = Recorder::new(tools.client.clone(), tools.reporter.clone());
            (note.clone(), recorder)
        };
        let last = self.said.entry((said.reason, said.slot));
        let last = last.or_insert_with(fresh);
        if last.0 != note {
            *last = fresh();
        }
        let event = Event {
            type_: match said.warning {
                true => EventType::Warning,
                false => EventType::Normal,
            },
            reason: said.reason.to_owned(),
            note: Some(note),
            action: said.action.to_owned(),
            secondary,
        };
        let regarding = cluster.object_ref(&());
        let publish = last.1.publish(&event, &regarding);
        match timeout(EVENT_TIMEOUT, publish).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(cluster = %self.key, reason = said.reason, %error, "event dropped");
            }
            Err(_) => {
                tracing::warn!(cluster = %self.key, reason = said.reason, "event timed out");
            }
        }
    }
}

/// Shortens an event's note to the API's limit.
pub(super) fn noted(text: &str) -> String {
    shorten_to_bytes(text, NOTE_BYTES_MAX)
}

/// Formats a step for the log. A recorded operation is shortened to its kind and ordinal.
fn brief(step: &Step) -> String {
    match step {
        Step::WriteIntent(operation) => {
            let slot = operation
                .slot()
                .map_or_else(String::new, |slot| format!(" ordinal {slot}"));
            format!("{}{slot}", operation.kind.name())
        }
        Step::Latch(latch) => match latch {
            crate::plan::Latch::Identity { cluster_uuid, .. } => format!("identity {cluster_uuid}"),
            crate::plan::Latch::Adopting { cluster_uuid } => format!("adopting {cluster_uuid}"),
            crate::plan::Latch::Issued(_) => "issued".to_owned(),
            crate::plan::Latch::Done { .. } => "done".to_owned(),
            crate::plan::Latch::Recovered { epoch, .. } => format!("recovered, epoch {epoch}"),
            crate::plan::Latch::CopiesAdopted { epoch, .. } => format!("adopted, epoch {epoch}"),
        },
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_note_is_cut_to_the_limit_in_bytes() {
        for letter in ["x", "ß", "数", "𝄞"] {
            let note = noted(&letter.repeat(2_000));
            assert!(
                note.len() <= NOTE_BYTES_MAX,
                "{letter}: {} bytes",
                note.len()
            );
            assert!(note.len() > NOTE_BYTES_MAX - 4 && note.ends_with(&format!("{letter}…")));
        }
        assert_eq!(noted("short"), "short");
    }
}
