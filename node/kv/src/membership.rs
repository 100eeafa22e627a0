//! Member metadata that Raft does not track: names, URLs and removed member IDs.
//!
//! Raft decides which members vote, and the learner flags here mirror its membership. Removed IDs
//! are kept forever, because they must never be reused (`safety.md`: C12).

use super::command::MemberOp;
use super::error::Error;
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{MemberId, Membership};
use std::collections::{BTreeMap, BTreeSet};

/// One cluster member, as etcd's `MemberList` call reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The member ID, which is never 0.
    pub id: u64,
    /// The member's name, which is empty until the member has started and published it.
    pub name: String,
    /// The URLs at which other members reach this member.
    pub peer_urls: Vec<String>,
    /// The URLs at which clients reach this member. Empty until the member publishes them.
    pub client_urls: Vec<String>,
    /// Whether the member receives the log without voting.
    pub learner: bool,
    /// Whether the leader promotes this learner automatically once it has caught up.
    pub becomes_voter: bool,
}

impl Member {
    /// Returns whether the member is known to have run. Every member publishes its name at startup.
    ///
    /// Such a member may have voted and acknowledged entries, so it must never come back with
    /// another data directory. Before its name is applied, only its peers can detect a replaced
    /// directory.
    pub fn has_started(&self) -> bool {
        !self.name.is_empty()
    }
}

/// The cluster's identity, which is assigned at bootstrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The UUID of this cluster. It is all zeros before the bootstrap.
    pub uuid: [u8; 16],
    /// The short cluster ID that etcd's response headers carry.
    pub id: u64,
}

/// The replicated membership data: cluster identity, current members and removed IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The identity of the cluster that these members belong to.
    pub cluster: ClusterInfo,
    /// All current voters and learners, by member ID.
    pub members: BTreeMap<u64, Member>,
    /// The IDs of removed members, which are never reused.
    pub removed: BTreeSet<u64>,
    /// What continuous backup must remember across elections, such as its timeline. Earlier
    /// versions store this text without reading it, so it needs no feature level.
    pub backup_record: String,
    /// The feature level of the cluster.
    pub feature_level: FeatureLevel,
}

/// The format at the first feature level.
const FORMAT: u8 = 2;
/// The format at every later level. It appends the level, so older versions reject such a state.
const FORMAT_WITH_LEVEL: u8 = 3;
/// The maximum total number of members, URLs and removed IDs in the encoded membership.
const ITEMS_MAX: usize = 1 << 20;

codec! {
    struct Member { id, learner, becomes_voter, name, peer_urls, client_urls }
    struct ClusterInfo { uuid, id }
}

impl Members {
    /// Returns a copy of all current members, ordered by ID.
    pub fn list(&self) -> Vec<Member> {
        self.members.values().cloned().collect()
    }

    /// Returns whether the cluster has an identity or at least one member.
    pub fn is_bootstrapped(&self) -> bool {
        self.cluster.uuid != [0; 16] || !self.members.is_empty()
    }

    /// Returns whether so many removed IDs are stored that no member may be added.
    pub fn is_full(&self) -> bool {
        self.removed.len() >= ITEMS_MAX / 2
    }

    /// Checks that `op` is valid in the current state. The leader calls this before it proposes a
    /// Raft membership change. For plain commands, it is called during apply.
    pub fn check(&self, op: &MemberOp) -> Result<(), Error> {
        match op {
            MemberOp::Bootstrap { .. } if self.is_bootstrapped() => Err(Error::AlreadyBootstrapped),
            MemberOp::Bootstrap { .. } => Ok(()),
            MemberOp::Add(member) => {
                // The checks are in etcd's order. etcd returns "member not found" for a removed ID
                // in every call, including an add.
                if self.removed.contains(&member.id) {
                    return Err(Error::MemberIdRemoved);
                }
                if self.members.contains_key(&member.id) {
                    return Err(Error::MemberIdExists);
                }
                self.check_urls_free(member.id, &member.peer_urls)
            }
            MemberOp::Promote { id } => match self.members.get(id) {
                None => Err(Error::MemberNotFound),
                Some(member) if !member.learner => Err(Error::NotLearner),
                Some(_) => Ok(()),
            },
            MemberOp::Remove { id } => self.check_known(*id),
            MemberOp::Update { id, peer_urls } => {
                self.check_known(*id)?;
                self.check_urls_free(*id, peer_urls)
            }
            MemberOp::Publish { id, .. } => self.check_known(*id),
        }
    }

    fn check_known(&self, id: u64) -> Result<(), Error> {
        if self.members.contains_key(&id) {
            Ok(())
        } else {
            Err(Error::MemberNotFound)
        }
    }

