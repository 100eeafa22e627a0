//! Joins a node to a running cluster, as a member that was already added to it.
//!
//! A node joins through its flags or through a `Join` call. `Join` accepts an empty data directory,
//! that of a removed member, or one from an earlier epoch. This module does not depend on the
//! caller, HTTP or gRPC.

use crate::driver::event::Event;
use crate::driver::history::{HISTORY_DIR, leftovers};
use crate::lifecycle::epoch::is_fenced;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::{FIRST_EPOCH, NewMember, WAL_DIR};
use crate::lifecycle::{Idle, Lifecycle, refuse};
use crate::transport;
use crate::transport::{ConnectError, Dialer};
use crate::types::{AdminError, Join, Origin, RequestError};
use quorate_kv as kv;
use quorate_raft::MemberId;
use quorate_storage as storage;
use std::time::Duration;

/// Wait between two attempts to find a running cluster.
const FIND_CLUSTER_WAIT: Duration = Duration::from_millis(500);

impl Lifecycle {
    /// Handles `Join`. The seeds are queried first, so that a wrong address fails now instead of
    /// hanging later. One matching seed is enough. If none responds, the join proceeds anyway,
    /// because the leader dials this member.
    pub fn join(&mut self, join: &Join, is_log_closed: bool) -> Result<(), AdminError> {
        let cluster_uuid = join.cluster_uuid;
        let member_id = join.member_id;
        self.check_displaced(join)?;
        if !is_log_closed {
            let text = "the removed member's write-ahead log is still waiting for the disk; try \
                        again when the disk responds and has free space, or restart this node";
            return Err(AdminError::Invalid(text.to_owned()));
        }
        let mut cluster = kv::ClusterInfo {
            uuid: cluster_uuid,
            id: 0,
        };
        let mut epoch = self.config.epoch.max(FIRST_EPOCH);
        let fenced = self.fenced_member();
        for seed in &join.seeds {
            let (found, theirs) = match ask(std::slice::from_ref(seed), &self.dialer) {
                Ok(answer) => answer,
                Err(error @ ConnectError::TooOld(_)) => {
                    return Err(AdminError::Invalid(error.to_string()));
                }
                Err(_) => continue,
            };
            if theirs < self.config.epoch {
                return Err(AdminError::Invalid(format!(
                    "seed {seed:?} is in epoch {theirs}, which has ended, but this node is \
                     configured for epoch {}; use a member of that epoch as the seed",
                    self.config.epoch
                )));
            }
            if found.cluster.uuid != cluster_uuid {
                return Err(AdminError::Invalid(format!(
                    "seed {seed:?} belongs to another cluster; use a member of the cluster to join \
                     as the seed"
                )));
            }
            if found.removed.contains(&member_id) {
                return Err(AdminError::MemberIdRemoved);
            }
            let known = found.members.get(&member_id);
            if known.is_some_and(kv::Member::has_started) {
                return Err(AdminError::Invalid(format!(
                    "member {member_id:x} has run before with a different data directory: remove \
                     it, add a new member, and join with the new ID"
                )));
            }
            if fenced.is_some_and(|old| found.removed.contains(&old)) {
                self.dir
                    .mark_removed()
                    .map_err(|error| AdminError::Invalid(error.to_string()))?;
            }
            cluster = found.cluster;
            epoch = theirs;
            break;
        }
        if let Some(old) = self.dir.identity() {
            let invalid = |error: storage::Error| AdminError::Invalid(error.to_string());
            // Move the old member's other revision logs too, or the new one could start from them.
            let leftovers = leftovers(&*self.env.disk).map_err(invalid)?;
            let mut parts = vec![WAL_DIR, HISTORY_DIR];
            parts.extend(leftovers.iter().map(String::as_str));
            let aside = self.dir.displace(old.member_id, &parts).map_err(invalid)?;
            tracing::warn!(member = %old.member_id, aside, "moved the removed member's data aside");
        }
        let new = NewMember {
            cluster,
            member_id,
            epoch,
            first_entry: None,
            seeds: join.seeds.clone(),
        };
        self.become_member(&new, Origin::Empty)
    }

