//! The parameters that a seed selects before a run: cluster size, enabled faults and reduced
//! limits.
//!
//! Each fault kind is disabled in many seeds, and has a low, medium or high rate in the others.
//! This is swarm testing: a constant mix of faults would hide bugs.

use crate::core::world::{self, Summary};
use crate::mixture::{Kind, Mixture, Size, kinds, one_of, some};
use crate::seed::{Edition, Seed};
use crate::trace::Trace;
use crate::violation::Violation;
use quorate_base::env::sim::Tape;
use std::fmt;

/// One tick of Raft's clock, in microseconds of virtual time.
pub const TICK_US: u64 = 10_000;
/// The election timeout of every member, in ticks.
pub const ELECTION_TICKS: u32 = 10;

/// How members store their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The real write-ahead log on a simulated disk.
    Wal,
    /// A model of a disk that accepts concurrent writes and completes them in any order. The
    /// write-ahead log cannot do that, because it writes to a single file.
    Parallel,
}

/// The parameters that one seed selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// The workloads that the seed can have.
    pub edition: Edition,
    /// The initial number of voters.
    pub voters: u64,
    /// The length of the fault injection phase, in ticks.
    pub ticks: u64,
    /// How members store their log.
    pub storage: Storage,
    /// Messages lost, per thousand.
    pub loss: u64,
    /// Messages delivered twice, per thousand.
    pub duplicate: u64,
    /// Messages kept back for several election timeouts, per thousand.
    pub stale: u64,
    /// Longest usual delay of a message, microseconds.
    pub delay_us: u64,
    /// Crashes, per thousand ticks of the cluster.
    pub crash: u64,
    /// The crashes, per thousand, that happen between the disk operations of a write, a snapshot or
    /// a recovery (WAL only).
    pub stop: u64,
    /// The number of network partitions that start per thousand ticks.
    pub partition: u64,
    /// The number of network partitions that heal per thousand ticks.
    pub heal: u64,
    /// The crashes and partitions, per thousand, that target a leader.
    pub aim: u64,
    /// The maximum duration of a disk sync, in microseconds.
    pub sync_us: u64,
    /// A member whose syncs take ten times as long; 0 for none.
    pub slow_disk: u64,
    /// Failing syncs, per thousand (WAL only).
    pub sync_error: u64,
    /// Proposals, per thousand ticks and member.
    pub proposals: u64,
    /// The maximum number of commands in one proposal.
    pub batch: u64,
    /// Bytes of the largest command, at least [`COMMAND_BYTES_MIN`].
    pub command_bytes: u64,
    /// Whether every command has the maximum size, `command_bytes`.
    pub one_size: bool,
    /// Reads, per thousand ticks and member.
    pub reads: u64,
    /// Membership change requests, per thousand ticks.
    pub changes: u64,
    /// Leadership transfer requests, per thousand ticks.
    pub transfers: u64,
    /// Applied entries between snapshots; 0 for none.
    pub snapshot_every: u64,
    /// The chance, per thousand, that the WAL follows a sync with a record that confirms it.
    pub idle: u64,
    /// How much longer a tick takes on every third member, in thousandths of the usual period.
    pub slow_clock: u64,
    /// Bytes of one WAL segment.
    pub segment_bytes: u64,
    /// Whether the log of one member is damaged while the member is down (WAL only).
    pub rot: bool,
    /// The maximum number of appends in flight. A value below 8 also limits each to 64 bytes.
    pub window: u64,
}

/// The size of the smallest command in bytes, which holds only its request number.
pub const COMMAND_BYTES_MIN: u64 = 8;

/// All fault and workload kinds, coarsest first. The shrinker disables them in this order.
const KINDS: &[Kind<Options>] = kinds! {
    "changes": changes = 0;
    "transfers": transfers = 0;
    "snapshots": snapshot_every = 0;
    "reads": reads = 0;
    "rot": rot = false;
    "sync-errors": sync_error = 0;
    "crashes": crash = 0;
    "stops": stop = 0;
    "partitions": partition = 0;
    "loss": loss = 0;
    "duplicates": duplicate = 0;
    "stale": stale = 0;
    "slow-clocks": slow_clock = 0;
    "slow-disk": slow_disk = 0;
    "batches": batch = 1;
    "large-commands": command_bytes = COMMAND_BYTES_MIN;
    "small-windows": window = 256;
};

