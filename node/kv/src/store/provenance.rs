//! Records the time and the author of each change.

use super::Store;
use crate::command::Command;
use crate::provenance::{CORRECTION_ROW, Made, TIME_ROW};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::{MetaKind, Record};

impl Store {
    /// Returns a command's timestamp and author. Below feature level 4, the timestamp is clamped so
    /// that it never decreases. From level 4 on, the leader's timestamp is used unchanged.
    pub(super) fn made(&mut self, command: &Command) -> Made {
        let is_clamped = self.feature_level() < FeatureLevel::TIMESTAMPS;
        let floor_ms = if is_clamped { self.last_change_ms() } else { 0 };
        Made {
            unix_ms: command.stamp_ms.max(floor_ms),
            author: self.author(&command.caller),
        }
    }

    /// Records the time of an auth or keyspace change, which a point-in-time restore needs.
    pub(super) fn save_time(&mut self, command: &Command) {
        if self.feature_level() >= FeatureLevel::TIMESTAMPS {
            self.record(&Record::Meta {
                kind: MetaKind::Cluster,
                key: TIME_ROW,
                bytes: &command.stamp_ms.to_le_bytes(),
            });
        }
    }

    /// Marks the timestamps that are ahead of `now_ms` as uncertain, and returns the revision.
    pub(super) fn correct_time(&mut self, now_ms: u64) -> i64 {
        self.record(&Record::Meta {
            kind: MetaKind::Cluster,
            key: &[CORRECTION_ROW, &self.revision().to_be_bytes()].concat(),
            bytes: &now_ms.to_le_bytes(),
        });
        let state = &mut *self.shared.state.write();
        state.made_ms = now_ms;
        state.timeline.note(state.revision, now_ms);
        state.revision
    }
}
