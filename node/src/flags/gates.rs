//! `--feature-gates`, which installers such as kubeadm always pass. None switches anything here.

use super::error::UsageError;

/// Each gate of etcd with what is done instead; `None` for one that may only be off.
const GATES: &[(&str, Option<&str>)] = &[
    (
        "InitialCorruptCheck",
        Some("every read verifies a checksum; to compare members, run `quorate hashkv --cluster`"),
    ),
    ("LeaseCheckpoint", Some("it is always on")),
    ("LeaseCheckpointPersist", Some("it is always on")),
    (
        "FastLeaseKeepAlive",
        Some("keep-alives always ask a quorum"),
    ),
    (
        "StopGRPCServiceOnDefrag",
        Some("defragmenting blocks nothing"),
    ),
    (
        "TxnModeWriteWithSharedBuffer",
        Some("there is no such buffer"),
    ),
    ("CompactHashCheck", None),
    ("SetMemberLocalAddr", None),
    ("PriorityRequest", None),
];

/// What to say at the start about the gates in `text`.
pub(super) fn warnings(text: &str) -> Result<Vec<String>, UsageError> {
    let mut warnings = Vec::new();
    for pair in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let refuse = |why| Err(UsageError::invalid(format!("--feature-gates {pair} {why}")));
        let Some((name, value @ ("true" | "false"))) = pair.split_once('=') else {
            return refuse("is neither Name=true nor Name=false");
        };
        match GATES.iter().find(|(known, _)| *known == name) {
            None => return refuse("names no gate of etcd 3.7; leave it out"),
            Some((_, None)) if value == "false" => {}
            Some((_, None)) => return refuse("is not served by this version; leave it out"),
            Some((_, Some(instead))) => {
                warnings.push(format!("--feature-gates {pair} has no effect: {instead}"))
            }
        }
    }
    Ok(warnings)
}
