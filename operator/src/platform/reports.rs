//! Converts a node's reports about its backup and its restore into the operator's types.
//!
//! Times are rounded to the second, which is all that the status stores. Texts are cut to the
//! length that the schema allows, because a longer one would fail every status write.

use quorate_api::admin::v1 as pb;
use quorate_api::backup::v1::{Health, State};

use crate::crd::{BackupHealth, BackupStatus, RestoreState};
use crate::ids::UnixMs;
use crate::message::shorten;
use crate::observed::RestoreView;
use crate::record::RestorePoint;

const TEXT_LENGTH_MAX: usize = 1_000;
/// Progress is rounded down to a multiple of this, so that a restore writes the status rarely.
const PERCENT_STEP: u8 = 5;

/// Converts a member's backup report. Returns `None` unless it uploads and has read the archive.
pub(super) fn backup(state: &State) -> Option<BackupStatus> {
    let health = match state.health() {
        _ if !state.uploads => return None,
        Health::Unspecified => return None,
        Health::Ok => BackupHealth::Ready,
        Health::NoBase => BackupHealth::NoBase,
        Health::Lagging => BackupHealth::Lagging,
        Health::Denied => BackupHealth::Denied,
        Health::Unreachable => BackupHealth::Unreachable,
        Health::Misconfigured => BackupHealth::Misconfigured,
    };
    // Round the restorable period inward, so that both of its ends are valid as `restore.at`.
    let first_time = time(state.first_unix_ms.next_multiple_of(1_000));
    Some(BackupStatus {
        url: Some(state.url.clone()),
        health: Some(health),
        problem: text(&state.problem),
        timeline: text(&state.timeline),
        gap: text(&state.gap),
        first_revision: revision(state.first_revision),
        first_time,
        last_revision: revision(state.last_revision),
        last_time: (time(state.last_unix_ms)).filter(|last| Some(*last) >= first_time),
        last_base_time: time(state.base_unix_ms),
        update_time: None,
        verification: None,
    })
}

pub(super) fn restore(progress: pb::RestoreProgress) -> RestoreView {
    let state = match progress.state() {
        pb::RestoreState::Unspecified | pb::RestoreState::Running => RestoreState::Running,
        pb::RestoreState::Following => RestoreState::Following,
        pb::RestoreState::Ready => RestoreState::Restored,
        pb::RestoreState::Empty => RestoreState::Empty,
        pb::RestoreState::Failed => RestoreState::Failed,
    };
    let done = progress.done_bytes.saturating_mul(100);
    let percent = done.checked_div(progress.total_bytes);
    let percent = percent.and_then(|it| u8::try_from(it.min(100)).ok());
    let percent = percent.filter(|_| state == RestoreState::Running);
    RestoreView {
        state,
        problem: text(&progress.message),
        percent: percent.map(|percent| percent - percent % PERCENT_STEP),
        point: RestorePoint {
            timeline: text(&progress.timeline),
            revision: revision(progress.revision),
            time: time(progress.unix_ms),
            warning: text(&progress.message).filter(|_| state == RestoreState::Restored),
        },
        token: progress.token,
        position: progress.position,
    }
}

/// Trims and truncates a text for use inside a sentence. Returns `None` if it is empty.
pub(super) fn text(text: &str) -> Option<String> {
    let text = text.trim().trim_end_matches('.');
    (!text.is_empty()).then(|| shorten(text, TEXT_LENGTH_MAX))
}

fn revision(revision: i64) -> Option<i64> {
    Some(revision).filter(|it| *it > 0)
}

fn time(unix_ms: u64) -> Option<UnixMs> {
    let ms = i64::try_from(unix_ms).ok().filter(|ms| *ms > 0)?;
    Some(UnixMs(ms).floor_to_second())
}
