//! Imports the directory that `etcdutl snapshot restore` writes, at a member's first start.
//!
//! The new member is built inside etcd's directory `member`, whose files stay unchanged. Renaming
//! that directory commits the import. The next start repeats or completes an interrupted one.

use super::etcd::Extras;
use super::{Error, Snapshot, Staging};
use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use bytes::{Buf as _, Bytes};
use prost::Message;
use quorate_backup::restore::{Raise, handover};
use quorate_base::env::real::RealDisk;
use quorate_base::env::{self, Disk, OpenMode};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

const ETCD_DIR: &str = "member";
const COMMITTED_DIR: &str = "member.imported";
/// The new data directory, inside one of those two.
const NEW_DIR: &str = "quorate";
const FIRST_WAL: &str = "0000000000000000-0000000000000000.wal";
/// The records of a restore are far shorter than this. The rest of the file is preallocated.
const WAL_BYTES_MAX: u64 = 1 << 20;

/// The types of the records in etcd's WAL.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

/// A Raft entry, or the membership change in it. Both have their content in the same field.
#[derive(Message)]
struct Envelope {
    #[prost(bytes = "bytes", tag = "4")]
    content: Bytes,
}

#[derive(serde::Deserialize)]
struct Member {
    id: u64,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
}

/// Imports a restored etcd directory. Any other directory is left to the usual checks.
pub(crate) fn import(config: &NodeConfig, switches: bool) -> Result<(), Error> {
    let dir = &config.data_dir;
    let restored = dir.join(ETCD_DIR);
    let committed = dir.join(COMMITTED_DIR);
    if dir.join("snap/db").is_file() && dir.join("wal").join(FIRST_WAL).is_file() {
        let why = "this is etcd's subdirectory \"member\". Set --data-dir to its parent";
        return Err(io::Error::other(why).into());
    }
    if !restored.is_dir() && !committed.is_dir() {
        return Ok(());
    }
    let lock = lock(dir, ".")?;
    if !committed.is_dir() {
        let has_own_data = ["identity", "history", "wal"]
            .iter()
            .any(|name| dir.join(name).exists());
        let is_wanted = !has_own_data && !switches && config.start != Start::Managed;
        let Some((metadata, members)) = read_wal(&restored.join("wal")).filter(|_| is_wanted)
        else {
            return Ok(());
        };
        build(config, &metadata, &members)?;
        fs::rename(&restored, &committed)?;
        lock.sync_all()?;
    } else if restored.is_dir() {
        return Err(io::Error::other(
            "it also holds an earlier import. Restore into an empty directory",
        )
        .into());
    }
    let new = committed.join(NEW_DIR);
    if new.try_exists()? {
        for entry in Vec::from_iter(fs::read_dir(&new)?) {
            let entry = entry?;
            fs::rename(entry.path(), dir.join(entry.file_name()))?;
        }
        lock.sync_all()?;
    }
    fs::remove_dir_all(committed)?;
    Ok(lock.sync_all()?)
}

fn lock(dir: &Path, name: &str) -> io::Result<Box<dyn env::File>> {
    let file = RealDisk::new(dir).open(name, OpenMode::ReadOnly)?;
    if !file.try_lock()? {
        let why = format!("another process is using {dir:?}. Stop it");
        return Err(io::Error::other(why));
    }
    Ok(file)
}

