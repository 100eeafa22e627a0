//! Decides whether a cluster has settled, so that its state can be compared.
//!
//! After a start, a member failure or a leadership transfer, members learn about the leader and
//! apply the last entries at different times. etcd also raises its storage version from 3.5.0 on a
//! five-second timer. Masking these values would hide real differences, so the script runner waits
//! until they are stable.

use super::player::Member;
use quorate_support::etcd;
use serde_json::Value;
use std::collections::BTreeSet;

/// One member's entry in the output of `endpoint status -w json`.
struct Status<'a> {
    endpoint: &'a str,
    leader: u64,
    term: u64,
    applied: u64,
    storage_version: &'a str,
}

/// Returns the first reason why a cluster has not settled, or `None` if it has.
///
/// `statuses` is etcdctl's output for the endpoints of [`asked`]. It lacks members that did not
/// respond. A cluster without a quorum has settled once no live member reports a leader.
pub fn disquiet(members: &[Member], dead: &BTreeSet<String>, statuses: &[Value]) -> Option<String> {
    let asked = asked(members, dead);
    let statuses: Vec<Status<'_>> = statuses.iter().map(status).collect();
    let Some(first) = statuses.first() else {
        return Some("no member responds".to_owned());
    };
    let missing = asked
        .iter()
        .find(|asked| statuses.iter().all(|status| status.endpoint != **asked));
    if let Some(missing) = missing {
        return Some(format!("{missing} does not respond"));
    }
    let wanted = storage_version();
    let behind = |status: &&Status<'_>| status.storage_version != wanted;
    if let Some(status) = statuses.iter().find(behind) {
        let endpoint = status.endpoint;
        let version = status.storage_version;
        return Some(format!(
            "{endpoint} has storage version {version:?} and not yet {wanted:?}"
        ));
    }
    let voters = members.iter().filter(|member| !member.learner);
    let alive = |member: &&Member| asked.contains(&member.endpoint.as_str());
    let has_quorum = voters.clone().filter(alive).count() > voters.count() / 2;
    if !has_quorum {
        let believer = statuses.iter().find(|status| status.leader != 0)?;
        let endpoint = believer.endpoint;
        let leader = believer.leader;
        return Some(format!(
            "{endpoint} still reports {leader:x} as the leader, without a quorum"
        ));
    }
    let other = |status: &&Status<'_>| {
        (status.leader, status.term, status.applied) != (first.leader, first.term, first.applied)
    };
    if first.leader == 0 {
        return Some(format!("{} has no leader", first.endpoint));
    }
    let leader = format!("{:x}", first.leader);
    if members
        .iter()
        .any(|member| member.id == leader && dead.contains(&member.endpoint))
    {
        return Some(format!("{} still follows a dead leader", first.endpoint));
    }
    let other = statuses.iter().find(other)?;
    Some(format!("{} and {}", position(first), position(other)))
}

/// Returns the endpoints of the members that have started and were not killed.
pub fn asked<'a>(members: &'a [Member], dead: &BTreeSet<String>) -> Vec<&'a str> {
    let started = members.iter().filter(|member| !member.name.is_empty());
    let endpoints = started.map(|member| member.endpoint.as_str());
    endpoints
        .filter(|endpoint| !dead.contains(*endpoint))
        .collect()
}

/// Returns the storage version that etcd upgrades to: its release with a patch level of 0.
fn storage_version() -> String {
    let minor = etcd::VERSION.rsplit_once('.');
    let minor = minor.map_or(etcd::VERSION, |(minor, _)| minor);
    format!("{minor}.0")
}

fn status(answer: &Value) -> Status<'_> {
    let number = |name: &str| answer["Status"][name].as_u64().unwrap_or(0);
    Status {
        endpoint: answer["Endpoint"].as_str().unwrap_or_default(),
        leader: number("leader"),
        term: number("raftTerm"),
        applied: number("raftAppliedIndex"),
        storage_version: answer["Status"]["storageVersion"]
            .as_str()
            .unwrap_or_default(),
    }
}

fn position(status: &Status<'_>) -> String {
    let Status {
        endpoint,
        leader,
        term,
        applied,
        storage_version: _,
    } = status;
    format!("{endpoint} has applied {applied} and follows {leader:x} in term {term}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn member(slot: u16) -> Member {
        Member {
            id: format!("{slot:x}"),
            name: format!("m{slot}"),
            peer_url: String::new(),
            endpoint: format!("h:{slot}"),
            leads: false,
            learner: false,
        }
    }

    fn answer(slot: u16, leader: u64, applied: u64, version: &str) -> Value {
        json!({"Endpoint": format!("h:{slot}"), "Status": {
            "leader": leader, "raftTerm": 2, "raftAppliedIndex": applied, "storageVersion": version,
        }})
    }

    /// Returns why a three-member cluster with these status responses has not settled.
    fn three(dead: &[u16], answers: &[Value]) -> Option<String> {
        let members: Vec<Member> = (0..3).map(member).collect();
        let dead = dead.iter().map(|slot| format!("h:{slot}")).collect();
        disquiet(&members, &dead, answers)
    }

    #[test]
    fn cluster_whose_members_agree_has_settled() {
        let all = [0, 1, 2].map(|slot| answer(slot, 1, 9, "3.7.0"));
        assert_eq!(three(&[], &all), None);
        assert_eq!(three(&[2], &all[..2]), None);
        assert_eq!(three(&[1, 2], &[answer(0, 0, 9, "3.7.0")]), None);
    }

    #[test]
    fn each_reason_for_an_unsettled_cluster_is_reported() {
        let good = |slot| answer(slot, 1, 9, "3.7.0");
        let reasons = [
            three(&[], &[good(0), good(1)]),
            three(&[], &[good(0), good(1), answer(2, 1, 9, "3.5.0")]),
            three(&[], &[good(0), good(1), answer(2, 0, 9, "3.7.0")]),
            three(&[], &[good(0), good(1), answer(2, 1, 8, "3.7.0")]),
            three(&[], &[0, 1, 2].map(|slot| answer(slot, 0, 9, "3.7.0"))),
            three(&[1, 2], &[good(0)]),
            three(&[1], &[good(0), good(2)]),
            three(&[], &[]),
        ]
        .map(Option::unwrap_or_default);
        assert_eq!(
            reasons,
            [
                "h:2 does not respond",
                "h:2 has storage version \"3.5.0\" and not yet \"3.7.0\"",
                "h:0 has applied 9 and follows 1 in term 2 and h:2 has applied 9 and follows 0 in term 2",
                "h:0 has applied 9 and follows 1 in term 2 and h:2 has applied 8 and follows 1 in term 2",
                "h:0 has no leader",
                "h:0 still reports 1 as the leader, without a quorum",
                "h:0 still follows a dead leader",
                "no member responds",
            ]
        );
    }

    #[test]
    fn unstarted_member_counts_toward_quorum_size_but_is_not_queried() {
        let mut members: Vec<Member> = (0..4).map(member).collect();
        members[3].name.clear();
        let dead = BTreeSet::from(["h:2".to_owned()]);
        assert_eq!(asked(&members, &dead), ["h:0", "h:1"]);
        let answers = [0, 1].map(|slot| answer(slot, 0, 9, "3.7.0"));
        assert_eq!(disquiet(&members, &dead, &answers), None);
    }
}
