//! Describes a step in Kubernetes terms, as the start of a sentence.
//!
//! Must not know: why the step is taken.

use crate::certificates::Use;
use crate::observed::Role;
use crate::plan::{Facts, Latch, Step};

/// Describes a step as the start of a sentence, as in "Restarting demo-1".
pub(super) fn words(facts: &Facts, step: &Step) -> String {
    let pod = |slot| facts.pod(slot);
    match step {
        Step::SetFinalizer { .. } | Step::DropFinalizer => "Writing the finalizer".to_owned(),
        Step::Latch(Latch::Adopting { .. }) => "Adopting the cluster from its volumes".to_owned(),
        Step::Latch(_)
        | Step::WriteIntent(_)
        | Step::ClearIntent { .. }
        | Step::WriteRecovery(_)
        | Step::ClearRecovery { .. }
        | Step::WriteCopies(_)
        | Step::NoteRequest { .. } => "Recording the operation in the status".to_owned(),
        Step::DropRequest { annotation, .. } => format!("Removing the annotation {annotation}"),
        Step::EnsureObject { name } => format!("Applying {name}"),
        Step::Certify { of, .. } => match of {
            Use::Peer => "Issuing certificates for peers".to_owned(),
            Use::Client => "Issuing certificates for clients".to_owned(),
        },
        Step::EnsureVolume {
            stamp,
            adopt: Some(_),
        } => {
            format!(
                "Updating the labels and annotations of the volume of {}",
                pod(stamp.slot)
            )
        }
        Step::EnsureVolume { stamp, .. } => format!("Preparing the volume of {}", pod(stamp.slot)),
        Step::DeleteVolume { slot, .. } => format!("Deleting the volume of {}", pod(*slot)),
        Step::ReleaseVolume { slot, .. } => format!("Keeping the volume of {}", pod(*slot)),
        Step::ResizeVolume { slot, .. } => format!("Growing the volume of {}", pod(*slot)),
        Step::SetSlots { count: 0, .. } | Step::DeleteSlots => "Stopping all pods".to_owned(),
        Step::SetSlots { count, .. } => format!("Setting the number of pods to {count}"),
        Step::OrphanSlots => "Recreating the StatefulSet without restarting its pods".to_owned(),
        Step::RollBack => "Returning to the previous template".to_owned(),
        Step::StopSlot { slot, .. } => format!("Stopping {}", pod(*slot)),
        Step::AbandonSlot { slot, .. } => format!("Deleting {} by force", pod(*slot)),
        Step::RestartSlot { slot, .. } => format!("Restarting {}", pod(*slot)),
        Step::LabelSlot { slot, role, .. } => match role {
            Some(Role::Voter) => format!("Labeling {} as a voter", pod(*slot)),
            Some(Role::Learner) => format!("Labeling {} as a learner", pod(*slot)),
            None => format!("Removing the role label of {}", pod(*slot)),
        },
        Step::SelectSlot { slot, selected, .. } => match selected {
            true => format!("Adding {} to the Services", pod(*slot)),
            false => format!("Withdrawing {} from the Services", pod(*slot)),
        },
        Step::Restore { slot, .. } => format!("Sending the restore request to {}", pod(*slot)),
        Step::Bootstrap { slot, .. } => format!("Creating the cluster on {}", pod(*slot)),
        Step::Recover { slot, .. } => format!("Recovering the quorum from {}", pod(*slot)),
        Step::RevokeStrays { .. } => "Revoking certificates that the restore revived".to_owned(),
        Step::AdmitClients { .. } => "Admitting clients to the restored data".to_owned(),
        Step::TrustAuthorities { .. } => "Recording the CAs in the cluster's data".to_owned(),
        Step::FinishSwitch(_) => "Taking over from etcd".to_owned(),
        Step::ForgetEtcd => "Ending the switch from etcd".to_owned(),
        Step::MemberAdd { slot, .. } => format!("Adding {} to the cluster", pod(*slot)),
        Step::Join { slot, .. } => format!("Joining {} to the cluster", pod(*slot)),
        Step::Promote { member, .. } => format!("Promoting member {member} to voter"),
        Step::TransferLeader { to, .. } => format!("Transferring leadership to member {to}"),
        Step::MemberRemove { member, .. } => format!("Removing member {member} from the cluster"),
        Step::DeclareAuth { .. } => "Changing users and roles".to_owned(),
    }
}
