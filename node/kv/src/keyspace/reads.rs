//! Readers that are confined to a keyspace, and the space that a keyspace uses.

use super::{Footprint, Keyspace, Keyspaces, Origins, Usage};
use crate::auth::{AuthError, Credentials};
use crate::error::Error;
use crate::index::Survey;
use crate::memory;
use crate::quota::LEASE_BYTES;
use crate::reader::Reader;
use crate::state::State;
use std::ops::ControlFlow;
use std::sync::Arc;

impl Reader {
    /// Returns a snapshot of the keyspaces that this member has applied.
    pub fn keyspaces(&self) -> Arc<Keyspaces> {
        self.shared.keyspaces.load_full()
    }

    /// Returns the keyspace to which a caller is confined.
    pub fn keyspace_of(&self, credentials: Option<&Credentials>) -> Option<Arc<Keyspace>> {
        let client = &credentials?.user;
        self.shared.keyspaces.load().of_client(client).cloned()
    }

    /// Returns a reader that sees only the leases and the history of `keyspace`. Its keys keep
    /// their prefix, and [`Reader::authorize`] decides which of them a caller may read.
    #[must_use]
    pub fn confined_to(&self, keyspace: Arc<Keyspace>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            keyspace: Some(keyspace),
        }
    }

    /// Returns the keyspace to which this reader is confined.
    pub fn keyspace(&self) -> Option<&Arc<Keyspace>> {
        self.keyspace.as_ref()
    }

    /// Returns the space that a keyspace uses, in logarithmic time.
    pub fn usage(&self, keyspace: &Keyspace) -> Usage {
        usage(&self.shared.state.read(), keyspace)
    }

    /// Returns the number and the size of all keys, as a keyspace's quota would count them.
    pub fn live_total(&self) -> Usage {
        live_keys(&self.shared.state.read(), &[], None)
    }

    /// Returns the bytes that a stored key counts toward a quota, or 0 if it does not exist.
    pub fn live_bytes(&self, key: &[u8]) -> u64 {
        let end = [key, &[0]].concat();
        live_keys(&self.shared.state.read(), key, Some(&end)).bytes
    }

    /// Returns the disk space and memory that a keyspace uses, in logarithmic time.
    pub fn footprint(&self, keyspace: &Keyspace) -> Footprint {
        let state = self.shared.state.read();
        let leases = state.leases.count_owned(keyspace.id);
        let keys = state.index.footprint(keyspace.name.as_bytes());
        Footprint {
            stored_bytes: keys.stored_bytes + leases * LEASE_BYTES,
            memory_bytes: keys.memory_bytes + leases * (memory::LEASE_BYTES + memory::ROW_BYTES),
        }
    }

    /// Returns the original mod revisions of keys that were moved into this reader's keyspace.
    pub(crate) fn origins(&self) -> Origins {
        Origins::of(self.keyspace.as_deref())
    }

    /// Runs a read at `revision`, within the limits of this reader's keyspace.
    pub(crate) fn confine<T>(
        &self,
        revision: i64,
        read: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let Some(keyspace) = &self.keyspace else {
            return read();
        };
        keyspace.check_readable(revision)?;
        let result = read();
        // During a slow read, the keyspace may have been replaced by another with the same name.
        match self.shared.keyspaces.load().current(keyspace) {
            Some(_) => result,
            None => Err(AuthError::Denied.into()),
        }
    }
}

fn usage(state: &State, keyspace: &Keyspace) -> Usage {
    let all = keyspace.keys();
    let keys = live_keys(state, all.start(), all.end().as_deref());
    let leases = state.leases.count_owned(keyspace.id);
    Usage {
        leases,
        bytes: keys.bytes + leases * LEASE_BYTES,
        ..keys
    }
}

fn live_keys(state: &State, from: &[u8], end: Option<&[u8]>) -> Usage {
    let mut usage = Usage::default();
    let survey = Survey {
        from,
        end,
        // At the highest revision, every subtree's totals are valid, so few keys are visited.
        revision: i64::MAX,
        takes_sums: true,
    };
    let _ = state.index.survey(survey, |piece| {
        let (keys, bytes) = piece.totals(survey.revision);
        usage.keys += keys;
        usage.bytes += bytes;
        ControlFlow::Continue(())
    });
    usage
}
