//! Runs the passes of all `KvKeyspace` resources, and reports them in logs, metrics and events.
//!
//! Keyspaces have their own queue. Otherwise, the passes of many keyspaces that wait for a failed
//! cluster would delay its repair.
//!
//! Must not know: the planner's rules.

use std::convert::Infallible;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource as _;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::runtime::reflector::ObjectRef;
use tokio::time::{Instant, sleep_until, timeout};

use super::http::on;
use super::queue::{Ended, Key, Queue};
use super::watch::{self, Trigger};
use super::worker::{EVENT_TIMEOUT, PASS_TIMEOUT, Tools, noted};
use super::{BEAT, Settings, jitter};
use crate::crd::KvCluster;
use crate::keyspace::Reason;
use crate::plan::Requeue;
use crate::platform::keyspace_pass::{Applied, Pass};
use crate::platform::kubernetes::Error;
use crate::platform::kubernetes::events::{self, Notice};
use crate::platform::kubernetes::keyspace::{Keyspaces, Turns};

/// The prefix of a queue key that names a cluster to check for tenants revived by a restore.
const CLUSTER: &str = "kvcluster/";

/// Reconciles all keyspaces until the future is dropped, which is safe at any point.
pub(super) async fn work(tools: &Tools, settings: &Settings) -> Infallible {
    let selector = settings.selector.as_deref();
    let mut triggers = watch::keyspace_triggers(&tools.client, &settings.namespaces, selector);
    let mut queue = Queue::new(settings.concurrency);
    let turns = &Turns::default();
    let mut passes = FuturesUnordered::new();
    let mut last_failure = String::new();
    loop {
        let now = Instant::now();
        while let Some(key) = queue.take(now) {
            passes.push(async move { (pass(&key, tools, turns).await, key) });
        }
        let forget = |key: &Key| on(&tools.board, |shared| shared.metrics.keyspace(key, None));
        tokio::select! {
            Some((ended, key)) = passes.next() => {
                queue.end(&key, ended, jitter(), Instant::now());
                if !queue.contains(&key) {
                    forget(&key);
                }
                for (namespace, name) in turns.take_woken() {
                    queue.touch(Key { namespace, name }, Instant::now());
                }
            }
            Some(trigger) = triggers.next() => match trigger {
                Trigger::Left(key) if selector.is_some() => {
                    queue.drop_key(&key);
                    forget(&key);
                }
                Trigger::Changed(key) | Trigger::Left(key) => queue.touch(key, Instant::now()),
                Trigger::Part(cluster) => queue.touch_namespace(&cluster.namespace, Instant::now()),
                Trigger::Cluster(Key { namespace, name }) => {
                    queue.touch_namespace(&namespace, Instant::now());
                    let name = format!("{CLUSTER}{name}");
                    queue.touch(Key { namespace, name }, Instant::now());
                }
                Trigger::Owned(key) if queue.contains(&key) => queue.touch(key, Instant::now()),
                Trigger::Owned(_) => {}
                Trigger::Listed => last_failure.clear(),
                // Only warn: clusters are still managed without the KvKeyspace CRD or its RBAC.
                Trigger::Failed(why) if why != last_failure => {
                    tracing::warn!(error = why, "cannot watch keyspaces; retrying");
                    last_failure = why;
                }
                Trigger::Failed(_) => {}
            },
            () = sleep_until(queue.next().unwrap_or(now + BEAT)) => {}
        }
    }
}

