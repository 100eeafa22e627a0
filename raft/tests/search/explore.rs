//! Visits every state that a scenario can reach within its budgets.

use super::action::{self, Action, Event};
use super::ending::Ending;
use crate::cluster::Cluster;
use crate::shared::fingerprint;
use quorate_raft::MemberId;
use std::collections::{BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

/// A search fails beyond this many states, which take about 3 GB.
const STATES_MAX: usize = 100_000_000;
/// Recovery is checked from every final state, and from one in this many of the others.
const RECOVERY_SAMPLE: u128 = 256;

/// Lets an event happen `count` times in total, to any of the members.
#[derive(Clone, Copy)]
pub struct Budget {
    pub event: Event,
    pub members: &'static [u64],
    pub count: u8,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Order {
    /// This needs little memory.
    DepthFirst,
    /// This finds the shortest trace.
    BreadthFirst,
}

/// The steps that lead to a state, and the ending if the recovery from that state has failed.
pub struct Path {
    pub steps: Vec<(MemberId, Action)>,
    pub ending: Option<Ending>,
}

#[derive(Default)]
pub struct Counts {
    pub states: usize,
    pub recoveries: usize,
}

#[derive(Clone, Copy)]
pub struct Step {
    pub member: MemberId,
    pub action: Action,
    /// The position of the budget that the step spends.
    budget: Option<usize>,
}

/// The last step to a state, and the trace before it.
struct Trace(Step, Option<Rc<Trace>>);

#[derive(Clone)]
pub struct State {
    pub cluster: Cluster,
    left: Vec<u8>,
    trace: Option<Rc<Trace>>,
}

impl State {
    pub fn new(cluster: Cluster, budgets: &[Budget]) -> Self {
        Self {
            cluster,
            left: budgets.iter().map(|budget| budget.count).collect(),
            trace: None,
        }
    }

    pub fn steps(&self, budgets: &[Budget]) -> Vec<Step> {
        let mut steps = Vec::new();
        for member in self.cluster.up() {
            let mut add = |actions: Vec<Action>, budget| {
                steps.extend(actions.into_iter().map(|action| Step {
                    member,
                    action,
                    budget,
                }));
            };
            add(action::pending(&self.cluster, member), None);
            for (at, budget) in budgets.iter().enumerate() {
                if self.left[at] > 0 && budget.members.contains(&member.0) {
                    add(budget.event.actions(&self.cluster, member), Some(at));
                }
            }
        }
        steps
    }

    pub fn after(&self, step: Step) -> Result<Self, Path> {
        let mut next = self.clone();
        next.trace = Some(Rc::new(Trace(step, next.trace)));
        if let Some(budget) = step.budget {
            next.left[budget] -= 1;
        }
        let has_failed = panics(|| {
            step.action.run(&mut next.cluster, step.member);
            next.cluster.run_disks();
        });
        next.cluster.events = Vec::new();
        if has_failed {
            Err(next.path(None))
        } else {
            Ok(next)
        }
    }

    /// The sum makes the order of the messages irrelevant.
    fn fingerprint(&self) -> u128 {
        let rest = fingerprint(&(self.cluster.fingerprint(), &self.left));
        let messages = self.cluster.network.iter().map(fingerprint);
        messages.fold(rest, u128::wrapping_add)
    }

    /// Returns whether `step` only used up a message or a budget. This state can do everything that
    /// `next` can, because no message has to be delivered and no budget has to be spent.
    fn covers(&self, step: Step, next: &Self) -> bool {
        let delivered = usize::from(matches!(step.action, Action::Deliver(_)));
        next.cluster.network.len() + delivered == self.cluster.network.len()
            && next.cluster.fingerprint() == self.cluster.fingerprint()
    }

    pub fn path(&self, ending: Option<Ending>) -> Path {
        let traces = std::iter::successors(self.trace.as_deref(), |trace| trace.1.as_deref());
        let mut steps = Vec::from_iter(traces.map(|Trace(step, _)| (step.member, step.action)));
        steps.reverse();
        Path { steps, ending }
    }
}

pub fn panics(work: impl FnOnce()) -> bool {
    catch_unwind(AssertUnwindSafe(work)).is_err()
}

/// Returns the path to the first violation, if there is one.
pub fn explore(start: &Cluster, budgets: &[Budget], order: Order) -> Result<Counts, Path> {
    let start = State::new(start.clone(), budgets);
    let mut seen = BTreeSet::from([start.fingerprint()]);
    let mut open = VecDeque::from([(start.fingerprint(), start)]);
    let mut counts = Counts::default();
    while let Some((hash, state)) = open.pop_front() {
        counts.states += 1;
        assert!(
            counts.states <= STATES_MAX,
            "the search is incomplete: lower its budgets"
        );
        let mut is_final = true;
        for step in state.steps(budgets) {
            let next = state.after(step)?;
            if state.covers(step, &next) {
                continue;
            }
            is_final = false;
            let hash = next.fingerprint();
            if seen.insert(hash) {
                match order {
                    Order::DepthFirst => open.push_front((hash, next)),
                    Order::BreadthFirst => open.push_back((hash, next)),
                }
            }
        }
        if is_final || hash.is_multiple_of(RECOVERY_SAMPLE) {
            for ending in Ending::all(&state.cluster) {
                counts.recoveries += 1;
                if panics(|| ending.run(state.cluster.clone())) {
                    return Err(state.path(Some(ending)));
                }
            }
        }
    }
    Ok(counts)
}
