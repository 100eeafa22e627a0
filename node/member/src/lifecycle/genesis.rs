//! Initializes an empty data directory for a member, in an order that is safe against crashes.
//!
//! A new cluster starts with one entry, at term 1 and index 1, which is identical on every initial
//! member. It contains the first membership, and its command holds the names and addresses. It is
//! committed by construction. A joining member starts with an empty log.
//!
//! The identity is written last. Until then the directory is unjoined, and the next attempt clears
//! anything written earlier. This module does not know who made the request, and uses no sockets.

use crate::config::InitialMember;
use crate::driver::history::HISTORY_DIR;
use crate::ids;
use quorate_base::env::Disk;
use quorate_kv::{ClusterInfo, Command, Member, MemberOp, Op, RequestId};
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, MemberId, Membership, Payload, Persist, PersistId, Term,
};
use quorate_storage::{self as storage, DataDir, PeersSeen, Recovered, Wal, WalOptions};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// The subdirectory of the data directory that holds the write-ahead log.
pub const WAL_DIR: &str = "wal";

/// The epoch of a cluster whose quorum was never lost.
pub const FIRST_EPOCH: u64 = 1;

#[derive(Debug, thiserror::Error)]
pub enum GenesisError {
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("cannot clear {path}: {source}")]
    Clear { path: String, source: io::Error },
    #[error(
        "--initial-cluster has no member named {name:?} with the peer URLs {peer_urls:?}; \
         add this member to the list, with its advertised peer URLs"
    )]
    NotListed {
        name: String,
        peer_urls: Vec<String>,
    },
    #[error("--initial-cluster lists {what:?} twice; each peer URL must be unique")]
    ListedTwice { what: String },
}

#[derive(Clone, Debug)]
pub struct NewMember {
    pub cluster: ClusterInfo,
    pub member_id: u64,
    /// The cluster's epoch, starting at 1.
    pub epoch: u64,
    /// The first entry of a new cluster; `None` to join a running one.
    pub(crate) first_entry: Option<Entry>,
    /// Peer URLs of the running cluster. This member queries them to verify incoming peers while it
    /// has no membership of its own.
    pub seeds: Vec<String>,
}

/// Describes the only member of a new cluster.
pub fn bootstrap(
    cluster_uuid: [u8; 16],
    epoch: u64,
    member_id: u64,
    peer_urls: &[String],
) -> NewMember {
    let cluster = ClusterInfo {
        uuid: cluster_uuid,
        id: ids::cluster_id(&[member_id]),
    };
    let member = Member {
        id: member_id,
        peer_urls: peer_urls.to_vec(),
        ..Member::default()
    };
    let first_entry = Some(first_entry(cluster, vec![member]));
    NewMember {
        cluster,
        member_id,
        epoch: epoch.max(FIRST_EPOCH),
        first_entry,
        seeds: Vec::new(),
    }
}

/// Describes a member of a new cluster from a static member list, like etcd's `--initial-cluster`.
pub fn from_static_list(
    name: &str,
    our_peer_urls: &[String],
    list: &[InitialMember],
    token: &str,
) -> Result<NewMember, GenesisError> {
    let mut by_name: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut seen: BTreeMap<&str, &str> = BTreeMap::new();
    for InitialMember { name, peer_url } in list {
        if seen.insert(peer_url, name).is_some() {
            return Err(GenesisError::ListedTwice {
                what: peer_url.clone(),
            });
        }
        by_name.entry(name).or_default().push(peer_url.clone());
    }
    let mut members = Vec::new();
    for (name, mut peer_urls) in by_name {
        peer_urls.sort();
        let id = ids::initial_member_id(&peer_urls, token);
        let name = name.to_owned();
        members.push(Member {
            id,
            name,
            peer_urls,
            ..Member::default()
        });
    }
    members.sort_by_key(|member| member.id);
    let mut ours = our_peer_urls.to_vec();
    ours.sort();
    let us = members
        .iter()
        .find(|member| member.name == name && member.peer_urls == ours);
    let Some(member_id) = us.map(|member| member.id) else {
        let peer_urls = our_peer_urls.to_vec();
        return Err(GenesisError::NotListed {
            name: name.to_owned(),
            peer_urls,
        });
    };
    // Clear the names, because a name shows that a member has started and published it.
    for member in &mut members {
        member.name.clear();
    }
    let member_ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let id = ids::cluster_id(&member_ids);
    let unnamed = first_entry(ClusterInfo { uuid: [0; 16], id }, members.clone());
    let uuid = match &unnamed.payload {
        Payload::Membership { context, .. } => ids::static_cluster_uuid(context, token),
        Payload::Empty | Payload::Command(_) => [0; 16],
    };
    let cluster = ClusterInfo { uuid, id };
    let others = members.iter().filter(|member| member.id != member_id);
    let seeds = others.flat_map(|other| other.peer_urls.clone()).collect();
    let first_entry = Some(first_entry(cluster, members));
    Ok(NewMember {
        cluster,
        member_id,
        epoch: FIRST_EPOCH,
        first_entry,
        seeds,
    })
}

