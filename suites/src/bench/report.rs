//! Collects the results of a run: the goals that were missed, and the rows to publish.

use super::stats::{Ratio, Verdict};

/// A table of the benchmarks page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    Requests,
    Kubernetes,
    Realistic,
    Restart,
    Failover,
    Trials,
    Expiry,
    Disk,
    Outages,
    Floods,
    Size,
    Background,
    Large,
    Sustained,
    Counts,
    Pods,
}

/// The published result of one workload.
pub struct Row {
    pub table: Table,
    pub title: String,
    /// The table cells that follow the workload's title.
    pub cells: Vec<String>,
}

#[derive(Default)]
pub struct Report {
    pub rows: Vec<Row>,
    pub missed: Vec<String>,
    /// The failed requests of Quorate and of etcd in each outage.
    pub failures: Vec<(&'static str, [f64; 2])>,
    ties: Vec<String>,
    /// The table whose heading was printed last.
    printing: Option<Table>,
}

impl Report {
    /// Adds a row to publish, and capitalizes its title.
    pub fn add(&mut self, table: Table, title: &str, cells: Vec<String>) {
        let mut letters = title.chars();
        let first = letters.next().map(|letter| letter.to_ascii_uppercase());
        let title = first.into_iter().chain(letters).collect();
        self.rows.push(Row {
            table,
            title,
            cells,
        });
    }

    /// Records a ratio above `goal` as a missed goal, or as a tie if its best round met the goal.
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
