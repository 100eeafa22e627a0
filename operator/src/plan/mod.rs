//! The planner: takes the desired and the observed state, and returns at most one step.
//!
//! Its goal is that if the spec stops changing, the cluster eventually matches it and stays that
//! way.
//!
//! A pass evaluates an ordered list of rules and takes the first step that one of them returns. A
//! change that needs several steps is an operation, whose intent is recorded first. For example,
//! adding a member takes these steps, one per pass:
//!
//! ```text
//! record intent -> create volume -> start pod -> record data directory
//!               -> add learner -> join -> promote -> clear intent
//! ```
//!
//! There is no step counter. Every pass finds the recorded operation and checks its steps in order
//! against the observed state, until it reaches one that is not done. A crash between any two steps
//! therefore needs no recovery code. Each concern has one file, and `guard.rs` holds the gates that
//! a membership change must pass.
//!
//! Pure. Assumes that `Observed` was read in this pass and that the membership came from a
//! linearizable read.
//!
//! Must not know: clients, clocks, randomness, files, pods, processes.

mod admission;
mod adopt;
mod auth;
mod bootstrap;
mod certificates;
mod clients;
mod copies;
mod copy_adoption;
pub mod damage;
mod decision;
mod delete;
mod expand;
mod facts;
mod guard;
mod hibernate;
mod identity;
mod leftovers;
mod limits;
mod marks;
mod newcomer;
mod objects;
mod operation;
mod recover;
mod replace;
mod requests;
mod restart;
mod restore;
mod scale_down;
mod scale_up;
mod settings;
mod step;
mod storage_class;
mod switch;
mod transfer;
mod update;
mod volumes;

pub use crate::condition::Reason;
pub use clients::LEAVE_S;
pub use decision::Note;
pub use facts::{Facts, quorum};
pub use guard::Verdict;
pub use identity::conflict;
pub use recover::{has_lost_its_data, what_is_known};
pub use step::{Failed, Latch, Outcome, RestoreMode, Step};
pub use storage_class::is_move;

use crate::desired::Desired;
use crate::observed::Observed;
use decision::{Decision, end, note, unread};

/// The planner's result for one reconcile pass: at most one step, and the reasons.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The name of the rule in `RULES` that decided, or else of the first that added a note.
    pub rule: &'static str,
    /// The step to apply in this pass, or `None` if the planner is idle or waiting.
    pub step: Option<Step>,
    /// The reasons for waiting or refusing, most important first.
    pub notes: Vec<Note>,
    /// The guards that were evaluated, in order, with their results.
    pub verdicts: Vec<Verdict>,
    pub requeue: Requeue,
}

/// When to run the next pass. Each platform chooses the delays.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Requeue {
    /// A step was applied, so run again immediately.
    Now,
    /// A rule is waiting, so poll again shortly.
    Soon,
    /// A rejected change blocks progress, so retry after 15 s on Kubernetes, or 1 s locally.
    Refused,
    /// There is nothing to do, so check again after 60 s on Kubernetes, or 1 s locally.
    Idle,
}

/// When a rule still runs, depending on the decisions of earlier rules.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RunWhen {
    /// The rule runs only if no earlier rule is waiting.
    Idle,
    /// The rule runs even while an earlier rule is waiting.
    Waiting,
    /// The rule runs even if a member or volume of another cluster was found.
    DespiteConflict,
}

struct Rule {
    name: &'static str,
    run_when: RunWhen,
    decide: fn(&Facts, &mut Vec<Verdict>) -> Decision,
}

const fn rule(
    name: &'static str,
    run_when: RunWhen,
    decide: fn(&Facts, &mut Vec<Verdict>) -> Decision,
) -> Rule {
    Rule {
        name,
        run_when,
        decide,
    }
}

