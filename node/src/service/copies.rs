//! Admits writes that copy stored values with `ignore_value`, and charges them for the copies.
//!
//! The size of a copy is known only from the state, and a value can grow until the write is
//! applied. That can only make the quota inexact, and limiting the copies in flight bounds the
//! error. A write whose client has given up may still be applied, so the next copy is measured only
//! after a later proposal has been applied.
//!
//! The memory for applying a write does not depend on this module.

use super::budget::Held;
use super::call::{Client, Service};
use super::errors::{self, Code, Status};
use super::keyspace::{Pending, Scope};
use super::kv::propose_charged;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{Op, Reader, Response, Revision, copies, quota};
use quorate_storage::space::is_short;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most copies that a member has in flight, besides those of one large write.
pub(super) const IN_FLIGHT_MAX: usize = 64;
/// The most that one write may copy, because no other write is applied in the meantime. It is
/// etcd's default quota.
const WRITE_BYTES_MAX: u64 = 2 << 30;
/// A backup holds a revision in memory up to this many times, to compress and encrypt it.
const BACKUP_BUFFERS: u64 = 4;

/// The copies that this member has admitted, and has not applied yet.
#[derive(Default)]
pub(super) struct Copies {
    pending_bytes: AtomicU64,
    /// The number of writes that have released their space without a known outcome.
    abandoned: AtomicU64,
    /// How many of those have since been applied or lost.
    settled: AtomicU64,
}

/// Counts a write's copies toward the quotas until it is dropped.
struct Copying<'a> {
    /// The counter of abandoned writes, until the write is known to have been applied.
    abandoned: Option<&'a AtomicU64>,
    _in_cluster: Reserved<'a>,
    _in_keyspace: Option<Pending>,
    _slots: Held,
}

impl Drop for Copying<'_> {
    fn drop(&mut self) {
        if let Some(abandoned) = self.abandoned {
            abandoned.fetch_add(1, Ordering::SeqCst);
        }
    }
}

struct Reserved<'a> {
    pending_bytes: &'a AtomicU64,
    bytes: u64,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.pending_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Proposes a write after reserving space for the values that it copies. Its keys must have their
/// prefix.
pub(super) async fn propose_copies(
    client: &Client,
    scope: &Scope,
    op: Op,
    on_proposal: impl FnOnce() -> Option<Pending>,
) -> Result<(Revision, Response), Status> {
    let mut copying = client.service.reserve_copies(client, scope, &op).await?;
    let applied = propose_charged(client, op, on_proposal).await?;
    copying.abandoned = None;
    Ok(applied)
}

impl Service {
    /// Waits until the state includes every abandoned write that will ever be applied. A member's
    /// proposals are applied in order.
    async fn settle_abandoned_copies(&self) -> Result<(), Status> {
        loop {
            let abandoned = self.copies.abandoned.load(Ordering::SeqCst);
            if self.copies.settled.load(Ordering::SeqCst) >= abandoned {
                return Ok(());
            }
            self.handle.propose(Op::Noop).await?;
            self.copies.settled.fetch_max(abandoned, Ordering::SeqCst);
        }
    }

    /// Measures the values that `op` copies, and reserves space for them in the cluster and in the
    /// keyspace. Fails if they exceed a limit.
    async fn reserve_copies(
        &self,
        client: &Client,
        scope: &Scope,
        op: &Op,
    ) -> Result<Copying<'_>, Status> {
        let count = copies::count(op);

        // A member that lags would measure outdated values.
        self.handle.read_barrier().await?;
        let copies = &self.copies;
        let slots = client.shares.copies.wait(count as usize).await;
        let _slots = slots.ok_or(errors::TOO_MANY_REQUESTS)?;

        // An abandoned write has released its reservation but may still be applied. Wait until it
        // is applied or lost, so that the checks below count its bytes.
        self.settle_abandoned_copies().await?;

        // Reserve before checking, so that concurrent copies count each other. A rejection drops
        // the reservation.
        let reader = self.reader()?;
        let bytes = reader.copied_bytes(op);
        let pending_bytes = bytes + copies.pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        let _in_cluster = Reserved {
            pending_bytes: &copies.pending_bytes,
            bytes,
        };

        // These errors raise no alarm, because there may be plenty of space for other writes.
        let rejection = |excess| {
            let text = format!("quorate: ignore_value would copy {bytes} bytes, but {excess}");
            Status::new(Code::ResourceExhausted, text)
        };
        // A single value is exempt from the limit for one write, because one write has stored it.
        if let Some(excess) = self.write_excess(&reader, bytes).filter(|_| count > 1) {
            return Err(rejection(excess));
        }
        if let Some(excess) = self.space_excess(quota::cost(op) + pending_bytes) {
            // The client of a keyspace must not learn how much its neighbors store.
            return Err(match scope.keyspace() {
                Some(_) => errors::keyspace_full(),
                None => rejection(excess),
            });
        }

        let _in_keyspace = scope.admit_copies(self, bytes)?;
        Ok(Copying {
            abandoned: Some(&copies.abandoned),
            _in_cluster,
            _in_keyspace,
            _slots,
        })
    }

    /// Returns the limit for one write that copying `bytes` would exceed, with the remedy.
    fn write_excess(&self, reader: &Reader, bytes: u64) -> Option<String> {
        let state_bytes = self.memory_limit().state_bytes;
        let unused_bytes = state_bytes.saturating_sub(reader.memory().bytes);
        let is_backed_up = self.handle.backup_hold().is_some();
        // A member of an earlier version, or one that is rolled back, buffers all copied values.
        let may_be_buffered = reader.members().feature_level < FeatureLevel::BOUNDED_COPIES;

        let limits = [
            Some((WRITE_BYTES_MAX, "in one request: split the transaction")),
            is_backed_up.then_some((
                unused_bytes / BACKUP_BUFFERS,
                "with continuous backup: split the transaction, or raise the memory limit",
            )),
            may_be_buffered.then_some((
                unused_bytes,
                "below feature level 5: split the transaction, or upgrade every member and run \
                 `quorate feature-level raise`",
            )),
        ];

        // The lowest limit applies, but a write may always copy as much as the log buffer holds.
        let (bytes_max, remedy) = limits.into_iter().flatten().min()?;
        let bytes_max = bytes_max.max(self.config.limits.log_bytes as u64);
        (bytes > bytes_max).then(|| format!("the limit is {bytes_max} bytes {remedy}"))
    }

    /// Returns why the cluster has no space for `cost_bytes` more, with the remedy.
    fn space_excess(&self, cost_bytes: u64) -> Option<String> {
        let space = self.handle.volume().space();
        // A disk that does not report its size has a total of 0. The revision log writes a segment
        // only if there is space for twice its size.
        if space.total_bytes > 0 && is_short(space, 2 * cost_bytes) {
            return Some(format!(
                "only {} bytes are free on the disk: split the transaction, or use a larger disk",
                space.free_bytes
            ));
        }

        let shortage = self.shortage_for(cost_bytes)?.to_string();
        Some(shortage.trim_start_matches("quorate: ").to_owned())
    }
}
