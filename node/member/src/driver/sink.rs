//! The callbacks through which transport threads deliver messages, report connections, and ask
//! whether a peer may connect.
//!
//! Forwarded commands are validated here, on the connection's thread, because the log must not
//! contain anything that members cannot apply. This module does not interpret Raft messages.

use crate::core::input::Input;
use crate::driver::event::Event;
use crate::driver::inbox::INBOX_MAX;
use crate::driver::receiving::Receiving;
use crate::driver::room::MessageBudget;
use crate::driver::shared::Shared;
use crate::driver::timed::time_syncs;
use crate::metrics::{Metrics, PeerMetrics};
use crate::peer::{ForwardRefusal, HelloRefusal, PeerMessage, TimedReport};
use crate::transport::{Beat, IncomingSnapshot, Sink, SnapshotOffer, SnapshotTurn, TransferError};
use quorate_base::env::Disk;
use quorate_base::env::locks::Mutex;
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::{PeerIncarnation, PeerStart};
use quorate_kv::{self as kv, Inadmissible};
use quorate_raft::{MemberId, mark};
use quorate_storage::{PeerDecision, PeerRefusal, PeersSeen};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The minimum interval between log messages about a peer's invalid commands.
const COMPLAINT_MS: u64 = 1000;

/// The member's implementation of the transport's callbacks.
pub struct PeerSink {
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
    /// The counters of each peer that has been connected.
    counters: Mutex<BTreeMap<MemberId, PeerMetrics>>,
    room: MessageBudget,
    seen: Arc<Mutex<PeersSeen>>,
    /// The last rejected incarnation of each peer, so that a rejection is logged only once.
    reported: Mutex<BTreeMap<MemberId, PeerIncarnation>>,
    /// When each peer's invalid commands were last logged, in ms.
    complained: Mutex<BTreeMap<MemberId, u64>>,
    disk: Arc<dyn Disk>,
}

impl PeerSink {
    pub fn new(
        shared: Arc<Shared>,
        metrics: Arc<Metrics>,
        seen: Arc<Mutex<PeersSeen>>,
        disk: Arc<dyn Disk>,
        waiting_bytes_max: usize,
    ) -> Self {
        Self {
            shared,
            metrics,
            counters: Mutex::default(),
            room: MessageBudget::new(waiting_bytes_max),
            seen,
            reported: Mutex::default(),
            complained: Mutex::default(),
            disk,
        }
    }

    fn push(&self, event: Event) {
        // Raft resends the messages that are dropped here.
        if self.shared.turns.inbox.push(event, INBOX_MAX).is_err() {
            self.metrics.member.messages_dropped.inc();
        }
    }

    /// Removes the forwarded commands that must not be proposed, and queues a rejection for them.
    fn check_forward(&self, from: MemberId, message: &mut PeerMessage) {
        let PeerMessage::Forward { term, commands } = message else {
            return;
        };
        let term = *term;
        let bytes_max = self.shared.request_bytes_max;
        let is_short = self.shared.lacks_space();
        let mut inadmissible = Vec::new();
        let mut no_space = Vec::new();
        commands.retain(|(ticket, command)| {
            match kv::admit(command, from.0, bytes_max) {
                Ok(added_bytes) if added_bytes > 0 && is_short => no_space.push(*ticket),
                Ok(_) => return true,
                Err(why) => {
                    inadmissible.push(*ticket);
                    self.complain(from, &why);
                }
            }
            false
        });
        for (why, tickets) in [
            (ForwardRefusal::Inadmissible, inadmissible),
            (ForwardRefusal::NoSpace, no_space),
        ] {
            if !tickets.is_empty() {
                self.push(Event::Input(Input::ForwardRefused {
                    from,
                    term,
                    why,
                    tickets,
                }));
            }
        }
    }

    fn complain(&self, from: MemberId, why: &Inadmissible) {
        let now_ms = self.now_ms();
        let mut complained = self.complained.lock();
        // Only members of the cluster get here, so the map stays small.
        let again = complained
            .get(&from)
            .is_none_or(|before| before + COMPLAINT_MS <= now_ms);
        if again {
            complained.insert(from, now_ms);
            tracing::error!(
                peer = %from,
                %why,
                "rejected a command that a peer forwarded: the peer runs a different version or is \
                 faulty; nothing was proposed"
            );
        }
    }

    /// Records the round-trip time of a ping.
    fn observe_round_trip(&self, from: MemberId, sent_ns: u64) {
        let now_ns = self.shared.clock.monotonic_ns();
        // A time in the future cannot come from a ping of this process.
        let Some(took_ns) = now_ns.checked_sub(sent_ns) else {
            return;
        };
        if let Some(counters) = self.counters.lock().get(&from) {
            let took = Duration::from_nanos(took_ns);
            counters.round_trip_seconds.observe(took.as_secs_f64());
        }
    }

    /// Records a peer's incarnation. If the table is full, the peers that are no longer members are
    /// evicted first.
    fn introduce(
        &self,
        seen: &mut PeersSeen,
        peer: MemberId,
        life: PeerIncarnation,
        known: bool,
    ) -> Result<PeerDecision, quorate_storage::Error> {
        if seen.is_full()
            && let Some(reader) = self.shared.reader.load().as_ref()
        {
            let members = reader.members();
            seen.retain(&members.members.keys().copied().map(MemberId).collect())?;
        }
        seen.introduce(peer, life, known)
    }
}

