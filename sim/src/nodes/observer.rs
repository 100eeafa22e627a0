//! Observes the logs of all nodes.
//!
//! It builds the trace from them, compares the nodes' state hashes at every applied index, and
//! keeps the first violation that is reported.

use super::threads::Threads;
use crate::trace::Trace;
use crate::violation::Violation;
use quorate_base::env::locks::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};
use std::sync::{Arc, OnceLock};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Dispatch, Event, Metadata, Subscriber};

/// The target under which a member logs each entry that it applies.
const APPLIED: &str = "applied";
/// The crates whose log lines are part of a trace.
const NODE_CRATES: [&str; 6] = [
    "quorate_backup",
    "quorate_base",
    "quorate_storage",
    "quorate_kv",
    "quorate_member",
    "quorate_node",
];
/// The name suffix of a forked machine, which is outside the cluster and may diverge from it.
pub const FORK: &str = "'";

#[derive(Clone)]
pub struct Observer {
    threads: Arc<Threads>,
    is_tracing: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    trace: Trace,
    /// The state hash after each applied index, keyed by the cluster's letter and the index.
    digests: BTreeMap<(Option<char>, u64), u64>,
    violation: Option<Violation>,
    has_ended: bool,
    /// Whether a drill has given the members different histories on purpose.
    allows_divergence: bool,
    /// The lines traced so far, without their digits. It is set while repeated lines are omitted.
    noted: Option<BTreeSet<String>>,
}

impl Observer {
    pub fn new(threads: &Arc<Threads>, trace: Trace) -> Self {
        // While `tracing` has only one subscriber, a thread without a subscriber that reaches a
        // callsite first disables it for all threads. Registering a second one prevents that.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(NoSubscriber::new()));
        Self {
            threads: Arc::clone(threads),
            is_tracing: !matches!(trace, Trace::Off),
            state: Arc::new(Mutex::new(State {
                trace,
                ..State::default()
            })),
        }
    }

    pub fn note(&self, line: impl FnOnce() -> String) {
        let mut state = self.state.lock();
        if !self.is_tracing || state.has_ended {
            return;
        }
        let line = line();
        let (who, what) = line.split_once(' ').unwrap_or_default();
        let shape = || who.to_owned() + &what.replace(|c: char| c.is_ascii_digit(), "");
        if state
            .noted
            .as_mut()
            .is_none_or(|noted| noted.insert(shape()))
        {
            state.trace.note(self.threads.now_ns() / 1000, || line);
        }
    }

    /// Omits repeated lines from here on. A cluster that does not settle logs the same lines for
    /// minutes, which would hide the cause.
    pub fn skip_repeats(&self) {
        self.note(|| "repeated lines are omitted from here on".to_owned());
        self.state.lock().noted = Some(BTreeSet::new());
    }

    /// Undoes [`Self::skip_repeats`].
    pub fn show_repeats(&self) {
        self.state.lock().noted = None;
    }

    /// Stops comparing the nodes' state hashes.
    pub fn allow_divergence(&self) {
        self.state.lock().allows_divergence = true;
    }

    /// Reports a violation unless a condition holds. The trace ends with the first one.
    pub fn ensure(&self, holds: bool, property: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            let what = what();
            let violation = Violation { property, what };
            self.state.lock().violation.get_or_insert(violation);
            self.end();
        }
    }

    pub fn verdict(&self) -> Result<(), Violation> {
        self.state.lock().violation.clone().map_or(Ok(()), Err)
    }

    pub fn end(&self) {
        self.state.lock().has_ended = true;
    }

    pub fn take_trace(&self) -> Trace {
        std::mem::take(&mut self.state.lock().trace)
    }

    fn applied(&self, machine: &str, Applied { index, digest }: Applied) {
        if self.state.lock().allows_divergence {
            return;
        }

        let place = (machine.chars().next(), index);
        let first = *self.state.lock().digests.entry(place).or_insert(digest);
        self.ensure(first == digest, "state-hash", || {
            format!(
                "after entry {index}, the state hash of {machine} is {digest:x}, expected \
                 {first:x}"
            )
        });
    }
}

/// Formats the fields of an event on one line. The message is written without its field name.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}

#[derive(Default)]
struct Applied {
    index: u64,
    digest: u64,
}

impl Visit for Applied {
    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "index" => self.index = value,
            _ => self.digest = value,
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}

impl Subscriber for Observer {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        // Never cache the interest: simulations on other threads have different subscribers.
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        target == APPLIED
            || (self.is_tracing && NODE_CRATES.iter().any(|name| target.starts_with(name)))
    }

    fn event(&self, event: &Event<'_>) {
        let machine = self.threads.running();
        if event.metadata().target() != APPLIED {
            let mut line = Line(format!("{machine}:"));
            event.record(&mut line);
            self.note(|| line.0);
        } else if !machine.ends_with(FORK) {
            let mut applied = Applied::default();
            event.record(&mut applied);
            self.applied(&machine, applied);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
