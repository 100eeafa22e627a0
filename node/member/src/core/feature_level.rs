//! Raises the feature level when every member supports a higher one.
//!
//! The leader first waits for the rollback window, during which an older version can still be
//! started. Every member measures the window, so a change of leader does not restart it.
//!
//! The leader appends the entry itself, immediately after it has checked the members. The entry is
//! never queued or forwarded, because the check would be out of date.

use crate::core::Core;
use crate::core::input::AdminReply;
use crate::peer::{Capabilities, PeerMessage, Protocol};
use crate::types::{AdminError, RequestError, Versions};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::Op;
use quorate_raft::{MemberId, Term, mark};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A higher feature level that every member supported when it was last connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Candidate {
    level: FeatureLevel,
    since_ms: u64,
}

pub struct FeatureLevels {
    current: FeatureLevel,
    /// The capabilities of this member, and of each peer on its latest connection. The keys are
    /// plain member IDs, because [`Versions`] shares the map with other crates.
    members: Arc<BTreeMap<u64, Capabilities>>,
    /// The protocol of each connected peer, which a damaged log may not list as a member.
    protocols: BTreeMap<MemberId, Protocol>,
    candidate: Option<Candidate>,
    /// This process has created the cluster and has seen no older version, so there is nothing to
    /// roll back to.
    is_new_cluster: bool,
    /// A user has asked this leader not to wait for the rollback window.
    is_requested: bool,
    proposed: Option<(Term, FeatureLevel)>,
    /// The pending requests to raise the feature level, each with its start time.
    waiting: Vec<(u64, AdminReply<()>)>,
}

impl FeatureLevels {
    pub fn new(current: FeatureLevel, is_new_cluster: bool) -> Self {
        Self {
            current,
            members: Arc::default(),
            protocols: BTreeMap::new(),
            candidate: None,
            is_new_cluster,
            is_requested: false,
            proposed: None,
            waiting: Vec::new(),
        }
    }

    pub const fn request(&mut self) {
        self.is_requested = true;
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        for (_, reply) in self.waiting.drain(..) {
            reply.send(Err(error.clone().into()));
        }
    }

    /// Restarts the rollback window whenever the level that all members support changes.
    fn observe(&mut self, supported: FeatureLevel, now_ms: u64) {
        if self.candidate.is_none_or(|it| it.level != supported) {
            self.candidate = Some(Candidate {
                level: supported,
                since_ms: now_ms,
            });
        }
        self.candidate.take_if(|it| it.level <= self.current);
    }
}

impl Core {
    /// Records the capabilities of the connected peers.
    pub fn set_capabilities(&mut self, connected: impl Iterator<Item = (MemberId, Capabilities)>) {
        let connected = Vec::from_iter(connected);
        let protocols = connected
            .iter()
            .map(|(id, theirs)| (*id, Protocol(theirs.protocol)));
        self.levels.protocols = protocols.collect();

        let ours = &self.config.capabilities;
        let mut known = BTreeMap::clone(&self.levels.members);
        known.extend(connected.into_iter().map(|(id, theirs)| (id.0, theirs)));
        known.insert(self.id().0, ours.clone());
        known.retain(|id, _| *id == self.id().0 || self.member_ids().any(|member| member.0 == *id));
        self.levels.is_new_cluster &= known.values().all(|it| it.max_level >= ours.max_level);
        if known != *self.levels.members {
            self.levels.members = Arc::new(known);
        }
    }

    /// Returns the capabilities of a member, or `None` if it has not been connected yet.
    fn capabilities(&self, id: MemberId) -> Option<&Capabilities> {
        self.levels.members.get(&id.0)
    }

    /// Returns the protocol of a connected peer. Any other may return as an older version.
    pub(super) fn protocol_of(&self, peer: MemberId) -> Option<Protocol> {
        let protocol = self.levels.protocols.get(&peer).copied();
        protocol.filter(|_| self.connected.contains_key(&peer))
    }

    /// Returns whether a peer is connected with this protocol or a later one.
    pub(super) fn supports(&self, peer: MemberId, protocol: Protocol) -> bool {
        self.protocol_of(peer)
            .is_some_and(|theirs| theirs >= protocol)
    }

    pub(super) fn versions(&self) -> Versions {
        Versions {
            feature_level: self.levels.current,
            rises_in_s: self.rollback_window_left_ms().map(|ms| ms.div_ceil(1000)),
            members: Arc::clone(&self.levels.members),
        }
    }

    /// Handles a user's request to raise the level without waiting for the rollback window.
    pub(super) fn request_feature_level(&mut self, reply: AdminReply<()>) {
        self.levels.waiting.push((self.time.ms(), reply));
    }

    /// Logs and records the feature level if an applied entry or a snapshot has raised it.
    pub(super) fn follow_feature_level(&mut self) {
        let level = self.store.feature_level();
        if level > self.levels.current {
            if !self.levels.is_new_cluster {
                tracing::info!(%level, "raised the feature level; older versions cannot run");
            }
            self.levels.current = level;
            self.levels.is_new_cluster = false;
            self.effects.feature_level = Some(level);
        }
    }