async fn pass(key: &Key, tools: &Tools, turns: &Turns) -> Ended {
    tools.yield_to_api_server().await;
    let keyspaces = Keyspaces {
        client: tools.client.clone(),
        namespace: key.namespace.clone(),
        settings: tools.settings,
        clock: tools.clock.clone(),
        turns: turns.clone(),
    };
    let mut keeps_turn = false;
    let work = async {
        if let Some(cluster) = key.name.strip_prefix(CLUSTER) {
            return revoke_strays(&keyspaces, cluster, tools).await;
        }
        let Some(pass) = keyspaces.reconcile(&key.name).await? else {
            tracing::info!(keyspace = %key, "the keyspace was deleted");
            return Ok(Ended::Gone);
        };
        keeps_turn = matches!(pass.moved(), Some(Applied::Queued | Applied::Unfinished));
        report(key, tools, &pass).await;
        Ok(Ended::Again(pass.requeue()))
    };
    let too_long =
        || Error::Unanswered(format!("reconciliation took longer than {PASS_TIMEOUT:?}"));
    let outcome = timeout(PASS_TIMEOUT, work).await;
    if !keeps_turn {
        let name = (key.namespace.clone(), key.name.clone());
        turns.end(&name, tools.clock.now());
    }
    match outcome.unwrap_or_else(|_| Err(too_long())) {
        Ok(ended) => ended,
        Err(Error::Conflict(_)) => Ended::Again(Requeue::Soon),
        Err(error) => {
            let category = error.category();
            on(&tools.board, |shared| shared.metrics.error(category));
            tracing::warn!(keyspace = %key, category, %error, "reconciliation failed");
            Ended::Failed
        }
    }
}

async fn revoke_strays(
    keyspaces: &Keyspaces,
    cluster: &str,
    tools: &Tools,
) -> Result<Ended, Error> {
    let Some((revoked, requeue)) = keyspaces.revoke_strays(cluster).await? else {
        return Ok(Ended::Gone);
    };
    if !revoked.is_empty() {
        let Notice { reason, note, .. } = events::revoked(&revoked);
        tracing::warn!(namespace = keyspaces.namespace, cluster, "{note}");
        let regarding = ObjectRef::<KvCluster>::new(cluster).within(&keyspaces.namespace);
        publish(tools, &regarding.into(), EventType::Warning, reason, &note).await;
    }
    Ok(Ended::Again(requeue))
}

async fn report(key: &Key, tools: &Tools, pass: &Pass) {
    on(&tools.board, |shared| {
        shared.metrics.keyspace(key, Some(pass.reason.name()));
        for (step, outcome) in &pass.steps {
            if !matches!(outcome, Ok(Applied::Queued) | Err(Error::NotYet(_))) {
                shared.metrics.step(step.name(), outcome.is_err());
            }
        }
    });
    for (step, outcome) in &pass.steps {
        let name = step.name();
        let detail = format!("{step:?}");
        match outcome {
            Ok(Applied::Queued) | Err(Error::NotYet(_)) => {}
            Ok(_) => tracing::info!(keyspace = %key, step = name, detail, "done"),
            Err(error) => tracing::warn!(keyspace = %key, step = name, %error, "the step failed"),
        }
    }
    let regarding = pass.keyspace.object_ref(&());
    for (reason, note) in &pass.warnings {
        publish(tools, &regarding, EventType::Warning, reason, note).await;
    }
    let before = pass.keyspace.status.as_ref();
    let is_new = before.is_none_or(|it| it.phase != pass.status.phase);
    if !is_new || pass.reason == Reason::Updating {
        return;
    }
    let is_warning =
        pass.reason.is_stalled() || matches!(pass.reason, Reason::StepFailed | Reason::Full);
    let type_ = if is_warning {
        EventType::Warning
    } else {
        EventType::Normal
    };
    let note = pass
        .status
        .conditions
        .first()
        .map_or("", |condition| &condition.message);
    publish(tools, &regarding, type_, pass.reason.name(), note).await;
}

async fn publish(
    tools: &Tools,
    regarding: &ObjectReference,
    type_: EventType,
    reason: &str,
    note: &str,
) {
    let event = Event {
        type_,
        reason: reason.to_owned(),
        note: Some(noted(note)),
        action: "Reconcile".to_owned(),
        secondary: None,
    };
    let recorder = Recorder::new(tools.client.clone(), tools.reporter.clone());
    let published = timeout(EVENT_TIMEOUT, recorder.publish(&event, regarding)).await;
    if !matches!(published, Ok(Ok(()))) {
        tracing::warn!(object = regarding.name, reason, "event dropped");
    }
}
