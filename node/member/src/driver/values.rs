//! The thread that exchanges values with the peers, to repair sealed segments of the revision log.
//!
//! It needs no leader, and answers the peers even if its own log is too damaged to open. Between
//! these jobs it runs the scrub. `core/history.rs` decides what happens if no peer has a value.

use crate::driver::Driver;
use crate::driver::background::BackgroundThread;
use crate::driver::history::{HISTORY_DIR, leftovers};
use crate::driver::rebuild::Replay;
use crate::driver::scrub::Scrub;
use crate::lifecycle::genesis::WAL_DIR;
use crate::peer::PeerMessage;
use crate::transport::Transport;
use quorate_base::env::Disk;
use quorate_base::env::locks::Mutex;
use quorate_kv::{candidates_in_wal, supply_from_wal};
use quorate_raft::{MemberId, mark};
use quorate_storage::revision_log::{
    LogReader, Origin, Scrubbed, Scrubber, WantedValue, find_values,
};
use quorate_storage::wal::payloads;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A response ends with the value that reaches this size. A request has the same limit.
const MESSAGE_BYTES: usize = 1 << 20;
/// The same limit for puts from the WAL. Wrong ones from one transaction must not fill a response.
const CANDIDATE_BYTES: usize = 4 << 20;
/// Further messages are dropped, and their senders retry.
const MESSAGES_MAX: usize = 8;
/// The pause after the first attempt. It doubles with each one that brings no value.
const PAUSE_MS_MIN: u64 = 250;
const PAUSE_MS_MAX: u64 = 32_000;
/// After this many attempts without progress, the member also asks for a snapshot.
const ATTEMPTS_BEFORE_SNAPSHOT: u32 = 4;
/// The most values that a report lists.
const REPORTED_MAX: usize = 5;

/// What the member and the thread tell each other.
#[derive(Default)]
pub struct Mailbox {
    messages: Vec<(MemberId, PeerMessage)>,
    /// The peers that can be asked for values.
    pub peers: Vec<MemberId>,
    pub progress: crate::core::RepairProgress,
}

impl Mailbox {
    pub fn deliver(&mut self, messages: Vec<(MemberId, PeerMessage)>) {
        self.messages.extend(messages);
        self.messages.truncate(MESSAGES_MAX);
    }
}

struct Repairer {
    log: LogReader,
    verifier: Scrubber,
    disk: Arc<dyn Disk>,
    directory_id: [u8; 16],
    transport: Arc<Transport>,
    mailbox: Arc<Mutex<Mailbox>>,
    /// The damaged segments and the peers at the last attempt.
    segments: Vec<u32>,
    peers: Vec<MemberId>,
    attempts: u32,
    due_ms: u64,
}

pub fn start(driver: &Driver) -> std::io::Result<BackgroundThread> {
    *driver.mailbox.lock() = Mailbox::default();
    let mut repairer = Repairer {
        log: driver.core.store().log().reader(),
        verifier: driver.core.store().log().scrubber(),
        disk: Arc::clone(&driver.history.disk),
        directory_id: driver.core.config().directory_id,
        transport: Arc::clone(&driver.transport),
        mailbox: Arc::clone(&driver.mailbox),
        segments: Vec::new(),
        peers: Vec::new(),
        attempts: 0,
        due_ms: 0,
    };
    let mut scrub = Scrub::new(driver);
    let shared = Arc::clone(&driver.shared);
    BackgroundThread::start("scrub", move || {
        let messages = std::mem::take(&mut repairer.mailbox.lock().messages);
        for (from, message) in messages {
            repairer.receive(from, message);
        }
        if repairer.is_due(shared.now_ms()) {
            repairer.attempt();
            let pause_ms = PAUSE_MS_MIN.saturating_mul(2_u64.saturating_pow(repairer.attempts));
            repairer.due_ms = shared.now_ms() + pause_ms.min(PAUSE_MS_MAX);
            repairer.attempts = repairer.attempts.saturating_add(1);
        }
        Some(scrub.run(!repairer.segments.is_empty() || shared.damage.load().is_some()))
    })
}

/// Returns the first records, up to the one that reaches `bytes_max`.
fn take_bytes(records: impl Iterator<Item = Arc<[u8]>>, bytes_max: usize) -> Vec<Arc<[u8]>> {
    let mut bytes = 0;
    let fits = |record: &Arc<[u8]>| {
        let has_room = bytes < bytes_max;
        bytes += record.len();
        has_room
    };
    records.take_while(fits).collect()
}

