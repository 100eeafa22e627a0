//! Simulates a power loss: picks one possible disk state from the seed, or enumerates all of them.

use super::{Change, Inode, SimDisk, State, sector_range};
use crate::env::Rng;
use crate::env::resize_zeroed;
use crate::env::sim::tape::Tape;
use std::collections::BTreeSet;

/// The source of decisions on whether each unsynced sector, length and name survives a crash.
enum Choices {
    Drawn(Tape),
    /// Makes the choices for crash outcome `number`: each choice is one of its digits in a mixed
    /// radix. `states` is the product of the radixes so far, and so counts the possible outcomes.
    Counted {
        number: u64,
        states: u64,
    },
}

impl Choices {
    fn below(&mut self, limit: u64) -> u64 {
        match self {
            Self::Drawn(tape) => tape.below(limit),
            Self::Counted { number, states } => {
                let digit = *number / *states % limit;
                *states = states.saturating_mul(limit);
                digit
            }
        }
    }

    /// How many bytes of a sector's `new` content have reached the disk.
    fn bytes_kept(&mut self, old: &[u8], new: &[u8]) -> usize {
        if let Self::Drawn(tape) = self {
            return match tape.below(8) {
                0 | 1 => 0,
                2 => tape.below(new.len() as u64 + 1) as usize,
                // Devices write whole words, so also tear at an 8-byte boundary.
                3 => tape.below(new.len() as u64 / 8 + 1) as usize * 8,
                _ => new.len(),
            };
        }
        let mut changed = (0..new.len()).filter(|at| new[*at] != old[*at]);
        let Some(first) = changed.next() else {
            return 0;
        };
        let last = changed.next_back().unwrap_or(first);
        [0, first.midpoint(last) + 1, new.len()][self.below(3) as usize]
    }
}

impl SimDisk {
    /// Simulates a power loss. A random part of the unsynced state survives, and open files become
    /// invalid.
    pub fn crash(&self) {
        let mut state = self.lock();
        let mut choices = Choices::Drawn(state.rng.clone());
        state.crash(&mut choices);
        if let Choices::Drawn(tape) = choices {
            state.rng = tape;
        }
    }

    /// Returns a separate disk for each state that a power loss could leave. A sector is lost,
    /// kept, or torn in the middle of its changed bytes. If there are more than `count_max` states,
    /// returns `count_max` random ones.
    pub fn crash_states(&self, count_max: u64) -> impl Iterator<Item = Self> {
        let counted = |number| {
            let disk = self.fork(number);
            let mut choices = Choices::Counted { number, states: 1 };
            disk.lock().crash(&mut choices);
            (disk, choices)
        };
        let count = match counted(0).1 {
            Choices::Counted { states, .. } if states <= count_max => Some(states),
            Choices::Counted { .. } | Choices::Drawn(_) => None,
        };
        let mut seeds = self.lock().rng.clone();
        (0..count.unwrap_or(count_max)).map(move |number| {
            if count.is_some() {
                return counted(number).0;
            }
            let disk = self.fork(seeds.next_u64());
            disk.crash();
            disk
        })
    }
}

impl Inode {
    fn crash(&mut self, choices: &mut Choices) {
        let old = self.durable.len();
        let new = self.pending.len();
        // The file length is metadata, so it can become durable without the data, and vice versa.
        let length = if old != new && choices.below(2) == 0 {
            new
        } else {
            old
        };
        resize_zeroed(&mut self.durable, old.max(new));
        for sector in std::mem::take(&mut self.dirty) {
            let range = sector_range(sector, new);
            let durable = &mut self.durable[range.clone()];
            let pending = &self.pending[range];
            let kept = choices.bytes_kept(durable, pending);
            durable[..kept].copy_from_slice(&pending[..kept]);
        }
        self.durable.truncate(length);
        self.pending.clone_from(&self.durable);
    }
}

impl State {
    fn crash(&mut self, choices: &mut Choices) {
        self.close_all();
        self.free_unlinked();
        for inode in self.inodes.values_mut() {
            inode.crash(choices);
        }
        self.crash_names(choices);
        self.free_unlinked();
        self.life += 1;
        self.stop_after = None;
        self.faults.clear();
    }

