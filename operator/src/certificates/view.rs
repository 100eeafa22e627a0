//! The state of a cluster's certificates in one pass, and the messages that report it. Pure.
//!
//! Assumes that everything was read in this pass.
//!
//! Must not know: Secrets, keys, connections.

use std::collections::BTreeMap;

use super::names::Use;
use super::rotation::{Facts, MemberFacts, Phase, Step, next};
use crate::condition::{Reason, Truth};
use crate::seen::Seen;

/// Annotation: end a CA rotation although keyspaces depend on the old CA. Its value is the last
/// word of that CA's name.
pub const ANNOTATION_DROP_CA: &str = "quorate.dev/drop-ca";

/// How long before its expiry a certificate is reported as expiring, in seconds. For a short-lived
/// certificate, one sixth of its lifetime applies instead.
const EXPIRES_SOON_S: i64 = 7 * 86_400;

/// Explains in a status message how members receive a change that needs a new pod.
const WHEN_RESTARTED: &str = "The operator restarts members one at a time (with \
    spec.update.strategy Manual, delete their pods). These still need a restart";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Encryption {
    /// The platform does not provide certificates.
    NotOffered,
    /// The peer and client certificates. A kind that the spec disables has no entry.
    Offered(Seen<BTreeMap<Use, UseView>>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UseView {
    /// The rotation state of the operator-managed certificates. If the user provides the peer
    /// certificates, this covers only the admin port.
    pub managed: Option<Facts>,
    pub provided: Option<Provided>,
    /// Whether clients without TLS must be served as well.
    pub plaintext: bool,
    /// The names of the members that still serve plaintext on a port that should use TLS.
    pub in_the_clear: Vec<String>,
    /// The names of the members that still use certificates from a previous source.
    pub elsewhere: Vec<String>,
    /// A warning that a lost CA was replaced, while applications may not have loaded the new one.
    pub replaced: Option<String>,
    /// Why members keep their current certificate source, although the spec names another.
    pub kept: Option<Problem>,
    pub answered: usize,
    /// A member that did not respond, and the error.
    pub silent: Option<String>,
}

/// Certificates that the user or cert-manager provides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Provided {
    /// Where the certificates are stored, for messages: `Secret orders-tls`.
    pub source: String,
    pub problem: Option<Problem>,
    /// The leaf certificate, or `None` if it cannot be read yet.
    pub leaf: Option<ProvidedLeaf>,
    pub members: Vec<MemberFacts>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProvidedLeaf {
    pub serial: String,
    pub bundle: String,
    pub not_before_s: i64,
    pub not_after_s: i64,
    /// When the first CA of the bundle expires, in seconds since 1970.
    pub authority_not_after_s: i64,
}

/// Why provided certificates cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Problem {
    Absent(String),
    /// Members would not trust each other.
    NotShared(String),
    /// The certificates have expired, were issued for other names, or are malformed.
    Unusable(String),
    /// Members must first reload their certificate files, which they do automatically.
    Awaited(String),
}

impl Problem {
    pub fn text(&self) -> &str {
        match self {
            Problem::Absent(text)
            | Problem::NotShared(text)
            | Problem::Unusable(text)
            | Problem::Awaited(text) => text,
        }
    }

    fn verdict(&self) -> Verdict {
        let (status, reason) = match self {
            Problem::Absent(_) => (Truth::False, Reason::WaitingForIssuer),
            Problem::NotShared(_) => (Truth::False, Reason::PeerCaNotShared),
            Problem::Unusable(_) => (Truth::False, Reason::NotInForce),
            Problem::Awaited(_) => (Truth::True, Reason::WaitingForMember),
        };
        (status, reason, self.text().to_owned())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Expiry {
    pub leaf_s: Option<i64>,
    pub authority_s: Option<i64>,
}

/// The status, reason and message of the condition `TLSReady`.
pub type Verdict = (Truth, Reason, String);

impl UseView {
    pub fn expiry(&self) -> Expiry {
        if let Some(provided) = &self.provided {
            return Expiry {
                leaf_s: provided.leaf.as_ref().map(|leaf| leaf.not_after_s),
                authority_s: provided
                    .leaf
                    .as_ref()
                    .map(|leaf| leaf.authority_not_after_s),
            };
        }
        let managed = self.managed.as_ref();
        let leaf = managed.and_then(|facts| facts.leaf.as_ref());
        let authority = managed.and_then(|facts| facts.current.as_ref());
        Expiry {
            leaf_s: leaf.map(|leaf| leaf.not_after_s),
            authority_s: authority.map(|authority| authority.not_after_s),
        }
    }

    /// Returns the serial numbers that members use, sorted and without duplicates.
    pub fn serials(&self) -> Vec<String> {
        let reports = self
            .members()
            .iter()
            .filter_map(|member| member.report.as_ref());
        let mut serials: Vec<String> = reports.map(|(serial, _)| serial.clone()).collect();
        serials.retain(|serial| !serial.is_empty());
        serials.sort();
        serials.dedup();
        serials
    }

    fn members(&self) -> &[MemberFacts] {
        match (&self.provided, &self.managed) {
            (Some(provided), _) => &provided.members,
            (None, Some(managed)) => &managed.members,
            (None, None) => &[],
        }
    }

    /// Returns the condition `TLSReady`, or `None` if these certificates have nothing to report.
    pub fn verdict(&self, of: Use, now_s: i64) -> Option<Verdict> {
        if !self.in_the_clear.is_empty() {
            let text = format!(
                "Not every member uses TLS on its {} port yet. {}: {}.",
                of.label(),
                WHEN_RESTARTED,
                self.in_the_clear.join(", ")
            );
            return Some((Truth::False, Reason::WaitingForMember, text));
        }
        if let Some(problem) = &self.kept {
            return Some(problem.verdict());
        }
        let provided = self.provided.as_ref();
        let problem = provided.and_then(|provided| provided.problem.as_ref());
        problem
            .map(Problem::verdict)
            .or_else(|| self.expiring(of, now_s))
            .or_else(|| {
                Some((
                    Truth::True,
                    Reason::AuthorityReplaced,
                    self.replaced.clone()?,
                ))
            })
            .or_else(|| self.restarting(of))
            .or_else(|| provided.and_then(|provided| provided.behind(of)))
            .or_else(|| self.managed.as_ref().and_then(|facts| rotation(of, facts)))
            .or_else(|| self.unasked())
    }

    fn restarting(&self, of: Use) -> Option<Verdict> {
        if self.elsewhere.is_empty() {
            return None;
        }
        let text = format!(
            "Not every member uses the {} certificates from the spec yet. {WHEN_RESTARTED}: {}.",
            of.label(),
            self.elsewhere.join(", ")
        );
        Some((Truth::True, Reason::WaitingForMember, text))
    }

    fn unasked(&self) -> Option<Verdict> {
        let silent = self.silent.as_ref().filter(|_| self.answered == 0)?;
        let text = format!("No member has reported which certificates it uses. {silent}.");
        Some((Truth::Unknown, Reason::Unreachable, text))
    }

    fn expiring(&self, of: Use, now_s: i64) -> Option<Verdict> {
        let label = of.label();
        let provided = self
            .provided
            .as_ref()
            .and_then(|provided| provided.leaf.as_ref());
        let managed = self.managed.as_ref().and_then(|facts| facts.leaf.as_ref());
        let (from_s, until_s) = match (provided, managed) {
            (Some(leaf), _) => (leaf.not_before_s, leaf.not_after_s),
            (None, Some(leaf)) => (leaf.not_before_s, leaf.not_after_s),
            (None, None) => return None,
        };
        let soon_s = EXPIRES_SOON_S.min((until_s - from_s) / 6);
        let until = quorate_api::tls::certificate::utc(until_s);
        let remedy = match &self.provided {
            Some(provided) => format!(
                "Put a new certificate into {}; no restart is needed.",
                provided.source
            ),
            None => {
                "It is renewed once the operator can write Secrets and is not paused.".to_owned()
            }
        };
        if now_s >= until_s {
            let text = format!("The {label} certificate expired at {until}. {remedy}");
            return Some((Truth::False, Reason::Expiring, text));
        }
        if now_s + soon_s >= until_s {
            let text = format!("The {label} certificate expires at {until}. {remedy}");
            return Some((Truth::False, Reason::Expiring, text));
        }
        None
    }
}

impl Provided {
    fn behind(&self, of: Use) -> Option<Verdict> {
        let leaf = self.leaf.as_ref()?;
        let behind = self.members.iter().find(|member| {
            let report = member.report.as_ref();
            report.is_some_and(|(serial, bundle)| *serial != leaf.serial || *bundle != leaf.bundle)
        })?;
        let text = format!(
            "{} has not loaded the {} certificate files from {} yet. This takes a minute or two.",
            behind.name,
            of.label(),
            self.source
        );
        Some((Truth::True, Reason::WaitingForMember, text))
    }
}

/// Describes the issuance or rotation of operator-managed certificates that is in progress.
fn rotation(of: Use, facts: &Facts) -> Option<Verdict> {
    let label = of.label();
    let phase = facts.phase;
    match next(facts) {
        Step::Rest { .. } => None,
        Step::Wait { members, what } => {
            let silent = |name: &String| {
                let mut all = facts.members.iter();
                all.any(|member| member.name == *name && member.report.is_none())
            };
            // Outside a CA rotation, a member that is down blocks nothing, so it is not reported.
            if phase == Phase::Stable && members.iter().all(silent) {
                return None;
            }
            let (reason, whom) = match what {
                "time" => (
                    Reason::WaitingForClients,
                    "for applications to load the new files".to_owned(),
                ),
                "keyspaces" => (Reason::WaitingForClients, for_keyspaces(&members, facts)),
                what => (
                    Reason::WaitingForMember,
                    format!("until the new {what} is loaded by {}", members.join(", ")),
                ),
            };
            let text = match phase {
                Phase::Stable => {
                    format!("The {label} certificates are being updated: waiting {whom}.")
                }
                phase => format!(
                    "The {label} CA is being rotated (phase {}): waiting {whom}.",
                    phase.label()
                ),
            };
            Some((Truth::True, reason, text))
        }
        _ if facts.leaf.is_none() => {
            let text = format!("The {label} certificates are being issued.");
            Some((Truth::False, Reason::WaitingForIssuer, text))
        }
        _ => {
            let text = format!("The {label} certificates are being replaced.");
            Some((Truth::True, Reason::WaitingForMember, text))
        }
    }
}

fn for_keyspaces(names: &[String], facts: &Facts) -> String {
    let old = facts
        .current
        .as_ref()
        .map_or("", |facts| super::last_word(&facts.subject));
    format!(
        "for {} KvKeyspaces that depend on the old CA, such as {}. Check their status, and resume \
         any cluster of the pool that is paused or hibernated. To drop that CA anyway, annotate \
         this cluster with {}={old}",
        names.len(),
        names[0],
        ANNOTATION_DROP_CA
    )
}
