//! Limits the size of a user or role, because every change rewrites its whole stored record.

use super::{Auth, AuthError, Row};
use quorate_base::codec::encoded;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::META_BYTES_MAX;

/// The largest encoded user or role, including its name.
pub const ROW_BYTES_MAX: usize = 4 << 20;

/// Rejects a change that grows a user or role past the size limit. An oversized one may shrink.
pub(super) fn check(
    before: &Auth,
    after: &Auth,
    rows: &[Row],
    level: FeatureLevel,
) -> Result<(), AuthError> {
    let bytes_max = if level >= FeatureLevel::BOUNDED_AUTH {
        ROW_BYTES_MAX
    } else {
        // Version 0.1.0 panics above this size, so no member has ever applied a larger record.
        META_BYTES_MAX
    };
    let is_too_large = |row: &Row| {
        let bytes = row_bytes(after, row);
        bytes > bytes_max && bytes > row_bytes(before, row)
    };
    if rows.iter().any(is_too_large) {
        return Err(AuthError::TooLarge);
    }
    Ok(())
}

fn row_bytes(auth: &Auth, row: &Row) -> usize {
    let content = match row {
        Row::Status => None,
        Row::User(name) => auth.user(name).ok().map(encoded),
        Row::Role(name) => auth.roles.get(name).map(encoded),
    };
    content.map_or(0, |content| encoded(row).len() + content.len())
}
