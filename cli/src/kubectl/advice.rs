//! What to do, for each reason of a condition: `docs/troubleshooting.md` in a sentence and a
//! command. `{name}`, `{pod}` and `{-n}` stand for the cluster, a pod that is not ready, and the
//! namespace.

use Kind::{Awaited, Chosen, Wrong};

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Wrong,
    /// It passes by itself.
    Awaited,
    /// The spec asks for it.
    Chosen,
}

#[derive(Clone, Copy, Debug)]
pub struct Advice {
    pub kind: Kind,
    pub text: &'static str,
}

/// Reasons that say that all is well.
pub const QUIET: [&str; 7] = [
    "AllReady",
    "Idle",
    "NotStalled",
    "Serving",
    "QuorumPresent",
    "Ready",
    "Disabled",
];

pub const UNKNOWN: &str =
    "Do: this reason is newer than this program. See the operator's docs/troubleshooting.md.";

pub const UNSEEN: &str = "The operator has not seen the newest spec. If that stays, check that the operator runs:\n  \
    kubectl get pods -A -l app.kubernetes.io/name=quorate-operator";

/// `None` when there is nothing to say.
pub fn of(reason: &str) -> Option<Advice> {
    let row = ADVICE
        .iter()
        .find(|(_, reasons, _)| reasons.split(' ').any(|it| it == reason));
    let (kind, _, text) = *row.unwrap_or(&(Wrong, "", UNKNOWN));
    (!QUIET.contains(&reason)).then_some(Advice { kind, text })
}

