//! Tenants that each use one key, in both clusters, and check these properties:
//!
//! - `move-keeps`: a read returns the last acknowledged write or one whose outcome is unknown, with
//!   its revisions and its version, and no lease ends before the time that was promised.
//! - `one-home`: the cluster that a key has left does not serve it. A writer picks either cluster,
//!   so a second home would break the first property.
//!   Below feature level 4, a move gives the key a new mod revision instead.
//! - `revisions-rise`: after a move, the revision is above every revision seen before.

use super::{MOVED, Pair, ROUTED, any_serving};
use crate::nodes::permissions::caller;
use crate::nodes::world::World;
use crate::violation::{Violation, ensure};
use bytes::Bytes;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::Tape;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{DeleteRange, Interval, KeyValue, LeaseId, Put, RangeRequest, RangeResult};
use quorate_node::client::{Client, Terms};
use quorate_node::sim::{Status, errors};
use quorate_raft::mark;
use std::collections::BTreeSet;
use std::sync::Arc;

pub const WRITERS: u64 = 3;
const TTL: i64 = 3;

pub struct Writer {
    keyspace: &'static str,
    key: Bytes,
    /// The last value that was acknowledged or read. `None` is a deleted key.
    value: Option<Bytes>,
    /// The writes that may still take effect.
    unknown: BTreeSet<Option<Bytes>>,
    /// The key as it was last read, if no write was sent since.
    last_read: Option<KeyValue>,
    /// The cluster of the last successful request, and the highest revision seen there.
    home: Option<(usize, i64)>,
    /// The highest revision that was seen in the cluster that previously held the key.
    floor: i64,
    /// The writer's lease, and the time before which it must not expire.
    lease: Option<(LeaseId, u64)>,
    count: u64,
    /// Whether both clusters had feature level 4, and no moving keyspace, before the first request.
    moves_exactly: bool,
}

pub fn start(worlds: &Pair) -> Vec<Arc<Mutex<Option<Writer>>>> {
    let names = MOVED.into_iter().chain([ROUTED]);
    let all = names.flat_map(|name| (0..WRITERS).map(move |key| (name, key)));
    let start = |(keyspace, key)| {
        let shared = worlds.clone();
        let ended = Arc::new(Mutex::new(None));
        let result = Arc::clone(&ended);
        worlds[0].spawn(move |world, tape| {
            let mut writer = Writer::new(keyspace, key);
            while world.pause(tape, 400) {
                world.summary.lock().calls += 1;
                writer.act(&shared, tape);
            }
            *result.lock() = Some(writer);
        });
        ended
    };
    all.map(start).collect()
}

impl Writer {
    fn new(keyspace: &'static str, key: u64) -> Self {
        Self {
            keyspace,
            key: format!("k{key}").into(),
            value: None,
            unknown: BTreeSet::new(),
            last_read: None,
            home: None,
            floor: 0,
            lease: None,
            count: 0,
            moves_exactly: false,
        }
    }

    fn act(&mut self, worlds: &Pair, tape: &mut Tape) {
        let cluster = match self.home {
            Some((home, _)) if tape.chance(600) => home,
            _ => tape.below(2) as usize,
        };
        self.count += 1;
        let is_ready = |world: &Arc<World>| {
            let readers = Vec::from_iter(world.machines.iter().filter_map(|it| it.reader()));
            let levels = readers.iter().map(|it| it.members().feature_level);
            levels.max() >= Some(FeatureLevel::LINEAGES)
                && readers.iter().all(|it| it.keyspaces().moving().len() == 0)
                && readers.len() == world.machines.len()
        };
        self.moves_exactly =
            self.moves_exactly || self.home.is_none() && worlds.iter().all(is_ready);
        // Delete more often in the partitioned keyspace: only an empty prefix can be rerouted.
        let deletes = tape.chance(if self.keyspace == ROUTED { 700 } else { 200 });
        match tape.below(10) {
            0..4 => self.write(
                worlds,
                cluster,
                (!deletes).then(|| self.count.to_string().into()),
                tape,
            ),
            4..6 if self.keyspace != ROUTED => _ = self.hold_lease(worlds, cluster, tape),
            _ => _ = self.read(worlds, cluster, tape),
        }
    }

    fn ask<T: Send + 'static, F: Future<Output = Result<T, Status>>>(
        &self,
        worlds: &Pair,
        cluster: usize,
        tape: &mut Tape,
        call: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Result<T, Status> {
        let machine = any_serving(&worlds[cluster], tape).ok_or(errors::KEYSPACE_MOVING)?;
        let caller = caller(self.keyspace);
        // Until auth is enabled, a tenant's requests would not be confined to its keyspace.
        if !machine.reader().is_some_and(|it| it.auth().status.enabled) {
            return Err(errors::KEYSPACE_MOVING);
        }
        let answer = machine.serve(|service| call(service.client(caller)));
        answer.unwrap_or(Err(errors::DEADLINE_EXCEEDED))
    }

    fn saw(&mut self, cluster: usize, revision: i64) {
        let (home, highest) = self.home.unwrap_or((cluster, 0));
        if home != cluster && self.keyspace != ROUTED {
            self.floor = highest;
        }
        self.home = Some((cluster, revision.max(highest)));
    }

