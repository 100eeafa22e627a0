//! Tests that the store confines a keyspace's clients without the help of the service.

mod credentials;
mod lineages;
mod moves;
mod replay;

use crate::large_delete::open;
use bytes::Bytes;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::auth::{AuthError, AuthOp, Credentials};
use quorate_kv::keyspace::{KeyspaceError, KeyspaceOp, Serving, Settings};
use quorate_kv::{
    Caller, Command, Compact, DeleteRange, Error, Interval, LeaseId, LeaseOp, Op, Put,
    RangeRequest, Reader, RequestId, Response, Revision, Store, Txn, TxnOp,
};
use quorate_raft::{EntryId, LogIndex, Term};
use std::sync::Arc;
use tempfile::TempDir;

const DENIED: Result<Response, Error> = Err(Error::Auth(AuthError::Denied));

struct Cluster {
    store: Store,
    dir: TempDir,
}

impl Cluster {
    /// Creates a cluster with the keyspaces `a` and `a0`, each with a client of the same name.
    fn new() -> Self {
        let mut cluster = Self::at(FeatureLevel::KEYSPACES);
        for name in ["a", "a0"] {
            cluster
                .save(name, &[name], Serving::Active)
                .expect("it is new");
        }
        cluster
    }

    fn at(level: FeatureLevel) -> Self {
        let dir = TempDir::new().expect("a directory");
        let mut cluster = Self {
            store: open(dir.path()),
            dir,
        };
        let user = "root".to_owned();
        let role = "root".to_owned();
        for op in [
            Op::RaiseFeatureLevel(level),
            Op::Auth(AuthOp::AddUser {
                user: user.clone(),
                hash: None,
            }),
            Op::Auth(AuthOp::GrantRole { user, role }),
            Op::Auth(AuthOp::Enable),
        ] {
            cluster.apply("root", op).expect("the cluster is new");
        }
        cluster
    }

    fn apply(&mut self, user: &str, op: Op) -> Result<Response, Error> {
        let index = self.store.applied().index.0 + 1;
        let command = Command {
            caller: Caller::UNKNOWN,
            credentials: Some(Credentials {
                user: user.into(),
                revision: None,
            }),
            ..Command::new(
                RequestId {
                    member: 1,
                    counter: index,
                },
                op,
            )
        };
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(index),
        };
        let (_, applied) = self
            .store
            .apply(entry, &command.encode())
            .expect("it applies");
        self.store.end_batch();
        applied.result
    }

    fn generation(&self, name: &str) -> u64 {
        self.store
            .reader()
            .keyspaces()
            .get(name)
            .map_or(0, |it| it.generation)
    }

    fn save(&mut self, name: &str, clients: &[&str], serving: Serving) -> Result<Response, Error> {
        let op = set(name, self.generation(name), clients, serving);
        self.apply("root", op)
    }

    fn remove(&mut self, name: &str, deletes_keys: bool) -> Result<Response, Error> {
        let generation = self.generation(name);
        let name = name.into();
        self.apply(
            "root",
            Op::Keyspace(KeyspaceOp::Remove {
                name,
                generation,
                deletes_keys,
            }),
        )
    }

    fn grant(&mut self, user: &str, id: i64) {
        let op = Op::Lease(LeaseOp::Grant {
            id: LeaseId(id),
            ttl: 60,
        });
        self.apply(user, op).expect("the ID is free");
    }

    fn reader(&self, name: &str) -> Reader {
        let reader = self.store.reader();
        reader.confined_to(Arc::clone(reader.keyspaces().get(name).expect("it exists")))
    }

    fn restarted(self) -> Self {
        self.store.log().flush_all().expect("the disk works");
        drop(self.store);
        Self {
            store: open(self.dir.path()),
            dir: self.dir,
        }
    }
}

fn set(name: &str, generation: u64, clients: &[&str], serving: Serving) -> Op {
    let settings = Settings {
        clients: clients.iter().map(|it| Arc::from(*it)).collect(),
        serving,
        ..Settings::default()
    };
    Op::Keyspace(KeyspaceOp::Set {
        name: name.into(),
        generation,
        settings,
        routes: None,
    })
}

