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

/// The phase of a CA rotation. It is stored as an annotation alongside the CA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// There is one CA, and no rotation is in progress.
    #[default]
    Stable,
    /// A new CA exists, and the bundle contains both CAs.
    TrustBoth,
    /// Leaves signed by the new CA are being distributed.
    NewLeaves,
    /// The bundle contains only the new CA.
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

/// A one-time rotation that a user requests by annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// A new leaf from the same CA.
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

/// A member that must load the new certificate files before a rotation can advance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    pub name: String,
    /// The leaf serial and CA bundle digest that the member reports, or `None` if unreachable.
    pub report: Option<(String, String)>,
}

/// The inputs of the rotation state machine, for either the peer or the client certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    pub now_s: i64,
    pub phase: Phase,
    /// The current CA, or `None` if none has been created yet.
    pub current: Option<AuthorityFacts>,
    /// The CA that will replace `current`. `None` in phase `Stable`.
    pub next: Option<AuthorityFacts>,
    /// Digests of the three bundles: current CA, both CAs, next CA. Empty if a CA is missing.
    pub hashes: [String; 3],
    /// The leaf in the members' Secret.
    pub leaf: Option<LeafFacts>,
    /// The digest of the CA bundle in the members' Secret, or empty if it has no bundle.
    pub bundle: String,
    pub members: Vec<MemberFacts>,
    /// The earliest time at which `TrustBoth` or `NewLeaves` may end, in seconds since 1970. This
    /// is the grace period for clients, which do not report the files that they have loaded.
    pub held_until_s: i64,
    /// The keyspaces whose clients would be rejected in the next phase of the CA rotation.
    pub held_for: Vec<String>,
    pub request: Option<Request>,
}

impl Facts {
    /// Returns the digests of the current CA and of the next one, as far as they exist.
    pub fn authorities(&self) -> impl Iterator<Item = &String> {
        let [current, _, next] = &self.hashes;
        [current, next].into_iter().filter(|text| !text.is_empty())
    }
}

/// The next step of issuing or rotating certificates. Every step is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    CreateAuthority,
    CreateNext,
    WriteBundle(Trust),
    /// Issue a leaf, and write its key and certificate to the members' Secret atomically.
    IssueLeaf(Signer),
    Enter(Phase),
    /// In one write, make the next CA the current one, drop the old CA, and enter phase `Stable`.
    Finish,
    /// Wait and check again. Either `members` have not loaded the files yet, or a grace period is
    /// running, in which case `members` is empty.
    Wait {
        members: Vec<String>,
        /// What is awaited: `leaf`, `bundle`, `time`, or `keyspaces` (then listed in `members`).
        what: &'static str,
    },
    /// No renewal is due before `until_s`, in seconds since 1970.
    Rest {
        until_s: i64,
    },
}

impl Step {
    /// Returns the step's name for logs and events. The set of names is fixed.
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

/// Returns the renewal time of a certificate, which is after two thirds of its lifetime.
pub const fn renew_at_s(not_before_s: i64, not_after_s: i64) -> i64 {
    not_before_s + (not_after_s - not_before_s) / 3 * 2
}

pub fn next(facts: &Facts) -> Step {
    let Some(current) = &facts.current else {
        return Step::CreateAuthority;
    };
    match (facts.phase, &facts.next) {
        (Phase::Stable, None) => stable(facts, current),
        // The next CA was created, but the phase was not written. No member trusts that CA yet.
        (Phase::Stable, Some(_)) => Step::Enter(Phase::TrustBoth),
        // The next CA was removed during the rotation. The leaves in use are from the current CA or
        // from the removed one, and returning to `Stable` repairs both cases.
        (Phase::TrustBoth | Phase::NewLeaves | Phase::TrustNew, None) => Step::Enter(Phase::Stable),
        (Phase::TrustBoth, Some(_)) => settle(
            facts,
            Trust::Both,
            Signer::Current,
            current,
            if facts.now_s > current.not_after_s {
                Awaited::Nothing
            } else {
                Awaited::Bundle
            },
            Step::Enter(Phase::NewLeaves),
        ),
        (Phase::NewLeaves, Some(next)) => settle(
            facts,
            Trust::Both,
            Signer::Next,
            next,
            Awaited::Leaf,
            Step::Enter(Phase::TrustNew),
        ),
        (Phase::TrustNew, Some(next)) => settle(
            facts,
            Trust::Next,
            Signer::Next,
            next,
            Awaited::Bundle,
            Step::Finish,
        ),
    }
}

fn stable(facts: &Facts, current: &AuthorityFacts) -> Step {
    let due_s = renew_at_s(current.not_before_s, current.not_after_s);
    let requested = facts.request == Some(Request::Authority);
    // Start a CA rotation only after the first leaf certificate has been issued.
    if facts.leaf.is_some() && (facts.now_s >= due_s || requested) {
        return Step::CreateNext;
    }
    let leaf_due_s = facts.leaf.as_ref().map_or(due_s, |leaf| {
        renew_at_s(leaf.not_before_s, leaf.not_after_s)
    });
    settle(
        facts,
        Trust::Current,
        Signer::Current,
        current,
        Awaited::Both,
        Step::Rest {
            until_s: leaf_due_s.min(due_s),
        },
    )
}

/// The certificate files that every member must have loaded before a rotation phase ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Nothing,
    Bundle,
    Leaf,
    Both,
}

/// Updates the Secret for the current phase, waits for the members, and then returns `then`.
///
/// The bundle is written first, because a leaf must never be distributed before its CA.
fn settle(
    facts: &Facts,
    trust: Trust,
    signer: Signer,
    authority: &AuthorityFacts,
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
        let members = facts.held_for.clone();
        let what = "keyspaces";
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
