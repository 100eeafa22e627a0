//! Continues or rolls back the recorded operation.

use super::{Decision, Facts, Verdict, expand, hibernate, replace, scale_down, scale_up, update};
use crate::record::OperationKind;

pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    let Some(operation) = facts.operation() else {
        return Decision::Pass;
    };
    match &operation.kind {
        OperationKind::ScaleUp(up) => scale_up::resume(facts, operation, up, verdicts),
        OperationKind::ScaleDown(down) => scale_down::resume(facts, operation, down, verdicts),
        OperationKind::Replace(replace) => replace::resume(facts, operation, replace, verdicts),
        OperationKind::Update(update) => update::resume(facts, operation, update, verdicts),
        OperationKind::ExpandVolumes(growth) => expand::resume(facts, operation, *growth, verdicts),
        OperationKind::Hibernate(hibernate) => hibernate::resume(facts, operation, hibernate),
    }
}
