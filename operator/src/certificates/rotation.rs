//! The certificate rotation state machine: takes facts and returns the next step.
//!
//! | Phase | Members trust | Leaves are signed by | The phase ends when |
//! |---|---|---|---|
//! | `Stable` | the old CA | the old CA | two thirds of its lifetime pass, or on request |
//! | `TrustBoth` | both CAs | the old CA | every member reports both CAs |
//! | `NewLeaves` | both CAs | the new CA | every member reports the new leaf |
//! | `TrustNew` | the new CA | the new CA | every member reports only the new CA |
//!
//! The order maintains one invariant: every leaf in use verifies against every bundle in use, even
//! while only some members have loaded a change. No member presents a new leaf before all members
//! trust the new CA, and none drops the old CA while another presents a leaf from it. A member that
//! is down holds the rotation in its phase, and starts with that phase's files.
//!
//! Once the old CA has expired, members cannot be queried and there is nothing left to protect.
//! `TrustBoth` then does not wait, so a cluster whose certificates have all expired recovers.
//!
//! Applications cannot be queried, so they get a grace period instead (`Facts::held_until_s`).
//! Keyspaces report their CAs, so a rotation waits for them (`Facts::held_for`).
//!
//! A crash at any point is harmless, because the phase, digests and serials record the progress.
//!
//! Must not know: keys, Secrets, the clock.

/// How far a change of the authority has come; kept as an annotation beside the authority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// One authority.
    #[default]
    Stable,
    /// A second one exists, and all are told to trust both.
    TrustBoth,
    /// Leaves of the second one are handed out.
    NewLeaves,
    /// All are told to trust the second one alone.
    TrustNew,
}

impl Phase {
    pub const fn label(self) -> &'static str {
        match self {
            Self::Stable => "Stable",
            Self::TrustBoth => "TrustBoth",
            Self::NewLeaves => "NewLeaves",
            Self::TrustNew => "TrustNew",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [
            Self::Stable,
            Self::TrustBoth,
            Self::NewLeaves,
            Self::TrustNew,
        ]
        .into_iter()
        .find(|phase| phase.label() == text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    Current,
    Next,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    Current,
    Both,
    Next,
}

/// What an annotation on the object asks for, once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// A new leaf from the same authority.
    Leaf,
    Authority,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorityFacts {
    pub subject: String,
    pub not_before_s: i64,
    pub not_after_s: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafFacts {
    pub serial: String,
    pub issuer: String,
    pub not_before_s: i64,
    pub not_after_s: i64,
    pub names_fit: bool,
}

/// A member that should have the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    pub name: String,
    /// Serial and bundle digest that it reports; `None` while it cannot be asked.
    pub report: Option<(String, String)>,
}

/// Everything that decides, of one use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    pub now_s: i64,
    pub phase: Phase,
    /// The authority; `None`: none was made yet.
    pub current: Option<AuthorityFacts>,
    /// The one that replaces it; `None` in phase `Stable`.
    pub next: Option<AuthorityFacts>,
    /// Digests of the three bundles: current alone, both, next alone. Empty where there is none.
    pub hashes: [String; 3],
    /// The leaf in the Secret of the members.
    pub leaf: Option<LeafFacts>,
    /// Digest of the bundle in that Secret; empty without one.
    pub bundle: String,
    pub members: Vec<MemberFacts>,
    /// A phase of a change of the authority is not left before, s since 1970: for those who take
    /// the files and report to nobody.
    pub held_until_s: i64,
    /// The keyspaces whose clients the next phase would reject.
    pub held_for: Vec<String>,
    pub request: Option<Request>,
}

/// What to do next. Every step is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    CreateAuthority,
    CreateNext,
    WriteBundle(Trust),
    /// Issue a leaf and write it to the Secret of the members, key and certificate at once.
    IssueLeaf(Signer),
    Enter(Phase),
    /// Make the next authority the current one, forget the other, and write phase `Stable`: one
    /// write.
    Finish,
    /// Members have not taken the files yet, or others are given time (then nobody is named);
    /// nothing to do but look again.
    Wait {
        members: Vec<String>,
        /// What for: `leaf`, `bundle`, `time`, or the `keyspaces` that `members` then names.
        what: &'static str,
    },
    /// Nothing until then, s since 1970.
    Rest {
        until_s: i64,
    },
}

impl Step {
    /// The step's name, for logs and events: bounded values.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::CreateAuthority => "create-authority",
            Self::CreateNext => "create-next",
            Self::WriteBundle(_) => "write-bundle",
            Self::IssueLeaf(_) => "issue-leaf",
            Self::Enter(_) => "enter-phase",
            Self::Finish => "finish",
            Self::Wait { .. } => "wait",
            Self::Rest { .. } => "rest",
        }
    }
}