#[rustfmt::skip]
const ADVICE: &[(Kind, &str, &str)] = &[
    (Wrong, "MemberNotReady",
        "Do: a member that has restarted needs a moment. If it stays, read why:\n  \
         kubectl describe pod {pod} {-n}\n  \
         kubectl quorate logs {pod} {-n}"),
    (Wrong, "Unschedulable Pending",
        "Do: make room on a node, or ask for less in spec.resources and spec.scheduling:\n  \
         kubectl describe pod {pod} {-n}"),
    (Wrong, "VolumePending VolumeMissing",
        "Do: check that the StorageClass exists and has room:\n  \
         kubectl describe pvc data-{pod} {-n}"),
    (Wrong, "ImagePullFailed",
        "Do: correct spec.image or spec.version, or give the nodes the image:\n  \
         kubectl describe pod {pod} {-n}"),
    (Wrong, "FailedCreate",
        "Do: make room in the quota, or satisfy the policy. Kubernetes then tries again:\n  \
         kubectl describe statefulset {name} {-n}"),
    (Wrong, "NoSpace",
        "Do: raise spec.storage.size or spec.quotaBackendBytes, which restarts nobody; or \
         delete keys and compact. What takes the room:\n  \
         kubectl quorate du -k {name} {-n}"),
    (Wrong, "CertificatesRefused PeerCANotShared",
        "Do: put the authorities of all certificates of peers into ca.crt of each of their \
         Secrets, or set spec.tls.peer back."),
    (Wrong, "CrashLooping",
        "Do: read its last words. If it refuses its data directory, replace it:\n  \
         kubectl quorate logs {pod} --previous {-n}\n  \
         kubectl quorate replace {pod} {-n}"),
    (Wrong, "PodStuckTerminating",
        "Do: bring its node back. If that is off for good, delete the Node object, and the \
         pod starts elsewhere."),
    (Wrong, "StepFailed",
        "Do: remove what Kubernetes objects to: a policy, a quota, a missing right. The step \
         is retried every half minute."),
    (Wrong, "InvalidSpec SettingsRefused",
        "Do: correct the field that is named. Until then the last good values stay in force:\n  \
         kubectl edit kvc {name} {-n}"),
    (Wrong, "ForeignChange",
        "Do: remove the member that somebody added by hand:\n  \
         kubectl quorate member remove ID -k {name} {-n}"),
    (Wrong, "WouldLoseQuorum",
        "Do: heal the members that are not ready; the change then goes on by itself:\n  \
         kubectl describe pod {pod} {-n}"),
    (Wrong, "MemberLost",
        "Do: if it is gone for good, have it replaced; an only member cannot be:\n  \
         kubectl quorate replace {pod} {-n}"),
    (Wrong, "LearnerStuck",
        "Do: look at the pod, its disk and its network, or raise spec.repair.learnerDeadline. \
         The next try comes by itself:\n  \
         kubectl describe pod {pod} {-n}"),
    (Wrong, "UpdateStalled",
        "Do: read why it does not serve, and correct the spec or set it back:\n  \
         kubectl quorate logs {pod} {-n}"),
    (Wrong, "RecoveryRefused",
        "Do: take the request off, and ask anew if it is still needed:\n  \
         kubectl annotate kvc {name} {-n} quorate.dev/recover-quorum-\n  \
         kubectl quorate recover-quorum {name} {-n}"),
    (Wrong, "PasswordMissing",
        "Do: create the Secret that is named:\n  \
         kubectl create secret generic NAME {-n} --from-literal=password=…"),
    (Wrong, "BootstrapLost",
        "Do: if the cluster has never served, delete the KvCluster and create it again. If it \
         may have, restore the volume of its first member."),
    (Wrong, "AdoptionRequired",
        "Do: run one of the two commands above: take the old data over, or delete it."),
    (Wrong, "ClusterIDMismatch StaleVolume",
        "Do: find out whose data that is. Nothing is formatted; if it is not needed, delete \
         that claim:\n  \
         kubectl get pvc {-n} -l app.kubernetes.io/instance={name}"),
    (Wrong, "NoQuorum QuorumLost",
        "Do: bring the pods and their nodes back, and delete no volume. Only if a majority is \
         gone for good:\n  \
         kubectl quorate recover-quorum {name} {-n}"),
    (Wrong, "Unreachable",
        "Do: first see to pods that do not run. Then check that the operator reaches the \
         members (NetworkPolicy, DNS) and may read their Secrets:\n  \
         kubectl get pods {-n} -l app.kubernetes.io/instance={name}"),
    (Wrong, "VolumeDeleting",
        "Do: do NOT restart these pods. The operator replaces them one by one; an only member \
         needs spec.replicas raised to 3 first."),
    (Wrong, "ResizeFailed",
        "Do: make room in the storage, or set spec.storage.size to what can be had:\n  \
         kubectl describe pvc data-{pod} {-n}"),
    (Wrong, "NotExpandable",
        "Do: set allowVolumeExpansion in the StorageClass, or set spec.storage.size back."),
    (Wrong, "ExpansionUnknown",
        "Do: let the operator read StorageClasses: rbac.clusterReads of its chart."),
    (Wrong, "ShrinkRefused",
        "Do: set spec.storage.size back; volumes cannot shrink."),
    (Wrong, "NotInForce CertificatesMissing",
        "Do: put certificates that are valid, and have the right names, into the Secret that \
         is named. That needs no restart."),
    (Wrong, "Expiring",
        "Do: put a new certificate into the Secret that is named. If the operator issues it, \
         look at spec.paused and at its log."),
    (Wrong, "AuthorityReplaced",
        "Do: give every application the new files of the Secret {name}-client-credentials."),
    (Awaited, "WaitingForIssuer",
        "Do: if this lasts more than a minute, create the Secret that is named, or ask \
         cert-manager why it has not."),
    (Awaited, "WaitingForMember SettingsPending",
        "Do: wait; a kubelet brings new files within two minutes. A member that is down must \
         come back first."),
    (Awaited, "WaitingForClients",
        "Do: have applications read the Secret {name}-client-credentials again within a day."),
    (Awaited, "AuthPending",
        "Do: wait some seconds. If it stays, correct what the message names in spec.auth."),
    (Awaited, "Bootstrapping ScalingUp ScalingDown Repairing Updating Resizing Hibernating Deleting",
        "Do: wait; the operator is at it:\n  \
         kubectl get kvc {name} {-n} --watch"),
    (Awaited, "Recovering",
        "Do: wait. If a pod on a lost node is in the way, make sure that the node is off, and \
         delete its Node object."),
    (Chosen, "Paused",
        "Do: set spec.paused to false when the operator is to go on. Until then nothing is \
         repaired."),
    (Chosen, "Hibernated",
        "Do: set spec.hibernate to false to start the members again; their data is kept."),
];
