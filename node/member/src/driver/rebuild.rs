//! Rebuilds a damaged active segment of the revision log from the WAL, while the member runs.
//!
//! The state is closed for that, as during the installation of a snapshot. The member keeps
//! acknowledging its leader's entries. A crash at any point leaves a log that a start can replay.

use crate::driver::background::BackgroundThread;
use crate::driver::disk::DiskJob;
use crate::driver::event::Event;
use crate::driver::history::{DISCARDED_PREFIX, HISTORY_DIR};
use crate::driver::turns::Runner;
use crate::driver::{Driver, Ended};
use crate::lifecycle::genesis::WAL_DIR;
use quorate_base::env::Disk;
use quorate_kv as kv;
use quorate_raft::{Entry, EntryId, entries_between, mark};
use quorate_storage::revision_log::{Options, Replayable};
use quorate_storage::salvage::remnants;
use quorate_storage::space::has_room;
use std::sync::Arc;

pub const BOTH_LOGS_DAMAGED: &str =
    "the latest entries are damaged in both logs; restart the member to fetch them from its peers";

/// The entries that the active segment was made from.
pub struct Replay {
    log: Replayable,
    entries: Vec<Entry>,
}

impl Replay {
    /// Returns `None` unless the WAL has every entry from the last sealed segment up to `last`.
    pub fn read(disk: &dyn Disk, directory_id: [u8; 16], last: EntryId) -> Option<Self> {
        let log = Replayable::find(disk, HISTORY_DIR)?;
        let entries = entries_between(remnants(disk, WAL_DIR, directory_id), log.applied, last)?;
        Some(Self { log, entries })
    }

    /// Returns whether damage in a sealed segment could make the replay fail.
    pub fn reads_values(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| kv::reads_values(&entry.payload))
    }

    fn run(
        self,
        disk: &Arc<dyn Disk>,
        options: Options,
        now: kv::auth::SessionTime,
    ) -> Result<kv::Store, kv::Fatal> {
        self.log
            .discard_active(&**disk, options.identity, Some(DISCARDED_PREFIX))?;
        let (mut store, _) = kv::Store::open(Arc::clone(disk), HISTORY_DIR, options)?;
        store.set_session_time(now);
        for entry in self.entries {
            store.replay(&entry)?;
            if store.log().tail_bytes() >= options.flush_bytes {
                store.end_batch();
                store.log().flush_all()?;
            }
        }
        store.end_batch();
        store.log().flush_all()?;
        Ok(store)
    }
}

impl Driver {
    /// The old segment is kept, and the new one may need a footer of its own size.
    fn has_room_to_rebuild(&self) -> bool {
        let log = self.core.store().log();
        let bytes = 2 * (log.segment_bytes() + log.tail_bytes());
        !self.disk.lacks_room() && has_room(&*self.history.disk, bytes).unwrap_or(false)
    }

    /// Starts the rebuild if one is needed and possible.
    pub(super) fn maybe_rebuild(&mut self) -> Result<(), Ended> {
        // This waits for other threads, which a thread that serves clients must not do.
        if self.runner != Runner::Owner
            || !self.core.is_healing()
            || !self.has_room_to_rebuild()
            || !self.core.prepare_rebuild()
        {
            return Ok(());
        }
        mark!("history: rebuilt while running");
        tracing::warn!(
            "rebuilding the active segment of the revision log from the write-ahead log"
        );
        self.core.collect();
        self.carry_out()?;
        self.on_disk(DiskJob::Barrier)?;
        let before = self.core.applied();
        let directory_id = self.core.config().directory_id;
        let now = self.core.session_time();
        let options = self.history.options;
        let disk = Arc::clone(&self.history.disk);
        let inbox = self.shared.turns.inbox.clone();
        let mut keys = Some(self.close_state());
        // A write may have failed since the last tick, and must never be retried (W6).
        self.check_history()?;
        self.history.cleanup_at = self.history.cleanup_at.max(Some(before.index));
        let thread = BackgroundThread::start("history", move || {
            drop(keys.take()?);
            let event = match Replay::read(&*disk, directory_id, before) {
                Some(replay) => Event::StateOpened(Box::new(replay.run(&disk, options, now))),
                None => Event::Failed(BOTH_LOGS_DAMAGED.to_owned()),
            };
            // The node may have stopped during the rebuild.
            let _ = inbox.push_always(event);
            None
        });
        let failed = |error| Ended::Failed(format!("cannot start a thread for a repair: {error}"));
        self.rebuild = Some((before, thread.map_err(failed)?));
        Ok(())
    }
}
