//! What a store must offer before it gets the clients of the other one, in either direction.
//!
//! Until then, the clients see only their present store, so they cannot notice a difference.

use super::Fault;
use crate::NodeConfig;
use quorate_kv::Alarm;
use quorate_member::config::REQUEST_BYTES_MAX;
use quorate_member::tls::Callers;

const USED_PERCENT_MAX: u64 = 80;

/// The settings that decide which requests a store accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The value of `--max-request-bytes`.
    pub request_bytes: usize,
    /// The value of `--max-txn-ops`.
    pub txn_ops: usize,
    /// Whether a client needs a certificate to connect.
    pub requires_certificates: bool,
    /// Whether the common name of a certificate is a user. It is false while auth is disabled.
    pub certificates_are_users: bool,
}

impl Rules {
    /// Returns the rules of a node, as they are once auth is enabled.
    pub fn of(config: &NodeConfig) -> Self {
        let callers = config.tls.client.as_ref().map(|port| port.callers);
        let requires_certificates = callers == Some(Callers::Required);
        Self {
            request_bytes: config.max_request_bytes,
            txn_ops: config.max_txn_ops,
            requires_certificates,
            // etcd has no optional certificates, so it could not match those.
            certificates_are_users: config.certificates_are_users && requires_certificates,
        }
    }
}

/// A member of either store.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    /// Its name in a message.
    pub name: String,
    /// The alarms of its cluster.
    pub alarms: Vec<Alarm>,
    /// The used share of its quota.
    pub used_percent: u64,
    pub rules: Rules,
}

/// Returns each reason why `receiver` cannot serve the clients of a store that has `rules`.
pub(super) fn unmet(rules: Rules, receiver: &Member) -> Vec<String> {
    let name = &receiver.name;
    let offered = receiver.rules;
    let mut found = Vec::from_iter(receiver.alarms.iter().map(|it| alarm_blocker(name, *it)));
    found.extend(quota_blocker(name, receiver.used_percent));

    let too_low = |flag: &str, limit: usize, needed: usize| {
        format!(
            "{name} has {flag}={limit}, so it would reject requests that the clients can send now. \
             Raise that to {needed}, as in the other store"
        )
    };
    if rules.request_bytes > REQUEST_BYTES_MAX {
        found.push(format!(
            "Quorate accepts requests of at most {REQUEST_BYTES_MAX} bytes. Lower etcd's \
             --max-request-bytes to that, and check that the clients still work"
        ));
    } else if offered.request_bytes < rules.request_bytes {
        found.push(too_low(
            "--max-request-bytes",
            offered.request_bytes,
            rules.request_bytes,
        ));
    }
    if offered.txn_ops < rules.txn_ops {
        found.push(too_low("--max-txn-ops", offered.txn_ops, rules.txn_ops));
    }

    found.extend(identity_difference(rules, offered).map(|how| format!("{name} {how}")));
    found
}

/// A difference in one direction locks clients out, and in the other it widens their access.
const fn identity_difference(rules: Rules, offered: Rules) -> Option<&'static str> {
    let requires = (rules.requires_certificates, offered.requires_certificates);
    let users = (rules.certificates_are_users, offered.certificates_are_users);
    Some(match (requires, users) {
        ((true, false), _) => {
            "requires no client certificate, but the other store does. Give it --client-cert-auth \
             and --trusted-ca-file"
        }
        ((false, true), _) => {
            "requires a client certificate, but the other store does not. Remove its \
             --client-cert-auth and --trusted-ca-file, or first set them in the other store"
        }
        (_, (true, false)) => {
            "does not take the user from a certificate, but the other store does. Give it \
             --client-cert-auth"
        }
        (_, (false, true)) => {
            "takes the user from a certificate, but the other store does not. Remove its \
             --client-cert-auth, or first set that in the other store"
        }
        _ => return None,
    })
}

pub(super) fn require_none(blockers: &[String]) -> Result<(), Fault> {
    match blockers {
        [] => Ok(()),
        _ => Err(Fault::Other(blockers.join(". Also, "))),
    }
}

pub(super) fn alarm_blocker(name: &str, Alarm { kind, member }: Alarm) -> String {
    format!(
        "{name} has the alarm {} for the ID {member:x}. Fix its cause and disarm it, unless a \
         switch has raised it",
        kind.name()
    )
}

pub(super) fn quota_blocker(name: &str, used_percent: u64) -> Option<String> {
    (used_percent > USED_PERCENT_MAX).then(|| {
        format!(
            "{name} is over {USED_PERCENT_MAX}% full. Raise its --quota-backend-bytes or its \
             memory limit, or compact and defragment the store that serves the clients"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_kv::AlarmKind;

    const RULES: Rules = Rules {
        request_bytes: 2000,
        txn_ops: 128,
        requires_certificates: true,
        certificates_are_users: true,
    };

    fn found(change: impl Fn(&mut Member)) -> String {
        let mut receiver = Member {
            used_percent: 80,
            rules: RULES,
            ..Member::default()
        };
        change(&mut receiver);
        unmet(RULES, &receiver).concat()
    }

    #[test]
    fn store_that_accepts_as_much_can_get_the_clients() {
        assert_eq!(found(|_| {}), "");
        assert_eq!(found(|it| it.rules.request_bytes += 1), "");
    }

    #[test]
    fn store_that_differs_in_the_other_direction_is_rejected_too() {
        let receiver = Member {
            rules: RULES,
            ..Member::default()
        };
        let found = |change: fn(&mut Rules)| {
            let mut rules = RULES;
            change(&mut rules);
            unmet(rules, &receiver).concat()
        };

        assert!(found(|it| it.requires_certificates = false).contains("requires a client"));
        assert!(found(|it| it.certificates_are_users = false).contains("takes the user"));
        assert!(found(|it| it.request_bytes = 32 << 20).contains("Lower etcd's"));
    }

    #[test]
    fn store_that_would_reject_a_request_is_told_which_flag_to_change() {
        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member: 7,
        };
        for (blocker, expected) in [
            (found(|it| it.alarms.push(alarm)), "NOSPACE"),
            (found(|it| it.used_percent += 1), "--quota-backend-bytes"),
            (found(|it| it.rules.request_bytes -= 1), "bytes=1999"),
            (found(|it| it.rules.txn_ops -= 1), "--max-txn-ops=127"),
            (
                found(|it| it.rules.requires_certificates = false),
                "--trusted-ca-file",
            ),
            (
                found(|it| it.rules.certificates_are_users = false),
                "--client-cert-auth",
            ),
        ] {
            assert!(blocker.contains(expected), "{blocker}");
        }
    }
}
