//! `--feature-gates`, which installers such as kubeadm always pass.

use super::error::UsageError;
use super::read::{Raw, parse_bool};

enum Gate {
    /// The gate is equivalent to this etcd 3.5 flag.
    Flag(&'static str),
    /// The feature gate has no effect in Quorate. The text gives the reason.
    NoEffect(&'static str),
    /// `AllAlpha`, which sets every feature gate that is off by default.
    AllAlpha,
}

use Gate::{AllAlpha, Flag, NoEffect};

#[rustfmt::skip]
const GATES: &[(&str, Gate)] = &[
    ("InitialCorruptCheck", Flag("initial-corrupt-check")),
    ("CompactHashCheck", Flag("compact-hash-check-enabled")),
    ("LeaseCheckpoint", NoEffect("it is always on")),
    ("LeaseCheckpointPersist", NoEffect("it is always on")),
    ("FastLeaseKeepAlive", NoEffect("keep-alives are always confirmed by a quorum")),
    ("StopGRPCServiceOnDefrag", NoEffect("defragmentation does not block requests")),
    ("TxnModeWriteWithSharedBuffer", NoEffect("Quorate has no such buffer")),
    ("SetMemberLocalAddr", NoEffect("the system chooses the source address of peer connections")),
    ("PriorityRequest", NoEffect("all requests have the same priority")),
    ("AllBeta", NoEffect("no beta gate changes Quorate's behavior")),
    ("AllAlpha", AllAlpha),
];

/// Turns gates into flags and warnings.
pub(super) fn resolve(raw: &mut Raw) -> Result<(), UsageError> {
    let mut pairs = raw.list("feature-gates");
    // Apply `AllAlpha` and `AllBeta` first, so that an individually named gate overrides them.
    pairs.sort_by_key(|pair| !pair.starts_with("All"));
    for pair in pairs {
        let refuse = |why| Err(UsageError::invalid(format!("--feature-gates {pair} {why}")));
        let (name, value) = pair.split_once('=').unwrap_or_default();
        let name = name.trim();
        let value = value.trim();
        if parse_bool(value).is_none() {
            return refuse("must have the form Name=true or Name=false");
        }
        match GATES.iter().find(|(known, _)| *known == name) {
            None => return refuse("is not a feature gate of etcd 3.7; remove it"),
            Some((_, Flag(flag))) => raw.set(flag, value),
            Some((_, AllAlpha)) => {
                raw.set("initial-corrupt-check", value);
                raw.set("compact-hash-check-enabled", value);
            }
            Some((_, NoEffect(why))) => {
                let warning = format!("--feature-gates {pair} has no effect: {why}");
                raw.warnings.push(warning);
            }
        }
    }
    Ok(())
}
