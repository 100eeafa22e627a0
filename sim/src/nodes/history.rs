//! Records client requests and responses, and checks that they are linearizable.
//!
//! Every response includes a revision, so the order of operations is known. The checker compares
//! each response with the store's contents at that revision. It also checks that no request saw an
//! older revision than a request that completed before it started.
//!
//! This module must not know about the node's implementation. Responses are copied field by field
//! into separate types, so that the checker does not inherit a bug from the node.

use crate::violation::{Violation, ensure};
use std::collections::BTreeMap;

/// A key's value at some moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub value: String,
    pub created: i64,
    pub modified: i64,
    pub version: i64,
}

/// All keys at one revision.
pub type Keys = BTreeMap<String, Entry>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Writes all of these keys atomically. Unless `reading` is 0, the transaction also reads at
    /// that revision, and is rejected if it is compacted.
    Put {
        keys: Vec<String>,
        value: String,
        reading: i64,
    },
    /// Deletes one key, or all keys if `key` is `None`.
    Delete { key: Option<String> },
    /// Writes the key if its mod revision is `modified`. 0 means that the key must not exist.
    Swap {
        key: String,
        modified: i64,
        value: String,
    },
    /// Reads one key, or all keys, at revision `at`. 0 means the latest revision.
    Read {
        key: Option<String>,
        at: i64,
        serializable: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Put {
        revision: i64,
    },
    Deleted {
        revision: i64,
        count: i64,
    },
    Swapped {
        revision: i64,
        succeeded: bool,
    },
    Read {
        revision: i64,
        state: Keys,
    },
    /// The request has had no effect, and never will.
    Refused(String),
    /// The request may have taken effect, or may still do so.
    Unknown(String),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub began_ns: u64,
    pub ended_ns: u64,
    pub request: Request,
    pub answer: Answer,
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [began, ended] = [self.began_ns, self.ended_ns].map(|ns| ns as f64 / 1e6);
        write!(f, "{:?} from {began:.3} to {ended:.3} ms", self.request)
    }
}

impl Answer {
    pub const fn is_success(&self) -> bool {
        !matches!(self, Self::Refused(_) | Self::Unknown(_))
    }
}

impl Request {
    pub const fn read_all(at: i64, serializable: bool) -> Self {
        Self::Read {
            key: None,
            at,
            serializable,
        }
    }

    /// Returns the keys and values that this request writes.
    pub fn written(&self) -> Vec<(&String, &String)> {
        match self {
            Self::Put { keys, value, .. } => keys.iter().map(|key| (key, value)).collect(),
            Self::Swap { key, value, .. } => vec![(key, value)],
            Self::Delete { .. } | Self::Read { .. } => Vec::new(),
        }
    }
}

/// Checks all client responses against the store's contents. `revisions` has every revision.
pub fn judge(calls: &[Call], revisions: &BTreeMap<i64, Keys>) -> Result<(), Violation> {
    let places = places(calls, revisions)?;
    deletions_were_asked_for(calls, revisions)?;
    for call in calls {
        is_true(call, revisions)?;
    }
    is_in_order(calls, &places)
}

/// Returns the revision of each write by call index. Writes that had no effect are omitted.
fn places(
    calls: &[Call],
    revisions: &BTreeMap<i64, Keys>,
) -> Result<BTreeMap<usize, i64>, Violation> {
    let written = calls.iter().map(|call| call.request.written()).enumerate();
    let written = written.flat_map(|(number, all)| all.into_iter().map(move |one| (one, number)));
    let writers: BTreeMap<_, usize> = written.collect();
    let mut places = BTreeMap::new();
    for ((_, before), (&revision, after)) in revisions.iter().zip(revisions.iter().skip(1)) {
        let news = after
            .iter()
            .filter(|(key, entry)| before.get(*key) != Some(*entry));
        let mut found = Vec::new();
        for (key, entry) in news {
            let writer = writers.get(&(key, &entry.value)).copied();
            let writer = writer.filter(|at| !matches!(calls[*at].answer, Answer::Refused(_)));
            let value = &entry.value;
            ensure(writer.is_some(), "proposal-fate", || {
                format!("revision {revision} writes {key} = {value}, but no accepted request did")
            })?;
            found.extend(writer);
            follows(before.get(key), entry, revision)?;
        }
        let Some(&writer) = found.first() else {
            let is_deletion = deleted(before, after).next().is_some();
            ensure(is_deletion, "revision-step", || {
                format!("revision {revision} changes nothing")
            })?;
            continue;
        };
        let request = &calls[writer].request;
        let is_whole = found == vec![writer; request.written().len()];
        let is_alone = is_whole && deleted(before, after).next().is_none();
        ensure(is_alone, "revision-step", || {
            format!("revision {revision} does not contain exactly the writes of {request:?}")
        })?;
        if let Request::Swap { key, modified, .. } = request {
            let found = before.get(key).map_or(0, |entry| entry.modified);
            ensure(found == *modified, "proposal-fate", || {
                format!(
                    "{request:?} was applied at {revision}, but the key's mod revision was {found}"
                )
            })?;
        }
        let twice = places.insert(writer, revision);
        ensure(twice.is_none(), "proposal-fate", || {
            format!("{request:?} was applied twice, at {twice:?} and at {revision}")
        })?;
    }
    Ok(places)
}

