//! Rejects writes that would exceed the quota, the disk or the memory of the smallest member.
//!
//! The member that serves a write checks it before the proposal. Applying never rejects a command
//! for space, because every member must reach the same state.

use super::call::Service;
use super::errors::{self, Status};
use super::overload::Pressure;
use super::verdict::Resource;
use quorate_kv::guarded::GuardedUpdate;
use quorate_kv::{Alarm, AlarmKind, Op, memory, quota};
use quorate_member::Limits;
use std::sync::atomic::Ordering;

/// The state may exceed its memory limit by two margins, each the limit divided by this number: one
/// for writes in flight, and one for deleted keys that only the next compaction can free.
const SLACK_PARTS: u64 = 16;
/// One response may always have this much memory.
const RESPONSE_BYTES_MIN: u64 = 24 << 20;

/// The resource that is too scarce for a write. Deletes and compaction are always possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    #[error(
        "quorate: the database uses {in_use_bytes} bytes of its {quota_bytes}-byte quota: delete \
         keys and compact, or raise the quota"
    )]
    Quota { in_use_bytes: u64, quota_bytes: u64 },
    #[error(
        "quorate: only {free_bytes} of {total_bytes} bytes are free on the disk, and they are \
         reserved for deletes and compaction: free up disk space, or use a larger disk"
    )]
    Disk { free_bytes: u64, total_bytes: u64 },
    #[error(
        "quorate: the disks of other members are nearly full, and the rest are no quorum: free up \
         disk space on those members, or use larger disks"
    )]
    OtherDisks,
    #[error(
        "quorate: keys, history, leases, users and roles fill the {} MiB that member {:x} has for \
         them in its memory limit of {} MiB: delete some of them and compact, or raise the limit",
        .0.state_bytes >> 20, .0.member_id, .0.memory_bytes >> 20
    )]
    Memory(MemoryLimit),
    #[error(
        "quorate: this member uses {} MiB of its memory limit of {} MiB: find the heaviest client \
         with `quorate top`, or raise the limit",
        .resident_bytes >> 20, .memory_bytes >> 20
    )]
    Process {
        resident_bytes: u64,
        memory_bytes: u64,
    },
}

/// The memory limit of the member that has the least memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub member_id: u64,
    pub memory_bytes: u64,
    pub state_bytes: u64,
}

/// The memory limit of this member, and the limit that its state needs.
#[derive(Clone, Copy, Debug)]
pub struct MemoryUse {
    pub limit_bytes: u64,
    /// It differs from the present limit after an in-place resize.
    pub start_limit_bytes: u64,
    /// `None` while the state is not open.
    pub needed_bytes: Option<u64>,
}

/// Returns the number of bytes by which the writes in flight may grow the state.
pub(super) fn growth_bytes_max(state_bytes: u64) -> u32 {
    (state_bytes / SLACK_PARTS).min(1 << 30) as u32
}

impl Service {
    /// Rejects a write that would reach the storage quota, or if the disk or memory is nearly full.
    /// With `quota_alarm`, a rejection for the quota also raises the `NOSPACE` alarm.
    pub(super) async fn check_quota(&self, cost_bytes: u64) -> Result<(), Status> {
        let Some(shortage) = self.shortage_for(cost_bytes) else {
            return Ok(());
        };

        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member: self.member().member_id,
        };
        if self.config.quota_alarm
            && matches!(shortage, Shortage::Quota { .. })
            && !self.alarms().contains(&alarm)
        {
            // If this proposal fails, the next rejected write raises the alarm.
            let _ = Box::pin(self.handle.propose(Op::Alarm {
                alarm,
                raised: true,
            }))
            .await;
        }

