//! Finds the values that an encoded command writes or needs, for the repair of the revision log.

use crate::command::{Command, Op};
use crate::keyspace::Origins;
use crate::state::Shared;
use crate::txn::{self, needs_record};
use crate::types::{Put, Txn, TxnOp};
use crate::walk::View;
use quorate_raft::Payload;
use quorate_storage::revision_log::{LogReader, Origin, WantedValue};
use std::sync::Arc;

/// Returns whether applying a log entry may read a stored value.
pub fn reads_values(payload: &Payload) -> bool {
    ValueUse::of(payload).reads
}

/// Supplies `values` to `log` from the commands that wrote them, if the WAL still has those.
pub fn supply_from_wal(
    log: &LogReader,
    values: &[WantedValue],
    wal: impl Iterator<Item = Payload>,
) {
    for candidate in candidates_in_wal(values, wal) {
        log.supply(&candidate, Origin::Candidate);
    }
}

/// Returns the records that the commands in `wal` may have written for `values`. The WAL does not
/// say which entries and branches were executed, so each record is an [`Origin::Candidate`].
pub fn candidates_in_wal(
    values: &[WantedValue],
    wal: impl Iterator<Item = Payload>,
) -> impl Iterator<Item = Arc<[u8]>> {
    wal.flat_map(move |payload| {
        let command = ValueUse::of(&payload);
        let mut parts = Vec::new();
        for value in values.iter().filter(|it| it.stamp_ms == command.stamp_ms) {
            for put in command.puts.iter().filter(|put| put.key == value.key) {
                parts.push((&value.head, put.value.clone()));
            }
        }
        // Copy each value on demand, so that the caller's limit also bounds the memory.
        parts
            .into_iter()
            .map(|(head, value)| [&head[..], &value[..]].concat().into())
    })
}

/// Returns whether a command would have to wait for a value, if it were applied now.
pub(crate) fn would_wait(shared: &Shared, command: &Arc<[u8]>) -> bool {
    match Command::decode_shared(command).map(|command| command.op) {
        Ok(Op::Put(put)) => txn::read_kept(shared, &put).is_err(),
        Ok(Op::Txn(txn)) => {
            let path = txn::choose(shared, &txn, View::Own, &Origins::default());
            path.and_then(|path| path.read_kept(shared, &txn)).is_err()
        }
        _ => false,
    }
}

/// How a command uses values, on any of its branches.
#[derive(Default)]
struct ValueUse {
    /// The time that the command gives to its changes.
    stamp_ms: u64,
    /// The puts that the command may execute.
    puts: Vec<Put>,
    /// Whether the command may read a stored value or lease.
    reads: bool,
}

impl ValueUse {
    /// Examines the payload of a log entry.
    fn of(payload: &Payload) -> Self {
        let mut found = Self::default();
        if let Payload::Command(bytes) = payload
            && let Ok(command) = Command::decode_shared(bytes)
        {
            found.stamp_ms = command.stamp_ms;
            match &command.op {
                Op::Put(put) => found.put(put),
                Op::Txn(txn) => found.txn(txn),
                _ => {}
            }
        }
        found
    }

    fn put(&mut self, put: &Put) {
        self.reads |= put.ignore_value || put.ignore_lease;
        self.puts.push(put.clone());
    }

    fn txn(&mut self, txn: &Txn) {
        self.reads |= txn.compare.iter().any(needs_record);
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Put(put) => self.put(put),
                TxnOp::Txn(nested) => self.txn(nested),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => {}
            }
        }
    }
}
