//! Short random runs, one per seed.
//!
//! A run includes lost, duplicated and reordered messages, crashes, out-of-order write completions,
//! membership changes, leadership transfers, snapshots, and disks that lose acknowledged data
//! or return to an old image. `checker.rs` checks every step. At the end, all faults stop and the
//! cluster must converge.

use crate::cluster::Cluster;
use crate::damage::Loss;
use quorate_raft::{
    Change, Config, Entry, Envelope, LogIndex, MemberId, Membership, Message, RoleKind,
    SnapshotMeta, Term,
};
use std::collections::BTreeMap;

const SEEDS: u64 = 3000;
const STEPS: u32 = 300;

/// Knuth's linear congruential generator; the high bits are good enough to draw from.
struct Lcg(u64);

impl Lcg {
    fn next(&mut self) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.0 >> 33
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next()).unwrap() % limit
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }
}

struct Snapshot {
    from: MemberId,
    to: MemberId,
    term: Term,
    meta: SnapshotMeta,
    data: BTreeMap<LogIndex, Entry>,
}

/// The kinds of faults that are enabled for a seed.
struct Mix {
    loss: usize,
    repeat: usize,
    reorder: bool,
    crashes: bool,
    slow_disks: bool,
    changes: bool,
    trims: bool,
    /// Whether disks lose data. As N5 requires, this affects one member at a time, and only with
    /// three or more voters.
    damage: bool,
}

