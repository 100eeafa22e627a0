//! The advice that is printed after a failed request.
//!
//! A remedy is chosen by the error's [`Cause`], and stays a value in the [`Failure`] until it is
//! printed. A command can therefore replace it, or have it name other flags.

use quorate_api::client::{Cause, Kind};

use crate::failure::Failure;

/// The flags that have selected the members and the login of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags {
    pub endpoints: &'static str,
    pub login: &'static str,
}

impl Flags {
    pub const COMMON: Flags = Flags {
        endpoints: "--endpoints",
        login: "--user NAME",
    };
}

/// What the user can do about an error. A remedy that depends on [`Flags`] has its own variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    CheckEndpoints,
    LogIn,
    StartMembers,
    Fixed(&'static str),
}

impl Remedy {
    pub fn of(cause: Cause) -> Option<Remedy> {
        match cause {
            Cause::LoginRequired => Some(Remedy::LogIn),
            Cause::Kind(Kind::NoLeader) => Some(Remedy::StartMembers),
            _ => FIXED
                .iter()
                .find(|(known, _)| *known == cause)
                .map(|(_, text)| Remedy::Fixed(text)),
        }
    }

    pub fn text(self, Flags { endpoints, login }: Flags) -> String {
        match self {
            Remedy::CheckEndpoints => {
                format!("Check that the cluster is running and that {endpoints} is correct.")
            }
            Remedy::LogIn => format!(
                "Authentication is enabled. Log in with {login}. A client certificate identifies a \
                 user only if the members run with --client-cert-auth."
            ),
            Remedy::StartMembers => format!(
                "No member that responded has a leader, and nothing was changed. Start the members \
                 that are down, or add the others to {endpoints}. `quorate status` shows their \
                 state."
            ),
            Remedy::Fixed(text) => text.to_owned(),
        }
    }
}

/// The remedies that are the same for all [`Flags`].
const FIXED: &[(Cause, &str)] = &[
    (
        Cause::AuthenticationFailed,
        "Check the user name and the password. Unless --user has the password, it is read from \
         QUORATE_PASSWORD if that is set.",
    ),
    (
        Cause::BadTransferee,
        "Only a voting member can become the leader. See `quorate member list`.",
    ),
    (
        Cause::Kind(Kind::Compacted),
        "Use a later revision. `quorate history KEY` lists the revisions that remain.",
    ),
    (
        Cause::CorruptAlarm,
        "A CORRUPT alarm blocks all writes. `quorate alarm list` shows which member to replace.",
    ),
    (
        Cause::DuplicateKey,
        "A transaction can write each key only once. Merge the operations.",
    ),
    (
        Cause::FutureRevision,
        "The cluster has not reached that revision. `quorate status` shows the current one.",
    ),
    (
        Cause::LearnerNotReady,
        "The learner has not caught up with the leader. Wait, and then promote it again.",
    ),
    (
        Cause::Kind(Kind::LeaseNotFound),
        "The lease has expired or was revoked. `quorate lease list` shows the active leases. \
         In a keyspace with partitions, choose the lease's partition with --for-key.",
    ),
    (
        Cause::MemberNotFound,
        "Run `quorate member list` to see the current members.",
    ),
    (
        Cause::Kind(Kind::NoSpace),
        "Writes are rejected until you delete keys and compact, or raise a limit. `quorate status` \
         shows whether the quota, a disk or the memory is full. If it reports an alarm, run \
         `quorate alarm disarm` afterward. \
         In a keyspace, check `quorate keyspace usage`, and delete keys or ask for a larger quota. \
         Below the quota, ask the administrator to compact or enlarge the cluster.",
    ),
    (
        Cause::NotEnoughStarted,
        "Start the members that are down, and then try again. The last voter cannot be removed.",
    ),
    (
        Cause::NotLeader,
        "The leader has changed. Run the command again.",
    ),
    (Cause::NotLearner, "The member is already a voter."),
    (
        Cause::PeerUrlExists,
        "Another member uses that peer URL. See `quorate member list`.",
    ),
    (
        Cause::PermissionDenied,
        "Check the user's permissions with `quorate user get NAME` and `quorate role get ROLE`. \
         A client of a keyspace cannot run administrative commands, and a former one \
         (`quorate keyspace list --tombstones`) can run none.",
    ),
    (Cause::RoleNotFound, "`quorate role list` shows the roles."),
    (
        Cause::RootMissing,
        "Run `quorate user add root` and `quorate user grant-role root root` first.",
    ),
    (
        Cause::Kind(Kind::SpansPartitions),
        "`quorate keyspace routes` shows the prefixes. `list`, `ls` and `export` read all \
         partitions.",
    ),
    (
        Cause::Kind(Kind::TooLarge),
        "Split the request, or raise --max-request-bytes on the members.",
    ),
    (
        Cause::TooManyLearners,
        "Promote or remove an existing learner before you add another.",
    ),
    (
        Cause::TooManyOperations,
        "Split the transaction, or raise --max-txn-ops on the members.",
    ),
    (
        Cause::Kind(Kind::TooManyRequests),
        "The cluster is overloaded, or your keyspace is at its rate limit. Nothing was changed. \
         Try again shortly.",
    ),
    (
        Cause::Kind(Kind::Unhealthy),
        "Wait until all members are connected, and then try again.",
    ),
    (
        Cause::UnknownService,
        "This command needs a Quorate member. etcd does not support it.",
    ),
];

/// For a request to the admin port: names the flag that has selected it.
pub fn naming_admin(failure: Failure) -> Failure {
    failure.with_flags(Flags {
        endpoints: "--admin",
        ..Flags::COMMON
    })
}

/// For a request that only the root role may send: replaces the hint to check key permissions.
pub fn needing_root(failure: Failure) -> Failure {
    failure.with_remedy_for(
        Cause::PermissionDenied,
        "This command needs the root role. Log in with --user as a user who has that role and is \
         not a client of a keyspace.",
    )
}

/// Returns the remedy if one of these errors rejects the login. The member is then not at fault.
pub fn login_remedy(mut causes: impl Iterator<Item = Cause>) -> Option<String> {
    let cause =
        causes.find(|cause| matches!(cause, Cause::LoginRequired | Cause::AuthenticationFailed))?;
    Some(Remedy::of(cause)?.text(Flags::COMMON))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(cause: Cause) -> Failure {
        Failure::request(cause, "key --endpoints".to_owned(), Remedy::of(cause)).and("A note")
    }

    #[test]
    fn other_flags_change_only_the_remedy() {
        assert_eq!(
            naming_admin(failure(Cause::Kind(Kind::NoLeader))).to_string(),
            "key --endpoints\nNo member that responded has a leader, and nothing was changed. \
             Start the members that are down, or add the others to --admin. `quorate status` shows \
             their state.\nA note."
        );
    }

    #[test]
    fn root_hint_replaces_only_the_remedy_for_a_missing_permission() {
        assert_eq!(
            needing_root(failure(Cause::PermissionDenied)).to_string(),
            "key --endpoints\nThis command needs the root role. Log in with --user as a user who \
             has that role and is not a client of a keyspace.\nA note."
        );
        assert_eq!(
            needing_root(failure(Cause::Kind(Kind::NoSpace))),
            failure(Cause::Kind(Kind::NoSpace))
        );
    }
}
