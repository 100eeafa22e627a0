//! Chooses among the verdicts that several members give on their cluster's health.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Verdict {
    pub verdict: String,
    pub summary: String,
}

/// One member's verdict, as in its `/status`.
#[derive(Debug, Deserialize)]
pub struct Opinion {
    pub health: Verdict,
    /// The leader's hexadecimal ID, which is 0 without a leader.
    pub leader_id: String,
    pub term: u64,
}

/// Returns the verdict of the member that knows best: one that has a leader, in the latest term.
pub fn best(opinions: impl IntoIterator<Item = Opinion>) -> Option<Verdict> {
    let best = opinions.into_iter().max_by_key(|opinion| {
        let has_leader = opinion.leader_id.contains(|digit| digit != '0');
        (
            has_leader,
            opinion.health.verdict != "unknown",
            opinion.term,
        )
    });
    best.map(|opinion| opinion.health)
}

impl fmt::Display for Verdict {
    /// Writes a verdict such as `no-space` as "No space", and then its summary.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.verdict.replace('-', " ");
        let (first, rest) = words.split_at_checked(1).unwrap_or(("", &words));
        write!(f, "{}{rest}. {}", first.to_uppercase(), self.summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opinion(verdict: &str, leader_id: &str, term: u64) -> Opinion {
        Opinion {
            health: Verdict {
                verdict: verdict.to_owned(),
                summary: "Why.".to_owned(),
            },
            leader_id: leader_id.to_owned(),
            term,
        }
    }

    #[test]
    fn verdict_of_a_member_with_the_latest_leader_wins() {
        let opinions = [
            opinion("healthy", "a", 2),
            opinion("no-space", "b", 3),
            opinion("unavailable", "0", 4),
            opinion("unknown", "b", 3),
        ];
        assert_eq!(best(opinions).unwrap().to_string(), "No space. Why.");
    }
}
