//! How long each kind of request takes.

use crate::metrics::{RequestTimer, ServerMetrics};

pub(super) struct Timers {
    pub(super) range: RequestTimer,
    pub(super) put: RequestTimer,
    pub(super) delete_range: RequestTimer,
    pub(super) txn: RequestTimer,
    pub(super) readonly_txn: RequestTimer,
    pub(super) compaction: RequestTimer,
}

impl Timers {
    pub(super) fn new(metrics: &ServerMetrics) -> Self {
        Self {
            range: metrics.timer("Range"),
            put: metrics.timer("Put"),
            delete_range: metrics.timer("DeleteRange"),
            txn: metrics.timer("Txn"),
            readonly_txn: metrics.timer("ReadonlyTxn"),
            compaction: metrics.timer("Compaction"),
        }
    }
}
