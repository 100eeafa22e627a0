//! Tells the user about the access and the revision that restored data will have.

use quorate_api::revisions::{
    LONG_REVISION, Predecessor, becomes_long, first_revision, follows_clock,
};
use quorate_backup::restore::Raise;
use quorate_node::snapshot::Contents;

use crate::commands::backup::archive::now_ms;

/// The feature levels of data whose cluster version 0.2.0 can have given a long revision later.
const DOUBTFUL_LEVELS: [u32; 2] = [3, 4];

/// `has_minimum` says whether the administrator has named the highest revision that clients saw.
pub fn print(data: Contents, raise: Raise, has_minimum: bool) {
    let state = if data.has_auth { "enabled" } else { "disabled" };
    eprintln!("Authentication is {state} in the restored data.");
    if matches!(raise, Raise::Above(_)) && i32::try_from(data.revision).is_ok() {
        eprintln!(
            "The new revision needs more than 32 bits, and can never fall. If a client keeps \
             revisions in 32 bits, restore again with a small --bump-revision."
        );
    }
    if let Some(warning) = warning(data, raise, has_minimum, now_ms()) {
        eprintln!("Warning: {warning}.");
    }
}

fn warning(data: Contents, raise: Raise, has_minimum: bool, now_ms: u64) -> Option<&'static str> {
    let known = match raise {
        Raise::Above(known) => known.cast_signed(),
        Raise::By(amount) => {
            let first = data.revision.saturating_add_unsigned(amount);
            return becomes_long(data.revision, first).then_some(
                "--bump-revision gives a revision of more than 14 digits, with which clients that \
                 use lua-cjson miss events. The default needs no such bump",
            );
        }
    };
    let highest = known.max(data.revision);
    // The data continues after `highest`, and a margin may follow.
    let first = first_revision(Predecessor::Lost(highest + 1), now_ms);
    if becomes_long(highest, first) {
        return Some(
            "the new revision has more than 14 digits, with which clients that use lua-cjson miss \
             events. Set --min-revision no higher than the revision that clients have seen",
        );
    }
    if !follows_clock(highest, now_ms) {
        return Some(
            "the revision is ahead of the clock, or the clock is wrong, so it rises by one billion. \
             If clients have seen a higher one, restore every member with --min-revision",
        );
    }
    // Even an archive knows only the clusters that have written to it.
    let is_doubtful = !has_minimum && DOUBTFUL_LEVELS.contains(&data.feature_level);
    (is_doubtful && highest < LONG_REVISION).then_some(
        "this data is from before version 0.3.0. If version 0.2.0 has later restored its cluster or \
         imported a keyspace into it, clients have seen revisions of 16 digits. In that case, \
         restore every member with --min-revision=1000000000000000",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_warns_if_the_revision_may_fall_or_becomes_long() {
        let now_ms = 1_800_000_000_000;
        for (revision, feature_level, raise, expected) in [
            (5, 5, Raise::Above(0), ""),
            (5, 1, Raise::Above(0), ""),
            (5, 4, Raise::Above(0), "before version 0.3.0"),
            (5, 4, Raise::Above(9), "before version 0.3.0"),
            (1_790_000_000_000_000, 4, Raise::Above(0), ""),
            (80_000_000_000_000, 5, Raise::Above(0), "ahead of the clock"),
            (5, 5, Raise::Above(99_999_999_999_999), "14 digits"),
            (5, 4, Raise::By(1_000_000_000), ""),
            (5, 5, Raise::By(1_790_000_000_000_000), "14 digits"),
        ] {
            let data = Contents {
                revision,
                feature_level,
                has_auth: false,
            };
            let named = warning(data, raise, true, now_ms).unwrap_or_default();
            assert!(!named.contains("before version"), "{revision} {raise:?}");
            let said = warning(data, raise, false, now_ms).unwrap_or_default();
            assert!(said.contains(expected), "{revision} {raise:?}: {said}");
            assert_eq!(said.is_empty(), expected.is_empty(), "{revision} {raise:?}");
        }
    }
}