struct Run {
    rng: Lcg,
    mix: Mix,
    cluster: Cluster,
    snapshots: Vec<Snapshot>,
    commands: u64,
    damaged: Option<MemberId>,
    repaired: usize,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Lcg(seed.wrapping_mul(0x9e37_79b9).wrapping_add(seed));
        rng.next();
        let mut mix = Mix {
            loss: rng.pick(&[0, 0, 5, 20]),
            repeat: rng.pick(&[0, 0, 10]),
            reorder: rng.chance(50),
            crashes: rng.chance(60),
            slow_disks: rng.chance(60),
            changes: rng.chance(60),
            trims: rng.chance(50),
            damage: false,
        };
        let voters = rng.pick(&[1, 2, 3, 3, 3, 4, 5]);
        mix.damage = voters > 2 && rng.chance(70);
        let base = SnapshotMeta {
            membership: Membership::of_voters((1..=voters).map(MemberId)),
            ..SnapshotMeta::default()
        };
        let mut cluster = Cluster::default();
        for id in 1..=6 {
            let base = if id <= voters {
                base.clone()
            } else {
                SnapshotMeta::default()
            };
            let config = Config {
                id: MemberId(id),
                election_ticks: 5,
                heartbeat_ticks: 1 + u32::try_from(rng.below(3)).unwrap(),
                seed,
                append_bytes_max: rng.pick(&[1, 20, 1000]),
                inflight_appends_max: rng.pick(&[1, 2, 64]),
                inflight_bytes_max: rng.pick(&[1, 50, 10_000]),
                uncommitted_bytes_max: rng.pick(&[40, 10_000]),
                pending_reads_max: rng.pick(&[1, 100]),
                promote_lag_max: rng.pick(&[0, 3, 100]),
            };
            cluster.add(config, base);
        }
        Self {
            rng,
            mix,
            cluster,
            snapshots: Vec::new(),
            commands: 0,
            damaged: None,
            repaired: 0,
        }
    }

    fn step(&mut self) {
        let up = self.cluster.up();
        match self.rng.below(100) {
            0..20 if !up.is_empty() => {
                let id = self.rng.pick(&up);
                self.cluster.tick(id);
            }
            20..58 => self.deliver(),
            58..80 if !up.is_empty() => {
                let id = self.rng.pick(&up);
                self.write(id);
            }
            80..88 if !up.is_empty() => self.propose(&up),
            88..91 if !up.is_empty() => {
                let id = self.rng.pick(&up);
                let _ = self.cluster.read(id);
            }
            91 if self.mix.damage && self.damaged.is_none() => self.lose_data(),
            91..94 if self.mix.changes => self.change(&up),
            94 => self.transfer(&up),
            95 if self.mix.trims && !up.is_empty() => {
                let id = self.rng.pick(&up);
                let applied = self.cluster.node(id).status().applied;
                match applied.0 % 2 {
                    0 => self.cluster.trim(id, applied),
                    _ => self.cluster.unload(id),
                }
            }
            96 if self.mix.crashes => self.crash_or_restart(),
            97 => self.cut_or_heal(),
            98 if self.cluster.load() => {}
            98 => self.snapshot(),
            99 if self.rng.chance(50) => {
                for id in up {
                    self.cluster.announce_counts(id);
                }
            }
            _ => {
                for id in up {
                    self.cluster.tick(id);
                }
            }
        }
    }

    fn write(&mut self, id: MemberId) {
        let count = self.cluster.unreported(id);
        if count > 0 {
            let at = if self.mix.slow_disks {
                self.rng.below(count)
            } else {
                0
            };
            self.cluster.complete(id, at);
        }
    }

    fn deliver(&mut self) {
        if self.cluster.network.is_empty() {
            return;
        }
        let limit = if self.mix.reorder {
            self.cluster.network.len()
        } else {
            1
        };
        let at = self.rng.below(limit);
        let envelope: Envelope = self.cluster.network.remove(at).unwrap();
        if self.rng.chance(self.mix.loss) {
            return;
        }
        if self.rng.chance(self.mix.repeat) {
            self.cluster.network.push_back(envelope.clone());
        }
        self.cluster.deliver(envelope);
    }

    fn leader(&mut self, up: &[MemberId]) -> Option<MemberId> {
        let leaders: Vec<_> = up
            .iter()
            .copied()
            .filter(|id| self.cluster.node(*id).role() == RoleKind::Leader)
            .collect();
        if leaders.is_empty() {
            None
        } else {
            Some(self.rng.pick(&leaders))
        }
    }

    fn propose(&mut self, up: &[MemberId]) {
        if let Some(leader) = self.leader(up) {
            self.commands += 1;
            let command = format!("c{}", self.commands);
            let batch = ["first", &command];
            let from = self.rng.below(2);
            _ = self.cluster.propose(leader, &batch[from..]);
        }
    }

    /// Damages a voter, takes an image of its disk, or returns it to an earlier image.
    fn lose_data(&mut self) {
        let id = MemberId(1 + u64::try_from(self.rng.below(5)).unwrap());
        let members = (1..=6).map(MemberId);
        let mut revertible =
            members.filter_map(|id| Some((id, self.cluster.witness_against_image(id)?)));

        if let Some((id, leader)) = revertible.next() {
            self.stop(id);
            self.cluster.revert(id);
            self.damaged = Some(id);
            self.deliver_heartbeats(leader, id);
            self.cluster.reach(leader, id);
        } else if self.rng.chance(30) {
            for id in (1..=6).map(MemberId) {
                self.cluster.take_image(id);
            }
            return;
        } else if self.cluster.member(id).disk.membership().is_voter(id) {
            self.stop(id);
            self.damage(id);
        } else {
            return;
        }

        // Test the worst case: crash the leader too, before it can repair the member.
        let up = self.cluster.up();
        if let Some(leader) = self.leader(&up).filter(|_| self.mix.crashes) {
            self.cluster.crash(leader, 0);
        }
    }

    fn stop(&mut self, id: MemberId) {
        if self.cluster.is_up(id) {
            self.cluster.crash(id, 0);
        }
    }

    /// Repeats the heartbeats that are in flight between two members.
    fn deliver_heartbeats(&mut self, from: MemberId, to: MemberId) {
        for envelope in self.cluster.network.clone() {
            let is_heartbeat = matches!(envelope.message, Message::Heartbeat { .. });
            if is_heartbeat && (envelope.from, envelope.to) == (from, to) {
                self.cluster.deliver(envelope);
            }
        }
    }

    /// Removes data from the disk of a stopped member, and starts the member under repair.
    fn damage(&mut self, id: MemberId) {
        let disk = &self.cluster.member(id).disk;
        let base = disk.base.last.index.0;
        let last = disk.last().index.0;
        let kind = self.rng.below(4);
        let kept = self.rng.below(usize::try_from(last - base).unwrap() + 1);
        let from = LogIndex(base + 1 + u64::try_from(kept).unwrap());
        let set = 1 << from.0.min(63);
        let losses = [
            Loss::State,
            Loss::From(from),
            Loss::Payloads(set),
            Loss::Records(set),
        ];
        self.cluster.start_damaged(id, losses[kind]);
        self.damaged = Some(id);
    }

    fn maybe_end_repair(&mut self) {
        if let Some(id) = self.damaged
            && self.cluster.member(id).can_end_repair()
        {
            self.cluster.repaired(id);
            self.damaged = None;
            self.repaired += 1;
        }
    }

    fn change(&mut self, up: &[MemberId]) {
        let Some(leader) = self.leader(up) else {
            return;
        };
        let mut changes = Vec::new();
        for _ in 0..self.rng.pick(&[1, 1, 2, 3]) {
            let id = MemberId(1 + u64::try_from(self.rng.below(6)).unwrap());
            changes.push(match self.rng.below(3) {
                0 => Change::AddLearner(id),
                1 => Change::AddVoter(id),
                _ => Change::Remove(id),
            });
        }

        let mut voters = self.cluster.node(leader).membership().voters.clone();
        for change in &changes {
            match *change {
                Change::AddVoter(id) => voters.insert(id),
                Change::AddLearner(id) | Change::Remove(id) => voters.remove(&id),
            };
        }
        if self.mix.damage && voters.len() < 3 {
            return;
        }

        let expected = self.cluster.node(leader).status().membership_index;
        let _ = self.cluster.change(leader, &changes, expected, "ctx");
    }

    fn transfer(&mut self, up: &[MemberId]) {
        if let Some(leader) = self.leader(up) {
            let to = MemberId(1 + u64::try_from(self.rng.below(6)).unwrap());
            if self.rng.below(4) == 0 {
                self.cluster.abandon(leader);
            }
            let _ = self.cluster.transfer(leader, to);
        }
    }

    fn crash_or_restart(&mut self) {
        let id = MemberId(1 + u64::try_from(self.rng.below(6)).unwrap());
        if self.cluster.is_up(id) {
            let keep = self.rng.below(4);
            self.cluster.crash(id, keep);
        } else {
            self.cluster.restart(id);
        }
    }

    fn cut_or_heal(&mut self) {
        if self.rng.chance(50) {
            self.cluster.cut.clear();
        } else {
            let from = MemberId(1 + u64::try_from(self.rng.below(6)).unwrap());
            for to in (1..=6).map(MemberId) {
                if self.rng.chance(60) {
                    self.cluster.cut.insert((from, to));
                }
                if self.rng.chance(60) {
                    self.cluster.cut.insert((to, from));
                }
            }
        }
    }

    /// Starts or completes a snapshot transfer.
    fn snapshot(&mut self) {
        if let Some((from, wanted)) = self.cluster.wanted.first().copied()
            && self.snapshots.len() < 3
        {
            let (meta, data) = self.cluster.newest_snapshot(from);
            self.cluster.wanted.remove(0);
            self.snapshots.push(Snapshot {
                from,
                to: wanted.to,
                term: wanted.term,
                meta,
                data,
            });
        } else if !self.snapshots.is_empty() {
            let at = self.rng.below(self.snapshots.len());
            let Snapshot {
                from,
                to,
                term,
                meta,
                data,
            } = self.snapshots.swap_remove(at);
            let arrives = self.cluster.is_up(to) && !self.rng.chance(30);
            if arrives {
                let _ = self.cluster.install(from, to, term, &meta, &data);
            }
            if self.cluster.is_up(from) {
                let outcome = if arrives {
                    Ok(meta.last.index)
                } else {
                    Err(())
                };
                self.cluster.snapshot_sent(from, to, outcome);
            }
        }
    }

    /// Removes all faults, and checks that the members soon converge and complete all reads.
    fn heal(&mut self) {
        // Nothing else would report the result of the transfers that are still running.
        for id in self.cluster.up() {
            let status = self.cluster.node(id).status();
            for peer in status.peers.iter().filter(|peer| peer.snapshotting) {
                self.cluster.snapshot_sent(id, peer.id, Err(()));
            }
        }
        for id in (1..=6).map(MemberId) {
            if !self.cluster.is_up(id) {
                self.cluster.restart(id);
            }
        }
        self.cluster.recover();
    }
}