/// The planner's order. The first rule that yields a step wins.
///
/// The current operation precedes every rule that could start another. The rules that keep members
/// running (`slots`, `restart`) never wait for an operation, because the operation may itself be
/// waiting for a dead voter.
///
/// A rule without a step can still block later rules. `Wait` skips those with `RunWhen::Idle`,
/// `Conflict` also skips those with `RunWhen::Waiting`, and `Halt` skips all of them.
const RULES: &[Rule] = &[
    // Precedes `identity` and `paused`, so that neither blocks a deletion. It halts the plan while
    // it waits for the pods to stop, so that no later rule recreates them.
    rule("deletion", RunWhen::Idle, delete::decide),
    // Precedes `operation` and `claim-template`, which can delete the StatefulSet without its pods.
    // The garbage collector would miss those pods, so the finalizer is added first.
    rule("finalizer", RunWhen::Waiting, delete::finalizer),
    // Precedes `objects`, which would let restored pods start, and `requests`, which would reject a
    // request to adopt the copies. It also records copies in a paused cluster.
    rule("copies", RunWhen::Idle, copies::decide),
    // Precedes `marks`, `operation` and `bootstrap`, so that a conflict keeps them from acting on
    // foreign data.
    rule("identity", RunWhen::Idle, identity::decide),
    rule("paused", RunWhen::Idle, paused),
    rule("clients", RunWhen::DespiteConflict, clients::decide),
    rule("limits", RunWhen::Waiting, limits::decide),
    rule("marks", RunWhen::Waiting, marks::decide),
    rule("auth", RunWhen::Waiting, auth::decide),
    // Precedes `operation`, which may be waiting for the lost quorum and would block the recovery.
    rule("recover", RunWhen::Idle, recover::decide),
    // Precedes `operation` and `scale-up`, so that its wait keeps them from adding a member during
    // a quarantine.
    rule("admission", RunWhen::Waiting, admission::decide),
    rule("operation", RunWhen::Idle, operation::decide),
    rule("requests", RunWhen::Idle, requests::decide),
    // `certificates` and `objects` precede `bootstrap` and `slots`, so that the objects that pods
    // need are applied before the pods are created (H63).
    rule("certificates", RunWhen::Waiting, certificates::decide),
    rule("switch", RunWhen::Waiting, switch::forget),
    rule("objects", RunWhen::Waiting, objects::decide),
    rule("bootstrap", RunWhen::Idle, bootstrap::decide),
    rule("slots", RunWhen::Waiting, objects::raise_slots),
    rule("leftovers", RunWhen::Waiting, leftovers::decide),
    rule("claim-template", RunWhen::Waiting, storage_class::template),
    rule("outdated", RunWhen::Waiting, update::broken),
    rule("claims", RunWhen::Waiting, expand::ask),
    rule("restart", RunWhen::DespiteConflict, restart::decide),
    // Precedes `scale-up`, `update` and `volumes`. Their operations abort in favor of a
    // replacement, and would otherwise start again before it.
    rule("replace", RunWhen::Idle, replace::decide),
    // Precedes `scale-up`, which can wait because of a learner and would block its promotion.
    rule("promote", RunWhen::Idle, scale_up::promote),
    rule("hibernate", RunWhen::Waiting, hibernate::decide),
    // Voters in excess of `spec.replicas` are removed first. Any other voter with too high an
    // ordinal is removed by the second `scale-down`, after `scale-up` has filled a lower ordinal.
    rule("scale-down", RunWhen::Idle, scale_down::decide),
    rule("scale-up", RunWhen::Idle, scale_up::decide),
    rule("scale-down", RunWhen::Idle, scale_down::decide_out_of_range),
    // Follows `scale-down`, in favor of which an update can abort. Follows `scale-up`, so that
    // members are added before any is stopped, unless the last attempt to add one has failed.
    rule("update", RunWhen::Idle, update::decide),
    rule("storage-class", RunWhen::Idle, storage_class::decide),
    rule("volumes", RunWhen::Idle, expand::decide),
    rule("settings", RunWhen::Idle, settings::decide),
    // A rejected transfer is retried indefinitely, so it follows every repair and change.
    rule("transfer-leader", RunWhen::Idle, requests::lead),
    // An attempt to finish the switch needs every member, so it starts only when no other rule acts
    // or waits.
    rule("switch", RunWhen::Idle, switch::finish),
];

