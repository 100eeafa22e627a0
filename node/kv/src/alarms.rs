//! Alarms: while one is raised, every member refuses some kinds of write.

use quorate_base::codec::codec;
use std::collections::BTreeSet;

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