    /// Returns the time left in the rollback window, in ms, or `None` if the level cannot rise.
    fn rollback_window_left_ms(&self) -> Option<u64> {
        let since_ms = self.levels.candidate?.since_ms;
        let window_ms = match self.levels.is_new_cluster {
            true => 0,
            false => self.config.rollback_window_ms,
        };
        Some(window_ms.saturating_sub(self.time.ms() - since_ms))
    }

    /// Tracks the rollback window, responds to requests to raise the level, and proposes the raise
    /// when it is due. A request that has waited for `timeout_ms` fails with `timeout`.
    pub(super) fn tick_feature_level(&mut self, timeout_ms: u64, timeout: &RequestError) {
        // A member that has not been connected yet counts as supporting only the current level.
        let current = self.levels.current;
        let supported = self
            .member_ids()
            .map(|id| self.capabilities(id).map_or(current, |peer| peer.max_level));
        self.levels
            .observe(supported.min().unwrap_or(current), self.time.ms());

        self.answer_level_requests(timeout_ms, timeout);

        let is_requested = std::mem::take(&mut self.levels.is_requested);
        let Some(Candidate { level, .. }) = self.levels.candidate else {
            return;
        };

        // A user's request skips the rollback window. A follower passes it to the leader on each
        // tick, until the request completes.
        let is_wanted = !self.levels.waiting.is_empty();
        if self.leads() {
            if is_wanted || is_requested || self.rollback_window_left_ms() == Some(0) {
                self.propose_feature_level(level);
            }
        } else if let Some(leader) = self.raft.leader().filter(|_| is_wanted) {
            self.send(leader, PeerMessage::RaiseFeatureLevel);
        }
    }

    /// Returns the voters and learners of the latest membership in the log.
    fn member_ids(&self) -> impl Iterator<Item = MemberId> {
        self.raft.membership().members()
    }

    fn answer_level_requests(&mut self, timeout_ms: u64, timeout: &RequestError) {
        if self.levels.waiting.is_empty() {
            return;
        }

        let outcome = self.level_request_outcome();
        let now_ms = self.time.ms();
        let is_over =
            |(since_ms, _): &mut (u64, _)| outcome.is_some() || *since_ms + timeout_ms <= now_ms;
        for (_, reply) in self.levels.waiting.extract_if(.., is_over) {
            reply.send(
                outcome
                    .clone()
                    .unwrap_or_else(|| Err(timeout.clone().into())),
            );
        }
    }

    /// Returns the result of a request to raise the feature level, or `None` while it is pending.
    fn level_request_outcome(&self) -> Option<Result<(), AdminError>> {
        // The request succeeds once no known member supports a higher level.
        let current = self.levels.current;
        let highest = self
            .member_ids()
            .filter_map(|id| self.capabilities(id))
            .map(|peer| peer.max_level)
            .max();
        if highest? <= current {
            return Some(Ok(()));
        }

        // Otherwise it fails if a member prevents the raise, and waits if none does.
        let own_version = &self.config.capabilities.version;
        let obstacle = self.member_ids().find_map(|id| {
            let is_connected = id == self.id() || self.connected.contains_key(&id);
            let why = match self.capabilities(id).filter(|_| is_connected) {
                None => "is not connected. Start it, or remove it from the cluster".to_owned(),
                Some(theirs) if theirs.max_level <= current && theirs.version == *own_version => {
                    "was started with --max-feature-level. Restart it without that flag".to_owned()
                }
                Some(theirs) if theirs.max_level <= current => format!(
                    "runs version {} and supports levels up to {}. Upgrade it",
                    theirs.version, theirs.max_level
                ),
                Some(_) => return None,
            };
            Some(format!(
                "the feature level cannot rise above {current}, because member {id} {why}"
            ))
        });
        obstacle.map(|why| Err(AdminError::FeatureLevel(why)))
    }

    fn propose_feature_level(&mut self, level: FeatureLevel) {
        let attempt = Some((self.raft.term(), level));
        if self.levels.proposed == attempt {
            return;
        }

        // Do not raise the level while a member is down: it may return with an older version.
        let recent_ticks = self.config.election_ms / self.config.tick_ms;
        let peers = self.raft.status().peers;
        let is_in_contact = |id: MemberId| {
            let peer = peers.iter().find(|peer| peer.id == id);
            let silent_ticks = peer.and_then(|peer| peer.silent_ticks);
            self.connected.contains_key(&id)
                && silent_ticks.is_some_and(|ticks| u64::from(ticks) < recent_ticks)
        };
        if !self
            .member_ids()
            .all(|id| id == self.id() || is_in_contact(id))
        {
            return;
        }

        // After an error, the next tick tries again.
        if self.append_own(Op::RaiseFeatureLevel(level)) {
            mark!("feature level: proposed");
            self.levels.proposed = attempt;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rollback_window_restarts_when_a_member_is_rolled_back() {
        let mut levels = FeatureLevels::new(FeatureLevel(1), false);
        let mut since = |supported, now_ms| {
            levels.observe(FeatureLevel(supported), now_ms);
            levels.candidate.map(|it| it.since_ms)
        };
        assert_eq!(since(1, 10), None);
        assert_eq!(since(2, 20), Some(20));
        assert_eq!(since(2, 30), Some(20));
        assert_eq!(since(1, 40), None);
        assert_eq!(since(2, 50), Some(50));
        assert_eq!(since(3, 60), Some(60));
    }
}
