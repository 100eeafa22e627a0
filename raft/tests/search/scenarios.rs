//! The starting points of the search. Deep cases are out of reach from an empty log.

use super::Scenario;
use super::action::Event::{
    Campaign, Crash, Damage, Duplicate, ForgetLeader, LeaderTick, Propose, Read, RepairTick,
    Replace, Revert, Rot, TransferTo, Trim,
};

const ALL: &[u64] = &[1, 2, 3, 4];

/// Member 1 has the longest log, 2 has the latest term, and 3 has the shortest log.
#[test]
fn elections() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a b; run-disks; drop; step-down 1; forget-leader 3;
            campaign 2; deliver; deliver; run-disks; deliver; run-disks; deliver; run-disks; drop;
            step-down 2; hold-disk 3",
        budgets: &[(Campaign, ALL, [1, 1]), (Crash, &[3], [1, 2])],
    }
    .search("elections");
}

/// The only voter needs no message to lead or to commit, so only its disk holds it back.
#[test]
fn single_voter() {
    Scenario {
        cluster: "voters=1 learners=1",
        start: "hold-disk 1; hold-disk 2",
        budgets: &[
            (Campaign, &[1], [2, 2]),
            (Propose, ALL, [1, 2]),
            (Crash, ALL, [1, 2]),
        ],
    }
    .search("single_voter");
}

/// Member 1 is still writing two entries, which the new leader 2 is about to replace.
#[test]
fn crashes() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; hold-disk 1; propose 1 a b; drop; forget-leader 3; campaign 2;
            deliver to=3; deliver to=2; run-disks; deliver to=3; run-disks; drop to=1; deliver",
        budgets: &[(Propose, &[2], [1, 1]), (Crash, ALL, [1, 2])],
    }
    .search("crashes");
}

/// A new leader has uncommitted entries of an older term, as in figure 8 of the Raft paper.
#[test]
fn inherited_entries() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a b; run-disks; drop; step-down 1; campaign 1;
            deliver; deliver; run-disks; deliver; run-disks; deliver",
        budgets: &[(Duplicate, ALL, [1, 2])],
    }
    .search("inherited_entries");
}

/// Learner 4 replaces member 3, which is down.
#[test]
fn joint_change() {
    Scenario {
        cluster: "voters=3 learners=1",
        start: "campaign 1; settle; crash 3",
        budgets: &[
            (Replace { old: 3, new: 4 }, ALL, [1, 1]),
            (Crash, &[1], [1, 2]),
        ],
    }
    .search("joint_change");
}

/// Member 2 is elected without the leader's membership change, and then stays down. The learner
/// can have the newest log.
#[test]
fn interrupted_promotion() {
    Scenario {
        cluster: "voters=3 learners=1",
        start: "campaign 1; settle; partition 1 from 2 3 4; change 1 voter=4; settle;
            forget-leader 3; campaign 2; deliver; deliver; run-disks; deliver; run-disks;
            cut from=2 to=3",
        budgets: &[],
    }
    .search("interrupted_promotion");
}

/// The followers report entries that they have not synced.
#[test]
fn receipts() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; hold-disk 2; hold-disk 3; receipts 2; receipts 3",
        budgets: &[(Propose, ALL, [1, 1]), (Crash, ALL, [1, 2])],
    }
    .search("receipts");
}

/// Only the leader knows that the last entry is committed, and the others can depose it.
#[test]
fn reads() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a; deliver; run-disks; deliver; drop",
        budgets: &[
            (ForgetLeader, &[3], [1, 1]),
            (Read, ALL, [1, 2]),
            (Campaign, &[2], [1, 1]),
        ],
    }
    .search("reads");
}

/// A follower and the leader are not a quorum.
#[test]
fn reads_of_four() {
    Scenario {
        cluster: "voters=4",
        start: "campaign 1; settle",
        budgets: &[(Read, &[1, 2], [1, 2]), (LeaderTick, ALL, [1, 1])],
    }
    .search("reads_of_four");
}

/// Members 1 and 4 are a majority of the incoming voters, but 2 already leads the outgoing ones.
#[test]
fn joint_reads() {
    Scenario {
        cluster: "voters=3 learners=1",
        start: "campaign 1; settle; change 1 voter=4 remove=3; deliver to=4; run-disks; drop;
            partition 1 4 from 2 3; forget-leader 3; campaign 2; settle; heal",
        budgets: &[(Read, &[1, 4], [2, 3])],
    }
    .search("joint_reads");
}

/// The target of the transfer lacks the last entry.
#[test]
fn transfer() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a; delay to=2; settle; release",
        budgets: &[(TransferTo(2), ALL, [1, 1]), (Read, ALL, [1, 2])],
    }
    .search("transfer");
}

/// Member 1 has conflicting entries, and the leader can trim the entries that it needs.
#[test]
fn catching_up() {
    Scenario {
        cluster: "voters=3 window=1",
        start: "campaign 1; settle; partition 1 from 2 3; propose 1 a b c; forget-leader 3;
            campaign 2; settle; heal",
        budgets: &[
            (Trim, &[2], [1, 2]),
            (Propose, &[2], [1, 1]),
            (LeaderTick, &[2], [1, 1]),
        ],
    }
    .search("catching_up");
}

/// An entry is synced on members 1 and 2 only, and any member can lose data.
#[test]
fn repair() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a; deliver to=2; run-disks",
        budgets: &[(Damage, ALL, [1, 1])],
    }
    .search("repair");
}