/// The kinds that apply only to the real write-ahead log.
const NEED_A_LOG: &[&str] = &["rot", "sync-errors", "stops"];

impl Mixture for Options {
    type Summary = Summary;
    const FLAG: &'static str = "";
    const UNOPTIMIZED_SEEDS_MAX: u32 = 5000;
    const SEEDS_FILE: &'static str = "seeds/core.txt";
    const FAILED_ONCE: &'static str = include_str!("../../seeds/core.txt");

    fn kinds() -> &'static [Kind<Self>] {
        KINDS
    }

    fn seed(&self) -> Seed {
        Seed {
            number: self.seed,
            edition: self.edition,
        }
    }

    fn size(&mut self) -> Size<'_> {
        Size {
            voters: &mut self.voters,
            ticks: &mut self.ticks,
        }
    }

    fn run(&self, trace: &mut Trace) -> Result<Summary, Violation> {
        world::run(self, trace)
    }

    fn of(seed: Seed) -> Self {
        let edition = seed.edition;
        let seed = seed.number;
        let mut tape = Tape::new(seed);
        let tape = &mut tape;
        let storage = one_of(tape, &[Storage::Wal, Storage::Parallel]);
        let mut options = Self {
            seed,
            edition,
            voters: one_of(tape, &[1, 2, 3, 3, 3, 3, 3, 4, 5, 5]),
            ticks: one_of(tape, &[100, 150, 200, 300]),
            storage,
            loss: some(tape, 500, 200),
            duplicate: some(tape, 300, 200),
            stale: some(tape, 300, 100),
            delay_us: one_of(tape, &[1_000, 5_000, 12_000, 25_000]),
            crash: some(tape, 700, 60),
            stop: one_of(tape, &[0, 300, 700]),
            partition: some(tape, 700, 80),
            heal: one_of(tape, &[15, 40, 80]),
            aim: one_of(tape, &[0, 300, 800]),
            sync_us: one_of(tape, &[300, 5_000, 20_000, 40_000]),
            slow_disk: some(tape, 250, 3),
            sync_error: some(tape, 250, 10),
            proposals: one_of(tape, &[30, 100, 300, 600]),
            batch: one_of(tape, &[1, 3, 3, 12]),
            // Some of these sizes fill sectors exactly, including the log's 48 bytes of overhead.
            command_bytes: one_of(tape, &[COMMAND_BYTES_MIN, 16, 64, 80, 464, 3000]),
            one_size: tape.chance(500),
            reads: some(tape, 600, 300),
            changes: some(tape, 500, 100),
            transfers: some(tape, 300, 30),
            snapshot_every: if tape.chance(500) {
                tape.between(1, 30)
            } else {
                0
            },
            idle: one_of(tape, &[0, 500, 1000]),
            slow_clock: some(tape, 300, 700),
            segment_bytes: one_of(tape, &[12_288, 16_384, 32_768, 131_072]),
            rot: tape.chance(400),
            window: one_of(tape, &[1, 2, 8, 256]),
        };
        if storage == Storage::Parallel {
            for kind in KINDS.iter().filter(|kind| NEED_A_LOG.contains(&kind.name)) {
                kind.take_away(&mut options);
            }
        }
        options
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {} voters, {} ticks, {:?} storage; messages up to {} us, syncs up to {} us; \
             segments of {} bytes, commands up to {} bytes; with",
            self.seed(),
            self.voters,
            self.ticks,
            self.storage,
            self.delay_us,
            self.sync_us,
            self.segment_bytes,
            self.command_bytes,
        )?;
        self.write_kinds(f)
    }
}

#[cfg(test)]
mod tests {
    use super::{KINDS, Options};
    use crate::mixture::Mixture;

    #[test]
    fn every_fault_kind_can_be_disabled_and_occurs_in_only_some_seeds() {
        for kind in KINDS {
            let mut with = 0;
            for seed in 1..=100 {
                let options = Options::draw(seed);
                with += u32::from(kind.is_in(&options));
                let less = options.without(kind.name).expect("the kind exists");
                assert!(!kind.is_in(&less), "{} stays", kind.name);
            }
            assert!(
                (5..=95).contains(&with),
                "{} is in {with} of 100 seeds",
                kind.name
            );
        }
        let error = Options::draw(1).without("weather").err();
        assert!(error.is_some_and(|text| text.contains("partitions")));
    }
}
