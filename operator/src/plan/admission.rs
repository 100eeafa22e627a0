//! Admits clients to data of an earlier time, once no revoked credential can open it.
//!
//! A restore, a quorum recovery and an adoption of copies all start with one quarantined member.
//! Its data can have users and certificates that were revoked later. The CA Secrets can also be
//! older than the data, so the data records which CAs the cluster has dropped. No member is added
//! during the quarantine, because it would serve at once.

use std::collections::BTreeMap;

use super::{Decision, Facts, Note, Reason, Step, Verdict, note};
use crate::certificates::{Encryption, Use, UseView};
use crate::crd::ANNOTATION_ROTATE_CERTIFICATES;
use crate::ids::Slot;
use crate::observed::{AuthView, AuthoritiesView, Seen};

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let membership = facts.membership;
    let Some(membership) = membership.filter(|_| facts.observed.record.is_bootstrapped()) else {
        return Decision::Pass;
    };

    let recorded = membership.authorities.as_ref();
    match facts.quarantined() {
        Some(slot) => admit(facts, slot, recorded).map_or_else(Decision::Wait, Decision::Act),
        None => record_authorities(facts, recorded).unwrap_or(Decision::Pass),
    }
}

fn checking(what: &str) -> Note {
    let message = format!("The restored data serves no client until it is checked: {what}.");
    note(Reason::CheckingAccess, message)
}

/// Checks the users, the CAs and the keyspaces' certificates, and then ends the quarantine.
fn admit(facts: &Facts, slot: Slot, recorded: Option<&AuthoritiesView>) -> Result<Step, Note> {
    match &facts.observed.auth {
        // A missing Secret must not block the repair of a quorum.
        AuthView::Undeclared | AuthView::PasswordMissing(_) => {}
        AuthView::Differences(Seen::Known(changes)) if changes.is_empty() => {}
        AuthView::Differences(_) => return Err(checking("its users do not match spec.auth yet")),
    }

    match &facts.observed.encryption {
        Encryption::NotOffered => {}
        Encryption::Offered(Seen::Unknown(why)) => return Err(checking(why)),
        Encryption::Offered(Seen::Known(uses)) => check_authorities(facts, slot, uses, recorded)?,
    }

    match &facts.observed.strays {
        Seen::Unknown(why) => Err(checking(why)),
        Seen::Known(keyspaces) if keyspaces.is_empty() => Ok(Step::AdmitClients { slot }),
        Seen::Known(keyspaces) => Ok(Step::RevokeStrays {
            keyspaces: keyspaces.clone(),
        }),
    }
}

/// Checks that the member trusts no CA that its data records as dropped.
fn check_authorities(
    facts: &Facts,
    slot: Slot,
    uses: &BTreeMap<Use, UseView>,
    recorded: Option<&AuthoritiesView>,
) -> Result<(), Note> {
    let dropped = recorded.map_or(&[][..], |recorded| &recorded.dropped);
    let pod = facts.pod(slot);

    for (of, view) in uses.iter().filter(|_| !dropped.is_empty()) {
        let Some(managed) = &view.managed else {
            continue;
        };

        if managed.authorities().any(|digest| dropped.contains(digest)) {
            return Err(revived_ca(facts, *of, "no client is served"));
        }

        // The Secret has no dropped CA, but the member may still use an earlier version of it.
        let member = managed.members.iter().find(|member| member.name == pod);
        let loaded = member.and_then(|member| member.report.as_ref());
        let uses_secret = !view.elsewhere.contains(&pod) && !view.in_the_clear.contains(&pod);
        if uses_secret && loaded.is_none_or(|(_, bundle)| *bundle != managed.bundle) {
            return Err(checking(&format!(
                "{pod} has not loaded the latest CAs yet"
            )));
        }
    }

    Ok(())
}

fn revived_ca(facts: &Facts, of: Use, effect: &str) -> Note {
    let object = &facts.observed.object;
    let name = &object.name;
    let namespace = object.namespace.as_deref().unwrap_or_default();
    let message = format!(
        "Secret {name}-{}-ca has a CA that this cluster has dropped, so {effect}. Restore all \
         Secrets, also that of a shared CA, from a later backup, or replace the CAs: kubectl -n {namespace} \
         annotate --overwrite kvc {name} {ANNOTATION_ROTATE_CERTIFICATES}=ca,token={},grace=0s",
        of.label(),
        object.uid,
    );
    note(Reason::AuthorityRevived, message)
}

/// Records the operator's CAs if they have changed, unless an older Secret has changed them.
fn record_authorities(facts: &Facts, recorded: Option<&AuthoritiesView>) -> Option<Decision> {
    let Encryption::Offered(Seen::Known(uses)) = &facts.observed.encryption else {
        return None;
    };
    let recorded = recorded?;

    let mut managed = uses
        .iter()
        .filter_map(|(of, view)| Some((*of, view.managed.as_ref()?)));
    let all_have_ca = managed.clone().all(|(_, view)| view.current.is_some());
    let trusted = Vec::from_iter(
        managed
            .clone()
            .flat_map(|(_, view)| view.authorities())
            .cloned(),
    );
    if !all_have_ca || recorded.trusted == trusted {
        return None;
    }

    // A dropped CA that is only added was asked for, as when a cluster returns to its pool.
    let has_replaced = recorded.trusted.iter().any(|ca| !trusted.contains(ca));
    let is_revived = |digest: &String| has_replaced && recorded.dropped.contains(digest);
    Some(
        match managed.find(|(_, view)| view.authorities().any(is_revived)) {
            Some((of, _)) => {
                Decision::Mention(revived_ca(facts, of, "its certificates work again"))
            }
            None => Decision::Act(Step::TrustAuthorities { trusted }),
        },
    )
}