fn first_entry(cluster: ClusterInfo, members: Vec<Member>) -> Entry {
    let voters = members.iter().map(|member| MemberId(member.id));
    let membership = Arc::new(Membership::of_voters(voters));
    let op = Op::Member(MemberOp::Bootstrap { cluster, members });
    let context = Command::new(RequestId::default(), op).encode();
    let id = EntryId {
        term: Term(1),
        index: LogIndex(1),
    };
    Entry {
        id,
        payload: Payload::Membership {
            membership,
            context,
        },
    }
}

/// Durably initializes the directory for `new`. Returns the open log, because it is opened only
/// once per start of the directory.
pub fn create_member(
    disk: &Arc<dyn Disk>,
    dir: &mut DataDir,
    seen: &mut PeersSeen,
    new: &NewMember,
) -> Result<(Wal, Recovered), GenesisError> {
    clear(&**disk, WAL_DIR)?;
    clear(&**disk, HISTORY_DIR)?;
    let options = WalOptions::new(dir.directory_id(), dir.incarnation());
    let (mut wal, mut recovered) = Wal::open(Arc::clone(disk), WAL_DIR, options)?;
    if let Some(entry) = &new.first_entry {
        let hard_state = HardState {
            term: entry.id.term,
            vote: None,
        };
        let entries = vec![entry.clone()];
        let id = PersistId(0);
        wal.append(&[Persist {
            id,
            hard_state: Some(hard_state),
            entries: entries.clone(),
        }])?;
        wal.sync()?;
        recovered.hard_state = hard_state;
        recovered.entries = entries;
    }
    write_identity(dir, seen, new)?;
    Ok((wal, recovered))
}

/// Writes the identity. This is the last step, and the log must already be durable.
pub(super) fn write_identity(
    dir: &mut DataDir,
    seen: &mut PeersSeen,
    new: &NewMember,
) -> Result<(), storage::Error> {
    // Create the file of known peers first. A member that lacks it refuses to start, because it
    // could not detect stale peers.
    seen.begin(&new.seeds)?;
    dir.become_member(
        new.cluster.uuid,
        new.cluster.id,
        MemberId(new.member_id),
        new.epoch,
    )?;
    Ok(())
}

/// Removes a directory with its files, whatever an interrupted attempt has left in it.
pub(super) fn clear(disk: &dyn Disk, dir: &str) -> Result<(), GenesisError> {
    let clear_error = |path: &str| {
        let path = disk.display(path);
        move |source| GenesisError::Clear { path, source }
    };
    if !disk.exists(dir).map_err(clear_error(dir))? {
        return Ok(());
    }
    for name in disk.list(dir).map_err(clear_error(dir))? {
        let path = format!("{dir}/{name}");
        disk.remove(&path).map_err(clear_error(&path))?;
    }
    disk.remove_dir(dir).map_err(clear_error(dir))?;
    disk.sync_dir("").map_err(clear_error(dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list() -> Vec<InitialMember> {
        [
            ("a", "http://h1:1"),
            ("b", "http://h2:1"),
            ("c", "http://h3:1"),
        ]
        .map(|(name, url)| InitialMember {
            name: name.to_owned(),
            peer_url: url.to_owned(),
        })
        .into()
    }

    fn of(name: &str, url: &str, list: &[InitialMember], token: &str) -> NewMember {
        from_static_list(name, &[url.to_owned()], list, token).unwrap()
    }

    #[test]
    fn initial_members_derive_the_same_first_entry_in_any_list_order() {
        let mut reversed = list();
        reversed.reverse();
        let a = of("a", "http://h1:1", &list(), "t");
        let b = of("b", "http://h2:1", &reversed, "t");
        assert_eq!(a.first_entry, b.first_entry);
        assert_eq!(a.cluster, b.cluster);
        assert_ne!(a.member_id, b.member_id);
    }

    #[test]
    fn initial_member_has_the_others_as_its_seeds() {
        let mut seeds = of("b", "http://h2:1", &list(), "t").seeds;
        seeds.sort();
        assert_eq!(seeds, ["http://h1:1", "http://h3:1"]);
    }

    #[test]
    fn different_token_or_member_list_yields_a_different_cluster() {
        let a = of("a", "http://h1:1", &list(), "t");
        assert_ne!(
            a.cluster.uuid,
            of("a", "http://h1:1", &list(), "u").cluster.uuid
        );
        assert_ne!(
            a.cluster.uuid,
            of("a", "http://h1:1", &list()[..1], "t").cluster.uuid
        );
    }

    #[test]
    fn initial_cluster_without_self_or_with_a_duplicate_url_is_rejected() {
        let urls = ["http://h9:1".to_owned()];
        let error = from_static_list("a", &urls, &list(), "t")
            .unwrap_err()
            .to_string();
        assert!(error.contains("h9") && error.contains("\"a\""), "{error}");
        let mut twice = list();
        twice.push(InitialMember {
            name: "d".to_owned(),
            peer_url: "http://h1:1".to_owned(),
        });
        let urls = ["http://h1:1".to_owned()];
        let error = from_static_list("a", &urls, &twice, "t")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("http://h1:1") && error.contains("twice"),
            "{error}"
        );
    }
}
