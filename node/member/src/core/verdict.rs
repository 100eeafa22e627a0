//! Decides from the other voters' rejections whether this member continues, pauses, or stops
//! permanently.

/// Another voter's response when this member dials that voter's known address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerResponse {
    /// No response yet, or none that affects the verdict.
    Nothing,
    Accepted,
    Removed,
    /// The voter knows a different data directory under this member's ID.
    OtherDirectory,
    /// The voter has seen a later start of this same data directory, and has proof of it.
    LaterStart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    TakePart,
    /// Do not participate until more voters have responded. Nothing is recorded on disk.
    StayOut,
    Removed,
    Stale,
}

/// Returns the verdict for the other voters' responses. The first matching rule wins.
pub fn judge(others: &[PeerResponse]) -> Verdict {
    let count = |wanted| {
        others
            .iter()
            .filter(|response| **response == wanted)
            .count()
    };
    // With no other voters, no majority is possible, so only proof of a later start counts.
    let majority = others.len() / 2 + 1;

    if count(PeerResponse::LaterStart) > 0 || count(PeerResponse::OtherDirectory) >= majority {
        Verdict::Stale
    } else if count(PeerResponse::Removed) >= majority {
        Verdict::Removed
    } else if count(PeerResponse::OtherDirectory) > 0 && count(PeerResponse::Accepted) < majority {
        Verdict::StayOut
    } else {
        Verdict::TakePart
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_accepts_being_removed_or_stale_only_from_a_majority_or_proof() {
        use PeerResponse::{Accepted, LaterStart, Nothing, OtherDirectory, Removed};
        use Verdict::{Stale, StayOut, TakePart};
        let cases: [(&str, &[PeerResponse], Verdict); 17] = [
            ("alone", &[], TakePart),
            ("no voter responds", &[Nothing, Nothing], TakePart),
            ("two of three: removed", &[Removed], Verdict::Removed),
            ("one of two: removed", &[Removed, Nothing], TakePart),
            ("both: removed", &[Removed, Removed], Verdict::Removed),
            (
                "a liar among four: removed",
                &[Removed, Accepted, Accepted],
                TakePart,
            ),
            (
                "two of four: removed",
                &[Removed, Removed, Accepted, Nothing],
                TakePart,
            ),
            (
                "three of four: removed",
                &[Removed, Removed, Removed, Accepted],
                Verdict::Removed,
            ),
            (
                "another directory, the rest is silent",
                &[OtherDirectory, Nothing],
                StayOut,
            ),
            (
                "another directory, the rest knows it not",
                &[OtherDirectory, Accepted],
                StayOut,
            ),
            (
                "both: another directory",
                &[OtherDirectory, OtherDirectory],
                Stale,
            ),
            (
                "a liar among four: another directory",
                &[OtherDirectory, Accepted, Accepted],
                TakePart,
            ),
            (
                "the same while one has not spoken",
                &[OtherDirectory, Accepted, Nothing],
                StayOut,
            ),
            ("a mixture", &[OtherDirectory, Removed], StayOut),
            (
                "a proof",
                &[LaterStart, Accepted, Accepted, Accepted],
                Stale,
            ),
            ("a proof and silence", &[LaterStart, Nothing], Stale),
            ("all accept", &[Accepted, Accepted], TakePart),
        ];
        for (case, others, expected) in cases {
            assert_eq!(judge(others), expected, "{case}");
        }
    }
}
