//! Planner rules for operator-managed and user-provided certificates.
//!
//! `certificates::next` chooses the steps for managed certificates, and this module schedules them.
//! Waiting for a member to load a certificate blocks nothing else, because that member may be the
//! one to replace. A cluster is not bootstrapped without the certificates that its spec requires
//! (H47).

use super::{Decision, Facts, Reason, Step, Verdict, note};
use crate::certificates::{self, Encryption, Problem, next};
use crate::observed::Seen;

/// Returns the next step for the managed certificates, or else reports a problem with certificates.
/// A problem with user-provided certificates blocks other rules only before bootstrap.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if !facts.may_start_pods() {
        return Decision::Pass;
    }

    let uses = match &facts.observed.encryption {
        Encryption::NotOffered => return Decision::Pass,
        Encryption::Offered(Seen::Known(uses)) => uses,
        Encryption::Offered(Seen::Unknown(why)) => {
            return Decision::Wait(note(
                Reason::Unreachable,
                format!("The cluster's certificates could not be read: {why}."),
            ));
        }
    };

    let is_bootstrapped = facts.observed.record.is_bootstrapped();
    for (of, view) in uses {
        match view.managed.as_ref().map(next) {
            None | Some(certificates::Step::Wait { .. } | certificates::Step::Rest { .. }) => {}
            Some(step) => return Decision::Act(Step::Certify { of: *of, step }),
        }
    }

    let problem = uses
        .values()
        .find_map(|view| view.provided.as_ref()?.problem.as_ref());
    if let Some(kept) = uses.values().find_map(|view| view.kept.as_ref()) {
        let reason = match kept {
            Problem::NotShared(_) | Problem::Unusable(_) => Reason::CertificatesRefused,
            Problem::Absent(_) | Problem::Awaited(_) => Reason::Updating,
        };
        return Decision::Mention(note(reason, kept.text()));
    }

    match problem {
        Some(problem) if !is_bootstrapped => {
            Decision::Wait(note(Reason::CertificatesMissing, problem.text().to_owned()))
        }
        Some(_) | None => Decision::Pass,
    }
}
