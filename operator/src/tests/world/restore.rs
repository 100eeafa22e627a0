//! The model of an archive, and of a node that restores it.

use super::World;
use crate::crd::RestoreState;
use crate::desired::Bootstrap;
use crate::ids::Slot;
use crate::observed::{RestoreSource, RestoreView, Seen};
use crate::plan::RestoreMode;
use crate::record::RestorePoint;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bucket {
    Good,
    /// The download does not finish.
    Slow,
    Empty,
    Down,
}

pub struct Archive {
    pub bucket: Bucket,
    /// The last archived revision.
    pub end: i64,
    /// The digest of the spec and its Secrets, or `None` while a Secret is missing.
    pub source: Option<String>,
}

/// A restore request, which a node keeps only in memory.
pub struct Request {
    pub token: String,
    pub mode: RestoreMode,
    /// The node has all the data that it will fetch for this request.
    pub is_complete: bool,
}

impl World {
    pub(super) fn restore_source(&self) -> RestoreSource {
        let restores = matches!(self.desired.bootstrap, Bootstrap::Restore(_));
        match &self.archive.source {
            _ if !restores || self.record.is_bootstrapped() => RestoreSource::Unused,
            Some(digest) => RestoreSource::Digest(Seen::Known(digest.clone())),
            None => RestoreSource::SecretMissing("Secret s3 does not exist.".to_owned()),
        }
    }

    /// Lets every node that has a restore request download the available data.
    pub(super) fn download(&mut self) {
        for (slot, life) in &mut self.lives {
            let request = life.restore.as_mut().filter(|it| !it.is_complete);
            let (Some(request), Some(volume)) = (request, self.volumes.get_mut(slot)) else {
                continue;
            };
            let fetches = self.archive.bucket == Bucket::Good && request.mode != RestoreMode::Force;
            if fetches {
                volume.restored = Some(self.archive.end);
            }
            request.is_complete = match request.mode {
                RestoreMode::Finish => fetches,
                RestoreMode::Force => volume.restored.is_some(),
                RestoreMode::Follow => false,
            };
        }
    }

    pub(super) fn restore_view(&self, slot: Slot) -> Option<RestoreView> {
        let request = self.lives.get(&slot)?.restore.as_ref()?;
        let revision = self.volumes.get(&slot)?.restored;
        let follows = request.mode == RestoreMode::Follow && revision.is_some();
        let state = match self.archive.bucket {
            _ if request.is_complete => RestoreState::Restored,
            _ if follows => RestoreState::Following,
            Bucket::Good | Bucket::Slow => RestoreState::Running,
            // A real node reports `Empty` only if the request allows an empty archive.
            Bucket::Empty => RestoreState::Empty,
            Bucket::Down => RestoreState::Failed,
        };
        let is_down = self.archive.bucket == Bucket::Down;
        Some(RestoreView {
            token: request.token.clone(),
            state,
            problem: is_down.then(|| "connection refused".to_owned()),
            percent: (state == RestoreState::Running).then_some(40),
            position: revision.map(position).unwrap_or_default(),
            point: RestorePoint {
                revision,
                ..RestorePoint::default()
            },
        })
    }

    /// Rejects a bootstrap request that names other data than the directory has.
    pub(super) fn check_data(&self, slot: Slot, wanted: Option<&String>) -> Result<(), String> {
        let volume = self.volumes.get(&slot).ok_or("no volume")?;
        match volume.restored.map(position).as_ref() == wanted {
            true => Ok(()),
            false => Err("the directory has other data".to_owned()),
        }
    }
}

fn position(revision: i64) -> String {
    format!("at-{revision}")
}
