//! Applies puts, deletes, transactions and compactions to the store.

use super::{PendingLeap, Stop, Store};
use crate::command::{Command, Compact, Response};
use crate::error::{Error, Fatal};
use crate::keyspace::{Keyspace, Origins};
use crate::provenance::Made;
use crate::state::ResponsePin;
use crate::txn::{self, Check, Run};
use crate::types::{DeleteRange, Put, Revision, Txn, TxnOpResult};
use crate::unread::Unread;
use crate::walk::View;
use quorate_storage::revision_log::Record;
use std::sync::Arc;

impl Store {
    pub(super) fn put(
        &mut self,
        put: &Put,
        command: &Command,
        answer: bool,
        keyspace: Option<&Arc<Keyspace>>,
    ) -> Result<(i64, Response), Stop> {
        txn::read_kept(&self.shared, put).map_err(Stop::Unreadable)?;
        let made = self.made(command);
        Check::new(&self.shared, keyspace.map(Arc::as_ref)).put(put)?;
        self.run(made, answer, keyspace, |run| run.put(put))
    }

    pub(super) fn delete(
        &mut self,
        delete: &DeleteRange,
        made: Made,
        answer: bool,
        keyspace: Option<&Arc<Keyspace>>,
    ) -> Result<(i64, Response), Stop> {
        self.run(made, answer, keyspace, |run| Ok(run.delete(delete)))
    }

    pub(super) fn txn(
        &mut self,
        txn: &Txn,
        command: &Command,
        answer: bool,
        keyspace: Option<&Arc<Keyspace>>,
    ) -> Result<(i64, Response), Stop> {
        let origins = Origins::of(keyspace.map(Arc::as_ref));
        let path = txn::choose(&self.shared, txn, View::Own, &origins).map_err(Stop::Unreadable)?;
        path.read_kept(&self.shared, txn)
            .map_err(Stop::Unreadable)?;
        let made = self.made(command);
        Check::new(&self.shared, keyspace.map(Arc::as_ref)).txn(txn, &path)?;
        self.run(made, answer, keyspace, |run| {
            run.origins = origins;
            run.txn(txn, &path).map(TxnOpResult::Txn)
        })
    }

    /// Runs one write command. The serving thread reads the values for the response later.
    fn run(
        &mut self,
        made: Made,
        answer: bool,
        keyspace: Option<&Arc<Keyspace>>,
        write: impl FnOnce(&mut Run<'_>) -> Result<TxnOpResult, Fatal>,
    ) -> Result<(i64, Response), Stop> {
        let (result, revision, reads) = {
            let change = self.change(made);
            let reads = answer.then(Vec::new);
            let mut run = Run {
                change,
                reads,
                origins: Origins::default(),
            };
            (
                write(&mut run)?,
                run.change.publish(),
                run.reads.unwrap_or_default(),
            )
        };
        let Some(oldest) = reads.iter().map(|read| read.view.oldest_revision()).min() else {
            return Ok((revision, Response::of_write(result)));
        };
        let unread = Unread::new(
            result,
            reads,
            ResponsePin::new(&self.shared, oldest),
            keyspace,
        );
        Ok((revision, Response::Unread(Box::new(unread))))
    }

    /// Performs the logical phase of a compaction. From this entry on, every member rejects reads
    /// below its revision.
    pub(super) fn compact(
        &mut self,
        compact: Compact,
        made: Made,
    ) -> Result<(i64, Response), Stop> {
        let wanted = compact.revision;
        let current = self.check_compaction(wanted, None)?;
        // `wanted` is above the compacted revision, which is at least -1, so it is not negative.
        self.record(&Record::Compaction {
            revision: wanted.0.cast_unsigned(),
            made: made.to_bits(),
        });
        let mut state = self.shared.state.write();
        state.compacted = wanted.0;
        state.made_ms = made.unix_ms;
        state.timeline.forget(wanted.0);
        drop(state);
        self.sweep_authors(wanted.0);
        let now_ms = self.session_time.monotonic_ms;
        self.shared.sessions.lock().expire(now_ms);
        self.end_pending_leap(PendingLeap::ByLeader);
        Ok((current, Response::Compact))
    }

    /// Checks that a compaction is after the last one and not in the future. Returns the current
    /// revision.
    pub(super) fn check_compaction(
        &self,
        wanted: Revision,
        keyspace: Option<&Keyspace>,
    ) -> Result<i64, Error> {
        let state = self.shared.state.read();
        let current = Revision(state.revision);
        let compacted = Revision(state.compacted);
        let compacted = keyspace.map_or(compacted, |keyspace| keyspace.compacted.max(compacted));
        if wanted <= compacted {
            return Err(Error::Compacted { compacted });
        }
        if wanted > current {
            return Err(Error::FutureRevision { current });
        }
        Ok(current.0)
    }
}