/// When something with this validity is to be replaced: after two thirds of its life.
pub const fn renew_at_s(not_before_s: i64, not_after_s: i64) -> i64 {
    not_before_s + (not_after_s - not_before_s) / 3 * 2
}

pub fn next(facts: &Facts) -> Step {
    let Some(current) = &facts.current else {
        return Step::CreateAuthority;
    };
    match (facts.phase, &facts.next) {
        (Phase::Stable, None) => stable(facts, current),
        // Made, and the phase not written: go on. Nobody trusts it yet.
        (Phase::Stable, Some(_)) => Step::Enter(Phase::TrustBoth),
        // A phase without its authority: somebody removed it. Leaves of the current one are in use,
        // or of one that is gone; starting afresh mends both.
        (Phase::TrustBoth | Phase::NewLeaves | Phase::TrustNew, None) => Step::Enter(Phase::Stable),
        (Phase::TrustBoth, Some(_)) => settle(
            facts,
            (Trust::Both, Signer::Current, current),
            if facts.now_s > current.not_after_s {
                Awaited::Nothing
            } else {
                Awaited::Bundle
            },
            Step::Enter(Phase::NewLeaves),
        ),
        (Phase::NewLeaves, Some(next)) => settle(
            facts,
            (Trust::Both, Signer::Next, next),
            Awaited::Leaf,
            Step::Enter(Phase::TrustNew),
        ),
        (Phase::TrustNew, Some(next)) => settle(
            facts,
            (Trust::Next, Signer::Next, next),
            Awaited::Bundle,
            Step::Finish,
        ),
    }
}

fn stable(facts: &Facts, current: &AuthorityFacts) -> Step {
    let due_s = renew_at_s(current.not_before_s, current.not_after_s);
    let requested = facts.request == Some(Request::Authority);
    // The very first leaf is not held up by a request.
    if facts.leaf.is_some() && (facts.now_s >= due_s || requested) {
        return Step::CreateNext;
    }
    let leaf_due_s = facts.leaf.as_ref().map_or(due_s, |leaf| {
        renew_at_s(leaf.not_before_s, leaf.not_after_s)
    });
    settle(
        facts,
        (Trust::Current, Signer::Current, current),
        Awaited::Both,
        Step::Rest {
            until_s: leaf_due_s.min(due_s),
        },
    )
}

/// What every member must report before the phase is left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Nothing,
    Bundle,
    Leaf,
    Both,
}

/// Brings the Secret to what the phase wants, waits for the members, then goes on.
///
/// The bundle goes first: a leaf that is handed out must be one that everybody is told to trust.
fn settle(
    facts: &Facts,
    (trust, signer, authority): (Trust, Signer, &AuthorityFacts),
    awaited: Awaited,
    then: Step,
) -> Step {
    let [current, both, next] = &facts.hashes;
    let wanted = match trust {
        Trust::Current => current,
        Trust::Both => both,
        Trust::Next => next,
    };
    if facts.bundle != *wanted {
        return Step::WriteBundle(trust);
    }
    if awaited == Awaited::Nothing {
        return then;
    }
    let Some(leaf) = facts
        .leaf
        .as_ref()
        .filter(|leaf| !is_due(facts, leaf, authority))
    else {
        return Step::IssueLeaf(signer);
    };
    let behind = |fits: &dyn Fn(&(String, String)) -> bool| -> Vec<String> {
        let waiting = facts
            .members
            .iter()
            .filter(|member| !member.report.as_ref().is_some_and(fits));
        waiting.map(|member| member.name.clone()).collect()
    };
    if matches!(awaited, Awaited::Bundle | Awaited::Both) {
        let members = behind(&|(_, bundle)| bundle == wanted);
        if !members.is_empty() {
            let what = "bundle";
            return Step::Wait { members, what };
        }
    }
    if matches!(awaited, Awaited::Leaf | Awaited::Both) {
        let members = behind(&|(serial, _)| *serial == leaf.serial);
        if !members.is_empty() {
            let what = "leaf";
            return Step::Wait { members, what };
        }
    }
    let leaves_a_phase = matches!(facts.phase, Phase::TrustBoth | Phase::NewLeaves);
    if leaves_a_phase && facts.now_s < facts.held_until_s {
        let members = Vec::new();
        let what = "time";
        return Step::Wait { members, what };
    }
    if leaves_a_phase && !facts.held_for.is_empty() {
        let (members, what) = (facts.held_for.clone(), "keyspaces");
        return Step::Wait { members, what };
    }
    then
}

fn is_due(facts: &Facts, leaf: &LeafFacts, authority: &AuthorityFacts) -> bool {
    leaf.issuer != authority.subject
        || !leaf.names_fit
        || facts.now_s >= renew_at_s(leaf.not_before_s, leaf.not_after_s)
        || (facts.request == Some(Request::Leaf) && facts.phase == Phase::Stable)
}