/// Members 1 and 2 have committed two entries without 3, and each loses one of them.
#[test]
fn fetches() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; partition 3 from 1 2; propose 1 a b; settle; heal;
            forget-leader 3; crash 1; damage 1 record=2",
        budgets: &[
            (Rot, &[2], [1, 1]),
            (RepairTick, ALL, [1, 2]),
            (Campaign, &[3], [1, 1]),
            (Crash, &[1], [0, 1]),
        ],
    }
    .search("fetches");
}

/// Member 2 loses an entry at whose index member 1 has one of an older term.
#[test]
fn fetches_across_terms() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; partition 1 from 2 3; propose 1 a b; forget-leader 3;
            campaign 2; settle; propose 2 c; settle; heal; step-down 1; forget-leader 3",
        budgets: &[
            (Rot, &[2, 3], [2, 2]),
            (RepairTick, ALL, [1, 1]),
            (Campaign, &[1], [0, 1]),
        ],
    }
    .search("fetches_across_terms");
}

/// The leader stays, and has counted the entry that both followers can lose.
#[test]
fn damaged_majority() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a; deliver; run-disks",
        budgets: &[(Rot, &[2, 3], [2, 2]), (Crash, ALL, [0, 2])],
    }
    .search("damaged_majority");
}

/// Member 2 has lost the end of its log, and its disk is slow while it is repaired.
#[test]
fn repair_with_writes() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; partition 3 from 1 2; propose 1 a; settle; heal;
            forget-leader 3; crash 2; damage 2 from=2; hold-disk 2",
        budgets: &[
            (Propose, &[1], [1, 1]),
            (Campaign, &[3], [1, 1]),
            (Crash, &[2], [0, 1]),
        ],
    }
    .search("repair_with_writes");
}

/// Members 1 and 2 have committed an entry without 3, and 2 has an image from before it.
#[test]
fn old_image() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; image 2; partition 3 from 1 2; propose 1 a; settle; heal;
            forget-leader 3",
        budgets: &[
            (Revert, &[2], [1, 1]),
            (Campaign, &[3], [1, 1]),
            (Propose, &[1], [0, 1]),
            (Crash, &[1, 2], [1, 1]),
        ],
    }
    .search("old_image");
}

/// A heartbeat of the leader's earlier term is still in flight.
#[test]
fn reads_after_reelection() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; tick 1 on=1 alone=yes; delay to=3; drop; step-down 1;
            campaign 1; settle; release; forget-leader 3",
        budgets: &[(Read, &[1], [1, 1]), (Campaign, &[2], [1, 1])],
    }
    .search("reads_after_reelection");
}

/// Member 2 has the newest log but no state, and the log of the only other member differs from it.
#[test]
fn offers() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a b; settle; partition 1 from 2 3; propose 1 c;
            forget-leader 3; campaign 2; settle; propose 2 d e; settle; heal; step-down 1; crash 3;
            crash 2; damage 2 state",
        budgets: &[
            (Campaign, &[1], [2, 3]),
            (Duplicate, ALL, [1, 2]),
            (Crash, ALL, [0, 1]),
        ],
    }
    .search("offers");
}

/// A voter with a newer log has not adopted the term of a candidate that has passed its pre-vote.
#[test]
fn stale_candidate() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; propose 1 a; delay to=2; drop; run-disks; forget-leader 2;
            campaign 3; deliver; release",
        budgets: &[(ForgetLeader, ALL, [1, 1]), (Crash, ALL, [1, 2])],
    }
    .search("stale_candidate");
}

/// Member 1 has synced none of its entries, and only it can give the new leader 2 a quorum.
#[test]
fn replaced_writes() {
    Scenario {
        cluster: "voters=3",
        start: "campaign 1; settle; hold-disk 1; propose 1 a b c; drop; step-down 1;
            forget-leader 3; campaign 2; deliver; deliver; run-disks; deliver; run-disks; deliver;
            crash 3",
        budgets: &[(Duplicate, &[1], [1, 2]), (Propose, &[2], [1, 2])],
    }
    .search("replaced_writes");
}

/// A new leader is asked for a change before it has committed an entry.
#[test]
fn early_change() {
    Scenario {
        cluster: "voters=3 learners=1",
        start: "campaign 1; settle; crash 3; step-down 1; campaign 1; deliver; deliver; run-disks;
            deliver; run-disks; deliver",
        budgets: &[
            (Replace { old: 3, new: 4 }, ALL, [1, 1]),
            (Crash, &[1], [0, 1]),
        ],
    }
    .search("early_change");
}

/// Members 1, 4 and 5 are a majority of all voters, but not of the outgoing ones.
#[test]
fn joint_election() {
    Scenario {
        cluster: "voters=3 learners=2",
        start: "campaign 1; settle; partition 1 4 5 from 2 3; change 1 voter=4 voter=5 remove=2;
            settle; step-down 1",
        budgets: &[(Campaign, ALL, [2, 3]), (Crash, ALL, [1, 1])],
    }
    .search("joint_election");
}

/// The window to member 3 is full of lost appends, which the leader can trim.
#[test]
fn lost_window() {
    Scenario {
        cluster: "voters=3 window=1",
        start: "campaign 1; settle; partition 3 from 1 2; propose 1 a b; settle; heal",
        budgets: &[
            (Trim, &[1], [1, 2]),
            (LeaderTick, ALL, [1, 1]),
            (Propose, ALL, [1, 1]),
        ],
    }
    .search("lost_window");
}
