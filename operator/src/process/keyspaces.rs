//! Runs the passes of all `KvKeyspace` resources, and reports them in logs, metrics and events.
//!
//! Keyspaces have their own queue. Otherwise, the passes of many keyspaces that wait for a failed
//! cluster would delay its repair.
//!
//! Must not know: the planner's rules.

use std::convert::Infallible;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kube::Resource as _;
use kube::runtime::events::{Event, EventType, Recorder};
use tokio::time::{Instant, sleep_until, timeout};

use super::http::on;
use super::queue::{Ended, Key, Queue};
use super::watch::{self, Sign};
use super::worker::{EVENT_TIMEOUT, PASS_TIMEOUT, Tools, noted};
use super::{BEAT, Settings, jitter};
use crate::keyspace::Reason;
use crate::plan::Requeue;
use crate::platform::kubernetes::Error;
use crate::platform::kubernetes::keyspace::{Keyspaces, Pass};

/// Runs until it is dropped, which is safe at any point.
pub(super) async fn work(tools: &Tools, settings: &Settings) -> Infallible {
    let selector = settings.selector.as_deref();
    let mut signs = watch::keyspace_signs(&tools.client, &settings.namespaces, selector);
    let mut queue = Queue::new(settings.concurrency);
    let mut passes = FuturesUnordered::new();
    let mut last_failure = String::new();
    loop {
        let now = Instant::now();
        while let Some(key) = queue.take(now) {
            passes.push(async move { (pass(&key, tools).await, key) });
        }
        let forget = |key: &Key| on(&tools.board, |shared| shared.metrics.keyspace(key, None));
        tokio::select! {
            Some((ended, key)) = passes.next() => {
                queue.end(&key, ended, jitter(), Instant::now());
                if !queue.contains(&key) {
                    forget(&key);
                }
            }
            Some(sign) = signs.next() => match sign {
                Sign::Left(key) if selector.is_some() => {
                    queue.drop_key(&key);
                    forget(&key);
                }
                Sign::Changed(key) | Sign::Left(key) => queue.touch(key, Instant::now()),
                Sign::Part(cluster) => queue.touch_namespace(&cluster.namespace, Instant::now()),
                Sign::Listed => last_failure.clear(),
                // An installation without the CRD or its permissions still manages its clusters.
                Sign::Failed(why) if why != last_failure => {
                    tracing::warn!(error = why, "cannot watch keyspaces; retrying");
                    last_failure = why;
                }
                Sign::Failed(_) => {}
            },
            () = sleep_until(queue.next().unwrap_or(now + BEAT)) => {}
        }
    }
}

async fn pass(key: &Key, tools: &Tools) -> Ended {
    let keyspaces = Keyspaces {
        client: tools.client.clone(),
        namespace: key.namespace.clone(),
        domain: tools.domain.clone(),
        settings: tools.settings,
        clock: tools.clock.clone(),
    };
    let outcome = timeout(PASS_TIMEOUT, keyspaces.reconcile(&key.name)).await;
    let too_long =
        || Error::Unanswered(format!("reconciliation took longer than {PASS_TIMEOUT:?}"));
    match outcome.unwrap_or_else(|_| Err(too_long())) {
        Ok(Some(pass)) => {
            report(key, tools, &pass).await;
            Ended::Again(pass.requeue())
        }
        Ok(None) => {
            tracing::info!(keyspace = %key, "the keyspace was deleted");
            Ended::Gone
        }
        Err(Error::Conflict(_)) => Ended::Again(Requeue::Soon),
        Err(error) => {
            let category = error.category();
            on(&tools.board, |shared| shared.metrics.error(category));
            tracing::warn!(keyspace = %key, category, %error, "reconciliation failed");
            Ended::Failed
        }
    }
}

async fn report(key: &Key, tools: &Tools, pass: &Pass) {
    on(&tools.board, |shared| {
        shared.metrics.keyspace(key, Some(pass.reason.name()));
        for (step, outcome) in &pass.steps {
            shared.metrics.step(step.name(), outcome.is_err());
        }
    });
    for (step, outcome) in &pass.steps {
        let (name, detail) = (step.name(), format!("{step:?}"));
        match outcome {
            Ok(()) => tracing::info!(keyspace = %key, step = name, detail, "done"),
            Err(error) => tracing::warn!(keyspace = %key, step = name, %error, "the step failed"),
        }
    }
    let before = pass.keyspace.status.as_ref();
    let is_new = before.is_none_or(|it| it.phase != pass.status.phase);
    if !is_new || pass.reason == Reason::Updating {
        return;
    }
    let ready = pass.status.conditions.first();
    let event = Event {
        type_: match pass.reason.is_stalled() || pass.reason == Reason::StepFailed {
            true => EventType::Warning,
            false => EventType::Normal,
        },
        reason: pass.reason.name().to_owned(),
        note: ready.map(|it| noted(it.message.clone())),
        action: "Reconcile".to_owned(),
        secondary: None,
    };
    let recorder = Recorder::new(tools.client.clone(), tools.reporter.clone());
    let regarding = pass.keyspace.object_ref(&());
    let published = timeout(EVENT_TIMEOUT, recorder.publish(&event, &regarding)).await;
    if !matches!(published, Ok(Ok(()))) {
        tracing::warn!(keyspace = %key, reason = event.reason, "event dropped");
    }
}
