//! The counters of one row, and the estimate of work by which rows are ranked.
//!
//! The estimate ignores durations, because the victims of a flood wait as long as its source.

/// The work of a small read, which equals that of sending this many bytes.
const READ_WORK: u64 = 4096;
/// The work of visiting one key of a range, even if it is not returned.
const SCANNED_KEY_WORK: u64 = 64;

/// A kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Read,
    Write,
    Watch,
    Event,
    Login,
    Connection,
    /// A request that was canceled or rejected before it was fully received.
    Incomplete,
}

/// The names in the API, in the order of [`Activity`].
const NAMES: [&str; 7] = [
    "reads",
    "writes",
    "watches",
    "events",
    "logins",
    "connections",
    "incomplete",
];

/// An amount of load.
#[derive(Clone, Copy)]
pub(super) struct Charge {
    activity: Activity,
    count: u64,
    bytes: u64,
    pub work: u64,
}

impl Charge {
    pub fn new(activity: Activity, count: u64, bytes: u64) -> Self {
        let work_each = match activity {
            Activity::Event => READ_WORK / 4,
            Activity::Read | Activity::Incomplete => READ_WORK,
            Activity::Write | Activity::Watch => 2 * READ_WORK,
            Activity::Connection => 16 * READ_WORK,
            // Hashing a password costs far more, but one login must not outrank a flood of reads.
            Activity::Login => 64 * READ_WORK,
        };
        // Written bytes are also replicated and synced.
        let work_per_byte = if activity == Activity::Write { 4 } else { 1 };
        let work = count * work_each + bytes * work_per_byte;
        Self {
            activity,
            count,
            bytes,
            work,
        }
    }

    /// Returns the charge for the response to a request that is already counted.
    pub fn response(activity: Activity, scanned_keys: u64, bytes: u64) -> Self {
        let work = bytes.saturating_add(scanned_keys.saturating_mul(SCANNED_KEY_WORK));
        Self {
            activity,
            count: 0,
            bytes,
            work,
        }
    }
}

/// The totals of one activity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub count: u64,
    pub bytes: u64,
    pub time_us: u64,
}

/// The totals of a row since it entered its table.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    pub work: u64,
    totals: [Totals; NAMES.len()],
}

impl Counters {
    pub(super) fn add(&mut self, charge: Charge) {
        let totals = &mut self.totals[charge.activity as usize];
        totals.count += charge.count;
        totals.bytes = totals.bytes.saturating_add(charge.bytes);
        self.work = self.work.saturating_add(charge.work);
    }

    pub(super) fn add_time(&mut self, activity: Activity, time_us: u64) {
        let totals = &mut self.totals[activity as usize];
        totals.time_us = totals.time_us.saturating_add(time_us);
    }

    /// Returns the name and the totals of each activity that has occurred.
    pub fn activities(&self) -> impl Iterator<Item = (&'static str, Totals)> {
        let all = NAMES.into_iter().zip(self.totals);
        all.filter(|(_, totals)| *totals != Totals::default())
    }
}
