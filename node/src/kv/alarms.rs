//! Alarms: while one is raised, every member refuses some kinds of write.

use super::command::{Op, OpKind};
use super::error::Error;
use super::quota;
use crate::codec::codec;
use std::collections::BTreeSet;

/// Far more than a cluster has members. Any member ID may be named, and every write looks at them.
const ALARMS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    pub kind: AlarmKind,
    pub member: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// Nothing is added; deletions and compactions go through.
    NoSpace,
    /// Clients change no key and no lease.
    Corrupt,
}

codec! {
    struct Alarm { kind, member }
    enum AlarmKind { 1 = NoSpace, 2 = Corrupt }
}

impl AlarmKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoSpace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// Returns whether it was raised before.
pub(super) fn set(alarms: &mut BTreeSet<Alarm>, alarm: Alarm, raised: bool) -> bool {
    if raised {
        !alarms.insert(alarm)
    } else {
        alarms.remove(&alarm)
    }
}

/// Refuses what the gravest alarm forbids.
pub(super) fn check(alarms: &BTreeSet<Alarm>, op: &Op) -> Result<(), Error> {
    let Some(gravest) = alarms.last() else {
        return Ok(());
    };
    match (gravest.kind, op) {
        (_, Op::Alarm { raised: true, .. }) if alarms.len() >= ALARMS_MAX => Err(Error::NoSpace),
        (AlarmKind::NoSpace, _) if quota::cost(op) > 0 => Err(Error::NoSpace),
        (AlarmKind::Corrupt, _) if !matches!(op.kind(), OpKind::Internal | OpKind::Member) => {
            Err(Error::Corrupt)
        }
        _ => Ok(()),
    }
}
