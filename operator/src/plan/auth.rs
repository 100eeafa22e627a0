//! Reconciles users and roles with the spec. A member computes and applies the changes.
//!
//! Bootstrap waits for the passwords (`await-auth`), because the cluster could not serve any client
//! without them. Nothing waits for them later, because a missing Secret must not block the repair
//! of a quorum.

use super::{Decision, Facts, Reason, Step, Verdict, note};
use crate::observed::{AuthView, Seen};

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let record = &facts.observed.record;
    let differences = match &facts.observed.auth {
        AuthView::Undeclared => return Decision::Pass,
        AuthView::PasswordMissing(why) => {
            let note = note(Reason::PasswordMissing, why);
            return match record.cluster_uuid {
                None => Decision::Wait(note),
                Some(_) => Decision::Mention(note),
            };
        }
        AuthView::Differences(differences) => differences,
    };

    if !record.is_bootstrapped() || record.recovery.is_some() || facts.membership.is_none() {
        return Decision::Pass;
    }

    match differences {
        Seen::Known(changes) if changes.is_empty() => Decision::Pass,
        Seen::Known(changes) => Decision::Act(Step::DeclareAuth {
            changes: changes.clone(),
        }),
        Seen::Unknown(why) => Decision::Mention(note(
            Reason::AuthPending,
            format!("Users and roles could not be compared with spec.auth yet: {why}."),
        )),
    }
}
