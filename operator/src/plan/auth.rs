//! Users and roles follow the spec. A member has compared them; it makes the changes too.
//!
//! No cluster begins without its passwords: it would serve nobody (`await-auth`). Later nothing
//! waits for them: a Secret that is gone must not keep a quorum from being mended.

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
