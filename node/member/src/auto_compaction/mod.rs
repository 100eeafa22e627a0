//! Automatic compaction. As in etcd, the leader compacts old revisions by age or by count.
//!
//! [`schedule`] makes the decisions. This file polls the member, proposes each compaction as a
//! client would, and waits. The settings can change at any time and take effect immediately.

pub mod schedule;
#[cfg(test)]
pub(crate) mod tests;

use crate::config::AutoCompaction;
use crate::{Handle, RequestError, Role};
use quorate_base::env::Clock;
use quorate_base::env::threads::spawn;
use quorate_kv::{self as kv, Compact, Op, Revision};
use schedule::{Decision, Facts, Schedule, StoreFacts};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Refused(#[from] kv::Error),
}

/// Compacts old revisions while this member is the leader, like etcd's auto-compaction.
pub struct AutoCompactor {
    settings: watch::Receiver<AutoCompaction>,
    handle: Handle,
    clock: Arc<dyn Clock>,
    schedule: Schedule,
}

/// A handle to the thread that [`AutoCompactor::start`] spawned.
pub struct Running {
    /// Closed when the thread ends; nothing is ever sent.
    ended: oneshot::Receiver<()>,
}

impl Running {
    /// Waits until the thread exits, which it does once its `shutdown` token is cancelled.
    pub async fn stopped(&mut self) {
        let _ = (&mut self.ended).await;
    }
}

impl AutoCompactor {
    /// Creates a compactor that follows changes to `settings`. Call [`Self::start`] to run it.
    pub fn new(
        settings: watch::Receiver<AutoCompaction>,
        handle: Handle,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            settings,
            handle,
            clock,
            schedule: Schedule::default(),
        }
    }

    /// Spawns the compactor's thread, which runs until `shutdown` is cancelled. The thread only
    /// waits while auto-compaction is off.
    pub fn start(mut self, shutdown: CancellationToken) -> io::Result<Running> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let (end, ended) = oneshot::channel();
        spawn("auto-compaction", move || {
            let _end: oneshot::Sender<()> = end;
            runtime.block_on(self.run(&shutdown));
        })?;
        Ok(Running { ended })
    }

    async fn run(&mut self, shutdown: &CancellationToken) {
        while !shutdown.is_cancelled() {
            let wait = tokio::select! {
                wait = self.look() => wait,
                () = shutdown.cancelled() => return,
            };
            tokio::select! {
                () = pause(wait) => {}
                () = changed(&mut self.settings) => {}
                () = shutdown.cancelled() => return,
            }
        }
    }

    /// Checks the schedule and compacts if a compaction is due. Returns the time until the next
    /// check, or `None` if no check is needed until the settings change.
    pub async fn look(&mut self) -> Option<Duration> {
        let settings = *self.settings.borrow_and_update();
        self.schedule.set(settings);
        let facts = self.facts();
        let Decision {
            compact,
            look_at_ms,
        } = self.schedule.look(&facts);
        if let Some(revision) = compact {
            self.compact(revision, settings, facts.now_ms).await;
        }
        let wait_ms = look_at_ms?.saturating_sub(self.now_ms());
        Some(Duration::from_millis(wait_ms))
    }

    fn facts(&self) -> Facts {
        let status = self.handle.status();
        // A live switch compacts its copy itself.
        let reader = self.handle.reader().filter(|reader| reader.is_open());
        let store = reader.zip(status.cluster_uuid);
        Facts {
            now_ms: self.now_ms(),
            leads: status.role == Role::Leader,
            store: store.map(|(reader, cluster_uuid)| StoreFacts {
                cluster_uuid,
                revision: reader.revision().0,
                compacted: reader.compact_revision().0,
            }),
        }
    }

    async fn compact(&mut self, revision: i64, settings: AutoCompaction, at_ms: u64) {
        let done = self.propose(revision).await;
        let took = Duration::from_millis(self.now_ms().saturating_sub(at_ms));
        match done {
            Ok(()) => {
                self.schedule.compacted(at_ms);
                tracing::info!(revision, %settings, ?took, "completed auto compaction");
            }
            Err(error) => tracing::warn!(
                revision,
                %settings,
                ?took,
                %error,
                "failed auto compaction; will retry"
            ),
        }
    }

    async fn propose(&self, revision: i64) -> Result<(), Failure> {
        let compact = Compact {
            revision: Revision(revision),
            physical: false,
        };
        match self.handle.propose(Op::Compact(compact)).await?.result {
            // `Compacted` means that another compaction reached this revision first.
            Ok(_) | Err(kv::Error::Compacted { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }
}

async fn pause(wait: Option<Duration>) {
    match wait {
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}

async fn changed(settings: &mut watch::Receiver<AutoCompaction>) {
    if settings.changed().await.is_err() {
        // The settings channel is closed, so the settings can never change again.
        std::future::pending().await
    }
}
