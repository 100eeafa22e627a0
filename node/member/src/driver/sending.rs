//! Sends a snapshot of this member's state to a peer, on a dedicated thread.

use crate::driver::shared::Shared;
use crate::transport::{Local, Route, SnapshotOffer, TransferError, send_snapshot};
use quorate_base::codec::Codec;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::sleep;
use quorate_raft::{LogIndex, MemberId, SnapshotMeta, Term};
use quorate_storage::revision_log::{Snapshot, Snapshotter};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a sender checks whether its state is durable up to the required index.
const DURABLE_WAIT: Duration = Duration::from_millis(50);
/// How often a sender checks for a durable state before it gives up.
const DURABLE_CHECKS_MAX: usize = 100;
/// A snapshot is discarded after this many failed transfers, because it may be their cause.
const FAILURES_MAX: u32 = 3;

/// The latest snapshot and its log position, cached for retries and for other peers. Creating a
/// snapshot costs hard links and a copy, and keeps segments on disk.
pub type Kept = Arc<Mutex<Option<Taken>>>;

pub struct Taken {
    snapshot: Snapshot,
    meta: SnapshotMeta,
    failures: u32,
}

pub struct Sending {
    pub shared: Arc<Shared>,
    pub local: Local,
    pub to: MemberId,
    pub route: Route,
    pub term: Term,
    pub at_least: LogIndex,
    /// The metadata of the snapshot to create. Its last entry is filled in later.
    pub meta: SnapshotMeta,
    pub snapshotter: Snapshotter,
    pub kept: Kept,
}

impl Sending {
    /// Sends a snapshot, and returns its last index once the peer has installed it.
    pub fn run(&self) -> Result<LogIndex, TransferError> {
        let (snapshot, meta) = self.snapshot()?;
        let offer = SnapshotOffer {
            term: self.term,
            meta,
            manifest: Arc::from(&snapshot.manifest()[..]),
        };
        let id = snapshot.id().0;
        let sent = send_snapshot(&self.local, self.to, &self.route, id, offer, |number| {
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

    /// Discards a snapshot that would fail again, so that the next attempt creates a new one. Some
    /// damage shows only when the receiver verifies the records, so this also triggers a scrub.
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

    /// Returns a snapshot that includes `at_least`: the cached one, or else a new one.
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
            if looks > DURABLE_CHECKS_MAX {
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
