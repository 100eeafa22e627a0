//! Collects the results of a run: the goals that were missed, and the rows to publish.

use super::stats::{Ratio, Verdict};

/// A table of the benchmarks page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    Requests,
    Kubernetes,
    Trials,
    Expiry,
}

#[derive(Default)]
pub struct Report {
    pub missed: Vec<String>,
    pub ties: Vec<String>,
    /// The table whose heading was printed last.
    pub printing: Option<Table>,
}

impl Report {
    /// Records a tie or a missed goal, if the ratio is above the goal.
    pub fn judge(&mut self, title: &str, what: &str, ratio: Ratio, goal: f64) {
        let line = format!("{title}: {what} is {ratio} of etcd's; the goal is at most {goal:.2}");
        match ratio.verdict(goal) {
            Verdict::Met => {}
            Verdict::Tie => self.ties.push(line),
            Verdict::Missed => self.missed.push(line),
        }
    }

    /// Prints a heading, unless the previous row belongs to the same table.
    pub fn print_heading(&mut self, table: Table, heading: &str) {
        if self.printing.replace(table) != Some(table) {
            println!("\n{heading}");
        }
    }

    pub fn print_verdicts(&self) {
        self.ties.iter().for_each(|line| println!("tie: {line}"));
        self.missed
            .iter()
            .for_each(|line| println!("missed goal: {line}"));
    }
}
