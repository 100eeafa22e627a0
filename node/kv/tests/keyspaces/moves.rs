//! Tests the steps of a move between two stores.

use super::*;
use quorate_kv::keyspace::{Changes, Entry, Keyspace, MoveStep, Page};

const LEAP: Revision = Revision(1_000_000_000);

impl Cluster {
    pub(super) fn keyspace(&self) -> Arc<Keyspace> {
        Arc::clone(self.store.reader().keyspaces().get("a").expect("it exists"))
    }

    pub(super) fn step(&mut self, step: MoveStep) -> Result<(), Error> {
        let op = KeyspaceOp::Move {
            name: "a".into(),
            generation: self.generation("a"),
            move_id: 7,
            step: Arc::new(step),
        };
        self.apply("root", Op::Keyspace(op)).map(drop)
    }

    fn import(&mut self, page: Page) -> Result<(), Error> {
        let progress = Bytes::new();
        self.step(MoveStep::Import { page, progress })
    }

    fn expire(&mut self, id: i64) {
        let seen = self.store.applied().index;
        let remaining = vec![(LeaseId(id), 0)];
        let checkpoint = Op::Lease(LeaseOp::Checkpoint { seen, remaining });
        self.apply("root", checkpoint).expect("root may");
    }

    fn checksum(&self) -> Result<u32, Error> {
        self.store
            .reader()
            .keyspace_checksum(&self.keyspace(), Revision(0), false)
    }
}

fn target() -> Cluster {
    let mut target = Cluster::at(FeatureLevel::KEYSPACES);
    let revision = LEAP;
    let progress = Bytes::new();
    target
        .step(MoveStep::Prepare { revision, progress })
        .expect("it is new");
    target
}

/// Copies the changes since a revision, one key to a page. Returns the source's revision.
fn copy(source: &Cluster, target: &mut Cluster, since: Revision) -> Result<Revision, Error> {
    let reader = source.store.reader();
    let keyspace = source.keyspace();
    let revision = reader.revision();
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let page;
        (page, _, next) = reader.export_keys(&keyspace, Changes { since, revision }, (&from, 1))?;
        target.import(page)?;
    }
    target.import(reader.export_leases(&keyspace, LeaseId(i64::MIN)).0)?;
    Ok(revision)
}

#[test]
fn keyspace_move_copies_every_change_and_survives_a_restart() {
    let mut source = Cluster::new();
    let mut target = target().restarted();
    assert!(target.store.reader().revision() >= LEAP);
    source.grant("a", 5);
    for (key, lease) in [
        ("keyspaces/a/k", 0),
        ("keyspaces/a/k", 0),
        ("keyspaces/a/k1", 5),
        ("keyspaces/a/r", 0),
    ] {
        source.apply("a", put(key, lease)).unwrap();
    }
    source.apply("a0", put("keyspaces/a0/k", 0)).unwrap();
    let first = copy(&source, &mut target, Revision(0)).unwrap();
    assert_eq!(target.checksum(), source.checksum());

    let interval = Interval::prefix("keyspaces/a/r".into());
    let prev_kv = false;
    let revoke = Op::Lease(LeaseOp::Revoke(LeaseId(5)));
    for op in [
        Op::DeleteRange(DeleteRange { interval, prev_kv }),
        revoke,
        put("keyspaces/a/new", 0),
    ] {
        source.apply("a", op).unwrap();
    }
    assert_ne!(target.checksum(), source.checksum());
    copy(&source, &mut target, first).unwrap();
    target.step(MoveStep::Activate).unwrap();
    let target = target.restarted();
    assert_eq!(target.checksum(), source.checksum());
    let usage = |cluster: &Cluster| cluster.store.reader().usage(&cluster.keyspace());
    assert_eq!(usage(&target), usage(&source));
    assert_eq!(target.store.reader().keys_total(), 2);
    assert!(matches!(
        keys_at(&target.reader("a"), first.0),
        Err(Error::Compacted { .. })
    ));

    let mut cursor = target.store.reader().cursor(Revision(2)).unwrap();
    assert!(cursor.advance(Revision(i64::MAX)));
    assert_eq!(
        cursor.revision(),
        LEAP,
        "a watcher does not walk through the gap"
    );
}

#[test]
fn frozen_keyspace_rejects_writes_and_unfreezing_renews_its_leases() {
    let mut source = Cluster::new();
    source.grant("a", 5);
    source.apply("a", put("keyspaces/a/k", 5)).unwrap();
    source.step(MoveStep::Freeze).unwrap();
    let interval = Interval::prefix(Bytes::new());
    let prev_kv = false;
    let revoke = Op::Lease(LeaseOp::Revoke(LeaseId(5)));
    for op in [
        put("keyspaces/a/k", 0),
        Op::DeleteRange(DeleteRange { interval, prev_kv }),
        revoke,
    ] {
        assert_eq!(
            source.apply("a", op.clone()),
            Err(KeyspaceError::Moving.into())
        );
        assert_eq!(
            source.apply("root", op),
            Err(KeyspaceError::InMove("a".into()).into())
        );
    }
    source.apply("a0", put("keyspaces/a0/k", 0)).unwrap();
    source.expire(5);
    let below = source.store.reader().revision();
    let endpoints = Vec::new();
    assert!(source.step(MoveStep::Seal { below, endpoints }).is_err());
    source.step(MoveStep::Thaw).unwrap();
    assert_eq!(
        source
            .store
            .reader()
            .lease(LeaseId(5))
            .unwrap()
            .remaining_ms,
        None
    );
    source.expire(5);
    assert_eq!(keys_at(&source.reader("a"), 0), Ok(0));
}

#[test]
fn move_rejects_keys_and_leases_outside_the_keyspace() {
    let mut source = Cluster::new();
    let mut target = target();
    source.grant("a", 5);
    target.grant("root", 5);
    let taken = KeyspaceError::LeaseTaken(LeaseId(5));
    assert_eq!(copy(&source, &mut target, Revision(0)), Err(taken.into()));
    source.grant("root", 6);
    source.apply("root", put("keyspaces/a/k", 6)).unwrap();
    let foreign = KeyspaceError::ForeignLease(LeaseId(6));
    assert_eq!(copy(&source, &mut target, Revision(0)), Err(foreign.into()));
    let outside = Page {
        entries: vec![Entry {
            key: "keyspaces/a0/k".into(),
            ..Entry::default()
        }],
        ..Page::default()
    };
    assert_eq!(
        target.import(outside),
        Err(KeyspaceError::InvalidStep.into())
    );
}
