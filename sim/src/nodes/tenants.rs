//! Two tenants in neighboring keyspaces, and an administrator that suspends and replaces them.
//!
//! A tenant's requests join the history under their stored keys, so they are checked like all
//! others. This module adds the property `confined`: a tenant sees and changes nothing that belongs
//! to the other tenant, to root, or to an earlier keyspace with its name.

use super::clients::{answer, failure, put};
use super::guarantees::Watched;
use super::history::{Answer, Call, Keys, Request};
use super::machine::Machine;
use super::permissions::caller;
use super::watchers;
use super::world::World;
use crate::mixture::one_of;
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_kv::keyspace::{KeyspaceOp, Limits, Serving, Settings};
use quorate_kv::{Compact, LeaseId, Put, Revision};
use quorate_node::client::{Client, Terms};
use quorate_raft::mark;
use std::sync::Arc;

/// The names of the two keyspaces. Their key ranges are adjacent, to test the boundary.
const NAMES: [&str; 2] = ["t", "t0"];
/// The tenants' keys. Clients outside any keyspace use the same names, to test isolation.
const KEYS: [&str; 3] = ["k0", "k1", "k2"];

/// Returns the key under which a tenant's key is stored.
pub fn stored(name: &str, key: &str) -> String {
    format!("keyspaces/{name}/{key}")
}

pub fn start(world: &Arc<World>) {
    for name in NAMES {
        let shared = Arc::clone(world);
        world.spawn(move |_, tape| {
            Tenant {
                world: &shared,
                name,
            }
            .run(tape)
        });
    }
}

/// One actor is both the administrator and the client of a keyspace, so it knows which changes
/// have been acknowledged.
struct Tenant<'a> {
    world: &'a Arc<World>,
    name: &'static str,
}

