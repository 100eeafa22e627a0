//! etcd's Maintenance service, as far as this version has it.

use super::call::{Call, Service};
use super::errors::{Code, Status};
use super::permissions::Asked;
use crate::config::QUOTA_BYTES_DEFAULT;
use crate::env::Space;
use crate::kv::{HashKv, Revision};
use crate::member::{MemberStatus, Phase};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Standing {
    pub member: Arc<MemberStatus>,
    pub stored: Option<Stored>,
    pub quota_bytes: Option<u64>,
    pub disk: Space,
    pub shortage: Option<Shortage>,
    pub inflight_requests: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Stored {
    pub revision: Revision,
    pub compact_revision: Revision,
    pub keys: u64,
    pub size_bytes: u64,
    pub in_use_bytes: u64,
}

/// What there is too little of for a write. Deletions and compaction are always possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    #[error(
        "quorate: the history takes {in_use_bytes} of {quota_bytes} bytes, its quota: delete keys and \
         compact, or raise the quota"
    )]
    Quota { in_use_bytes: u64, quota_bytes: u64 },
    #[error(
        "quorate: {free_bytes} of {total_bytes} bytes are free on the disk, which are kept for deletions \
         and compaction: make room on it, or use a larger one"
    )]
    Disk { free_bytes: u64, total_bytes: u64 },
}

impl Standing {
    pub fn errors(&self) -> Vec<String> {
        let mut errors = Vec::new();
        if self.member.leader == 0 {
            errors.push(super::errors::NO_LEADER.message.into_owned());
        }
        let phase = self.member.phase;
        if phase != Phase::Joined {
            errors.push(format!("quorate: this node is {}", phase.as_str()));
        } else if self.stored.is_none() {
            errors.push(super::errors::STATE_NOT_OPEN.message.into_owned());
        }
        errors.extend(self.shortage.map(|shortage| shortage.to_string()));
        errors
    }

    /// The quota as etcd reports it: its own default for no limit.
    pub fn quota_shown_bytes(&self) -> u64 {
        self.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT)
    }
}

impl Service {
    /// Where this member stands. Asks nobody else.
    pub fn standing(&self) -> Standing {
        let reader = self.handle.reader();
        Standing {
            member: self.handle.status(),
            stored: reader.map(|reader| {
                let sizes = reader.sizes();
                Stored {
                    revision: reader.revision(),
                    compact_revision: reader.compact_revision(),
                    keys: reader.keys_total(),
                    size_bytes: sizes.total,
                    in_use_bytes: sizes.in_use,
                }
            }),
            quota_bytes: self.settings.quota_backend_bytes(),
            disk: self.handle.volume().space(),
            shortage: self.shortage(),
            inflight_requests: self.admission.inflight().0,
        }
    }
}

impl Call<'_> {
    /// Where this member stands; answered in every phase.
    pub async fn status(self) -> Result<Standing, Status> {
        let _room = self.enter(Asked::Status).await?;
        Ok(self.client.service.standing())
    }

    /// Waits until this member knows of every alarm raised so far, and returns the store's
    /// revision. There are no alarms in this version, so nothing can be disarmed either.
    pub async fn alarm(self, changes: bool, raise: bool) -> Result<Revision, Status> {
        let _room = self
            .enter(if changes {
                Asked::Maintenance
            } else {
                Asked::Alarms
            })
            .await?;
        if raise {
            return Err(Status::new(
                Code::Unimplemented,
                "quorate: alarms cannot be raised by hand in this version",
            ));
        }
        let service = &self.client.service;
        service.handle.read_barrier().await?;
        Ok(service.reader()?.revision())
    }

    /// Answers at once: space is reclaimed in the background, all the time.
    pub async fn defragment(self) -> Result<(), Status> {
        self.enter(Asked::Maintenance).await.map(|_| ())
    }

    /// Hashes the stored versions up to a revision, for members to be compared. Returns the store's
    /// revision with it.
    pub async fn hash_kv(self, revision: Revision) -> Result<(Revision, HashKv), Status> {
        let _room = self.enter(Asked::Maintenance).await?;
        let reader = self.client.service.reader()?;
        // It visits every key.
        let hash = move || {
            let hashed = reader.hash_kv(revision)?;
            Ok((reader.revision(), hashed))
        };
        self.client.away(hash).await
    }

    pub async fn move_leader(self, to: u64) -> Result<(), Status> {
        let _room = self.enter(Asked::Maintenance).await?;
        let handle = &self.client.service.handle;
        handle.transfer_leader(Some(to)).await?;
        Ok(())
    }
}