    /// Rejects a peer URL that a member other than `id` uses.
    fn check_urls_free(&self, id: u64, urls: &[String]) -> Result<(), Error> {
        let taken = self
            .members
            .values()
            .filter(|member| member.id != id)
            .any(|member| member.peer_urls.iter().any(|url| urls.contains(url)));
        if taken {
            Err(Error::PeerUrlExists)
        } else {
            Ok(())
        }
    }

    /// Checks and applies a member change that needs no Raft membership change.
    pub fn apply(&mut self, op: &MemberOp) -> Result<(), Error> {
        self.check(op)?;
        self.execute(op);
        Ok(())
    }

    /// Applies the `op` of a committed Raft membership entry, then syncs the members with `raft`.
    ///
    /// This never fails. Raft's membership took effect when the entry was appended, so an error
    /// here would report a failure for a change that has happened. The leader runs
    /// [`Members::check`] before it proposes the entry.
    pub fn apply_raft(&mut self, raft: &Membership, op: Option<&MemberOp>) {
        if let Some(op) = op {
            self.execute(op);
        }
        self.mirror(raft);
    }

    fn execute(&mut self, op: &MemberOp) {
        match op {
            MemberOp::Bootstrap { cluster, members } => {
                self.cluster = *cluster;
                for member in members {
                    self.members.insert(member.id, member.clone());
                }
            }
            MemberOp::Add(member) => {
                self.members.insert(member.id, member.clone());
            }
            MemberOp::Promote { id } => {
                if let Some(member) = self.members.get_mut(id) {
                    member.learner = false;
                }
            }
            MemberOp::Remove { id } => {
                self.members.remove(id);
                self.removed.insert(*id);
            }
            MemberOp::Update { id, peer_urls } => {
                if let Some(member) = self.members.get_mut(id) {
                    member.peer_urls.clone_from(peer_urls);
                }
            }
            MemberOp::Publish {
                id,
                name,
                client_urls,
            } => {
                if let Some(member) = self.members.get_mut(id) {
                    member.name.clone_from(name);
                    member.client_urls.clone_from(client_urls);
                }
            }
        }
    }

    /// Makes the member list match Raft's membership. It removes members that Raft does not have,
    /// updates the learner flags, and adds unknown members without a name or URLs.
    fn mirror(&mut self, raft: &Membership) {
        let everyone: BTreeSet<MemberId> = raft
            .voters
            .iter()
            .chain(&raft.outgoing)
            .chain(&raft.learners)
            .chain(&raft.learners_next)
            .copied()
            .collect();
        let gone: Vec<u64> = self
            .members
            .keys()
            .copied()
            .filter(|&id| !everyone.contains(&MemberId(id)))
            .collect();
        for id in gone {
            self.members.remove(&id);
            self.removed.insert(id);
        }
        for id in everyone {
            let member = self.members.entry(id.0).or_insert_with(|| Member {
                id: id.0,
                ..Member::default()
            });
            member.learner = !raft.voters.contains(&id) && !raft.outgoing.contains(&id);
            member.becomes_voter &= member.learner;
        }
    }

    /// Serializes the membership data, starting with a format version byte.
    pub fn encode(&self) -> Vec<u8> {
        let has_level = self.feature_level > FeatureLevel::FIRST;
        let mut out = vec![if has_level { FORMAT_WITH_LEVEL } else { FORMAT }];
        self.cluster.write(&mut out);
        self.backup_record.write(&mut out);
        self.members.write(&mut out);
        self.removed.write(&mut out);
        if has_level {
            self.feature_level.write(&mut out);
        }
        out
    }

    /// Parses the output of [`Members::encode`]. Fails on malformed input or an unknown format.
    pub fn decode(input: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(input, ITEMS_MAX);
        let has_level = input.first() == Some(&FORMAT_WITH_LEVEL);
        let format = if has_level { FORMAT_WITH_LEVEL } else { FORMAT };
        from.format("membership format", format)?;
        let cluster = from.read()?;
        let backup_record = from.read()?;
        let members = from.read()?;
        let (removed, feature_level) = if has_level {
            from.read_all()?
        } else {
            (from.read_all()?, FeatureLevel::FIRST)
        };
        if feature_level < FeatureLevel::FIRST {
            return Err(DecodeError::Unknown {
                what: "feature level",
                number: feature_level.0.into(),
                at: input.len() - 1,
            });
        }
        Ok(Self {
            cluster,
            members,
            removed,
            backup_record,
            feature_level,
        })
    }
}