impl Repairer {
    fn receive(&mut self, from: MemberId, message: PeerMessage) {
        if let PeerMessage::FetchValues { heads } = message {
            self.send(from, &self.find(&heads));
        } else if let PeerMessage::Values {
            records,
            candidates,
        } = message
        {
            let copied = self.supply(&records, Origin::Copy);
            let proved = self.supply(&candidates, Origin::Candidate);
            mark!("history: a peer supplies a value", copied > 0);
            if copied + proved > 0 {
                self.start_over();
            } else if records.is_empty() {
                self.mailbox.lock().progress.lacking.insert(from);
            }
        }
    }

    /// Looks for the values that a peer has requested. They can be in the WAL alone, if this member
    /// cannot apply its entries until that peer has sent a snapshot.
    fn find(&self, heads: &[Arc<[u8]>]) -> PeerMessage {
        let mut places = vec![HISTORY_DIR.to_owned()];
        places.extend(leftovers(&*self.disk).unwrap_or_default());
        let records = find_values(&*self.disk, &places, heads, MESSAGE_BYTES);
        let mut candidates = Vec::new();
        if records.is_empty() {
            let values = Vec::from_iter(heads.iter().filter_map(WantedValue::of_head));
            let wal = payloads(&*self.disk, WAL_DIR, self.directory_id);
            candidates = take_bytes(candidates_in_wal(&values, wal), CANDIDATE_BYTES);
        }
        PeerMessage::Values {
            records,
            candidates,
        }
    }

    /// Returns how many of the records were missing.
    fn supply(&self, records: &[Arc<[u8]>], origin: Origin) -> usize {
        records
            .iter()
            .filter(|record| self.log.supply(record, origin))
            .count()
    }

    fn start_over(&mut self) {
        self.attempts = 0;
        self.due_ms = 0;
        self.mailbox.lock().progress = crate::core::RepairProgress::default();
    }

    fn is_due(&mut self, now_ms: u64) -> bool {
        let segments = self.log.damaged_segments();
        if segments != self.segments {
            self.segments = segments;
            self.start_over();
        }
        let peers = self.mailbox.lock().peers.clone();
        let has_new_peer = peers.iter().any(|peer| !self.peers.contains(peer));
        self.peers = peers;
        !self.segments.is_empty() && (has_new_peer || now_ms >= self.due_ms)
    }

    fn attempt(&mut self) {
        let needs = self.log.survey_damage();
        self.request(&needs.values);
        let synced = self.log.durable().0.applied;
        let replay = needs
            .replay
            .then(|| Replay::read(&*self.disk, self.directory_id, synced))
            .flatten();
        let reads_values = replay.map(|it| it.reads_values());
        let can_rebuild = reads_values.is_some_and(|reads| !reads || self.are_sealed_intact());
        if self.attempts == 1 && !needs.values.is_empty() {
            let wal = payloads(&*self.disk, WAL_DIR, self.directory_id);
            supply_from_wal(&self.log, &needs.values, wal);
        }
        let is_late = self.attempts >= ATTEMPTS_BEFORE_SNAPSHOT;
        if self.attempts == ATTEMPTS_BEFORE_SNAPSHOT {
            for WantedValue { key, revision, .. } in &needs.values {
                let key = key.escape_ascii();
                tracing::error!(%key, revision = revision.main, "no member has sent a copy of a damaged value");
            }
        }
        let revisions = needs.values.iter().map(|value| value.revision.main);
        let progress = &mut self.mailbox.lock().progress;
        progress.values = needs.values.len();
        progress.revisions = BTreeSet::from_iter(revisions.take(REPORTED_MAX));
        progress.can_rebuild = can_rebuild;
        progress.lacks_entries = needs.replay && reads_values.is_none();
        progress.needs_snapshot =
            is_late && (needs.snapshot || needs.replay && !can_rebuild || progress.values > 0);
    }

    /// Reads the entire log, and returns whether only its active segment is damaged.
    fn are_sealed_intact(&mut self) -> bool {
        while self.log.damaged_segments().len() == 1 {
            match self.verifier.step(MESSAGE_BYTES as u64) {
                Ok(Scrubbed::Finished) => return true,
                Err(error) if error.is_fatal() => break,
                Ok(Scrubbed::Read(_)) | Err(_) => {}
            }
        }
        false
    }

    fn request(&self, values: &[WantedValue]) {
        let heads = values.iter().map(|value| Arc::clone(&value.head));
        let request = PeerMessage::FetchValues {
            heads: take_bytes(heads, MESSAGE_BYTES),
        };
        for peer in self.peers.iter().filter(|_| !values.is_empty()) {
            self.send(*peer, &request);
        }
    }

    fn send(&self, to: MemberId, message: &PeerMessage) {
        let mut frames = Vec::new();
        message.put(&mut frames);
        self.transport
            .send(to, message.lane(), frames, message.is_sent_once());
    }
}
