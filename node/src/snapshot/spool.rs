//! Turns the pages of one keyspace into a store of its own, which can be written as a snapshot.
//!
//! Pages arrive in key order, but a revision log is written in revision order. The entries
//! therefore wait in a temporary file, and only their positions are sorted in memory.

use super::error::Error;
use bytes::Bytes;
use prost::Message as _;
use quorate_api::keyspace::v1 as pb;
use quorate_backup::restore::Destination;
use quorate_kv::{Import, Imported, KeyValue, LeaseId, Revision};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

/// The keys and leases that have been read so far.
pub struct Spool {
    file: File,
    bytes: u64,
    /// The mod revision, the offset and the length of each entry.
    entries: Vec<(i64, u64, usize)>,
    /// The TTL of each lease.
    leases: BTreeMap<i64, u64>,
}

impl Spool {
    /// Creates the temporary file, which has no name.
    pub fn new() -> Result<Self, Error> {
        Ok(Self {
            file: tempfile::tempfile()?,
            bytes: 0,
            entries: Vec::new(),
            leases: BTreeMap::new(),
        })
    }

    /// Adds one exported page of keys and leases. The keys must not have the keyspace's prefix.
    pub fn add(&mut self, page: &pb::Page) -> Result<(), Error> {
        let mut encoded = Vec::new();
        for entry in &page.entries {
            let offset = self.bytes + encoded.len() as u64;
            self.entries
                .push((entry.mod_revision, offset, entry.encoded_len()));
            entry.encode(&mut encoded).map_err(io::Error::other)?;
        }
        self.file.write_all_at(&encoded, self.bytes)?;
        self.bytes += encoded.len() as u64;
        self.leases
            .extend(page.leases.iter().map(|lease| (lease.id, lease.ttl)));
        Ok(())
    }

    /// Writes a revision log that is compacted at `revision`.
    pub fn finish(mut self, to: &Destination, revision: u64) -> Result<(), Error> {
        let mut import = Import::begin(Arc::clone(&to.disk), to.dir, to.options)?;
        self.entries.sort_unstable();
        for together in self.entries.chunk_by(|a, b| a.0 == b.0) {
            for (sub, &(_, offset, length)) in (0..).zip(together) {
                let mut encoded = vec![0; length];
                self.file.read_exact_at(&mut encoded, offset)?;
                let entry = pb::Entry::decode(Bytes::from(encoded)).map_err(io::Error::other)?;
                let kv = KeyValue {
                    key: entry.key,
                    value: entry.value,
                    create_revision: Revision(entry.create_revision),
                    mod_revision: Revision(entry.mod_revision),
                    version: entry.version,
                    lease: LeaseId(entry.lease),
                };
                import.add(Imported::Version { kv, sub, made: 0 })?;
            }
        }
        for (id, ttl) in self.leases {
            import.add(Imported::Lease {
                id: LeaseId(id),
                ttl,
            })?;
        }
        import.add(Imported::Compacted(revision))?;
        Ok(import.flush()?)
    }
}
