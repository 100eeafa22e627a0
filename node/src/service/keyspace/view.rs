//! Translates between the keys that a keyspace's clients see and the keys that are stored.
//!
//! Requests are validated before they are translated, because an empty key would become valid.

use super::{Prepaid, Scope};
use crate::service::errors::{Code, Status};
use crate::service::watch::types::{SharedEvent, Watch, WatchPayload, WatchResponse};
use bytes::Bytes;
use quorate_kv::keyspace::{Keyspace, ROOT_PREFIX};
use quorate_kv::{
    Browse, DeleteRange, Event, Interval, KeyValue, Page, Put, RangeRequest, RangeResult, Reader,
    Revision, Txn, TxnOp, TxnOpResult,
};
use std::sync::Arc;

/// A request to whose keys the keyspace's prefix can be added.
pub(in crate::service) trait Inbound {
    fn add_prefix(&mut self, keyspace: &Keyspace);
}

/// A response that is translated for a keyspace's client: the prefix is stripped from its keys, and
/// keys that were moved from another cluster get their original mod revisions.
pub(in crate::service) trait Outbound {
    /// Returns the size of the keys and values. Fails on a key that is outside the keyspace.
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status>;
}

impl Scope {
    /// Translates a valid request to stored keys.
    pub(in crate::service) fn inbound(&self, request: &mut impl Inbound) {
        if let Some(keyspace) = self.keyspace() {
            request.add_prefix(keyspace);
        }
    }

    /// Translates a response to the client's keys, and counts its size toward the request rate.
    pub(in crate::service) fn outbound<T: Outbound>(&self, response: T) -> Result<T, Status> {
        self.outbound_prepaid(response, Prepaid::default())
    }

    /// Returns this scope with the keyspace in which the request was executed. While a request
    /// waits, the keyspace can move away and back, which changes how its revisions are shown.
    pub(in crate::service) fn as_of(&self, executed: Option<&Arc<Keyspace>>) -> Self {
        let mut scope = self.clone();
        if let Some((keyspace, _)) = &mut scope.0
            && let Some(current) = executed.filter(|current| current.name == keyspace.name)
        {
            *keyspace = Arc::clone(current);
        }
        scope
    }

    /// Returns the state as the keyspace's clients may see it.
    pub(in crate::service) fn confine(&self, reader: Arc<Reader>) -> Arc<Reader> {
        match self.keyspace() {
            Some(keyspace) => Arc::new(reader.confined_to(Arc::clone(keyspace))),
            None => reader,
        }
    }

    /// Strips the keyspace's prefix from a response chunk, without charging the rate limit again.
    pub(in crate::service) fn strip<T: Outbound>(&self, mut piece: T) -> Result<T, Status> {
        self.keyspace()
            .map(|keyspace| piece.remove_prefix(keyspace))
            .transpose()?;
        Ok(piece)
    }

    /// Like [`Scope::outbound`], for a response that has passed [`Scope::admit_response`].
    pub(in crate::service) fn outbound_prepaid<T: Outbound>(
        &self,
        mut response: T,
        prepaid: Prepaid,
    ) -> Result<T, Status> {
        if let Some(keyspace) = self.keyspace() {
            self.charge_response(response.remove_prefix(keyspace)?, prepaid);
        }
        Ok(response)
    }
}

impl Inbound for Bytes {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        let parts = [ROOT_PREFIX.as_bytes(), keyspace.name.as_bytes(), b"/", self];
        *self = parts.concat().into();
    }
}

impl Inbound for Interval {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        // Only a watch may start at the empty key, which means the smallest key, `\0`.
        let mut start = self.start().clone().max(Bytes::from_static(&[0]));
        start.add_prefix(keyspace);

        *self = match (&*self, self.end()) {
            (Self::Key(_), _) => Self::Key(start),
            (_, Some(mut end)) => {
                end.add_prefix(keyspace);
                Self::Between { start, end }
            }
            (_, None) => {
                let end = keyspace.keys().end().expect("a keyspace has an end");
                Self::Between { start, end }
            }
        };
    }
}

/// Raises a requested revision to `first` if it predates the keyspace, which was empty until then.
/// A revision that the keyspace has compacted is left unchanged, so that it is rejected.
fn skip_past(revision: &mut Revision, first: Revision, keyspace: &Keyspace) {
    if revision.0 > 0 && *revision >= keyspace.compacted {
        *revision = first.max(*revision);
    }
}