/// Decides the next step. `failed` are the steps that failed in earlier passes of the same spec.
pub fn plan(desired: &Desired, observed: &Observed, failed: &[Failed]) -> Plan {
    let facts = Facts {
        failed,
        ..Facts::new(desired, observed)
    };

    let mut verdicts = Vec::new();
    let mut notes: Vec<Note> = Vec::new();
    let mut threshold = RunWhen::Idle;
    let mut deciding_rule = "idle";

    for rule in RULES {
        if rule.run_when < threshold {
            continue;
        }

        // Whichever rule returns it, a step may have to wait for its retry, for the repair of
        // damaged data, or for the live switch.
        let decision = match (rule.decide)(&facts, &mut verdicts) {
            Decision::Act(step) => match facts.postponed(&step) {
                Some(failed) => await_retry(&facts, rule, failed),
                None => damage::hold(&facts, &step)
                    .or_else(|| switch::hold(&facts, &step))
                    .map_or(Decision::Act(step), Decision::Wait),
            },
            other => other,
        };

        match decision {
            Decision::Pass => continue,
            Decision::Act(step) => {
                let requeue = Requeue::Now;
                return Plan {
                    rule: rule.name,
                    step: Some(step),
                    notes,
                    verdicts,
                    requeue,
                };
            }
            Decision::Mention(note) => notes.push(note),
            Decision::Wait(note) => {
                notes.push(note);
                threshold = threshold.max(RunWhen::Waiting);
            }
            Decision::Conflict(note) => {
                notes.push(note);
                threshold = RunWhen::DespiteConflict;
            }
            Decision::Halt(note) => {
                notes.push(note);
                let requeue = requeue(&notes);
                return Plan {
                    rule: rule.name,
                    step: None,
                    notes,
                    verdicts,
                    requeue,
                };
            }
        }

        // The rule has only added a note. If no later rule acts or halts, the first such rule is
        // reported.
        if deciding_rule == "idle" {
            deciding_rule = rule.name;
        }
    }

    let requeue = requeue(&notes);
    Plan {
        rule: deciding_rule,
        step: None,
        notes,
        verdicts,
        requeue,
    }
}

/// Decides whether later rules may run while a failed step waits for its retry (H65).
///
/// They may run once the cluster is bootstrapped, unless the failed rule is `RunWhen::Idle`. Before
/// bootstrap and in a quarantine they wait, so that the cluster starts with everything in its spec.
/// During deletion or quorum recovery, and while the volumes are copies, no other rule runs.
fn await_retry(facts: &Facts, rule: &Rule, failed: &Failed) -> Decision {
    let record = &facts.observed.record;
    let why = failed.why.trim_end_matches('.');
    let text = format!(
        "{why}. It is retried automatically; everything that does not depend on it continues."
    );
    let note = note(Reason::StepFailed, text);

    if facts.observed.object.deleting || record.recovery.is_some() || record.copies.is_some() {
        Decision::Halt(note)
    } else if record.is_bootstrapped()
        && rule.run_when != RunWhen::Idle
        && facts.quarantined().is_none()
    {
        Decision::Mention(note)
    } else {
        Decision::Wait(note)
    }
}

fn requeue(notes: &[Note]) -> Requeue {
    if notes.iter().all(|note| note.reason.is_requested()) {
        Requeue::Idle
    } else if notes.iter().all(|note| note.reason.is_refusal()) {
        Requeue::Refused
    } else {
        Requeue::Soon
    }
}

/// Halts the plan while `spec.paused` is set. A recorded operation is kept and resumes afterward.
fn paused(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if !facts.desired.paused {
        return Decision::Pass;
    }
    Decision::Halt(note(
        Reason::Paused,
        "Reconciliation is paused while spec.paused is true. Set it to false to continue.",
    ))
}