/// Checks that `entry` has the revisions and version that a write at `revision` must produce.
fn follows(before: Option<&Entry>, entry: &Entry, revision: i64) -> Result<(), Violation> {
    let expected = (
        before.map_or(revision, |before| before.created),
        revision,
        before.map_or(1, |before| before.version + 1),
    );
    let found = (entry.created, entry.modified, entry.version);
    ensure(found == expected, "revision-step", || {
        format!(
            "create revision, mod revision and version are {found:?} at {revision}, expected \
             {expected:?}"
        )
    })
}

fn deleted<'p>(before: &'p Keys, after: &'p Keys) -> impl Iterator<Item = &'p String> {
    before.keys().filter(|key| !after.contains_key(*key))
}

/// Checks that no key was deleted more often than requested. Deletions are only counted, because
/// they have no value that identifies them.
fn deletions_were_asked_for(
    calls: &[Call],
    revisions: &BTreeMap<i64, Keys>,
) -> Result<(), Violation> {
    let mut unexplained: BTreeMap<&String, i64> = BTreeMap::new();
    for (before, after) in revisions.values().zip(revisions.values().skip(1)) {
        for key in deleted(before, after) {
            *unexplained.entry(key).or_default() += 1;
        }
    }
    for call in calls {
        let is_none = matches!(
            call.answer,
            Answer::Refused(_) | Answer::Deleted { count: 0, .. }
        );
        if let Request::Delete { key: deleted } = &call.request
            && !is_none
        {
            let of = unexplained.iter_mut();
            let of = of.filter(|(key, _)| deleted.as_ref().is_none_or(|deleted| deleted == **key));
            of.for_each(|(_, count)| *count -= 1);
        }
    }
    let phantom = unexplained.iter().find(|(_, count)| **count > 0);
    ensure(phantom.is_none(), "proposal-fate", || {
        format!("a key was deleted more often than clients requested: {phantom:?}")
    })
}

/// Checks that a response matches the store's contents at the response's revision.
fn is_true(call: &Call, revisions: &BTreeMap<i64, Keys>) -> Result<(), Violation> {
    let at = |revision: i64| revisions.get(&revision);
    let wrote = |revision: i64| {
        let mut written = call.request.written().into_iter();
        let has = |(key, value): (&String, &String)| {
            let entry = at(revision).and_then(|state| state.get(key));
            entry.is_some_and(|entry| entry.value == *value && entry.modified == revision)
        };
        written.all(has)
    };
    let says = match (&call.request, &call.answer) {
        (_, Answer::Refused(_) | Answer::Unknown(_)) => true,
        (Request::Put { .. }, Answer::Put { revision })
        | (
            Request::Swap { .. },
            Answer::Swapped {
                revision,
                succeeded: true,
            },
        ) => wrote(*revision),
        (
            Request::Swap { key, modified, .. },
            Answer::Swapped {
                revision,
                succeeded: false,
            },
        ) => at(*revision)
            .is_some_and(|state| state.get(key).map_or(0, |entry| entry.modified) != *modified),
        (Request::Delete { key }, Answer::Deleted { revision, count }) => {
            let there = |revision: i64| {
                let keys = at(revision).into_iter().flat_map(BTreeMap::keys);
                let those = keys.filter(|there| key.as_ref().is_none_or(|key| key == *there));
                those.count() as i64
            };
            there(revision - count.signum()) == *count && there(*revision) == 0
        }
        (Request::Read { key, at: asked, .. }, Answer::Read { revision, state }) => {
            let of = if *asked > 0 { *asked } else { *revision };
            let is_read =
                |(name, _): &(&String, &Entry)| key.as_ref().is_none_or(|key| key == *name);
            at(of).is_some_and(|held| held.iter().filter(is_read).eq(state)) && of <= *revision
        }
        _ => false,
    };
    let property = match call.request {
        Request::Read { .. } => "state-hash",
        _ => "nothing-lost",
    };
    ensure(says, property, || {
        format!("{call:?} does not match the store at that revision")
    })
}

