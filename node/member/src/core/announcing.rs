//! Delays commit notifications during a burst of writes, until the next message to each follower.
//!
//! This saves the follower one wake-up per write. A follower is notified immediately if one of its
//! clients is waiting for a write or is watching, and within milliseconds otherwise. To Raft, the
//! delay looks like network latency.

use crate::peer::PeerMessage;
use quorate_raft::{Envelope, MemberId, Message, mark};
use std::collections::BTreeMap;

/// A burst is a run of this many batches of proposals, with gaps of at most this time.
const RUN_BATCHES_MIN: u64 = 16;
const RUN_GAP_US: u64 = 5000;

#[derive(Default)]
pub struct Announcing {
    /// The number of batches in the current run, and when the last one was proposed.
    run: u64,
    proposed_us: u64,
    held: BTreeMap<MemberId, PeerMessage>,
    /// When the delayed commit notifications are sent. It stays set throughout a write burst.
    due_us: Option<u64>,
    /// For each follower, the time until which it is notified without delay.
    eager_until_us: BTreeMap<MemberId, u64>,
}

impl Announcing {
    pub fn note_batch(&mut self, now_us: u64) {
        let is_close = now_us <= self.proposed_us + RUN_GAP_US;
        self.run = if is_close { self.run + 1 } else { 0 };
        self.proposed_us = now_us;
    }

    /// Returns whether another batch is likely to follow in a moment.
    pub fn is_in_burst(&self, now_us: u64) -> bool {
        self.run >= RUN_BATCHES_MIN && now_us <= self.proposed_us + RUN_GAP_US
    }

    pub fn announce_eagerly(&mut self, follower: MemberId, now_us: u64, for_us: u64) {
        self.eager_until_us.retain(|_, until_us| *until_us > now_us);
        let until_us = self.eager_until_us.entry(follower).or_default();
        *until_us = (*until_us).max(now_us + for_us);
    }

    pub fn due_us(&self) -> Option<u64> {
        self.due_us
    }

    /// Removes the commit notifications that can wait from `send`, and adds those that are due.
    pub fn delay_announcements(
        &mut self,
        send: &mut Vec<(MemberId, PeerMessage)>,
        is_in_burst: bool,
        now_us: u64,
    ) {
        if !is_in_burst && self.due_us.is_none() {
            return;
        }

        let outgoing = std::mem::take(send);
        if self.due_us.take_if(|due_us| *due_us <= now_us).is_some() {
            mark!("commit: announced by the clock", !self.held.is_empty());
            send.extend(std::mem::take(&mut self.held));
        }
        if is_in_burst {
            self.due_us.get_or_insert(now_us + RUN_GAP_US);
        }

        for (to, message) in outgoing {
            let is_eager = self
                .eager_until_us
                .get(&to)
                .is_some_and(|until_us| *until_us > now_us);
            if is_announcement(&message) && is_in_burst && !is_eager {
                // The latest notification for a follower replaces the previous one.
                self.held.insert(to, message);
            } else {
                // A delayed notification goes first, so that the messages stay in order.
                send.extend(self.held.remove_entry(&to));
                send.push((to, message));
            }
        }
    }
}

fn is_announcement(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::Raft(Envelope {
            message: Message::Committed { .. },
            ..
        })
    )
}
