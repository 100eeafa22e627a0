//! Counts the runs that reached each coverage probe (mark). Counts accumulate in a file.

use std::collections::BTreeMap;
use std::fmt;

/// For each `mark!` coverage probe in the sources, the number of runs that reached it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marks(BTreeMap<&'static str, u64>);

impl Default for Marks {
    fn default() -> Self {
        let names = include_str!(concat!(env!("OUT_DIR"), "/marks.txt")).lines();
        Self(names.map(|name| (name, 0)).collect())
    }
}

impl Marks {
    /// Counts the coverage probes that the last run on this thread has reached.
    pub fn count_history(&mut self) {
        for name in quorate_raft::marks::take() {
            *self.0.entry(name).or_default() += 1;
        }
    }

    /// Adds the counts that an earlier run has printed. Marks that no longer exist are ignored.
    ///
    /// # Errors
    /// A line is not a count and a name.
    pub fn add_printed(&mut self, text: &str) -> Result<(), String> {
        for line in text.lines() {
            let row = line.trim_start().split_once(' ');
            let row = row.and_then(|(count, name)| Some((count.parse::<u64>().ok()?, name)));
            let (count, name) = row.ok_or_else(|| {
                format!("invalid line {line:?}: expected a count and a mark name")
            })?;
            if let Some(sum) = self.0.get_mut(name) {
                *sum = sum.saturating_add(count);
            }
        }
        Ok(())
    }

    /// Returns the coverage probes that fewer than `count_min` runs have reached.
    pub fn below(&self, count_min: u64) -> Self {
        let mut rare = self.clone();
        rare.0.retain(|_, count| *count < count_min);
        rare
    }

    /// Returns the number of coverage probes.
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Display for Marks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = self.0.iter();
        rows.try_for_each(|(name, count)| writeln!(f, "{count:>8} {name}"))
    }
}