fn build(config: &NodeConfig, metadata: &Metadata, members: &[Member]) -> Result<(), Error> {
    let restored = config.data_dir.join(ETCD_DIR);
    let _lock = lock(&restored, "snap/db")?;
    let database = File::open(restored.join("snap/db"))?;
    if Extras::had_keyspaces(database.try_clone()?)? {
        let why =
            "etcdutl does not restore keyspaces. Run `quorate snapshot restore` on the snapshot";
        return Err(io::Error::other(why).into());
    }
    if crate::data_dir::separate_wal_dir(config).is_some() {
        return Err(
            io::Error::other("with --wal-dir, use `quorate snapshot restore` instead").into(),
        );
    }
    let own = members.iter().find(|member| member.id == metadata.member);
    let own = own.ok_or(Error::Damaged("its WAL does not list its own member"))?;
    // Kubernetes' procedure gives etcdutl no peer URL, so a sole member takes the one in its flags.
    let urls_of = |member: &Member| match members {
        [_] => config.advertise_peer_urls.clone(),
        _ => member.peer_urls.clone(),
    };
    let listed = members.iter().flat_map(|member| {
        urls_of(member).into_iter().map(|peer_url| InitialMember {
            name: member.name.clone(),
            peer_url,
        })
    });
    let new = NodeConfig {
        name: own.name.clone(),
        advertise_peer_urls: urls_of(own),
        data_dir: restored.join(NEW_DIR),
        wal_dir: None,
        start: Start::Static {
            initial_cluster: listed.collect(),
            state: InitialState::New,
            token: format!("{:x}", metadata.cluster),
        },
        ..config.clone()
    };
    if new.data_dir.try_exists()? {
        fs::remove_dir_all(&new.data_dir)?;
    }
    tracing::info!(
        members = members.len(),
        "importing the directory that etcdutl has restored"
    );
    let staging = Staging::new(&new, false)?;
    let snapshot = Snapshot::verify(database.try_clone()?, false)?;
    snapshot.warn_if_fenced();
    snapshot.unpack(staging.destination())?;
    // The members' files differ, so their content identifies the snapshot.
    let source = content_id(&staging)?;
    let summary = staging.finish(&source, |revision| handover(None, revision, Raise::By(0)))?;
    tracing::info!(
        summary.revision,
        summary.keys,
        "imported the restored data. Unless etcdutl had --bump-revision, restart every client that \
         has seen a later revision"
    );
    Ok(())
}

fn content_id(staging: &Staging) -> Result<String, Error> {
    let (store, summary) = super::summarize(staging.destination())?;
    let auth = store.reader().auth().status;
    let leases = store.reader().visible_lease_ids();
    let rows = quorate_base::checksum::crc32c(&quorate_base::codec::encoded(&(auth, leases)));
    Ok(format!("{} {} {rows}", summary.revision, summary.hash))
}

/// Returns the members in a WAL that has exactly the records of a restore. An etcd that has run
/// has added at least a vote, and its database can lack acknowledged writes.
fn read_wal(dir: &Path) -> Option<(Metadata, Vec<Member>)> {
    let mut bytes = Vec::new();
    File::open(dir.join(FIRST_WAL))
        .ok()?
        .take(WAL_BYTES_MAX)
        .read_to_end(&mut bytes)
        .ok()?;
    let records = records(bytes.into())?;
    let [_, metadata, _, entries @ .., _, _] = records.as_slice() else {
        return None;
    };
    let expected = [
        &[CHECKSUM, METADATA, SNAPSHOT],
        &vec![ENTRY; entries.len()][..],
        &[STATE, SNAPSHOT],
    ];
    if records
        .iter()
        .map(|record| record.kind)
        .ne(expected.concat())
    {
        return None;
    }
    let member = |entry: &Record| {
        let change = Envelope::decode(entry.data.clone()).ok()?.content;
        serde_json::from_slice(&Envelope::decode(change).ok()?.content).ok()
    };
    let members = entries.iter().map(member).collect::<Option<_>>()?;
    Some((Metadata::decode(metadata.data.clone()).ok()?, members))
}

/// Splits a WAL, and verifies its running checksum. Each record follows its length, whose highest
/// byte describes the padding.
fn records(mut bytes: Bytes) -> Option<Vec<Record>> {
    let mut records = Vec::new();
    let mut checksum = 0;
    while let Ok(word @ 1..) = bytes.try_get_u64_le() {
        let len = usize::try_from(word << 8 >> 8).ok()?;
        let record = Record::decode(bytes.get(..len)?).ok()?;
        checksum = quorate_base::checksum::crc32c_append(checksum, &record.data);
        if record.checksum != checksum {
            return None;
        }
        bytes.advance(len.next_multiple_of(8).min(bytes.len()));
        records.push(record);
    }
    bytes.iter().all(|byte| *byte == 0).then_some(records)
}
