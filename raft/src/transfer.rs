//! Transfers leadership to a chosen voter (thesis §3.10).
//!
//! The leader stops accepting proposals, brings the target's log up to date, and tells it to
//! campaign immediately. If the transfer does not complete within an election timeout, the leader
//! resumes normal operation (A17).

use crate::common::{Common, Need};
use crate::error::TransferError;
use crate::leader::Leader;
use crate::message::Message;
use crate::output::{Notice, Output};
use crate::types::MemberId;

#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Transfer {
    pub to: MemberId,
    ticks: u32,
    is_timeout_now_sent: bool,
}

impl Transfer {
    pub const fn new(to: MemberId) -> Self {
        Self {
            to,
            ticks: 0,
            is_timeout_now_sent: false,
        }
    }
}

impl Leader {
    /// Starts a transfer to the voter `to`, which is told to campaign once it has our entire log.
    pub fn begin_transfer(
        &mut self,
        common: &Common,
        to: MemberId,
        out: &mut Output,
    ) -> Result<(), TransferError> {
        if to == common.id() {
            return Err(TransferError::AlreadyLeader);
        }
        if let Some(running) = &self.transfer {
            mark!("transfer: one is running");
            return Err(TransferError::Running(running.to));
        }
        if !common.log.membership().voters.contains(&to) {
            return Err(TransferError::NotVoter(to));
        }

        self.transfer = Some(Transfer::new(to));
        self.maybe_hand_over(common, to, out);
        Ok(())
    }

    /// Tells the target to campaign, once it holds our whole log durably.
    pub fn maybe_hand_over(&mut self, common: &Common, id: MemberId, out: &mut Output) {
        let last = common.log.last().index;
        let holds_all = self.peers.get(&id).is_some_and(|peer| peer.matched == last);
        if let Some(transfer) = &mut self.transfer
            && transfer.to == id
            && !transfer.is_timeout_now_sent
            && holds_all
        {
            transfer.is_timeout_now_sent = true;
            common.send(id, Message::TimeoutNow, Need::Nothing, out);
        }
    }

    /// Gives up a transfer that takes too long, or whose target has lost its vote.
    pub fn tick_transfer(&mut self, common: &Common, out: &mut Output) {
        let Some(transfer) = &mut self.transfer else {
            return;
        };

        transfer.ticks += 1;
        let to = transfer.to;
        let has_timed_out = transfer.ticks >= common.config.election_ticks;
        if has_timed_out || !common.log.membership().voters.contains(&to) {
            self.abandon_transfer(out);
        }
    }

    /// Aborts the running transfer, if any, and resumes normal operation.
    pub fn abandon_transfer(&mut self, out: &mut Output) {
        if let Some(Transfer { to, .. }) = self.transfer.take() {
            mark!("transfer: given up");
            out.notices.push(Notice::TransferAborted { to });
        }
    }
}
