//! Changes the passwords of the keyspaces that move, and checks `move-keeps-password`: the cluster
//! that serves a keyspace has the last password that was set, or one whose outcome is unknown.
//!
//! The writers use certificates, so these changes do not affect them.

use super::administrators::{Link, links};
use super::{MOVED, Pair};
use crate::nodes::world::World;
use quorate_api::keyspace::v1::credential::User;
use quorate_api::keyspace::v1::{self as pb, Stage};
use quorate_base::env::sim::Tape;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::auth::AuthOp;
use quorate_node::client::Terms;
use quorate_raft::mark;
use std::collections::BTreeSet;

/// A password hash, or `None` if the client is not a user.
type Hash = Option<String>;

struct Passwords {
    /// The name of the keyspace and of its client.
    name: &'static str,
    links: [Link; 2],
    /// The last change that the keyspace has certainly received, and those acknowledged since.
    acknowledged: BTreeSet<Hash>,
    /// The changes without a response, which may still take effect.
    unknown: BTreeSet<Hash>,
    count: u64,
}

pub fn start(worlds: &Pair) {
    for name in MOVED {
        let mut passwords = Passwords {
            name,
            links: links(worlds),
            acknowledged: [None].into(),
            unknown: BTreeSet::new(),
            count: 0,
        };
        worlds[0].spawn(move |world, tape| {
            // Below this level, a keyspace whose client is a user cannot move.
            while !passwords.can_move() {
                if !world.pause(tape, 1000) {
                    return;
                }
            }
            while world.pause(tape, 1500) {
                passwords.check_and_change(world, tape);
            }
        });
    }
}

impl Passwords {
    fn can_move(&mut self) -> bool {
        self.links.iter_mut().all(|link| {
            let listed = link.read(self.name);
            listed.is_some_and(|listed| listed.feature_level >= FeatureLevel::MOVED_CREDENTIALS.0)
        })
    }

    /// Returns the keyspace in a cluster, if it has arrived there and has not been sealed.
    fn read(&mut self, cluster: usize) -> Option<pb::Keyspace> {
        let keyspace = self.links[cluster].read(self.name)?.keyspaces.pop()?;
        matches!(keyspace.stage(), Stage::Active | Stage::Frozen).then_some(keyspace)
    }

    fn check_and_change(&mut self, world: &World, tape: &mut Tape) -> Option<()> {
        let cluster = tape.below(2) as usize;
        let keyspace = self.read(cluster)?;
        let current = match &keyspace.credentials.as_ref()?.clients.first()?.user {
            Some(User::PasswordHash(hash)) => Some(hash.clone()),
            Some(User::NoPassword(_)) | None => None,
        };
        let is_expected = self.acknowledged.contains(&current) || self.unknown.contains(&current);
        world
            .observer
            .ensure(is_expected, "move-keeps-password", || {
                format!(
                    "{} has the password {current:?} in cluster {cluster}, and not one of {:?}",
                    self.name, self.acknowledged
                )
            });
        mark!(
            "keyspace: a password is read after a move",
            current.is_some() && keyspace.arrived_by != 0
        );
        if tape.chance(500) {
            self.change(cluster, &keyspace, current.is_some(), tape);
        }
        Some(())
    }

    fn change(&mut self, cluster: usize, before: &pb::Keyspace, is_user: bool, tape: &mut Tape) {
        self.count += 1;
        let user = self.name.to_owned();
        let wanted = (!is_user || tape.chance(800)).then(|| format!("hash-{}", self.count));
        let op = match wanted.clone() {
            None => AuthOp::DeleteUser { user },
            Some(hash) if is_user => AuthOp::SetPassword { user, hash },
            hash => AuthOp::AddUser { user, hash },
        };
        let response = self.links[cluster]
            .call(|client| async move { client.call(Terms::default()).change_auth(op).await });
        if response.is_err() {
            self.unknown.insert(wanted);
            return;
        }
        // A change after the seal reaches the target only if that has not been activated yet.
        if self
            .read(cluster)
            .is_some_and(|after| after.id == before.id)
        {
            self.acknowledged.clear();
        }
        self.acknowledged.insert(wanted);
    }
}