/// Runs one seed, and returns the numbers of committed entries and completed repairs.
fn run(seed: u64) -> (usize, usize) {
    let mut run = Run::new(seed);
    run.cluster.trace = std::env::var("QUORATE_TRACE").is_ok();
    for _ in 0..STEPS {
        run.step();
        run.maybe_end_repair();
    }
    let committed = run.cluster.checker.committed.len();
    run.heal();
    (committed, run.repaired)
}

#[test]
fn random_runs_preserve_all_invariants() {
    let mut committed = 0;
    let mut repaired = 0;
    for seed in seeds() {
        let result = std::panic::catch_unwind(|| run(seed));
        let found = result.unwrap_or_else(|_| panic!("seed {seed} failed: QUORATE_SEED={seed}"));
        committed += found.0;
        repaired += found.1;
    }
    println!("{committed} entries committed, {repaired} members repaired");
    assert!(committed > 0, "nothing was ever committed");
    assert!(
        repaired > 0 || seeds().count() < 100,
        "no member was ever repaired"
    );
}

/// Returns the seed in `QUORATE_SEED`, or the first `QUORATE_SEEDS` seeds (default: `SEEDS`).
fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    match (number("QUORATE_SEED"), number("QUORATE_SEEDS")) {
        (Some(seed), _) => seed..seed + 1,
        (None, count) => 0..count.unwrap_or(SEEDS),
    }
}
