//! Checks commits: `committed-immutable`, `committed-on-quorum`, `commit-current-term` and
//! `commit-monotone`.

use super::{Checks, Hosts, is_quorum};
use crate::core::machine::fingerprint;
use crate::violation::{Violation, ensure};
use quorate_raft::{EntryId, MemberId, Membership, RoleKind};

impl Checks {
    /// Checks the entries that a member has committed since the last check.
    pub fn commits(&mut self, id: MemberId, hosts: &Hosts) -> Result<(), Violation> {
        let Some(running) = hosts.get(&id).and_then(|host| host.running.as_ref()) else {
            return Ok(());
        };
        let before = running.commit;
        let now = running.node.commit();
        ensure(before <= now, "commit-monotone", || {
            format!("the commit index of {id} decreased from {before} to {now}")
        })?;
        if before == now {
            return Ok(());
        }
        let own_term = running.memory.term_at(now) == Some(running.node.term());
        let leads = running.node.role() == RoleKind::Leader;
        ensure(!leads || own_term, "commit-current-term", || {
            format!(
                "leader {id} of term {} commits up to {now}, an entry of term {:?}",
                running.node.term(),
                running.memory.term_at(now)
            )
        })?;
        for entry in running.memory.between(before, now) {
            let known = self.committed.get(&entry.id.index).copied();
            let this = (entry.id.term, fingerprint(entry));
            ensure(
                known.is_none_or(|known| known == this),
                "committed-immutable",
                || {
                    format!(
                        "{id} commits entry {}, but {known:?} was already committed at that index",
                        entry.id
                    )
                },
            )?;
            if known.is_none() {
                self.committed.insert(entry.id.index, this);
                self.committed_in
                    .insert(running.node.term(), entry.id.index);
                on_quorum(id, entry.id, running.node.membership(), hosts)?;
            }
        }
        Ok(())
    }
}

fn on_quorum(
    id: MemberId,
    entry: EntryId,
    membership: &Membership,
    hosts: &Hosts,
) -> Result<(), Violation> {
    let holds = |voter: &MemberId| {
        hosts
            .get(voter)
            .is_some_and(|host| host.store.durable().holds(entry))
    };
    ensure(is_quorum(membership, holds), "committed-on-quorum", || {
        let holders: Vec<_> = hosts.keys().filter(|id| holds(id)).collect();
        format!("{id} commits entry {entry}, which is durable only on {holders:?}: {membership:?}")
    })
}
