//! Damages the disks of the in-memory cluster, and enumerates the damage to four entries.

use crate::cluster::Cluster;
use crate::script::play;
use quorate_raft::{EntryId, LogIndex, MemberId, Remnant, Repair};

/// What a stopped member loses. A set of entries has one bit for each index.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    State,
    /// The entries from this index on, and the knowledge of where the log ended.
    From(LogIndex),
    Payloads(u64),
    /// These entries with their headers, and so the predecessor of the entry after each.
    Records(u64),
}

impl Loss {
    /// Returns the arguments of a script's `damage` command, which can name one entry.
    pub fn arguments(self) -> String {
        match self {
            Self::State => "state".to_owned(),
            Self::From(index) => format!("from={index}"),
            Self::Payloads(set) => format!("payload={}", set.trailing_zeros()),
            Self::Records(set) => format!("record={}", set.trailing_zeros()),
        }
    }

    fn has_payload(self, index: LogIndex) -> bool {
        match self {
            Self::State => true,
            Self::From(from) => index < from,
            Self::Payloads(set) | Self::Records(set) => index.0 >= 64 || set >> index.0 & 1 == 0,
        }
    }

    fn has_header(self, index: LogIndex) -> bool {
        matches!(self, Self::Payloads(_)) || self.has_payload(index)
    }
}

impl Cluster {
    /// Starts a stopped member under repair.
    pub fn start_damaged(&mut self, id: MemberId, loss: Loss) {
        let earlier = self.checker.entries_written();
        let member = self.member_mut(id);
        let disk = &mut member.disk;
        let mut repair = member.repair.take().unwrap_or(Repair {
            end: Some(disk.last()),
            ..Repair::default()
        });
        repair.state_is_lost |= matches!(loss, Loss::State);
        repair.end.take_if(|_| matches!(loss, Loss::From(_)));
        for entry in disk
            .entries
            .iter()
            .filter(|it| loss.has_header(it.id.index))
        {
            let before = entry.id.index.previous();
            repair.remnants.push(Remnant {
                id: entry.id,
                previous: disk.term_at(before).filter(|_| loss.has_header(before)),
                payload: loss
                    .has_payload(entry.id.index)
                    .then(|| entry.payload.clone()),
            });
        }
        let intact = disk
            .entries
            .iter()
            .take_while(|it| loss.has_payload(it.id.index));
        disk.entries.truncate(intact.count());
        member.repair = Some(repair);
        member.damaged = Some(earlier);
        self.restart(id);
    }

    /// Returns whether a running member other than `id` has `entry` and knows its predecessor.
    pub fn has_other_copy(&self, id: MemberId, entry: EntryId) -> bool {
        self.up().into_iter().filter(|it| *it != id).any(|other| {
            let member = self.member(other);
            let mut remnants = member.repair.iter().flat_map(|repair| &repair.remnants);
            member.disk.holds(entry)
                || remnants
                    .any(|it| it.id == entry && it.payload.is_some() && it.previous.is_some())
        })
    }
}

/// Tries all 4,096 ways to damage the committed entries 2 to 5 on three members. No member has
/// applied them. Returns how many recover.
fn recovering_cases(loss: fn(u64) -> Loss) -> usize {
    let intact = play("cluster voters=3\ncampaign 1\nsettle\npropose 1 a b c d\nsettle\n---\n");
    let recovers = |case: &u64| {
        let mut cluster = intact.clone();
        let sets = [0, 4, 8].map(|shift| (case >> shift & 0xf) << 2);
        for (id, set) in cluster.up().into_iter().zip(sets) {
            cluster.crash(id, 0);
            match set {
                0 => cluster.restart(id),
                _ => cluster.start_damaged(id, loss(set)),
            }
        }
        let lost = (sets[0] & sets[1] & sets[2]).checked_ilog2();
        match lost {
            None => cluster.recover(),
            Some(last) => assert_blocked(&mut cluster, LogIndex(last.into())),
        }
        lost.is_none()
    };
    (0..4096).filter(recovers).count()
}

fn assert_blocked(cluster: &mut Cluster, lost: LogIndex) {
    for id in cluster.up().repeat(25) {
        cluster.tick(id);
        cluster.settle();
    }
    for node in cluster.up().into_iter().map(|id| cluster.node(id)) {
        assert!(node.leader().is_none() && !node.is_restored());
        let missing = node.missing_entry().unwrap();
        assert_eq!((missing.entry.index, missing.lacking.len()), (lost, 2));
    }
}

#[test]
fn n5_damaged_payload_is_repaired_from_any_copy_or_reported() {
    assert_eq!(recovering_cases(Loss::Payloads), 2401);
}

#[test]
fn n5_damaged_record_is_repaired_from_any_copy_or_reported() {
    assert_eq!(recovering_cases(Loss::Records), 2401);
}
