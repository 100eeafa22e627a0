//! Records the metrics of an event-loop iteration: the apply time and the core's counts.

use crate::driver::{Driver, Ended};
use crate::metrics::ApplyOp;
use quorate_kv::OpKind;
use std::time::Duration;

impl Driver {
    /// Applies committed entries and times each command. Returns whether more can be applied.
    pub fn apply(&mut self) -> Result<bool, Ended> {
        if !self.core.has_committed() {
            return Ok(false);
        }
        let clock = &self.shared.clock;
        let times = &self.apply_times;
        let began_ns = clock.monotonic_ns();
        let mut since_ns = began_ns;
        let mut on_applied = |kind, done| {
            if done && kind == OpKind::LeaseGrant {
                self.metrics.member.leases_granted.inc();
            }
            let now_ns = clock.monotonic_ns();
            if let Some(op) = counted_as(kind) {
                times.observe(op, done, seconds(now_ns.saturating_sub(since_ns)));
            }
            since_ns = now_ns;
        };
        let compacted = self.core.store().compact_revision();
        let applied = self.core.apply(&mut on_applied);
        let more = applied.map_err(|fatal| Ended::Failed(fatal.to_string()))?;
        self.shared.applied.notify_one();
        if self.core.store().compact_revision() != compacted
            && let Some(compactor) = self.background.first()
        {
            compactor.wake();
        }

        let took_ms = (self.shared.clock.monotonic_ns() - began_ns) / 1_000_000;
        if took_ms > self.core.config().slow_apply_ms {
            tracing::warn!(
                took_ms,
                "applying entries took longer than --warning-apply-duration"
            );
            self.metrics.member.slow_apply.inc();
        }
        Ok(more)
    }

    /// Records the metrics of one event-loop iteration.
    pub(super) fn count(&mut self, began_ns: u64) {
        let member = &self.metrics.member;
        let turn_ns = self.shared.clock.monotonic_ns().saturating_sub(began_ns);
        member.turn_seconds.observe(seconds(turn_ns));
        let counts = self.core.take_counts();
        let pending = counts.proposals_pending as u64;
        member.proposals_pending.set(as_gauge(pending));
        if counts.applied > 0 {
            member.leases_revoked.inc_by(counts.leases_ended);
            member.apply_batch.observe(counts.applied as f64);
        }
        if counts.proposed > 0 {
            member.propose_batch.observe(counts.proposed as f64);
        }
        if counts.reads > 0 {
            member.read_batch.observe(counts.reads as f64);
        }
        if let Some(cause) = counts.election_won {
            let won = &member.elections_won;
            won.with_label_values(&[cause.label()]).inc();
        }
        for why in counts.promotes_refused {
            let refused = &member.learner_promote_failures;
            refused.with_label_values(&[why]).inc();
        }
        let storage = &self.metrics.storage;
        let increments = [
            (&member.leases_expired, counts.leases_expired),
            (&member.proposals_failed, counts.proposals_failed),
            (&member.read_indexes_failed, counts.reads_dropped),
            (&member.slow_read_indexes, counts.slow_reads),
            (&member.learner_promote_successes, counts.promoted),
            (&member.campaigns, counts.campaigns),
            (&member.messages_sent, counts.sent),
            (&member.messages_received, counts.received),
            (&member.messages_dropped, counts.dropped),
            (&storage.history_replaced, counts.history_replaced),
        ];
        // Skip the zero increments, because touching a shared counter costs a cache miss.
        for (counter, count) in increments.into_iter().filter(|(_, count)| *count > 0) {
            counter.inc_by(count);
        }
        let unsynced = self.core.store().log().tail_bytes();
        storage.history_unsynced_bytes.set(as_gauge(unsynced));
    }
}

fn seconds(ns: u64) -> f64 {
    Duration::from_nanos(ns).as_secs_f64()
}

/// Returns the label for a command's apply time, or `None` for an internal command.
const fn counted_as(kind: OpKind) -> Option<ApplyOp> {
    match kind {
        OpKind::Put => Some(ApplyOp::Put),
        OpKind::DeleteRange => Some(ApplyOp::DeleteRange),
        OpKind::Txn => Some(ApplyOp::Txn),
        OpKind::Compact => Some(ApplyOp::Compaction),
        OpKind::Member => Some(ApplyOp::Member),
        OpKind::LeaseGrant => Some(ApplyOp::LeaseGrant),
        OpKind::LeaseRevoke => Some(ApplyOp::LeaseRevoke),
        OpKind::Internal => None,
    }
}

fn as_gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
