//! A temporary directory in which a command restores an archive only to read it.

use crate::error::Error;
use crate::restore::Destination;
use bytes::Bytes;
use quorate_api::etcdserverpb::RangeResponse;
use quorate_api::mvccpb::KeyValue;
use quorate_base::env::Rng as _;
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_kv::keyspace::Stage;
use quorate_kv::{Interval, RangeRequest, Reader, Store};
use quorate_member::HISTORY_DIR;
use std::path::Path;
use std::sync::Arc;

/// A private directory in `$TMPDIR`, which is deleted when this is dropped.
pub struct Scratch {
    store: Option<Store>,
    to: Destination,
    dir: tempfile::TempDir,
}

impl Scratch {
    /// Creates the directory.
    pub fn new() -> Result<Self, Error> {
        let mut builder = tempfile::Builder::new();
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let dir = builder.prefix("quorate-").permissions(private).tempdir()?;
        let disk = Arc::new(RealDisk::new(dir.path()));
        Ok(Self {
            store: None,
            to: Destination::new(disk, HISTORY_DIR, SystemRng::open()?.next_u64()),
            dir,
        })
    }

    /// Returns the place to restore to.
    pub fn destination(&self) -> &Destination {
        &self.to
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns a reader of the restored data.
    pub fn reader(&mut self) -> Result<Reader, Error> {
        let store = match &mut self.store {
            Some(store) => store,
            closed => closed.insert(self.to.open()?),
        };
        Ok(store.reader())
    }

    /// Returns the identity of a restored keyspace, unless it was still being moved in or had left.
    pub fn keyspace_identity(&mut self, name: &str) -> Result<Option<u64>, Error> {
        let reader = self.reader()?;
        let table = reader.keyspaces();
        let served = table
            .get(name)
            .filter(|keyspace| matches!(keyspace.stage, Stage::Active | Stage::Frozen { .. }));
        Ok(served.map(|it| it.identity(reader.members().cluster.id)))
    }

    /// Reads up to `limit` keys of the restored data, with the bounds of etcd's `Range`.
    pub fn range(&mut self, key: Bytes, end: Bytes, limit: i64) -> Result<RangeResponse, Error> {
        let request = RangeRequest {
            limit,
            ..RangeRequest::new(Interval::from_wire(key, end))
        };
        let found = self.reader()?.range(&request)?;
        let kvs = found.kvs.into_iter().map(|kv| KeyValue {
            key: kv.key,
            create_revision: kv.create_revision.0,
            mod_revision: kv.mod_revision.0,
            version: kv.version,
            value: kv.value,
            lease: kv.lease.0,
        });
        Ok(RangeResponse {
            header: None,
            kvs: kvs.collect(),
            more: found.more,
            count: found.count,
        })
    }
}
