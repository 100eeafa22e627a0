//! The hooks that charge requests, responses, watch events and connections to their clients.

use super::Slots;
use super::counters::{Activity, Charge};
use super::names::{Owner, Source, prefix_of};
use crate::client_host::Host;
use crate::service::call::{Client, Service};
use crate::service::permissions::Request;
use crate::service::watch::types::WatchResponse;
use quorate_kv::keyspace::Keyspace;
use quorate_kv::{CompareTarget, Identity, Interval, Txn, TxnOp, Weight};
use std::sync::Arc;

/// A request that has been counted. Dropping it adds the request's duration.
pub(in crate::service) struct Meter<'a> {
    service: &'a Service,
    started_ns: u64,
    slots: Slots,
    activity: Activity,
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        let time_ns = self
            .service
            .clock
            .monotonic_ns()
            .saturating_sub(self.started_ns);
        self.service
            .load
            .add_time(self.slots, self.activity, time_ns.div_ceil(1000));
    }
}

impl Service {
    /// Counts a connection to the client port before its handshake, when it has no user yet.
    pub(crate) fn count_connection(&self, address: Option<Host>) {
        let source = Source {
            owner: Owner::labeled(""),
            address,
        };
        self.add_load(&source, &[], Charge::new(Activity::Connection, 1, 0));
    }

    fn add_load(&self, source: &Source, key: &[u8], charge: Charge) {
        self.load
            .add(source, prefix_of(key), charge, self.clock.monotonic_ns());
    }

    fn start_meter(
        &self,
        source: &Source,
        activity: Activity,
        key: &[u8],
        bytes: usize,
    ) -> Meter<'_> {
        let started_ns = self.clock.monotonic_ns();
        let charge = Charge::new(activity, 1, bytes as u64);
        Meter {
            service: self,
            started_ns,
            slots: self.load.add(source, prefix_of(key), charge, started_ns),
            activity,
        }
    }
}

impl Client {
    /// Counts a request as it arrives. Logins and watchers have separate hooks.
    pub(in crate::service) fn meter(&self, request: Request<'_>) -> Option<Meter<'_>> {
        let (key, bytes) = match request {
            Request::Authenticate | Request::Watch(_) => return None,
            Request::Range(range) => start_and_size(&range.interval),
            Request::DeleteRange(delete) => start_and_size(&delete.interval),
            Request::Changes(interval) => start_and_size(interval),
            Request::Put(put) => (&put.key[..], put.key.len() + put.value.len()),
            Request::Txn(txn) => first_key_and_size(txn),
            _ => (&[][..], 0),
        };

        let activity = read_or_write(request.may_change_something());
        Some(
            self.service
                .start_meter(&self.load_source(), activity, key, bytes),
        )
    }

    /// Counts a login attempt for `user`. An unknown name is not stored, as it may be a password.
    pub(in crate::service) fn meter_login(&self, user: &str) -> Meter<'_> {
        let mut source = self.load_source();
        if let Some(reader) = self.service.handle.reader_for_status()
            && reader.auth().user(user).is_ok()
        {
            source.owner = Owner::user(
                user,
                reader
                    .keyspaces()
                    .of_client(user)
                    .map(|keyspace| keyspace.id),
            );
        }
        self.service.start_meter(&source, Activity::Login, &[], 0)
    }

