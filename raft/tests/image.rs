//! Returns a member of the in-memory cluster to an earlier image of its disk.

use crate::cluster::Cluster;
use quorate_raft::{EntryId, MemberId, Message, Repair};

impl Cluster {
    pub fn take_image(&mut self, id: MemberId) {
        let member = self.member_mut(id);
        member.image = Some(member.disk.clone());
    }

    /// Starts a stopped member from its image. Nothing tells it that it has lost data.
    pub fn revert(&mut self, id: MemberId) {
        let earlier = self.checker.entries_written();
        let member = self.member_mut(id);
        member.disk = member.image.take().expect("an image was taken");
        member.damaged = Some(earlier);
        self.restart(id);
    }

    pub fn announce_counts(&mut self, id: MemberId) {
        self.with(id, |node, out| node.announce_counts(out));
    }

    /// Does what a driver does with the proof of a loss.
    pub fn record_loss(&mut self, id: MemberId) {
        let earlier = self.checker.entries_written();
        let member = self.member_mut(id);
        member.damaged.get_or_insert(earlier);
        member.repair = Some(Repair::default());
        self.with(id, |node, out| node.lose_end(out));
    }

    /// Returns a leader that counts an entry which the image of `id` lacks. Without one, a return
    /// to that image cannot be detected.
    pub fn witness_against_image(&self, id: MemberId) -> Option<MemberId> {
        let member = self.member(id);
        let image = member.image.as_ref().filter(|_| member.damaged.is_none())?;

        self.up().into_iter().find(|leader| {
            let node = self.node(*leader);
            let peer = node.status().peers.into_iter().find(|peer| peer.id == id);
            let counted = peer.and_then(|peer| {
                let index = peer.matched;
                node.term_at(index).map(|term| EntryId { term, index })
            });
            let is_current = node.term() >= member.written.hard_state.term;
            *leader != id
                && is_current
                && !self.cut.contains(&(*leader, id))
                && counted.is_some_and(|counted| !image.holds(counted))
        })
    }

    /// Delivers the count that `leader` announces to `id`, ahead of all other messages.
    pub fn reach(&mut self, leader: MemberId, id: MemberId) {
        self.announce_counts(leader);
        let at = self.network.iter().rposition(|envelope| {
            envelope.to == id && matches!(envelope.message, Message::Counted { .. })
        });

        let envelope = self.network.remove(at.unwrap()).unwrap();
        self.deliver(envelope);
        assert!(self.node(id).is_repairing(), "notices-loss: member {id}");
    }
}