impl Inbound for RangeRequest {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        self.interval.add_prefix(keyspace);
        skip_past(&mut self.revision, keyspace.created, keyspace);
    }
}

impl Inbound for Put {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        self.key.add_prefix(keyspace);
    }
}

impl Inbound for DeleteRange {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        self.interval.add_prefix(keyspace);
    }
}

impl Inbound for Txn {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        for compare in &mut self.compare {
            compare.interval.add_prefix(keyspace);
        }
        for op in self.success.iter_mut().chain(&mut self.failure) {
            match op {
                TxnOp::Range(range) => range.add_prefix(keyspace),
                TxnOp::Put(put) => put.add_prefix(keyspace),
                TxnOp::DeleteRange(delete) => delete.add_prefix(keyspace),
                TxnOp::Txn(nested) => nested.add_prefix(keyspace),
                TxnOp::Empty => {}
            }
        }
    }
}

impl Inbound for Watch {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        self.interval.add_prefix(keyspace);
        skip_past(&mut self.start, Revision(keyspace.created.0 + 1), keyspace);
    }
}

impl Inbound for Browse {
    fn add_prefix(&mut self, keyspace: &Keyspace) {
        self.prefix.add_prefix(keyspace);
        self.from.add_prefix(keyspace);
        skip_past(&mut self.revision, keyspace.created, keyspace);
    }
}

impl Outbound for Bytes {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        let Some(own) = keyspace.strip(self) else {
            let text = "quorate: internal error: the response has a key outside the keyspace";
            return Err(Status::new(Code::Internal, text));
        };
        *self = self.slice_ref(own);
        Ok(self.len() as u64)
    }
}

impl Outbound for KeyValue {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        self.mod_revision.0 = keyspace.lineage.origins.shown(self.mod_revision.0);
        Ok(self.key.remove_prefix(keyspace)? + self.value.len() as u64)
    }
}

impl<T: Outbound> Outbound for Option<T> {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        self.iter_mut()
            .map(|item| item.remove_prefix(keyspace))
            .sum()
    }
}

impl<T: Outbound> Outbound for Vec<T> {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        self.iter_mut()
            .map(|item| item.remove_prefix(keyspace))
            .sum()
    }
}

impl Outbound for RangeResult {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        self.kvs.remove_prefix(keyspace)
    }
}

impl Outbound for TxnOpResult {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        match self {
            Self::Range(result) => result.remove_prefix(keyspace),
            Self::Put { result, .. } => result.prev_kv.remove_prefix(keyspace),
            Self::DeleteRange { result, .. } => result.prev_kvs.remove_prefix(keyspace),
            Self::Txn(result) => result.responses.remove_prefix(keyspace),
        }
    }
}

impl Outbound for Event {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        Ok(self.kv.remove_prefix(keyspace)? + self.prev_kv.remove_prefix(keyspace)?)
    }
}

impl Outbound for Page {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        for child in &mut self.children {
            child.mod_revision.0 = keyspace.lineage.origins.shown(child.mod_revision.0);
        }
        let keys = self.children.iter_mut().map(|child| &mut child.key);
        let keys = keys.chain(&mut self.next);
        keys.map(|key| key.remove_prefix(keyspace)).sum()
    }
}

/// Events do not count toward the request rate, because watchers have a rate of their own.
impl Outbound for WatchResponse {
    fn remove_prefix(&mut self, keyspace: &Keyspace) -> Result<u64, Status> {
        if let WatchPayload::Events { events, .. } = &mut self.news {
            let stripped = events.iter().map(|shared| stripped(shared, keyspace));
            *events = stripped.collect::<Result<_, _>>()?;
        }
        Ok(0)
    }
}

/// Returns the event without the keyspace's prefix. The copy is cached for all its watchers.
fn stripped(shared: &SharedEvent, keyspace: &Keyspace) -> Result<Arc<SharedEvent>, Status> {
    let mut event = shared.event.clone();
    event.remove_prefix(keyspace)?;
    Ok(Arc::clone(
        shared.stripped.get_or_init(|| SharedEvent::new(event)),
    ))
}
