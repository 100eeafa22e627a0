//! The human-readable trace: one line per event, printed immediately or kept for the final report.
//!
//! Lines are formatted only when tracing is enabled, and tracing never affects the run.

use quorate_raft::{AppendOutcome, Entry, Envelope, Message, Notice, Payload, Persist};
use std::collections::VecDeque;

/// The destination of trace lines.
#[derive(Debug, Default)]
pub enum Trace {
    /// Tracing is disabled, and lines are not even formatted.
    #[default]
    Off,
    /// Every line is printed.
    Print,
    /// The last lines are kept, oldest first.
    Tail(VecDeque<String>, usize),
}

impl Trace {
    /// Keeps the last `lines` lines.
    pub const fn tail(lines: usize) -> Self {
        Self::Tail(VecDeque::new(), lines)
    }

    /// The lines kept, oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        let kept = match self {
            Self::Off | Self::Print => None,
            Self::Tail(lines, _) => Some(lines),
        };
        kept.into_iter().flatten().map(String::as_str)
    }

    /// Notes what happened at a moment of virtual time.
    pub(crate) fn note(&mut self, now_us: u64, line: impl FnOnce() -> String) {
        match self {
            Self::Off => {}
            Self::Print => println!("{}", stamped(now_us, &line())),
            Self::Tail(lines, most) => {
                if lines.len() >= *most {
                    lines.pop_front();
                }
                lines.push_back(stamped(now_us, &line()));
            }
        }
    }
}

fn stamped(now_us: u64, line: &str) -> String {
    format!("{:>9.3} ms  {line}", now_us as f64 / 1000.0)
}

/// Describes a message in one line.
pub(crate) fn message(envelope: &Envelope) -> String {
    let what = match &envelope.message {
        Message::PreVote { last } => format!("pre-vote request, last entry {last}"),
        Message::PreVoteResponse { granted: true } => "pre-vote granted".to_owned(),
        Message::PreVoteResponse { granted: false } => "pre-vote rejected".to_owned(),
        Message::Vote { last, transfer } => {
            let asked = if *transfer { " (transfer)" } else { "" };
            format!("vote request{asked}, last entry {last}")
        }
        Message::VoteResponse { granted: true } => "vote granted".to_owned(),
        Message::VoteResponse { granted: false } => "vote rejected".to_owned(),
        Message::Append {
            prev,
            entries,
            commit,
        } => format!("append {} after {prev}, commit {commit}", span(entries)),
        Message::AppendResponse {
            outcome: AppendOutcome::Matched { last },
        } => format!("append accepted up to {last}"),
        Message::AppendResponse {
            outcome: AppendOutcome::Conflict { refused, hint },
        } => format!("append rejected at {refused}, hint {hint}"),
        Message::AppendResponse {
            outcome: AppendOutcome::Repairing { hint, .. },
        } => format!("repairing, hint {hint}"),
        Message::Committed { last } => format!("committed up to {last}"),
        Message::Heartbeat { commit, round } => format!("heartbeat {round}, commit {commit}"),
        Message::HeartbeatResponse { round } => format!("heartbeat {round} acknowledged"),
        Message::Received { outcome } => format!("receipt: {outcome:?}"),
        Message::ReadIndex { read } => format!("read index request {}", read.0),
        Message::UnsyncedReadIndex { read } => format!("unsynced read index request {}", read.0),
        Message::ReadIndexResponse {
            read,
            floor: Some(floor),
        } => format!("read index response {}: {floor}", read.0),
        Message::ReadIndexResponse { read, floor: None } => {
            format!("read index request {} rejected", read.0)
        }
        Message::Counted { last } => format!("counted {last}"),
        Message::Fetch { first, last } => format!("fetch {first} to {last}"),
        Message::Fetched { remnants, .. } => format!("{} remnants", remnants.len()),
        Message::Offer { prev, entries, .. } => format!("offer of {} after {prev}", entries.len()),
        Message::TimeoutNow => "campaign now".to_owned(),
    };
    format!(
        "{} -> {} term {}: {what}",
        envelope.from, envelope.to, envelope.term
    )
}

/// Describes a write in one line.
pub(crate) fn write(persist: &Persist) -> String {
    let vote = persist.hard_state.map(|state| {
        let vote = state.vote.map_or("none".to_owned(), |id| id.to_string());
        format!(" term {}, vote {vote};", state.term)
    });
    let entries = span(&persist.entries);
    let vote = vote.unwrap_or_default();
    format!("write {} starts:{vote} {entries}", persist.id.0)
}

/// Describes a notice from the core in one line.
pub(crate) fn notice(notice: &Notice) -> String {
    match notice {
        Notice::RoleChanged { to, term, why, .. } => {
            format!("becomes {to:?} in term {term}: {why:?}")
        }
        Notice::LeaderChanged {
            leader: Some(leader),
            term,
        } => format!("follows {leader} in term {term}"),
        Notice::LeaderChanged { leader: None, term } => format!("has no leader in term {term}"),
        Notice::VoteRefused { candidate, why } => {
            format!("rejects the vote request from {candidate}: {why:?}")
        }
        Notice::MembershipChanged { index, rolled_back } => {
            let how = if *rolled_back { " again" } else { "" };
            format!("uses the membership of entry {index}{how}")
        }
        Notice::LogCut { from } => format!("truncates its log at {from}"),
        Notice::TransferAborted { to } => format!("aborts the leadership transfer to {to}"),
        Notice::MessageIgnored { from, what } => format!("ignores {from}: {what}"),
        Notice::SnapshotInstalled { last } => format!("has installed the snapshot at {last}"),
    }
}

fn span(entries: &[Entry]) -> String {
    let [first, ..] = entries else {
        return "nothing".to_owned();
    };
    let last = entries.last().unwrap_or(first);
    let memberships = entries
        .iter()
        .filter(|entry| matches!(entry.payload, Payload::Membership { .. }))
        .map(|entry| format!(", membership at {}", entry.id.index));
    let memberships: String = memberships.collect();
    if first.id == last.id {
        format!("entry {}{memberships}", first.id)
    } else {
        format!("entries {} to {}{memberships}", first.id, last.id)
    }
}

#[cfg(test)]
mod tests {
    use super::Trace;

    #[test]
    fn bounded_trace_keeps_last_lines_and_disabled_trace_formats_none() {
        let mut trace = Trace::tail(2);
        for number in 1..=5 {
            trace.note(number * 1000, || format!("event {number}"));
        }
        let lines: Vec<&str> = trace.lines().collect();
        assert_eq!(lines, ["    4.000 ms  event 4", "    5.000 ms  event 5"]);
        let mut off = Trace::Off;
        off.note(1, || unreachable!("tracing is off"));
        assert_eq!(off.lines().count(), 0);
    }
}
