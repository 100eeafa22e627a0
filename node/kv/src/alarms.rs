//! Alarms. While an alarm is active, every member rejects certain kinds of writes.

use quorate_base::codec::codec;
use std::collections::BTreeSet;

/// An etcd alarm. It restricts writes on every member until it is disarmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The problem, which determines the requests that are rejected.
    pub kind: AlarmKind,
    /// The ID of the affected member. Removing that member clears the alarm.
    pub member: u64,
}

/// The problem that an alarm reports, as in etcd's `AlarmType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// Requests that add data are rejected. Deletions, compactions and small guarded updates are
    /// still allowed.
    NoSpace,
    /// Clients cannot change keys, or grant or revoke leases.
    Corrupt,
}

codec! {
    struct Alarm { kind, member }
    enum AlarmKind { 1 = NoSpace, 2 = Corrupt }
}

impl AlarmKind {
    /// Returns the name that etcd prints: `NOSPACE` or `CORRUPT`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoSpace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// Raises or clears an alarm. Returns whether it was raised before the call.
pub(super) fn set(alarms: &mut BTreeSet<Alarm>, alarm: Alarm, raised: bool) -> bool {
    if raised {
        !alarms.insert(alarm)
    } else {
        alarms.remove(&alarm)
    }
}