impl Tenant<'_> {
    fn run(&self, tape: &mut Tape) {
        let mut created = None;
        let mut count = 0;
        while self.world.pause(tape, 300) {
            let Some(since) = created else {
                created = self.save(Serving::Active, tape);
                continue;
            };
            count += 1;
            let machine = self.world.any_machine(tape);
            match tape.below(40) {
                0 => {
                    self.remove(tape);
                    created = None;
                }
                1 => {
                    self.suspend(count, tape);
                    created = None;
                }
                2..4 => self.compact(machine, tape),
                4..6 => self.watch(machine, tape),
                6..10 => _ = self.use_leases(machine, tape),
                _ => _ = self.request(machine, self.draw(count, tape), since),
            }
        }
    }

    fn ask<T: Send + 'static, F: Future<Output = T>>(
        &self,
        machine: &Machine,
        call: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Option<T> {
        let caller = caller(self.name);
        machine.serve(|service| call(service.client(caller)))
    }

    /// Reads the keyspace's generation and changes it conditionally. Returns its creation revision.
    fn change(
        &self,
        tape: &mut Tape,
        op: impl FnOnce(Arc<str>, u64) -> KeyspaceOp + Send + 'static,
    ) -> Option<i64> {
        let name = self.name;
        self.world.any_machine(tape).ask(move |client| async move {
            let call = client.call(Terms::default());
            let found = call.keyspaces(Some(name)).await.ok()?.keyspaces;
            let op = op(
                name.into(),
                found.first().map_or(0, |listed| listed.keyspace.generation),
            );
            Some(call.change_keyspace(op).await.ok()?.created.0)
        })?
    }

    /// Creates the keyspace, or changes its settings.
    fn save(&self, serving: Serving, tape: &mut Tape) -> Option<i64> {
        let settings = Settings {
            clients: [self.name.into()].into(),
            limits: Limits {
                quota_bytes: one_of(tape, &[0, 0, 600]),
                requests_per_second: one_of(tape, &[0, 0, 2]),
                write_bytes_per_second: one_of(tape, &[0, 0, 300]),
            },
            serving,
        };
        self.change(tape, |name, generation| KeyspaceOp::Set {
            name,
            generation,
            settings,
            routes: None,
        })
    }

    fn remove(&self, tape: &mut Tape) -> Option<()> {
        self.allow_deletes();
        self.change(tape, |name, generation| KeyspaceOp::Remove {
            name,
            generation,
            deletes_keys: true,
        })?;
        mark!("keyspace: removed");
        self.check_rejected(Request::read_all(0, false), tape);
        Some(())
    }

    fn suspend(&self, count: u64, tape: &mut Tape) -> Option<()> {
        self.save(Serving::Suspended, tape)?;
        mark!("keyspace: suspended");
        self.check_rejected(self.draw(count, tape), tape);
        Some(())
    }

    fn check_rejected(&self, request: Request, tape: &mut Tape) {
        let machine = self.world.any_machine(tape);
        let is_served = self.request(machine, request.clone(), 0).is_success();
        self.world
            .observer
            .ensure(!is_served, "revoked-is-denied", || {
                let name = self.name;
                format!(
                    "{} serves {request:?} after keyspace {name} was closed",
                    machine.name
                )
            });
    }

    /// Generates a random request. Reads are linearizable, because a member that has not yet
    /// applied `auth enable` serves serializable reads to every client.
    fn draw(&self, count: u64, tape: &mut Tape) -> Request {
        let key = one_of(tape, &KEYS).to_owned();
        let value = format!("{}-{count}+0", self.name);
        let newest = self.world.revisions.lock().len() as u64;
        let at = (tape.below(newest + 1) * u64::from(tape.chance(300))).cast_signed();
        match tape.below(8) {
            0..3 => Request::Put {
                keys: vec![key],
                value,
                reading: 0,
            },
            3 => Request::Put {
                keys: KEYS.map(str::to_owned).into(),
                value,
                reading: at,
            },
            4 => Request::Delete {
                key: tape.chance(500).then_some(key),
            },
            _ => Request::read_all(at, false),
        }
    }

    /// Sends a tenant's request and records it. `since` is the keyspace's creation revision.
    fn request(&self, machine: &Machine, request: Request, since: i64) -> Answer {
        let began_ns = self.world.threads.now_ns();
        let sent = request.clone();
        let answer = match self.ask(machine, |client| async move { answer(&client, sent).await }) {
            Some(answer) => answer.unwrap_or_else(|error| failure(&error)),
            None => Answer::Unknown("no response".to_owned()),
        };
        let stored = |key: &String| stored(self.name, key);
        match (request, &answer) {
            (
                Request::Put {
                    keys,
                    value,
                    reading,
                },
                _,
            ) => {
                let keys = keys.iter().map(stored).collect();
                self.record(
                    began_ns,
                    Request::Put {
                        keys,
                        value,
                        reading,
                    },
                    answer.clone(),
                );
            }
            (Request::Delete { key: Some(key) }, _) => {
                let key = Some(stored(&key));
                self.record(began_ns, Request::Delete { key }, answer.clone());
            }
            (Request::Delete { key: None }, _) => self.allow_deletes(),
            (Request::Read { at, .. }, Answer::Read { revision, state }) => {
                self.check_confined(state, since);
                // Skip reads at revisions from before the keyspace's creation, which are empty.
                if at == 0 || at > since {
                    self.record_read(began_ns, at, *revision, state);
                }
            }
            (Request::Read { .. } | Request::Swap { .. }, _) => {}
        }
        answer
    }

    fn check_confined(&self, state: &Keys, since: i64) {
        let own = format!("{}-", self.name);
        let foreign = state.iter().find(|(key, entry)| {
            !KEYS.contains(&key.as_str())
                || !entry.value.starts_with(&own)
                || entry.created <= since
        });
        mark!("keyspace: a tenant reads its keys", !state.is_empty());
        self.world
            .observer
            .ensure(foreign.is_none(), "confined", || {
                format!(
                    "keyspace {}, created at {since}, reads {foreign:?}",
                    self.name
                )
            });
    }

    fn record_read(&self, began_ns: u64, at: i64, revision: i64, state: &Keys) {
        for key in KEYS {
            let stored = stored(self.name, key);
            let state = Keys::from_iter(state.get(key).map(|it| (stored.clone(), it.clone())));
            let request = Request::Read {
                key: Some(stored),
                at,
                serializable: false,
            };
            self.record(began_ns, request, Answer::Read { revision, state });
        }
    }

    /// Records for the checker that each key of this tenant may be deleted once more.
    fn allow_deletes(&self) {
        for key in KEYS {
            let request = Request::Delete {
                key: Some(stored(self.name, key)),
            };
            let answer = Answer::Unknown("all keys of the keyspace are deleted".to_owned());
            self.record(self.world.threads.now_ns(), request, answer);
        }
    }

    fn record(&self, began_ns: u64, request: Request, answer: Answer) {
        let ended_ns = self.world.threads.now_ns();
        self.world.calls.lock().push(Call {
            began_ns,
            ended_ns,
            request,
            answer,
        });
    }

    /// Compacts the keyspace, possibly at a revision that the checker has not copied yet. The root
    /// user must still be able to read that revision.
    fn compact(&self, machine: &Machine, tape: &mut Tape) {
        let newest = self.world.revisions.lock().len() as u64;
        let revision = tape.between(1, newest + 10).cast_signed();
        self.world.compactions.lock().insert(revision);
        let compact = Compact {
            revision: Revision(revision),
            physical: tape.chance(500),
        };
        self.ask(machine, move |client| async move {
            client.call(Terms::default()).compact(compact).await.is_ok()
        });
    }

    /// Watches a key in the background, while this tenant writes it.
    fn watch(&self, machine: &Arc<Machine>, tape: &mut Tape) {
        let watched = Watched {
            key: Some(stored(self.name, one_of(tape, &KEYS))),
            prev_kv: tape.chance(500),
            ..Watched::default()
        };
        let ms = tape.below(5000);
        let seed = tape.next_u64();
        let machine = Arc::clone(machine);
        let name = Some(self.name);
        self.world.spawn(move |world, _| {
            watchers::session(world, &machine, name, vec![watched], ms, seed);
        });
    }

    /// Grants a lease, and tries to use a lease that belongs to the root user or the other tenant.
    fn use_leases(&self, machine: &Machine, tape: &mut Tape) -> Option<()> {
        // Read the keyspaces after the leases, so that they include the owner of every lease.
        let reader = machine.reader()?;
        let mut leases = reader.leases();
        let table = reader.keyspaces();
        let own = table.get(self.name)?.id;
        leases.retain(|(_, lease)| lease.owner != own);
        let foreign = tape.pick(&leases).map(|it| it.0);
        let attempt = tape.below(5);
        let (id, is_served) = self.ask(machine, move |client| async move {
            let call = client.call(Terms::default());
            call.grant(LeaseId(0), 5).await.ok()?;
            let id = foreign?;
            let leased = Put {
                lease: id,
                ..put(KEYS[0].to_owned(), "leased+0")
            };
            let is_served = match attempt {
                0 => call.revoke(id).await.is_ok(),
                1 => call.put(leased).await.is_ok(),
                2 => call
                    .keep_alive(id)
                    .await
                    .is_ok_and(|response| response.1.is_some()),
                3 => call
                    .time_to_live(id, true)
                    .await
                    .is_ok_and(|response| response.1.is_some()),
                _ => call
                    .leases()
                    .await
                    .is_ok_and(|response| response.1.contains(&id)),
            };
            Some((id, is_served))
        })??;
        mark!("keyspace: a tenant tries another's lease");
        self.world.observer.ensure(!is_served, "confined", || {
            format!(
                "keyspace {} can use lease {id} in attempt {attempt}",
                self.name
            )
        });
        Some(())
    }
}