    /// Counts an attempt to create a watcher.
    pub(in crate::service) fn meter_watch(&self, interval: &Interval) -> Meter<'_> {
        let (key, bytes) = start_and_size(interval);
        self.service
            .start_meter(&self.load_source(), Activity::Watch, key, bytes)
    }

    /// Counts a request that ended before it was fully received.
    pub(crate) fn count_incomplete(&self) {
        let charge = Charge::new(Activity::Incomplete, 1, 0);
        self.service.add_load(&self.load_source(), &[], charge);
    }

    /// Counts the response to the request whose first key is `key`.
    pub(in crate::service) fn count_response(&self, key: &[u8], is_write: bool, weight: Weight) {
        let charge = Charge::response(read_or_write(is_write), weight.keys, weight.bytes);
        self.service.add_load(&self.load_source(), key, charge);
    }

    /// Counts delivered events, which still have their stored keys.
    pub(in crate::service) fn count_events(&self, responses: &[WatchResponse]) {
        let keyspace = self.charged_keyspace();
        let keyspace = keyspace.as_deref();
        let source = self.load_source_in(keyspace);

        let mut last_key_and_prefix: (&[u8], &[u8]) = (&[], &[]);
        let events = responses
            .iter()
            .flat_map(WatchResponse::events)
            .map(|shared| {
                let key = &shared.event.kv.key[..];
                // In a fan-out, many events in a row have the same key.
                if key != last_key_and_prefix.0 {
                    last_key_and_prefix = (key, prefix_of(client_key(keyspace, key)));
                }
                (last_key_and_prefix.1, shared.event.bytes())
            });

        // Each charge locks the tables, so consecutive events with one prefix share a charge.
        let mut events = events.peekable();
        while let Some((prefix, mut bytes)) = events.next() {
            let mut count = 1;
            while let Some((_, more_bytes)) = events.next_if(|(next, _)| *next == prefix) {
                count += 1;
                bytes += more_bytes;
            }
            let charge = Charge::new(Activity::Event, count, bytes as u64);
            self.service.add_load(&source, prefix, charge);
        }
    }

    /// Counts history that is sent in pieces or skipped, under the stored range of its watcher.
    pub(in crate::service) fn count_history(
        &self,
        watched: &Interval,
        events: usize,
        bytes: usize,
    ) {
        let keyspace = self.charged_keyspace();
        let source = self.load_source_in(keyspace.as_deref());
        let key = client_key(keyspace.as_deref(), watched.start());
        let charge = Charge::new(Activity::Event, events as u64, bytes as u64);
        self.service.add_load(&source, key, charge);
    }

    /// Finds the caller's keyspace without authorizing it, because rejected requests count too.
    fn charged_keyspace(&self) -> Option<Arc<Keyspace>> {
        let credentials = self.credentials.as_ref()?;
        self.service
            .handle
            .reader_for_status()?
            .keyspace_of(Some(credentials))
    }

    fn load_source(&self) -> Source {
        self.load_source_in(self.charged_keyspace().as_deref())
    }

    pub(super) fn load_source_in(&self, keyspace: Option<&Keyspace>) -> Source {
        let owner = match (&self.credentials, &self.caller.identity) {
            (Some(credentials), _) => {
                Owner::user(&credentials.user, keyspace.map(|keyspace| keyspace.id))
            }
            (None, Identity::Certificate(name) | Identity::User(name)) => Owner::labeled(name),
            (None, Identity::Node) => Owner::labeled("(node)"),
            (None, Identity::Anonymous) => Owner::labeled(""),
        };
        let address = Host::of(&self.caller);
        Source { owner, address }
    }
}

fn read_or_write(is_write: bool) -> Activity {
    if is_write {
        Activity::Write
    } else {
        Activity::Read
    }
}

/// Returns a stored key as the clients of `keyspace` see it, or nothing if they cannot.
fn client_key<'a>(keyspace: Option<&Keyspace>, stored: &'a [u8]) -> &'a [u8] {
    keyspace.map_or(stored, |keyspace| {
        keyspace.strip(stored).unwrap_or_default()
    })
}

fn start_and_size(interval: &Interval) -> (&[u8], usize) {
    match interval {
        Interval::Key(start) | Interval::From(start) => (&start[..], start.len()),
        Interval::Between { start, end } => (&start[..], start.len() + end.len()),
    }
}

/// Returns a transaction's first key, and the size of the keys and values in all its parts.
fn first_key_and_size(txn: &Txn) -> (&[u8], usize) {
    let compares = txn.compare.iter().map(|compare| {
        let (key, bytes) = start_and_size(&compare.interval);
        match &compare.target {
            CompareTarget::Value(value) => (key, bytes + value.len()),
            _ => (key, bytes),
        }
    });
    let ops = txn.success.iter().chain(&txn.failure).map(|op| match op {
        TxnOp::Range(range) => start_and_size(&range.interval),
        TxnOp::DeleteRange(delete) => start_and_size(&delete.interval),
        TxnOp::Put(put) => (&put.key[..], put.key.len() + put.value.len()),
        TxnOp::Txn(nested) => first_key_and_size(nested),
        TxnOp::Empty => (&[][..], 0),
    });

    let all = compares.chain(ops);
    all.reduce(|(key, sum), (_, bytes)| (key, sum + bytes))
        .unwrap_or_default()
}
