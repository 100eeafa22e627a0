//! Writes the state of a store as an etcd snapshot: a bbolt file, followed by its SHA-256.
//!
//! etcd has no place for times, authors and keyspaces. They go into an additional bucket, which
//! etcd ignores. `docs/internals/on-disk-format.md` describes it.

use super::bolt_writer::{Bucket, Layout, Writer};
use super::error::Error;
use super::etcd::{EXTRAS, Extras, Lease};
use crate::server::grpc::auth::to_wire;
use bytes::Bytes;
use prost::Message as _;
use quorate_api::{authpb, mvccpb};
use quorate_kv::{Export, Exported};
use quorate_storage::revision_log::{Record, Revision, pack_record};
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::io;

const PIECE_BYTES: usize = 1 << 20;
/// Records of the `quorate` bucket are packed into rows of this size, which nearly fills a page.
const EXTRAS_BYTES: usize = 3968;
/// etcd's buckets that stay empty. `etcdutl` writes the new members, and alarms are not restored.
const EMPTY_BUCKETS: [&str; 4] = ["alarm", "cluster", "members", "members_removed"];

/// Receives the next piece of the file, with the number of bytes that follow it before the digest.
/// While the size of the file is measured, it regularly receives an empty piece.
pub type Sink<'a> = &'a mut dyn FnMut(Bytes, u64) -> Result<(), Error>;

/// Writes the snapshot to `sink`. It reads the data twice. The last piece is the digest.
pub fn write_etcd(export: &Export, sink: Sink<'_>) -> Result<(), Error> {
    let mut unreported_bytes = 0;
    let layout = write_pages(export, &mut |page| {
        unreported_bytes += page.len();
        if unreported_bytes >= PIECE_BYTES {
            unreported_bytes = 0;
            sink(Bytes::new(), 0)?;
        }
        Ok(())
    })?;
    let mut digest = Context::new(&SHA256);
    let mut remaining_bytes = layout.bytes();
    let mut send = |piece: &mut Vec<u8>| {
        digest.update(piece);
        remaining_bytes = remaining_bytes.saturating_sub(piece.len() as u64);
        let next = Vec::with_capacity(PIECE_BYTES);
        sink(std::mem::replace(piece, next).into(), remaining_bytes)
    };
    let mut piece = layout.first_pages();
    let written = write_pages(export, &mut |page| {
        if piece.len() + page.len() > PIECE_BYTES {
            send(&mut piece)?;
        }
        piece.extend_from_slice(page);
        Ok(())
    })?;
    if written != layout {
        return Err(io::Error::other("the data changed during the export. Try again").into());
    }
    send(&mut piece)?;
    sink(digest.finish().as_ref().to_vec().into(), 0)
}

fn write_pages(
    export: &Export,
    sink: &mut dyn FnMut(&[u8]) -> Result<(), Error>,
) -> Result<Layout, Error> {
    let mut history = History {
        writer: Writer::new(sink),
        keys: Bucket::default(),
        last: Revision::default(),
        row: Vec::new(),
        extras: Bucket::default(),
        packed: Extras::of(export).encode_to_vec(),
        blocks: 0,
    };
    history.flush_extras()?;
    export.visit(&mut |item| history.add(item))?;
    history.flush_extras()?;
    let revision = export.revision.cast_unsigned();
    if revision > history.last.main.max(1) {
        // etcdutl reads the revision from the last row, so add an empty row at that revision.
        let name = row_name(revision, 0, false);
        history.writer.put(&mut history.keys, &name, &[])?;
    }
    let mut writer = history.writer;
    let mut buckets = BTreeMap::from([("key", history.keys), (EXTRAS, history.extras)]);
    buckets.extend(EMPTY_BUCKETS.map(|name| (name, Bucket::default())));
    let mut fill = |name, rows: &mut dyn Iterator<Item = (Vec<u8>, Vec<u8>)>| {
        let bucket = buckets.entry(name).or_default();
        for (key, value) in rows {
            writer.put(bucket, &key, &value)?;
        }
        Ok::<_, Error>(())
    };
    fill("meta", &mut meta(export))?;
    fill("lease", &mut leases(export))?;
    fill("auth", &mut auth_status(export))?;
    fill("authUsers", &mut users(export))?;
    fill("authRoles", &mut roles(export))?;
    writer.finish(buckets)
}

/// Writes etcd's bucket of versions and our additional bucket side by side.
struct History<'a> {
    writer: Writer<'a>,
    keys: Bucket,
    /// The name of the last row in `keys`.
    last: Revision,
    row: Vec<u8>,
    extras: Bucket,
    /// The encoded records that will form the next row of the `extras` bucket.
    packed: Vec<u8>,
    blocks: u64,
}

