//! Manages a running member's peers: which ones to dial and where, which are connected, and what to
//! send to them.

use crate::core::Connection;
use crate::driver::addresses::check_addresses;
use crate::driver::disk::DiskJob;
use crate::driver::{Driver, Ended};
use crate::peer::{Lane, PeerMessage};
use crate::transport::Sent;
use crate::types::Role;
use quorate_raft::MemberId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The frames for a peer are sent once they reach this size, without waiting for the rest. A peer
/// that was down is sent megabytes at once, which would otherwise be held in memory twice.
const TOGETHER_BYTES: usize = 1 << 20;

impl Driver {
    pub(super) fn refresh_connected(&mut self) {
        let ids = self.core.members().iter().map(|member| MemberId(member.id));
        let hinted = self.hints.keys().copied();
        let recorded = self
            .history
            .local
            .addresses
            .by_member
            .keys()
            .copied()
            .map(MemberId);
        let ids: BTreeSet<MemberId> = ids.chain(hinted).chain(recorded).collect();
        let clock_ms = self.shared.clock.monotonic_ns() / 1_000_000;
        let mut connected = BTreeMap::new();
        let mut capabilities = Vec::new();
        let is_refused = |id: &MemberId| self.transport.is_refused(*id);
        let refusing = ids.iter().copied().filter(is_refused).collect();
        self.core.set_refusing(refusing);
        for id in ids {
            if let Some((opened_ms, theirs)) = self.transport.connection(id) {
                let age_ms = clock_ms.saturating_sub(opened_ms);
                let connection = Connection {
                    id: opened_ms,
                    since_ms: self.core.now_ms().saturating_sub(age_ms),
                };
                connected.insert(id, connection);
                capabilities.push((id, theirs));
            }
        }
        self.core.set_connected(connected);
        self.core.set_capabilities(capabilities.into_iter());
    }

    /// Pings every peer periodically, so that both ends detect a broken connection even if it is
    /// idle. A leaving member pings on every tick, to learn quickly which peers have also left.
    pub(super) fn ping(&mut self) {
        if self.core.now_ms() < self.next_ping_ms && !self.core.is_leaving() {
            return;
        }
        self.next_ping_ms = self.core.now_ms() + self.core.config().election_ms / 2;
        let sent_ns = self.shared.clock.monotonic_ns();
        let is_watched = self.shared.is_watched.load(Ordering::Relaxed);
        self.core.ping(sent_ns, is_watched);
        self.save_addresses();
        self.share_health();

        let mut reports = self.shared.backup_reports.lock();
        if self.shared.status.load().role == Role::Leader {
            let reporter = reports.own.clone();
            drop(reports);
            if let Some(report) = reporter.and_then(|it| it()) {
                self.core.share_backup_report(&report);
            }
            return;
        }
        if let Some(settings) = reports.own_settings.clone() {
            self.core.share_backup_settings(settings);
        }
        if std::mem::take(&mut reports.is_wanted) {
            self.core.ask_for_backup_check();
        }
    }

    /// Sends this member's health report to its peers, and forgets those of removed members.
    pub(super) fn share_health(&mut self) {
        let mut health = self.shared.health_reports.lock();
        health.heard.retain(|id, _| !self.gone.contains(id));
        let reporter = health.own.clone();
        drop(health);

        if let Some(report) = reporter.and_then(|it| it()) {
            self.core.share_health_report(&report);
        }
    }

    /// Saves the addresses at which the peers were reached, if they have changed.
    fn save_addresses(&mut self) {
        let saved = &mut self.history.local.addresses;
        let mut addresses = saved.clone();
        let reached = self.transport.addresses().into_iter();
        addresses
            .by_member
            .extend(reached.map(|(id, address)| (id.0, address)));
        addresses
            .by_member
            .retain(|id, _| !self.gone.contains(&MemberId(*id)));
        if addresses != *saved {
            saved.clone_from(&addresses);
            let disk = Arc::clone(&self.history.disk);
            let owner = self.core.config().directory_id;
            self.disk.push(DiskJob::Addresses(disk, owner, addresses));
        }
    }

    /// Passes the trusted time to the core, and logs when wall clock skew starts or ends.
    pub(super) fn read_time(&mut self) {
        let reading = self.shared.read_time();
        let skew_ms = reading.skew_ms;
        match (
            std::mem::replace(&mut self.is_skewed, skew_ms != 0),
            skew_ms,
        ) {
            (false, 0) | (true, 1.. | ..0) => {}
            (true, 0) => tracing::info!("this machine's clock is trusted again"),
            (false, _) => {
                // Ping immediately, to learn whether the peers' clocks have jumped too.
                self.next_ping_ms = 0;
                tracing::warn!(
                    skew_ms,
                    "this machine's clock has jumped or differs from the other members' clocks. \
                     Synchronize the clocks with NTP"
                );
            }
        }
        self.core.set_reading(reading);
    }

    pub(super) fn send(&mut self, messages: Vec<(MemberId, PeerMessage)>) {
        let mut frames: BTreeMap<(Lane, MemberId), Vec<u8>> = BTreeMap::new();
        for (to, message) in messages {
            let lane = message.lane();
            if !message.is_sent_once() {
                let frames = frames.entry((lane, to)).or_default();
                message.put(frames);
                if frames.len() >= TOGETHER_BYTES {
                    self.transport.send(to, lane, std::mem::take(frames), false);
                }
                continue;
            }
            let mut own = frames.remove(&(lane, to)).unwrap_or_default();
            message.put(&mut own);
            if self.transport.send(to, lane, own, true) == Sent::Disconnected {
                self.core.not_sent(to, message);
            }
        }
        for ((lane, to), frames) in frames {
            if !frames.is_empty() {
                self.transport.send(to, lane, frames, false);
            }
        }
    }

    /// Updates the transport's links to all cluster members whose addresses are known.
    pub(super) fn set_peers(&mut self) -> Result<(), Ended> {
        let members = self.core.store().reader().members();
        // Check for swapped directories again while the log from startup is replayed, because the
        // membership may exist only there. Later changes of address are legitimate.
        if self.core.applied().index <= self.history.log_found {
            let ours = &self.history.local.peer_urls;
            check_addresses(self.core.id(), ours, &members).map_err(Ended::Swapped)?;
        }
        let mut peers = self.hints.clone();
        let known = members
            .members
            .values()
            .filter(|member| !member.peer_urls.is_empty());
        peers.extend(known.map(|member| (MemberId(member.id), member.peer_urls.clone())));
        // Damage can roll the state back to before a peer was added, or before it has moved.
        for (id, address) in &self.history.local.addresses.by_member {
            let id = MemberId(*id);
            if self.core.is_repairing() || !peers.contains_key(&id) && self.core.is_in_log(id) {
                let urls = peers.entry(id).or_default();
                if !urls.contains(&address.url) {
                    urls.push(address.url.clone());
                }
            }
        }
        peers.retain(|id, _| *id != self.core.id() && !members.removed.contains(&id.0));
        let removed = members.removed.iter().copied().map(MemberId);
        let gone = Vec::from_iter(removed.filter(|id| !self.gone.contains(id)));
        for id in gone {
            self.hints.remove(&id);
            self.transport.disconnect(id);
            self.metrics.network.forget(self.core.id().0, id.0);
            self.shared.time.lock().note_removal(id);
            self.gone.insert(id);
        }
        let failed = |error| {
            Ended::Failed(format!(
                "cannot start a thread for a peer connection: {error}"
            ))
        };
        self.transport.set_peers(&peers).map_err(failed)
    }
}
