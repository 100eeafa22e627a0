//! Sends a snapshot of this member's state to a peer, on a dedicated thread.
//!
//! This module does not decide which peer needs a snapshot, or why.

use crate::driver::shared::Shared;
use crate::transport::{Local, SnapshotOffer, TransferError, send_snapshot};
use quorate_base::codec::Codec;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::sleep;
use quorate_raft::{LogIndex, SnapshotMeta, Term};
use quorate_storage::revision_log::{Snapshot, Snapshotter};
use std::sync::Arc;
use std::time::Duration;

/// How long a sender waits until its own state is durable far enough.
const DURABLE_WAIT: Duration = Duration::from_millis(50);
/// How often it looks.
const DURABLE_LOOKS_MAX: usize = 100;
/// A snapshot whose transfer has failed so often may be the cause itself.
const FAILURES_MAX: u32 = 3;

/// The snapshot taken last, with its position. It serves the next try, and whoever else needs one
/// meanwhile: taking one costs links and a copy, and holds segments on the disk.
pub type Kept = Arc<Mutex<Option<Taken>>>;

pub struct Taken {
    snapshot: Snapshot,
    meta: SnapshotMeta,
    failures: u32,
}

pub struct Sending {
    pub shared: Arc<Shared>,
    pub local: Local,
    pub to: u64,
    pub urls: Vec<String>,
    pub term: Term,
    pub at_least: LogIndex,
    /// Of the snapshot to be taken, but for its last entry.
    pub meta: SnapshotMeta,
    pub snapshotter: Snapshotter,
    pub kept: Kept,
}

impl Sending {
    /// Sends a snapshot; returns the last index in it when it is installed there.
    pub fn run(&self) -> Result<LogIndex, TransferError> {
        let (snapshot, meta) = self.snapshot()?;
        let offer = SnapshotOffer {
            term: self.term,
            meta,
            manifest: Arc::from(&snapshot.manifest()[..]),
        };
        let offered = (snapshot.id().0, offer);
        let sent = send_snapshot(&self.local, self.to, &self.urls, offered, |number| {
            let began_ns = self.shared.clock.monotonic_ns();
            let chunk = snapshot
                .chunk(number, true)
                .map_err(TransferError::snapshot)?;
            let chunk = Arc::<[u8]>::from(&chunk[..]);
            let took = Duration::from_nanos(self.shared.clock.monotonic_ns() - began_ns);
            sleep(self.shared.rest_after(took, chunk.len() as u64));
            Ok(chunk)
        });
        sent.inspect_err(|error| self.note_failure(error))
    }

    /// Gives up a snapshot that would fail again: the next try takes another one. Some damage shows
    /// only when the receiver verifies the records, so the history is scrubbed as well.
    fn note_failure(&self, error: &TransferError) {
        if let TransferError::Connect(_) = error {
            return;
        }
        let given_up = self.kept.lock().take_if(|taken| {
            taken.failures += 1;
            taken.failures >= FAILURES_MAX || matches!(error, TransferError::Snapshot(_))
        });
        if given_up.is_some() {
            self.snapshotter.suspect_damage();
        }
    }

    /// A snapshot that reaches far enough: the one that is there, or a new one.
    fn snapshot(&self) -> Result<(Snapshot, SnapshotMeta), TransferError> {
        let mut kept = self.kept.lock();
        if let Some(Taken { snapshot, meta, .. }) = &*kept
            && meta.last.index >= self.at_least
        {
            return Ok((snapshot.clone(), meta.clone()));
        }
        *kept = None;
        let mut looks = 0;
        while self.snapshotter.mark().applied.index < self.at_least {
            looks += 1;
            if looks > DURABLE_LOOKS_MAX {
                return Err(TransferError::Protocol(
                    "timed out waiting for the local state to become durable up to the required \
                     index",
                ));
            }
            sleep(DURABLE_WAIT);
        }
        let mut meta = self.meta.clone();
        let snapshot = self.snapshotter.take(|mark| {
            meta.last = mark.applied;
            let mut bytes = Vec::new();
            meta.write(&mut bytes);
            bytes
        });
        let snapshot = snapshot.map_err(TransferError::snapshot)?;
        if snapshot.mark().membership_index != meta.membership_index {
            return Err(TransferError::Protocol(
                "the membership changed while the snapshot was being created",
            ));
        }
        *kept = Some(Taken {
            snapshot: snapshot.clone(),
            meta: meta.clone(),
            failures: 0,
        });
        Ok((snapshot, meta))
    }
}
