//! Applies puts, deletes, transactions and compactions to the store.

use super::{Stop, Store};
use crate::command::{Compact, Response};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::provenance::Made;
use crate::range::Found;
use crate::txn::{self, Check, Run};
use crate::types::{DeleteRange, Put, PutResult, Revision, Txn};
use crate::walk::View;
use quorate_storage::revision_log::Record;
use std::sync::Arc;

impl Store {
    pub(super) fn put(
        &mut self,
        put: &Put,
        made: Made,
        answer: bool,
        keyspace: Option<&Keyspace>,
    ) -> Result<(i64, Response), Stop> {
        Check::new(&self.shared, keyspace).put(put)?;
        // Before the index is looked into, so that what is found there stays readable.
        let pin = (answer && put.prev_kv).then(|| self.shared.log.pin());
        let mut change = self.change(made);
        let before = change.put(put)?;
        let revision = change.publish();
        let prev_kv = match (before, pin) {
            (Some(before), Some(pin)) => Some(Found::new(put.key.clone(), before).read(&pin)?),
            _ => None,
        };
        Ok((revision, Response::Put(PutResult { prev_kv })))
    }

    pub(super) fn delete(
        &mut self,
        delete: &DeleteRange,
        made: Made,
        answer: bool,
    ) -> Result<(i64, Response), Stop> {
        let keeps_before = answer && delete.prev_kv;
        // As above.
        let pin = self.shared.log.pin();
        let mut change = self.change(made);
        let deleted = change.delete(delete, keeps_before);
        let revision = change.publish();
        Ok((revision, Response::DeleteRange(deleted.read(&pin)?)))
    }

    pub(super) fn txn(
        &mut self,
        txn: &Txn,
        made: Made,
        answer: bool,
        keyspace: Option<&Keyspace>,
    ) -> Result<(i64, Response), Stop> {
        let path = txn::choose(&self.shared, txn, View::Own)?;
        Check::new(&self.shared, keyspace).txn(txn, &path)?;
        let shared = Arc::clone(&self.shared);
        let pin = shared.log.pin();
        let mut run = Run {
            shared: &shared,
            pin: &pin,
            change: self.change(made),
            answer,
        };
        let result = run.txn(txn, &path)?;
        Ok((run.change.publish(), Response::Txn(result)))
    }

    /// The logical half: from now on reads below are refused, on every member at this entry.
    pub(super) fn compact(
        &mut self,
        compact: Compact,
        made: Made,
    ) -> Result<(i64, Response), Stop> {
        let wanted = compact.revision;
        let current = self.check_compaction(wanted, None)?;
        // Above the compacted revision, which is -1 at least, nothing is negative.
        self.record(&Record::Compaction {
            revision: wanted.0.cast_unsigned(),
            made: made.to_bits(),
        });
        let mut state = self.shared.state.write();
        state.compacted = wanted.0;
        state.made_ms = made.unix_ms;
        state.timeline.forget(wanted.0);
        drop(state);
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
        let (current, compacted) = (Revision(state.revision), Revision(state.compacted));
        let compacted = keyspace.map_or(compacted, |it| it.compacted.max(compacted));
        if wanted <= compacted {
            return Err(Error::Compacted { compacted });
        }
        if wanted > current {
            return Err(Error::FutureRevision { current });
        }
        Ok(current.0)
    }
}