    /// Implements etcd's `--initial-cluster-state existing`. Fetches the membership from the listed
    /// members, and adopts the ID of the member that was added with this node's peer URLs.
    pub(super) fn find_cluster(&mut self, urls: &[String]) -> Result<Idle, LifecycleError> {
        let mut ours = self.config.advertise_peer_urls.clone();
        ours.sort();
        let others: Vec<&String> = urls.iter().filter(|url| !ours.contains(url)).collect();
        let mut complained = false;
        let mut batch = Vec::new();
        loop {
            for url in &others {
                let asked = ask(std::slice::from_ref(url), &self.dialer);
                if let Err(error @ ConnectError::TooOld(_)) = asked {
                    return Err(LifecycleError::Failed(error.to_string()));
                }
                // A member of an earlier epoch does not know the current membership.
                let Some((found, epoch)) =
                    asked.ok().filter(|(_, epoch)| *epoch >= self.config.epoch)
                else {
                    continue;
                };
                let us = found.members.values().find(|member| {
                    let mut theirs = member.peer_urls.clone();
                    theirs.sort();
                    theirs == ours
                });
                // If that member has started before, this empty directory lacks its votes and
                // entries.
                if let Some(us) = us.filter(|us| us.has_started()) {
                    if !std::mem::replace(&mut complained, true) {
                        tracing::error!(
                            member = %MemberId(us.id),
                            ?ours,
                            "the member with these peer URLs has run before with a different data \
                             directory, and an empty directory cannot replace that one. Remove the \
                             member and add a new one"
                        );
                    }
                    continue;
                }
                if let Some(us) = us {
                    let new = NewMember {
                        cluster: found.cluster,
                        member_id: us.id,
                        epoch,
                        first_entry: None,
                        seeds: others.iter().copied().cloned().collect(),
                    };
                    self.create_member(&new, Origin::Empty)?;
                    return Ok(Idle::Initialized);
                }
            }
            if !complained {
                complained = true;
                tracing::warn!(
                    asked = ?others,
                    ?ours,
                    "no running member knows these peer URLs yet; add this member to the cluster \
                     first"
                );
            }
            self.shared
                .turns
                .inbox
                .wait_and_drain(&mut batch, FIND_CLUSTER_WAIT);
            for event in batch.drain(..) {
                match event {
                    Event::Stop { done } => {
                        done.send(());
                        return Ok(Idle::Stopped);
                    }
                    Event::Failed(reason) => return Err(LifecycleError::Failed(reason)),
                    other => refuse(other, &RequestError::Unjoined),
                }
            }
        }
    }

    /// Returns the ID of this directory's member, if it belongs to an earlier epoch.
    fn fenced_member(&self) -> Option<u64> {
        let identity = self.dir.identity()?;
        is_fenced(&identity, self.config.epoch).then_some(identity.member_id.0)
    }

    /// Checks that `Join` may move this directory's old data aside. The data must be from the same
    /// cluster, and from the removed or earlier-epoch member that the caller specifies.
    fn check_displaced(&self, join: &Join) -> Result<(), AdminError> {
        let Some(old) = self.dir.identity() else {
            return Ok(());
        };
        if !old.removed && self.fenced_member().is_none() {
            return Err(AdminError::Request(RequestError::Stale));
        }
        let named = join.displaces == Some(old.member_id.0);
        if !named || old.cluster_uuid != join.cluster_uuid {
            return Err(AdminError::AlreadyJoined {
                member_id: old.member_id.0,
                cluster: uuid::Uuid::from_bytes(old.cluster_uuid).to_string(),
            });
        }
        if join.member_id == old.member_id.0 {
            return Err(AdminError::MemberIdRemoved);
        }
        Ok(())
    }
}

fn ask(urls: &[String], dialer: &Dialer) -> Result<(kv::Members, u64), ConnectError> {
    let (bytes, epoch) = transport::Route::new(dialer, urls).query_membership()?;
    kv::Members::decode(&bytes)
        .map(|members| (members, epoch))
        .map_err(|error| ConnectError::Protocol(error.to_string()))
}
