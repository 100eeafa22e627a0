//! The operator sets a member's quota from the volume size, and the member needs free space in
//! addition to the quota. These two calculations must agree.

use quorate_operator::history_bytes;
use quorate_storage::revision_log::Options;
use quorate_storage::space::{catchup_bytes_max, reserve_bytes, segment_bytes_max};
use quorate_storage::wal::SEGMENT_BYTES;

/// The file system's own overhead is at most the volume size divided by this number.
const FILE_SYSTEM: u64 = 8;

#[test]
fn derived_quota_leaves_enough_free_space_on_any_volume_size() {
    for mebibytes in [
        64,
        100,
        512,
        1 << 10,
        3 << 10,
        8 << 10,
        20 << 10,
        100 << 10,
        2 << 20,
    ] {
        let volume = mebibytes << 20;
        let total = volume - volume / FILE_SYSTEM;
        let quota = history_bytes(volume);
        let segment = |most: u64| segment_bytes_max(total).min(most);
        // The WAL holds the entries for lagging followers, 4 spare segments and 2 partly used ones.
        let log = catchup_bytes_max(total) + 6 * segment(u64::from(SEGMENT_BYTES));
        let segment = segment(Options::default().segment_bytes);
        // The revision log has live data, up to half as much garbage, and two uncollected segments.
        let history = quota + quota / 2 + 2 * segment;
        // A snapshot from the leader adds a second revision log. At the same time, one segment can
        // be rewritten and another copied.
        let taken = log + 2 * history + 2 * segment + reserve_bytes(total);
        assert!(taken <= total, "{mebibytes} Mi: {taken} of {total}");
    }
}
