//! Connects the service with the node's live switch, if it has one.

use super::call::Service;
use super::errors;
use crate::switch::{Room, Switcher, stage_name};
use quorate_kv::switch::Switch;
use std::sync::Arc;

impl Service {
    /// Returns the switch of a node that has `--switch-from`.
    pub fn switcher(&self) -> Option<&Arc<Switcher>> {
        self.config.switcher.as_ref()
    }

    /// Returns whether the data is a copy of etcd, which this node has no way to reach.
    pub(crate) fn lacks_switcher(&self) -> bool {
        let reader = self.handle.reader_for_status();
        self.switcher().is_none() && reader.is_some_and(|reader| !reader.is_open())
    }

    fn switch_record(&self) -> Option<Arc<Switch>> {
        self.handle.reader_for_status()?.switch()
    }

    /// Returns whether the stores differ, until `switch done` has shown that to the administrator.
    pub(super) fn has_diverged_source(&self) -> bool {
        let record = self.switch_record();
        record.is_some_and(|switch| switch.divergence.is_some() && !switch.is_done)
    }

    pub(super) fn update_switch_metric(&self) {
        let is_seeding = self
            .switcher()
            .is_some_and(|switcher| switcher.is_seeding());
        let stage = match is_seeding {
            true => Some("Seeding".to_owned()),
            false => self.switch_record().as_deref().map(stage_name),
        };

        let gauge = &self.metrics.server.switch_stage;
        gauge.reset();
        if let Some(stage) = stage {
            let is_diverged = self.has_diverged_source().to_string();
            gauge.with_label_values(&[stage, is_diverged]).set(1);
        }
    }

    /// Does this node's work for its switch, until the future is dropped.
    pub async fn run_switch(&self) {
        if let Some(switcher) = self.switcher() {
            switcher.run(|| self.room()).await;
        }
    }

    fn room(&self) -> Room {
        let Some(reader) = self.handle.reader_for_status() else {
            return Room::default();
        };

        let percent = |used: u64, limit: u64| used.saturating_mul(100) / limit.max(1);
        let quota_bytes = self.settings.quota_backend_bytes().unwrap_or(u64::MAX);
        let quota_percent = percent(reader.sizes().in_use, quota_bytes);
        let memory_percent = percent(reader.memory().bytes, self.memory_limit().state_bytes);
        Room {
            used_percent: quota_percent.max(memory_percent),
            shortage: self.shortage_for(1).map(|shortage| shortage.to_string()),
        }
    }

    /// Fails unless the client port leads to data: this member's, or during a switch etcd's.
    pub(super) fn has_data_for_clients(&self) -> Result<(), String> {
        match (self.reader().err(), self.switcher()) {
            (error, Some(switcher))
                if error
                    .as_ref()
                    .is_none_or(|error| *error == errors::SWITCHING) =>
            {
                switcher.obstacle().map_or(Ok(()), Err)
            }
            (error, _) => error.map_or(Ok(()), |error| Err(error.message.into_owned())),
        }
    }
}