fn put(key: &'static str, lease: i64) -> Op {
    Op::Put(Put {
        lease: LeaseId(lease),
        ..Put::new(key, "value")
    })
}

fn compact(name: &str, revision: i64) -> Op {
    Op::Keyspace(KeyspaceOp::Compact {
        name: name.into(),
        revision: Revision(revision),
    })
}

fn keys_at(reader: &Reader, revision: i64) -> Result<i64, Error> {
    let all = RangeRequest::new(Interval::prefix("keyspaces/a/".into()));
    Ok(reader
        .range(&RangeRequest {
            revision: Revision(revision),
            ..all
        })?
        .count)
}

#[test]
fn a_command_outside_the_keyspace_is_denied_even_with_the_root_role() {
    let mut cluster = Cluster::new();
    let user = "a".to_owned();
    let role = "root".to_owned();
    for op in [
        AuthOp::AddUser {
            user: user.clone(),
            hash: None,
        },
        AuthOp::GrantRole { user, role },
    ] {
        cluster.apply("root", Op::Auth(op)).unwrap();
    }
    let start = Bytes::from("keyspaces/a/k");
    let end = Bytes::from("keyspaces/a0/");
    let delete = |interval| DeleteRange {
        interval,
        prev_kv: false,
    };
    let hidden = |op| Txn {
        failure: vec![op],
        ..Txn::default()
    };
    let range = TxnOp::Range(RangeRequest::new(Interval::Key("k".into())));
    for op in [
        put("k", 0),
        put("keyspaces/a/", 0),
        put("keyspaces/a0/k", 0),
        Op::DeleteRange(delete(Interval::From(start.clone()))),
        Op::DeleteRange(delete(Interval::Between { start, end })),
        Op::Txn(hidden(TxnOp::Txn(hidden(range)))),
        Op::Compact(Compact {
            revision: Revision(1),
            physical: false,
        }),
        compact("a0", 1),
        set("b", 0, &[], Serving::Active),
        Op::Auth(AuthOp::Disable),
    ] {
        assert_eq!(cluster.apply("a", op.clone()), DENIED, "{op:?}");
    }
    assert!(cluster.apply("a", put("keyspaces/a/k", 0)).is_ok());
    cluster.save("a", &["a"], Serving::Suspended).unwrap();
    let suspended = cluster.apply("a", put("keyspaces/a/k", 0));
    assert_eq!(suspended, Err(KeyspaceError::Suspended.into()));
}

#[test]
fn a_lease_belongs_to_its_keyspace_after_a_restart() {
    let mut cluster = Cluster::new();
    for (user, id) in [("a", 1), ("a0", 2), ("root", 3)] {
        cluster.grant(user, id);
    }
    let user = "ada".to_owned();
    cluster
        .apply("root", Op::Auth(AuthOp::AddUser { user, hash: None }))
        .unwrap();
    cluster
        .apply("a", Op::Lease(LeaseOp::Renew(LeaseId(1))))
        .unwrap();
    let mut cluster = cluster.restarted();
    for id in [2, 3] {
        let ops = [LeaseOp::Revoke(LeaseId(id)), LeaseOp::Renew(LeaseId(id))].map(Op::Lease);
        for op in ops.into_iter().chain([put("keyspaces/a/k", id)]) {
            assert_eq!(cluster.apply("a", op), Err(Error::LeaseNotFound));
        }
    }
    assert_eq!(
        cluster.apply("ada", Op::Lease(LeaseOp::Revoke(LeaseId(1)))),
        DENIED
    );
    assert_eq!(
        cluster.apply("root", put("k", 1)),
        Err(Error::LeaseNotFound)
    );
    assert!(cluster.apply("root", put("keyspaces/a/k", 1)).is_ok());
    let reader = cluster.reader("a");
    assert_eq!(
        Vec::from_iter(reader.leases().iter().map(|it| it.0)),
        [LeaseId(1)]
    );
    assert_eq!(reader.lease(LeaseId(2)), None);
    let usage = reader.usage(reader.keyspace().unwrap());
    assert_eq!((usage.keys, usage.leases), (1, 1));
}

