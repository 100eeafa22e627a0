//! A table of fixed size that keeps the rows with the most recent work.
//!
//! A hash selects a small set of rows, and each set runs the Space-Saving algorithm: a new row
//! replaces the one with the lowest score, and inherits that score. A row with more than an eighth
//! of its set's work therefore stays, however many others pass through. Only the score is
//! inherited, so a row's counters never include the load of another row.

use super::counters::{Activity, Charge, Counters};
use super::names::{Owner, mix};

const ROWS_PER_SET: usize = 8;
/// Scores are halved this often, so that past load does not displace current load.
const HALF_LIFE_NS: u64 = 2_000_000_000;

#[derive(Clone)]
pub(super) struct Row<K> {
    /// Differs from the IDs of earlier rows with the same key.
    pub id: u64,
    pub owner: Owner,
    pub key: K,
    pub counters: Counters,
}

struct Set<K> {
    /// The number of half-lives since the clock's origin at which the scores were last reduced.
    period: u64,
    hashes: [u64; ROWS_PER_SET],
    scores: [u64; ROWS_PER_SET],
    rows: Vec<Row<K>>,
}

/// Refers to a row until it is evicted. It is small, because every request holds three.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    position: u16,
    short_id: u16,
}

pub(super) struct Table<K> {
    sets: Vec<Set<K>>,
}

impl<K: Copy + Eq> Table<K> {
    pub fn new(rows_max: usize) -> Self {
        let empty = |_| Set {
            period: 0,
            hashes: [0; ROWS_PER_SET],
            scores: [0; ROWS_PER_SET],
            rows: Vec::new(),
        };
        let sets = (0..rows_max / ROWS_PER_SET).map(empty).collect();
        Self { sets }
    }

    /// Adds a charge to the row of `owner` and `key`, whose hash is `hash`.
    pub fn add(&mut self, hash: u64, owner: &Owner, key: &K, charge: Charge, now_ns: u64) -> Slot {
        // Scale the upper half of the hash to the number of sets.
        let set_index = (((hash >> 32) * self.sets.len() as u64) >> 32) as usize;
        let set = &mut self.sets[set_index];
        set.decay(now_ns / HALF_LIFE_NS);

        let mut rows = set.hashes.iter().zip(&set.rows);
        let found = rows.position(|(row_hash, row)| {
            *row_hash == hash && row.key == *key && row.owner == *owner
        });
        let at = found.unwrap_or_else(|| {
            let row = Row {
                id: mix(hash, &now_ns.to_le_bytes()),
                owner: *owner,
                key: *key,
                counters: Counters::default(),
            };
            set.insert(hash, row)
        });

        set.scores[at] = set.scores[at].saturating_add(charge.work);
        set.rows[at].counters.add(charge);
        Slot {
            position: (set_index * ROWS_PER_SET + at) as u16,
            short_id: set.rows[at].id as u16,
        }
    }

    pub fn add_time(&mut self, slot: Slot, activity: Activity, time_us: u64) {
        let position = usize::from(slot.position);
        let row = &mut self.sets[position / ROWS_PER_SET].rows[position % ROWS_PER_SET];
        // Another row may have replaced this one while the request ran.
        if row.id as u16 == slot.short_id {
            row.counters.add_time(activity, time_us);
        }
    }

    pub fn rows(&self) -> impl Iterator<Item = &Row<K>> {
        self.sets.iter().flat_map(|set| &set.rows)
    }

    #[cfg(test)]
    pub fn allocated_bytes(&self) -> usize {
        let bytes = |set: &Set<K>| size_of::<Set<K>>() + set.rows.capacity() * size_of::<Row<K>>();
        self.sets.iter().map(bytes).sum()
    }
}

impl<K> Set<K> {
    fn decay(&mut self, period: u64) {
        if period > self.period {
            let halvings = (period - self.period).min(63);
            self.scores = self.scores.map(|score| score >> halvings);
            self.period = period;
        }
    }

    /// Stores a row, in place of the lightest one if the set is full. Returns its position.
    fn insert(&mut self, hash: u64, row: Row<K>) -> usize {
        let mut at = self.rows.len();
        if at < ROWS_PER_SET {
            self.rows.push(row);
        } else {
            at = (0..ROWS_PER_SET)
                .min_by_key(|at| self.scores[*at])
                .unwrap_or(0);
            self.rows[at] = row;
        }

        // The score stays, so that the new row inherits it.
        self.hashes[at] = hash;
        at
    }
}
