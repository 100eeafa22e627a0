//! Puts a verdict into the sentences that the CLI and the console show.

use super::types::{Backup, Fault, Resource, State, Verdict};
use quorate_member::{MemberStatus, Phase};

/// Returns the name of a member, or its ID if it has never started.
pub fn name_of(status: &MemberStatus, id: u64) -> String {
    let member = status.members.iter().find(|member| member.id == id);
    let name = member.map(|member| member.name.clone());
    name.filter(|name| !name.is_empty())
        .unwrap_or_else(|| format!("{id:x}"))
}

impl Verdict {
    /// Describes the verdict, with the names that the member with this `status` knows.
    #[must_use]
    pub fn summary(&self, status: &MemberStatus) -> String {
        let describe = |(id, fault): &(u64, Fault)| {
            format!("Member {} {}.", name_of(status, *id), predicate(*fault))
        };

        let mut sentences = vec![self.headline(status)];
        sentences.extend(self.faults.iter().map(describe));
        sentences.extend(self.failures_tolerated.map(tolerance));
        if self.failures_tolerated.is_some() {
            sentences.extend(backup(self.backup).map(str::to_owned));
        }
        sentences.join(" ")
    }

    /// Returns the summary's first part, which describes the cluster's state.
    fn headline(&self, status: &MemberStatus) -> String {
        let leader = name_of(status, status.leader);
        let text = match self.state {
            State::Healthy if status.members.len() == 1 => {
                return format!("The only member, {leader}, serves.");
            }
            State::Healthy => {
                let count = status.members.len();
                return format!("All {count} members serve, and {leader} is the leader.");
            }
            State::Degraded => return format!("The cluster serves, and {leader} is the leader."),
            State::NoView if status.phase != Phase::Joined => {
                let phase = status.phase.as_str();
                return format!("This node is not a working member. Its phase is {phase}.");
            }
            State::NoView if status.leader == 0 => {
                let own = name_of(status, status.member_id);
                return format!(
                    "Member {own} has no leader, and cannot tell whether the others have a quorum."
                );
            }
            State::NoView => {
                "The leader has not reported recently. It is new, unreachable, or older than 0.4.0."
            }
            State::Unreported => {
                "A member has not reported its state. It has just started, or is older than 0.4.0."
            }
            State::NoSpace(resource) => shortage(resource),
            State::NoQuorum => "The cluster has no quorum, so writes and linearizable reads fail.",
            State::Stalled => "Writes time out, because no quorum stores them in time.",
            State::NobodyServes => "The cluster has a leader, but no voter serves clients.",
            State::SourceDiverged => {
                "The etcd from which this cluster switches has changes that the cluster lacks. \
                 `quorate switch status` describes them."
            }
            State::Corrupt => {
                "Requests are rejected, because the CORRUPT alarm is raised. `quorate alarm list` \
                 names the member."
            }
        };
        text.to_owned()
    }
}

const fn shortage(resource: Resource) -> &'static str {
    match resource {
        Resource::Quota => {
            "Writes are rejected, because the quota is full. Delete keys and compact, or raise it."
        }
        Resource::Volume => {
            "Writes are rejected, because no quorum has disk space. Expand the volumes."
        }
        Resource::Memory => {
            "Writes are rejected, because a member's memory is full. Delete keys and compact, or \
             raise its limit."
        }
        Resource::Alarm => {
            "Writes are rejected, because the NOSPACE alarm is raised. Delete keys and compact, or \
             raise the quota. Then run `quorate alarm disarm`."
        }
    }
}

const fn predicate(fault: Fault) -> &'static str {
    match fault {
        Fault::Unreachable => "is unreachable",
        Fault::CutOff => "is cut off from the others",
        Fault::Behind => "is behind",
        Fault::DiskStalled => "has a stalled disk",
        Fault::VolumeFull => "has a full volume",
        Fault::Starting => "is starting",
        Fault::Leaving => "is stopping, or is being removed",
        Fault::Out => "does not serve, and its own status says why",
        Fault::Damaged => "has damaged data",
        Fault::Partitioned => "has no link to some other voter",
    }
}

fn tolerance(failures: u64) -> String {
    match failures {
        0 => "The cluster cannot tolerate a member failure.".to_owned(),
        1 => "The cluster tolerates 1 member failure.".to_owned(),
        _ => format!("The cluster tolerates {failures} member failures."),
    }
}

/// The cause of a failure is left out, because anyone can read the status.
const fn backup(backup: Backup) -> Option<&'static str> {
    match backup {
        Backup::Off => None,
        Backup::Ok => Some("The backup works."),
        Backup::Failing => Some("The backup does not work, and `quorate backup status` says why."),
        Backup::OffOnLeader => {
            Some("The backup does not work, because the leader lacks its settings.")
        }
        Backup::Unknown => Some("The leader has not checked the backup yet."),
    }
}
