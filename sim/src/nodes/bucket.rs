//! A simulated bucket, whose calls fail before or after their effect, hang, or take effect late.

use super::threads::Threads;
use super::world::sleep_ms;
use bytes::Bytes;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::Tape;
use quorate_base::env::{Bucket, BucketError, Object};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The longest time that a failing bucket call hangs. Its effect can be delayed twice as long.
const HANG_MS_MAX: u64 = 2000;

pub struct SimBucket {
    threads: Arc<Threads>,
    state: Mutex<State>,
}

struct State {
    tape: Tape,
    /// The content of each object, and when it was written.
    objects: BTreeMap<String, (Bytes, u64)>,
    /// Failed writes that still take effect later: due time, name and content (`None` deletes).
    late: Vec<(u64, String, Option<Bytes>)>,
    /// Every top-level name that has existed, in the order of creation.
    folders: Vec<String>,
    /// The number of calls per thousand that fail.
    failures: u64,
    is_down: bool,
    latency_ms: u64,
}

impl State {
    fn apply(&mut self, name: String, content: Option<Bytes>, now_ms: u64) {
        let Some(content) = content else {
            self.objects.remove(&name);
            return;
        };
        if !self.folders.iter().any(|it| it == folder(&name)) {
            self.folders.push(folder(&name).to_owned());
        }
        self.objects.insert(name, (content, now_ms));
    }
}

fn folder(name: &str) -> &str {
    name.split('/').next().unwrap_or(name)
}

impl SimBucket {
    pub fn new(threads: &Arc<Threads>, seed: u64, failures: u64, latency_ms: u64) -> Arc<Self> {
        let state = State {
            tape: Tape::new(seed),
            objects: BTreeMap::new(),
            late: Vec::new(),
            folders: Vec::new(),
            failures,
            is_down: false,
            latency_ms,
        };
        Arc::new(Self {
            threads: Arc::clone(threads),
            state: Mutex::new(state),
        })
    }

    /// Returns a copy of the current objects, whose calls never fail and take no time.
    pub fn freeze(&self) -> Arc<Self> {
        let copy = Self::new(&self.threads, 0, 0, 0);
        copy.state.lock().objects = self.state.lock().objects.clone();
        copy
    }

    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.failures = 0;
        state.is_down = false;
        state.latency_ms = 1;
    }

    pub fn folders(&self) -> Vec<String> {
        self.state.lock().folders.clone()
    }

    /// Returns when the oldest object of a folder was written.
    pub fn created_ms(&self, name: &str) -> u64 {
        let state = self.state.lock();
        let objects = state.objects.iter().filter(|(it, _)| folder(it) == name);
        objects.map(|(_, (_, at_ms))| *at_ms).min().unwrap_or(0)
    }

    fn now_ms(&self) -> u64 {
        self.threads.now_ns() / 1_000_000
    }

    /// Sleeps for the one-way network latency, and applies the delayed writes that are due.
    fn travel(&self) {
        let mut state = self.state.lock();
        let latency_ms = state.latency_ms;
        let pause_ms = state.tape.between(0, latency_ms);
        drop(state);
        if pause_ms > 0 {
            sleep_ms(pause_ms);
        }
        let mut state = self.state.lock();
        let now_ms = self.now_ms();
        let due = Vec::from_iter(state.late.extract_if(.., |(at_ms, ..)| *at_ms <= now_ms));
        due.into_iter()
            .for_each(|(at_ms, name, content)| state.apply(name, content, at_ms));
    }

    /// Simulates one bucket request, which applies `changes` and then runs `read`. It may fail.
    fn call<T>(
        &self,
        changes: Vec<(String, Option<Bytes>)>,
        read: impl FnOnce(&State) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        self.travel();
        let mut state = self.state.lock();
        let now_ms = self.now_ms();
        let failures = state.failures;
        let is_down = state.is_down;
        if !is_down && !state.tape.chance(failures) {
            changes
                .into_iter()
                .for_each(|(name, content)| state.apply(name, content, now_ms));
            let result = read(&state);
            drop(state);
            self.travel();
            return result;
        }
        for (name, content) in changes.into_iter().filter(|_| !is_down) {
            let at_ms = now_ms + state.tape.below(2 * HANG_MS_MAX);
            match state.tape.below(3) {
                0 => state.apply(name, content, now_ms),
                1 => state.late.push((at_ms, name, content)),
                _ => {}
            }
        }
        let hang_ms = state.tape.below(HANG_MS_MAX) * state.tape.below(2);
        drop(state);
        sleep_ms(1 + hang_ms);
        Err(BucketError::Failed(
            "the simulated bucket failed".to_owned(),
        ))
    }
}

impl Bucket for SimBucket {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.call(vec![(name.to_owned(), Some(bytes))], |_| Ok(()))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.call(Vec::new(), |state| {
            let found = state.objects.get(name);
            let (bytes, _) = found.ok_or_else(|| BucketError::NotFound(name.to_owned()))?;
            Ok(range.map_or_else(
                || bytes.clone(),
                |range| bytes.slice(range.start as usize..range.end as usize),
            ))
        })
    }

    fn size(&self, name: &str) -> Result<u64, BucketError> {
        self.get(name, None).map(|bytes| bytes.len() as u64)
    }

    fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        before: Option<&str>,
    ) -> Result<Vec<Object>, BucketError> {
        let is_listed = |name: &str| {
            let rest = name
                .strip_prefix(folder)
                .and_then(|it| it.strip_prefix('/'));
            rest.is_some_and(|key| after.is_none_or(|a| key > a) && before.is_none_or(|b| key < b))
        };
        self.call(Vec::new(), |state| {
            // List in reverse, because a real bucket does not guarantee any order.
            let listed = state
                .objects
                .iter()
                .rev()
                .filter(|(name, _)| is_listed(name));
            Ok(Vec::from_iter(listed.map(
                |(name, (bytes, modified_ms))| Object {
                    name: name.clone(),
                    bytes: bytes.len() as u64,
                    modified_ms: *modified_ms,
                },
            )))
        })
    }

    fn children(&self) -> Result<Vec<String>, BucketError> {
        self.call(Vec::new(), |state| {
            let folders = BTreeSet::from_iter(state.objects.keys().map(|name| folder(name)));
            Ok(Vec::from_iter(folders.into_iter().rev().map(str::to_owned)))
        })
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        self.call(
            Vec::from_iter(names.iter().map(|name| (name.clone(), None))),
            |_| Ok(()),
        )
    }
}