#[test]
fn a_compaction_hides_the_history_only_from_its_keyspace() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        cluster.apply("a", put("keyspaces/a/k", 0)).unwrap();
    }
    assert_eq!(cluster.apply("a", compact("a", 3)), Ok(Response::Compact));
    let mut cluster = cluster.restarted();
    let compacted = Error::Compacted {
        compacted: Revision(3),
    };
    assert_eq!(cluster.apply("a", compact("a", 3)), Err(compacted.clone()));
    let reader = cluster.reader("a");
    assert_eq!(
        (keys_at(&reader, 2), keys_at(&reader, 3)),
        (Err(compacted.clone()), Ok(1))
    );
    assert_eq!(reader.cursor(Revision(2)).err(), Some(compacted));
    assert_eq!(reader.history(b"keyspaces/a/k", 10).unwrap().len(), 2);
    assert_eq!(keys_at(&cluster.store.reader(), 2), Ok(1));
    assert!(cluster.reader("a0").cursor(Revision(2)).is_ok());
}

#[test]
fn recreated_keyspace_sees_no_data_of_its_predecessor() {
    let mut cluster = Cluster::new();
    cluster.grant("a", 1);
    cluster.apply("a", put("keyspaces/a/k", 1)).unwrap();
    let old = cluster.reader("a");
    let generation = cluster.generation("a");
    assert_eq!(
        cluster.remove("a", false),
        Err(KeyspaceError::NotEmpty("a".into()).into())
    );
    cluster.remove("a", true).unwrap();
    assert_eq!(cluster.store.reader().leases(), []);
    assert_eq!(cluster.apply("a", put("keyspaces/a/k", 0)), DENIED);
    cluster.save("a", &["b"], Serving::Active).unwrap();
    assert_eq!(keys_at(&old, 0), Err(AuthError::Denied.into()));

    let mut cluster = cluster.restarted();
    let new = cluster.reader("a");
    assert!(keys_at(&new, 2).is_err() && new.cursor(Revision(3)).is_err());
    assert_eq!(new.history(b"keyspaces/a/k", 10), Ok(Vec::new()));
    let late = cluster.apply("root", set("a", generation, &["a"], Serving::Active));
    assert_eq!(late, Err(KeyspaceError::Changed("a".into()).into()));
}

#[test]
fn creating_a_keyspace_fails_unless_its_preconditions_hold() {
    let mut old = Cluster::at(FeatureLevel::BOUNDED_AUTH);
    let level = KeyspaceError::Level {
        required: FeatureLevel::KEYSPACES,
        current: FeatureLevel::BOUNDED_AUTH,
    };
    assert_eq!(old.save("a", &[], Serving::Active), Err(level.into()));

    let mut cluster = Cluster::new();
    cluster.apply("root", put("keyspaces/b/k", 0)).unwrap();
    let client = "a".into();
    let keyspace = "a".into();
    for (op, error) in [
        (
            set("a", 0, &[], Serving::Active),
            KeyspaceError::Exists("a".into()),
        ),
        (
            set("b", 0, &[], Serving::Active),
            KeyspaceError::PrefixInUse("b".into()),
        ),
        (
            set("c", 9, &[], Serving::Active),
            KeyspaceError::NotFound("c".into()),
        ),
        (
            set("c", 0, &["a"], Serving::Active),
            KeyspaceError::ClientTaken { client, keyspace },
        ),
        (Op::Auth(AuthOp::Disable), KeyspaceError::AuthRequired),
    ] {
        assert_eq!(cluster.apply("root", op), Err(error.into()));
    }
    for name in ["a", "a0"] {
        cluster.remove(name, false).unwrap();
    }
    cluster.apply("root", Op::Auth(AuthOp::Disable)).unwrap();
    assert_eq!(
        cluster.save("a", &[], Serving::Active),
        Err(KeyspaceError::AuthDisabled.into())
    );
}