/// Checks that a request sees at least the revision of every one that ended before it started.
fn is_in_order(calls: &[Call], places: &BTreeMap<usize, i64>) -> Result<(), Violation> {
    let place = |number: usize| {
        let call = &calls[number];
        let written = places.get(&number).copied();
        match call.answer {
            Answer::Deleted { revision, .. }
            | Answer::Put { revision }
            | Answer::Swapped { revision, .. }
            | Answer::Read { revision, .. } => Some(revision),
            Answer::Refused(_) | Answer::Unknown(_) => written,
        }
    };
    let is_ordered = |call: &Call| {
        !matches!(
            call.request,
            Request::Read {
                serializable: true,
                ..
            }
        )
    };
    let numbers = || 0..calls.len();
    let mut by_beginning: Vec<usize> = numbers().filter(|at| is_ordered(&calls[*at])).collect();
    by_beginning.sort_by_key(|at| calls[*at].began_ns);
    let mut by_end: Vec<usize> = numbers()
        .filter(|at| is_ordered(&calls[*at]) && calls[*at].answer.is_success())
        .collect();
    by_end.sort_by_key(|at| calls[*at].ended_ns);
    let mut ended = by_end.into_iter().peekable();
    let mut floor = (0, None);
    for number in by_beginning {
        let call = &calls[number];
        while let Some(before) = ended.next_if(|before| calls[*before].ended_ns < call.began_ns) {
            floor = floor.max((place(before).unwrap_or(0), Some(before)));
        }
        let Some(revision) = place(number) else {
            continue;
        };
        let changes = match &call.answer {
            Answer::Deleted { count, .. } => *count > 0,
            _ => places.contains_key(&number),
        };
        ensure(
            revision >= floor.0 + i64::from(changes),
            "read-floor",
            || {
                let before = floor.1.map(|before| calls[before].to_string());
                format!(
                    "revision {revision} comes after {}: {call} follows {}",
                    floor.0,
                    before.unwrap_or_default()
                )
            },
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: &str, created: i64, modified: i64, version: i64) -> Entry {
        Entry {
            value: value.to_owned(),
            created,
            modified,
            version,
        }
    }

    fn state(entry: Option<Entry>) -> Keys {
        entry
            .map(|entry| ("k".to_owned(), entry))
            .into_iter()
            .collect()
    }

    /// A store in which `k` was written twice and then deleted.
    fn revisions() -> BTreeMap<i64, Keys> {
        let held = [
            None,
            Some(entry("a", 2, 2, 1)),
            Some(entry("b", 2, 3, 2)),
            None,
        ];
        (1..).zip(held.map(state)).collect()
    }

    fn call(times: (u64, u64), request: Request, answer: Answer) -> Call {
        Call {
            began_ns: times.0,
            ended_ns: times.1,
            request,
            answer,
        }
    }

    fn put(times: (u64, u64), value: &str, answer: Answer) -> Call {
        let keys = vec!["k".to_owned()];
        let value = value.to_owned();
        call(
            times,
            Request::Put {
                keys,
                value,
                reading: 0,
            },
            answer,
        )
    }

    fn read(times: (u64, u64), revision: i64) -> Call {
        let request = Request::read_all(0, false);
        let state = revisions()[&revision].clone();
        call(times, request, Answer::Read { revision, state })
    }

    /// Returns the calls of three clients that produced those revisions.
    fn calls() -> Vec<Call> {
        let key = Some("k".to_owned());
        let deleted = Answer::Deleted {
            revision: 4,
            count: 1,
        };
        vec![
            put((0, 10), "a", Answer::Put { revision: 2 }),
            read((20, 30), 2),
            put((20, 40), "b", Answer::Unknown("no answer".to_owned())),
            call((50, 60), Request::Delete { key }, deleted),
            read((70, 80), 4),
        ]
    }

    fn violated(calls: &[Call]) -> &'static str {
        judge(calls, &revisions()).map_or_else(|violation| violation.property, |()| "nothing")
    }

    #[test]
    fn linearizable_history_passes() {
        assert_eq!(violated(&calls()), "nothing");
    }

    #[test]
    fn lost_acknowledged_write_is_detected() {
        let mut calls = calls();
        calls.push(put((90, 95), "c", Answer::Put { revision: 4 }));
        assert_eq!(violated(&calls), "nothing-lost");
    }

    #[test]
    fn applied_write_that_was_rejected_or_never_sent_is_detected() {
        let mut refused = calls();
        refused[2].answer = Answer::Refused("no leader".to_owned());
        assert_eq!(violated(&refused), "proposal-fate");
        let mut phantom = calls();
        phantom.remove(2);
        assert_eq!(violated(&phantom), "proposal-fate");
    }

    #[test]
    fn write_applied_despite_failed_compare_is_detected() {
        for (modified, property) in [(2, "nothing"), (0, "proposal-fate")] {
            let mut calls = calls();
            let key = "k".to_owned();
            let value = "b".to_owned();
            calls[2].request = Request::Swap {
                key,
                modified,
                value,
            };
            assert_eq!(violated(&calls), property);
        }
    }

    #[test]
    fn stale_read_is_detected_unless_concurrent_with_the_write() {
        let mut calls = calls();
        calls[4] = read((70, 80), 3);
        assert_eq!(violated(&calls), "read-floor");
        calls[4] = read((55, 80), 3);
        assert_eq!(violated(&calls), "nothing");
    }
}
