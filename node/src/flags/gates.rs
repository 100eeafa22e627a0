//! `--feature-gates`, which installers such as kubeadm always pass.

use super::error::UsageError;
use super::read::Raw;

enum Gate {
    /// The same as this flag of etcd 3.5.
    Flag(&'static str),
    /// It has no effect, for this reason.
    Moot(&'static str),
    OnlyOff,
}

use Gate::{Flag, Moot, OnlyOff};

#[rustfmt::skip]
const GATES: &[(&str, Gate)] = &[
    ("InitialCorruptCheck", Flag("initial-corrupt-check")),
    ("CompactHashCheck", Flag("compact-hash-check-enabled")),
    ("LeaseCheckpoint", Moot("it is always on")),
    ("LeaseCheckpointPersist", Moot("it is always on")),
    ("FastLeaseKeepAlive", Moot("keep-alives always ask a quorum")),
    ("StopGRPCServiceOnDefrag", Moot("defragmenting blocks nothing")),
    ("TxnModeWriteWithSharedBuffer", Moot("there is no such buffer")),
    ("SetMemberLocalAddr", OnlyOff),
    ("PriorityRequest", OnlyOff),
];

/// Turns gates into flags and warnings.
pub(super) fn resolve(raw: &mut Raw) -> Result<(), UsageError> {
    let text = raw.text("feature-gates").to_owned();
    for pair in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let refuse = |why| Err(UsageError::invalid(format!("--feature-gates {pair} {why}")));
        let Some((name, value @ ("true" | "false"))) = pair.split_once('=') else {
            return refuse("is neither Name=true nor Name=false");
        };
        match GATES.iter().find(|(known, _)| *known == name) {
            None => return refuse("names no gate of etcd 3.7; leave it out"),
            Some((_, Flag(flag))) => raw.set(flag, value),
            Some((_, OnlyOff)) if value == "false" => {}
            Some((_, OnlyOff)) => return refuse("is not served by this version; leave it out"),
            Some((_, Moot(why))) => {
                let warning = format!("--feature-gates {pair} has no effect: {why}");
                raw.warnings.push(warning);
            }
        }
    }
    Ok(())
}