impl Sink for PeerSink {
    fn deliver(&self, from: MemberId, mut messages: Vec<PeerMessage>, bytes: usize) {
        messages.retain_mut(|message| {
            let shared = &self.shared;
            let timed = |report: &Arc<[u8]>| TimedReport {
                at_ms: shared.now_ms(),
                report: Arc::clone(report),
            };
            match message {
                PeerMessage::Pong { sent_ns } => self.observe_round_trip(from, *sent_ns),
                PeerMessage::Time { sent_ns, unix_ms } => {
                    let sent_ms = *sent_ns / 1_000_000;
                    let now_ms = shared.now_ms();
                    shared.time.lock().hear(from, *unix_ms, sent_ms, now_ms);
                }
                PeerMessage::Health { report } => {
                    let heard = timed(report);
                    shared.health_reports.lock().heard.insert(from, heard);
                }
                PeerMessage::BackupReport { report } => {
                    let heard = (from, timed(report));
                    shared.backup_reports.lock().heard = Some(heard);
                }
                PeerMessage::BackupSettings { settings } => {
                    let heard = timed(settings);
                    shared.backup_reports.lock().settings.insert(from, heard);
                }
                PeerMessage::BackupCheck => shared.backup_reports.lock().is_wanted = true,
                _ => {
                    self.check_forward(from, message);
                    return true;
                }
            }
            false
        });
        if messages.is_empty() {
            return;
        }
        let Some(held) = self.room.take(messages.len(), bytes) else {
            let dropped = messages.len() as u64;
            self.metrics.member.messages_dropped.inc_by(dropped);
            return;
        };
        let event = Event::Messages {
            from,
            messages,
            held,
        };
        if self.shared.turns.bring(event, INBOX_MAX).is_err() {
            self.metrics.member.messages_dropped.inc();
        }
    }

    fn counters(&self, local: MemberId, peer: MemberId) -> PeerMetrics {
        let counters = self.metrics.network.peer(local.0, peer.0);
        self.counters.lock().insert(peer, counters.clone());
        counters
    }

    fn admit(
        &self,
        local: MemberId,
        peer: MemberId,
        life: PeerIncarnation,
        known: bool,
    ) -> Result<(), HelloRefusal> {
        let reader = self.shared.reader.load();
        if reader
            .as_ref()
            .is_some_and(|reader| reader.members().removed.contains(&peer.0))
        {
            return Err(HelloRefusal::Removed);
        }
        let mut seen = self.seen.lock();
        // Reject a handshake that started before this node became a different member, because the
        // directory ID that a peer presents depends on the member that it calls.
        if self.shared.status.load().member_id != local.0 {
            return Err(HelloRefusal::NotReady);
        }
        let why = match self.introduce(&mut seen, peer, life, known) {
            Ok(PeerDecision::Accept | PeerDecision::AcceptNew) => return Ok(()),
            Ok(PeerDecision::Unseen) => return Err(HelloRefusal::Unconfirmed),
            Ok(PeerDecision::Refuse(why)) => why,
            Err(error) => {
                mark!("peer: cannot be remembered");
                tracing::error!(%error, "cannot record a peer's incarnation on disk");
                return Err(HelloRefusal::Busy);
            }
        };
        // Only peers that were seen before can be rejected here, so the map stays small.
        if self.reported.lock().insert(peer, life) != Some(life) {
            tracing::error!(
                %peer,
                %why,
                "rejected a peer connection: its data directory is an older copy, a duplicate, or \
                 a new directory under an existing member ID. Remove that member and add a new one"
            );
        }
        Err(match why {
            PeerRefusal::OtherDirectory => HelloRefusal::OtherDirectory,
            PeerRefusal::OlderStart { seen, .. } | PeerRefusal::CopiedDirectory { seen } => {
                HelloRefusal::Stale(seen)
            }
        })
    }

    fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.shared.feature_level.load(Ordering::Relaxed))
    }

    fn leads(&self, peer: MemberId) -> bool {
        self.shared.status.load().leader == peer.0
    }

    fn seen(&self, peer: MemberId) -> Option<PeerStart> {
        self.seen.lock().start_of(peer)
    }

    fn urls_in(&self, membership: &[u8], peer: MemberId) -> Option<Vec<String>> {
        let found = kv::Members::decode(membership).ok()?;
        let urls = found.members.get(&peer.0)?.peer_urls.clone();
        (!urls.is_empty()).then_some(urls)
    }

    fn refused(&self, member: MemberId, by: MemberId, why: HelloRefusal) {
        self.push(Event::Input(Input::PeerRefused { member, by, why }));
    }

    fn connected(&self, peer: MemberId, peer_urls: &[String]) {
        self.push(Event::PeerConnected {
            peer,
            peer_urls: peer_urls.to_vec(),
        });
    }

    fn leader_down(&self, peer: MemberId) {
        // Nothing repeats this report, so a full inbox must take it. Only a closed one rejects it.
        let event = Event::Input(Input::PeerDown { peer });
        let _ = self.shared.turns.inbox.push_always(event);
    }

    fn membership(&self) -> Option<Vec<u8>> {
        let reader = self.shared.reader.load();
        reader.as_ref().map(|reader| reader.members().encode())
    }

    fn begin_snapshot(
        &self,
        from: MemberId,
        offer: SnapshotOffer,
        turn: SnapshotTurn,
        beat: Beat<'_>,
    ) -> Result<Box<dyn IncomingSnapshot>, TransferError> {
        let shared = Arc::clone(&self.shared);
        let storage = &self.metrics.storage;
        let disk = Arc::clone(&self.disk);
        let clock = Arc::clone(&shared.clock);
        let disk = time_syncs(disk, clock, storage.snapshot_sync_seconds.clone());
        let save_seconds = storage.snapshot_save_seconds.clone();
        let receiving = Receiving::begin(shared, disk, from, offer, turn, beat, save_seconds)?;
        Ok(Box::new(receiving))
    }

    fn now_ms(&self) -> u64 {
        self.shared.clock.monotonic_ns() / 1_000_000
    }
}