        // The status reports the shortage until the smallest rejected write would fit.
        self.refused_bytes.fetch_min(cost_bytes, Ordering::Relaxed);
        Err(errors::NO_SPACE)
    }

    /// Rejects a write that would grow a full state. It must have its place in the write window.
    pub(super) fn check_growth(&self, op: &Op) -> Result<(), Status> {
        let is_full = memory::growth(op) > 0 && self.memory_shortage().is_some();
        match is_full && !self.is_guarded_update(op) {
            true => Err(errors::NO_SPACE),
            false => Ok(()),
        }
    }

    /// Returns whether `op` is a guarded update, which the quota check or the reserve has admitted.
    fn is_guarded_update(&self, op: &Op) -> bool {
        let reader = self.handle.reader_for_status();
        reader.is_some_and(|reader| GuardedUpdate::of(op, reader.members().feature_level).is_some())
    }

    /// Returns whether memory is so full that a keyspace move into this cluster must stop.
    pub(super) fn is_memory_nearly_full(&self) -> bool {
        let used_bytes = self
            .handle
            .reader_for_status()
            .map_or(0, |reader| reader.memory().bytes);
        used_bytes > self.memory_limit().state_bytes / 8 * 7
    }

    /// Returns the resource that has run out. A shortage lasts until the smallest rejected write
    /// would fit. A full volume counts even if the other members have space for the writes.
    pub(super) fn shortage(&self) -> Option<Shortage> {
        let refused_bytes = self.refused_bytes.load(Ordering::Relaxed);
        let smallest_bytes = if refused_bytes == u64::MAX {
            1
        } else {
            refused_bytes
        };
        let shortage = self.shortage_for(smallest_bytes);
        if shortage.is_none() {
            self.refused_bytes.store(u64::MAX, Ordering::Relaxed);
        }
        shortage.or_else(|| self.disk_shortage())
    }

    /// Returns the resource for which this member keeps rejecting writes.
    pub(super) fn full_resource(&self) -> Option<Resource> {
        // Report a quota shortage only from 90% usage, not after a single oversized write.
        let is_lasting = |shortage: &Shortage| match *shortage {
            Shortage::Quota {
                in_use_bytes,
                quota_bytes,
            } => in_use_bytes >= quota_bytes / 10 * 9,
            Shortage::Disk { .. } | Shortage::OtherDisks => self.handle.lacks_space(),
            Shortage::Memory(_) | Shortage::Process { .. } => true,
        };
        let shortage = self.shortage_for(1).or(self.shortage().filter(is_lasting));

        shortage.map(|shortage| match shortage {
            Shortage::Quota { .. } => Resource::Quota,
            Shortage::Disk { .. } | Shortage::OtherDisks => Resource::Volume,
            Shortage::Memory(_) | Shortage::Process { .. } => Resource::Memory,
        })
    }

    /// Returns the first resource that is too scarce for a write of `cost_bytes`: the disks, the
    /// memory, or the quota. A write without cost always fits.
    pub(super) fn shortage_for(&self, cost_bytes: u64) -> Option<Shortage> {
        if cost_bytes == 0 {
            return None;
        }
        if self.handle.lacks_space() {
            return self.disk_shortage().or(Some(Shortage::OtherDisks));
        }

        self.memory_shortage().or_else(|| {
            let quota_bytes = self.settings.quota_backend_bytes()?;
            let sizes = self.handle.reader_for_status()?.sizes();
            let in_use_bytes = sizes.in_use;
            let is_refused = quota::check(cost_bytes, sizes, quota_bytes).is_err();
            is_refused.then_some(Shortage::Quota {
                in_use_bytes,
                quota_bytes,
            })
        })
    }

    fn disk_shortage(&self) -> Option<Shortage> {
        let volume = self.handle.volume();
        let space = volume.space();
        volume.is_short().then_some(Shortage::Disk {
            free_bytes: space.free_bytes,
            total_bytes: space.total_bytes,
        })
    }

    /// Returns a shortage if the state fills the smallest member's memory, or if this process is
    /// close to its own limit.
    fn memory_shortage(&self) -> Option<Shortage> {
        let state = self.handle.reader_for_status()?.memory();
        let limit = self.memory_limit();

        // Discount keys deleted at the compacted revision, as freeing them needs another write.
        let spared_bytes = match state.is_compacted {
            true => state.spared_bytes,
            false => state.spared_bytes.min(limit.state_bytes / SLACK_PARTS),
        };
        let is_full = state.bytes.saturating_sub(spared_bytes) >= limit.state_bytes;

        // This runs for nearly every write, so the flag is written only when it changes.
        if self.was_memory_full.load(Ordering::Relaxed) != is_full
            && self.was_memory_full.swap(is_full, Ordering::Relaxed) != is_full
        {
            match is_full {
                true => tracing::error!(why = %Shortage::Memory(limit), "writes are rejected"),
                false => tracing::info!("there is enough memory again: writes are accepted"),
            }
        }

        if !is_full && self.pressure() == Pressure::Critical {
            return Some(Shortage::Process {
                resident_bytes: self.resident_bytes(),
                memory_bytes: self.own_limits().memory_bytes,
            });
        }
        is_full.then_some(Shortage::Memory(limit))
    }

    /// Returns the budgets for the present memory limit. Only that of the state follows a change.
    pub(super) fn own_limits(&self) -> Limits {
        self.handle.resized().unwrap_or(self.config.limits)
    }

    pub(super) fn memory_use(&self) -> MemoryUse {
        let reader = self.handle.reader_for_status();
        MemoryUse {
            limit_bytes: self.own_limits().memory_bytes,
            start_limit_bytes: self.config.limits.memory_bytes,
            needed_bytes: reader.map(|reader| Limits::memory_for(reader.memory().bytes)),
        }
    }

    pub(super) fn memory_limit(&self) -> MemoryLimit {
        let member = self.member();
        let own = self.own_limits();
        let (member_id, memory_bytes, state_bytes) = match member.resources.smallest {
            Some((id, limits)) if limits.state_bytes < own.state_bytes => {
                (id, limits.memory_bytes, limits.state_bytes)
            }
            _ => (member.member_id, own.memory_bytes, own.state_bytes),
        };
        MemoryLimit {
            member_id,
            memory_bytes,
            state_bytes,
        }
    }

    /// Returns the most memory that one response may hold. It includes the state's unused memory,
    /// which only one oversized response can borrow at a time.
    pub(super) fn response_bytes_max(&self) -> u64 {
        RESPONSE_BYTES_MIN
            .max(self.config.limits.unsent_bytes as u64)
            .saturating_add(self.spare_bytes())
    }
}