    fn write(&mut self, worlds: &Pair, cluster: usize, value: Option<Bytes>, tape: &mut Tape) {
        let key = self.key.clone();
        let sent = value.clone();
        let answer = self.ask(worlds, cluster, tape, |client| async move {
            let call = client.call(Terms::default());
            let interval = Interval::Key(key.clone());
            let prev_kv = false;
            Ok(match sent {
                Some(value) => call.put(Put::new(key, value)).await?.0,
                None => {
                    call.delete_range(DeleteRange { interval, prev_kv })
                        .await?
                        .0
                }
            })
        });
        match answer {
            Ok(revision) => {
                self.saw(cluster, revision.0);
                self.value = value;
                self.last_read = None;
            }
            Err(error) if had_no_effect(&error) => {}
            Err(_) => _ = self.unknown.insert(value),
        }
    }

    fn read(&mut self, worlds: &Pair, cluster: usize, tape: &mut Tape) -> Option<()> {
        let request = RangeRequest::new(Interval::Key(self.key.clone()));
        let read = |client: Client| async move {
            client
                .call(Terms::default())
                .range(request, |result, _| result)
                .await
        };
        let RangeResult {
            mut kvs, revision, ..
        } = self.ask(worlds, cluster, tape, read).ok()?;
        let has_moved = self.home.is_some_and(|it| it.0 != cluster);
        self.saw(cluster, revision.0);
        let found = kvs.pop();
        let observer = &worlds[0].observer;
        let value = found.as_ref().map(|it| it.value.clone());
        mark!(
            "keyspace: a key is read after its move",
            has_moved && found.is_some()
        );
        let what = || {
            let name = self.keyspace;
            let before = (&self.value, &self.last_read);
            format!(
                "{name} reads {found:?} in cluster {cluster}, after {before:?} and revision {}",
                self.floor
            )
        };
        let is_known = value == self.value || self.unknown.contains(&value);
        observer.ensure(
            is_known,
            if has_moved { "one-home" } else { "move-keeps" },
            what,
        );
        let is_expected = |world: &Arc<World>| world.inexact_moves.lock().contains(self.keyspace);
        let may_rewrite = !self.moves_exactly || worlds.iter().any(is_expected);
        let is_kept = |(now, before): (&KeyValue, &KeyValue)| {
            let is_rewritten = may_rewrite && now.mod_revision.0 > self.floor;
            (now.create_revision, now.version) == (before.create_revision, before.version)
                && (now.mod_revision == before.mod_revision || is_rewritten)
        };
        let same = found
            .as_ref()
            .zip(self.last_read.as_ref())
            .filter(|(a, b)| a.value == b.value);
        observer.ensure(same.is_none_or(is_kept), "move-keeps", what);
        observer.ensure(revision.0 > self.floor, "revisions-rise", what);
        self.value = value;
        self.last_read = found;
        Some(())
    }

    fn hold_lease(&mut self, worlds: &Pair, cluster: usize, tape: &mut Tape) -> Option<()> {
        let asked_ms = worlds[0].now_ms();
        let held = self.lease.map(|it| it.0);
        let key = Bytes::from([b"lease-", &self.key[..]].concat());
        let renewed = self.ask(worlds, cluster, tape, move |client| async move {
            let call = client.call(Terms::default());
            let Some(id) = held else {
                let lease = call.grant(LeaseId(0), TTL).await?.1;
                call.put(Put {
                    lease,
                    ..Put::new(key, "held")
                })
                .await?;
                return Ok(Some(lease));
            };
            Ok(call.keep_alive(id).await?.1.map(|_| id))
        });
        let renewed = renewed.ok()?;
        let now_ms = worlds[0].now_ms();
        let is_kept = renewed.is_some() || self.lease.is_none_or(|it| now_ms >= it.1);
        if !is_kept && self.is_unrelated_user(&worlds[cluster]) {
            return None;
        }
        worlds[0].observer.ensure(is_kept, "move-keeps", || {
            format!(
                "lease {:?} of {} has ended at {now_ms} ms",
                self.lease, self.keyspace
            )
        });
        worlds[0].summary.lock().lease_promises += u64::from(renewed.is_some());
        self.lease = renewed.map(|id| (id, asked_ms + 1000 * TTL.cast_unsigned()));
        Some(())
    }

    /// Returns whether the writer's name is an ordinary user in a cluster. A user that is added
    /// after the keyspace has left ends the tombstone, and knows none of the keyspace's leases.
    fn is_unrelated_user(&self, world: &World) -> bool {
        let mut readers = world.machines.iter().filter_map(|it| it.reader());
        readers.any(|reader| {
            reader.auth().user(self.keyspace).is_ok() && !reader.keyspaces().confines(self.keyspace)
        })
    }

    /// Checks that exactly one cluster serves the key, if any ever did.
    pub fn finish(&mut self, worlds: &Pair) -> Result<(), Violation> {
        let mut tape = Tape::new(worlds[0].random());
        let was_served = self.home.is_some();
        let homes = (0..2)
            .filter(|cluster| self.read(worlds, *cluster, &mut tape).is_some())
            .count();
        ensure(homes == 1 || homes == 0 && !was_served, "one-home", || {
            format!("{homes} clusters serve {:?} of {}", self.key, self.keyspace)
        })
    }
}

fn had_no_effect(error: &Status) -> bool {
    [
        errors::KEYSPACE_MOVING,
        errors::KEYSPACE_REROUTING,
        errors::PERMISSION_DENIED,
    ]
    .contains(error)
        || quorate_api::routes::is_transient(&error.message)
        || quorate_api::routes::redirect(&error.message).is_some()
}