impl History<'_> {
    fn add(&mut self, item: Exported<'_>) -> Result<(), Error> {
        let mut record = match item {
            Exported::Record(record) => record,
            Exported::Deleted(key, at) => return self.version(at, deletion(key), &[]),
        };
        // For a record that etcd's `key` bucket stores, the `quorate` bucket gets a placeholder.
        match record {
            Record::Put {
                key,
                value,
                create,
                mod_rev,
                version,
                lease,
                made,
            } => {
                let kv = mvccpb::KeyValue {
                    create_revision: create.cast_signed(),
                    mod_revision: mod_rev.main.cast_signed(),
                    version: version.cast_signed(),
                    lease,
                    ..deletion(key)
                };
                self.version(mod_rev, kv, value)?;
                record = placeholder(mod_rev, made);
            }
            Record::Delete { key, mod_rev, made } => {
                self.version(mod_rev, deletion(key), &[])?;
                record = placeholder(mod_rev, made);
            }
            Record::DeleteRange { .. } | Record::Compaction { .. } | Record::Meta { .. } => {}
        }
        pack_record(&record, &mut self.packed);
        if self.packed.len() >= EXTRAS_BYTES {
            self.flush_extras()?;
        }
        Ok(())
    }

    fn version(
        &mut self,
        at: Revision,
        mut kv: mvccpb::KeyValue,
        value: &[u8],
    ) -> Result<(), Error> {
        // etcd gives each key of a range delete a sub-revision, so later writes get higher ones.
        let Revision { main, sub } = self.last;
        self.last = at.max(Revision { main, sub: sub + 1 });
        kv.value = Bytes::copy_from_slice(value);
        self.row.clear();
        kv.encode(&mut self.row).map_err(io::Error::other)?;
        let name = row_name(self.last.main, self.last.sub, kv.version == 0);
        self.writer.put(&mut self.keys, &name, &self.row)
    }

    fn flush_extras(&mut self) -> Result<(), Error> {
        let name = self.blocks.to_be_bytes();
        self.writer.put(&mut self.extras, &name, &self.packed)?;
        self.blocks += 1;
        self.packed.clear();
        Ok(())
    }
}

const fn placeholder(mod_rev: Revision, made: u64) -> Record<'static> {
    let key = &[];
    Record::Delete { key, mod_rev, made }
}

fn deletion(key: &[u8]) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: Bytes::copy_from_slice(key),
        ..mvccpb::KeyValue::default()
    }
}

fn row_name(main: u64, sub: u32, is_deletion: bool) -> Vec<u8> {
    let sub = u64::from(sub);
    let end = &b"t"[..usize::from(is_deletion)];
    [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes(), end].concat()
}

type Row = (Vec<u8>, Vec<u8>);

/// The file has no storage version, so that every version of etcd accepts it.
fn meta(export: &Export) -> impl Iterator<Item = Row> {
    let compacted = u64::try_from(export.compacted).into_iter();
    compacted.flat_map(|revision| {
        let names = ["finishedCompactRev", "scheduledCompactRev"];
        names.map(|name| (name.into(), row_name(revision, 0, false)))
    })
}

/// Returns the lease rows. They omit the remaining TTL, which etcd would reuse for every renewal.
fn leases(export: &Export) -> impl Iterator<Item = Row> {
    let negative = export.leases.partition_point(|(id, _)| id.0 < 0);
    let (last, first) = export.leases.split_at(negative);
    first.iter().chain(last).map(|(id, lease)| {
        let id = id.0;
        let ttl = lease.ttl;
        (id.to_be_bytes().into(), Lease { id, ttl }.encode_to_vec())
    })
}

fn auth_status(export: &Export) -> impl Iterator<Item = Row> {
    let status = export.auth.status;
    let enabled = ("authEnabled".into(), vec![status.enabled.into()]);
    let revision = ("authRevision".into(), status.revision.to_be_bytes().into());
    [enabled, revision].into_iter()
}

fn users(export: &Export) -> impl Iterator<Item = Row> {
    export.auth.user_names().into_iter().filter_map(|name| {
        let user = export.auth.user(&name).ok()?;
        // Omit the roles of a keyspace's client. Quorate ignores them, but etcd would apply them.
        let is_confined = export.keyspaces.confines(&name);
        let no_password = user.hash.is_none();
        let row = authpb::User {
            name: name.clone().into(),
            password: user.hash.clone().unwrap_or_default().into(),
            roles: Vec::from_iter(user.roles.iter().filter(|_| !is_confined).cloned()),
            options: Some(authpb::UserAddOptions { no_password }),
        };
        Some((name.into(), row.encode_to_vec()))
    })
}

fn roles(export: &Export) -> impl Iterator<Item = Row> {
    export.auth.roles.iter().map(|(name, permissions)| {
        let row = authpb::Role {
            name: name.clone().into(),
            key_permission: permissions.iter().map(to_wire).collect(),
        };
        (name.clone().into(), row.encode_to_vec())
    })
}