    /// Decides which unsynced directory changes survive a crash. Changes that involve the same file
    /// name form a chain, and a prefix of each chain survives.
    fn crash_names(&mut self, choices: &mut Choices) {
        let changes = std::mem::take(&mut self.changes);
        let mut chains: Vec<(BTreeSet<&str>, Vec<usize>)> = Vec::new();
        for (position, change) in changes.iter().enumerate() {
            let mut names: BTreeSet<&str> = change.names().into_iter().flatten().collect();
            let mut members = Vec::new();
            for (own, old) in std::mem::take(&mut chains) {
                if own.is_disjoint(&names) {
                    chains.push((own, old));
                } else {
                    names.extend(own);
                    members.extend(old);
                }
            }
            members.push(position);
            chains.push((names, members));
        }
        let mut surviving = BTreeSet::new();
        for (_, chain) in chains {
            let kept = choices.below(chain.len() as u64 + 1) as usize;
            surviving.extend(chain.into_iter().take(kept));
        }
        // A directory is empty when it is removed, so the earlier changes in it survive with that.
        for (position, change) in changes.iter().enumerate().rev() {
            if let Change::Remove(dir) = change
                && surviving.contains(&position)
            {
                surviving.extend((0..position).filter(|earlier| changes[*earlier].is_in(dir)));
            }
        }
        // Keep the original order, because a path can lead to another directory later.
        for position in surviving {
            changes[position].carry_out(&mut self.durable_names);
        }
        // A file is lost if its directory did not survive.
        let names = self.durable_names.clone();
        self.durable_names.retain(|name, _| {
            name.rsplit_once('/')
                .is_none_or(|(dir, _)| names.contains_key(dir))
        });
        self.names.clone_from(&self.durable_names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{Disk, OpenMode};

    /// Returns a disk on which the directory `new` has replaced `old`, without a sync.
    fn with_replaced_directory() -> SimDisk {
        let disk = SimDisk::new(1);
        for dir in ["old", "new"] {
            disk.create_dir(dir).unwrap();
            for name in ["shared", dir] {
                disk.open(&format!("{dir}/{name}"), OpenMode::CreateNew)
                    .unwrap();
            }
            disk.sync_dir(dir).unwrap();
        }
        disk.sync_dir("").unwrap();
        disk.remove("old/shared").unwrap();
        disk.remove("old/old").unwrap();
        disk.remove_dir("old").unwrap();
        disk.rename("new", "old").unwrap();
        disk
    }

    #[test]
    fn files_of_a_removed_directory_do_not_return_in_its_replacement() {
        let mut replaced = 0;
        for crashed in with_replaced_directory().crash_states(100) {
            if !crashed.exists("new").unwrap() {
                assert_eq!(crashed.files(), ["old/new", "old/shared"]);
                replaced += 1;
            }
        }
        assert!(replaced > 0);
    }

    #[test]
    fn changes_in_a_removed_directory_do_not_affect_its_replacement() {
        let disk = with_replaced_directory();
        disk.sync_dir("").unwrap();
        for seed in 0..20 {
            let crashed = disk.fork(seed);
            crashed.crash();
            assert_eq!(crashed.files(), ["old/new", "old/shared"]);
        }
    }

    #[test]
    fn recreated_directory_keeps_files_that_were_synced_before_its_name() {
        let disk = SimDisk::new(1);
        disk.create_dir("dir").unwrap();
        disk.sync_dir("").unwrap();
        disk.remove_dir("dir").unwrap();
        disk.create_dir("dir").unwrap();
        disk.open("dir/file", OpenMode::CreateNew).unwrap();
        disk.sync_dir("dir").unwrap();
        disk.sync_dir("").unwrap();
        disk.crash();
        assert_eq!(disk.files(), ["dir/file"]);
    }

    #[test]
    fn simulated_crash_can_lose_a_files_name_length_or_content() {
        let disk = SimDisk::new(1);
        let file = disk.open("a", OpenMode::CreateNew).unwrap();
        file.write_all_at(b"old", 0).unwrap();
        file.sync().unwrap();
        file.write_all_at(b"NEWS", 0).unwrap();
        let left = |disk: SimDisk| disk.durable("a").map(|a| String::from_utf8(a).unwrap());
        let found: BTreeSet<_> = disk.crash_states(100).map(left).collect();
        let expected = ["old", "NEd", "NEW", "old\0", "NEd\0", "NEWS"];
        let expected = expected.map(|text| Some(text.to_owned()));
        assert_eq!(found, expected.into_iter().chain([None]).collect());
        assert_eq!(disk.crash_states(5).count(), 5);
    }

    #[test]
    fn unsynced_change_moves_with_its_renamed_directory() {
        let disk = SimDisk::new(1);
        disk.create_dir("a").unwrap();
        disk.sync_dir("").unwrap();
        disk.open("a/file", OpenMode::CreateNew).unwrap();
        disk.rename("a", "b").unwrap();
        disk.create_dir("a").unwrap();
        disk.sync_dir("").unwrap();
        let found: BTreeSet<_> = disk.crash_states(100).map(|disk| disk.files()).collect();
        assert_eq!(found, [vec![], vec!["b/file".to_owned()]].into());
    }
}
