//! The state that a member's driver shares with other threads.
//!
//! This module does not know how those threads use it.

use crate::driver::turns::Turns;
use crate::driver::volume::Volume;
use crate::types::MemberStatus;
use arc_swap::{ArcSwap, ArcSwapOption};
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_kv as kv;
use quorate_storage::revision_log::{Hold, Verified};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use tokio::sync::Notify;

/// The way in, and what is shown to everybody.
pub struct Shared {
    pub turns: Arc<Turns>,
    pub status: ArcSwap<MemberStatus>,
    pub reader: ArcSwapOption<kv::Reader>,
    pub applied: Notify,
    pub is_watched: AtomicBool,
    /// The feature level that peers must support.
    pub feature_level: AtomicU32,
    /// Random, new at every start: tells our requests from those of an earlier life.
    pub boot_nonce: u64,
    pub next_request: AtomicU64,
    pub request_bytes_max: usize,
    pub inbox_refused: IntCounter,
    pub clock: Arc<dyn Clock>,
    pub volume: Volume,
    /// Set if the member backs up continuously.
    pub backup_hold: Option<Arc<Hold>>,
    /// The segments of the snapshot that was installed last.
    pub installed: ArcSwap<Verified>,
}

impl Shared {
    /// Returns the segments that an incoming snapshot can reuse without reading them. There are
    /// none once the member has caught up from the log, or has found damage. Without a reader, as
    /// during a repair, the damage is unknown, so there are none either.
    pub fn trusted_segments(&self) -> Arc<Verified> {
        let (installed, reader) = (self.installed.load_full(), self.reader.load());
        let is_intact = reader.as_ref().is_some_and(|it| it.damage().is_none());
        if !is_intact || self.status.load().applied > installed.last.0 {
            return Arc::default();
        }
        installed
    }
}
