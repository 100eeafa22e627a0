//! Searches every state of small clusters. `docs/internals/raft-search.md` explains the bounds.
//!
//! `scenarios` has the starting points, `action` the steps, and `explore` the search itself.

mod action;
mod ending;
mod explore;
mod scenarios;

use crate::script::play;
use action::Event;
use explore::{Budget, Order, Path, State, explore, panics};

struct Scenario {
    /// The arguments of the script's `cluster` command.
    cluster: &'static str,
    /// The script's further commands, which are separated by semicolons. The search varies when
    /// the writes of a held disk complete. Other disks complete theirs at once.
    start: &'static str,
    /// Each event, the members that it can happen to, and how often it can happen in total. The
    /// second count applies if `QUORATE_SEARCH` is `large`.
    budgets: &'static [(Event, &'static [u64], [u8; 2])],
}

impl Scenario {
    fn start_script(&self) -> String {
        let limits = "election-ticks=2 heartbeat-ticks=1 append-bytes=1";
        let commands = Vec::from_iter(self.start.split(';').map(str::trim)).join("\n");
        format!(
            "cluster {} {limits}\n{commands}\nrun-disks\n---\n",
            self.cluster
        )
    }

    fn budgets(&self) -> Vec<Budget> {
        let is_large = std::env::var("QUORATE_SEARCH").is_ok_and(|size| size == "large");
        let budgets = self.budgets.iter();
        Vec::from_iter(budgets.map(|&(event, members, counts)| Budget {
            event,
            members,
            count: counts[usize::from(is_large)],
        }))
    }

    /// Returns a golden script without its output.
    fn script_of(&self, path: &Path) -> String {
        let mut script = self.start_script() + "\n";
        let mut cluster = play(&script);
        for (id, action) in &path.steps {
            script += &format!("{}\nrun-disks\n", action.commands(&cluster, *id));
            panics(|| {
                action.run(&mut cluster, *id);
                cluster.run_disks();
            });
        }
        let ending = path.ending.map(|ending| ending.commands() + "\n");
        format!("{script}{}---\n", ending.unwrap_or_default())
    }

    fn search(&self, name: &str) {
        let start = play(&self.start_script());
        let budgets = self.budgets();
        take_marks();
        if let Ok(counts) = explore(&start, &budgets, Order::DepthFirst) {
            let marks = take_marks().join("\n  ");
            println!(
                "{name}: {} states, {} recoveries\n  {marks}",
                counts.states, counts.recoveries
            );
            return self.check_scripts();
        }
        let shortest = explore(&start, &budgets, Order::BreadthFirst).err();
        let script = self.script_of(&shortest.expect("both orders visit the same states"));
        assert!(
            panics(|| drop(play(&script))),
            "this script does not fail: {script:?}"
        );
        panic!("{name} has a violation. Save this script in raft/tests/scripts:\n\n{script}");
    }

    /// Checks that a trace's script leads to the trace's state, on a few arbitrary paths.
    fn check_scripts(&self) {
        let budgets = self.budgets();
        for stride in 1..=20 {
            let mut state = State::new(play(&self.start_script()), &budgets);
            for number in 1..=30 {
                let steps = state.steps(&budgets);
                let step = steps.iter().cycle().nth(stride * number);
                let next = step.and_then(|step| state.after(*step).ok());
                state = next.unwrap_or(state);
            }
            let script = self.script_of(&state.path(None));
            let played = play(&script);
            assert_eq!(played.network, state.cluster.network, "{script}");
            assert_eq!(
                played.fingerprint(),
                state.cluster.fingerprint(),
                "{script}"
            );
        }
    }
}

/// Returns the rare branches that were reached since the last call, if this build records them.
fn take_marks() -> Vec<&'static str> {
    #[cfg(feature = "marks")]
    return Vec::from_iter(quorate_raft::marks::take());
    #[cfg(not(feature = "marks"))]
    Vec::new()
}
