//! Runs clients during an upgrade, and checks their writes, watch events and lease.

use crate::compat::gateway::Gateway;
use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::wait;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const WRITERS: usize = 3;
const LEASE: &str = "7";
const LEASE_TTL_S: u64 = 15;
/// The timeout of each request. It also ends watches, so that they resume on each member in turn.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Keys in base64, by the revision that wrote them.
type Writes = BTreeMap<u64, String>;

pub struct Load {
    members: [Gateway; 3],
    stop: AtomicBool,
    acknowledged: Mutex<Writes>,
    watched: Mutex<Writes>,
    /// The watch ends when it has seen this revision.
    last_revision: AtomicU64,
}

fn lock(writes: &Mutex<Writes>) -> MutexGuard<'_, Writes> {
    writes.lock().expect("no client panics")
}

/// The gateway writes 64-bit numbers as strings.
fn number(value: &Value) -> Result<u64> {
    Ok(value
        .as_str()
        .with_context(|| format!("{value} is not a number"))?
        .parse()?)
}

fn write_of(kv: &Value) -> Result<(u64, String)> {
    Ok((
        number(&kv["mod_revision"])?,
        kv["key"].as_str().context("no key")?.to_owned(),
    ))
}

impl Load {
    pub fn new(endpoints: [String; 3]) -> Self {
        Self {
            members: endpoints.map(Gateway::new),
            stop: AtomicBool::new(false),
            acknowledged: Mutex::default(),
            watched: Mutex::default(),
            last_revision: AtomicU64::new(u64::MAX),
        }
    }

    pub fn acknowledged(&self) -> usize {
        lock(&self.acknowledged).len()
    }

    /// Runs the clients while `work` runs, then checks what they have seen.
    pub fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.call(0, "lease/grant", &json!({"ID": LEASE, "TTL": LEASE_TTL_S}))?;
        self.put("leased", LEASE, 0)?;
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| self.watch());
            let mut clients =
                Vec::from_iter((0..WRITERS).map(|writer| scope.spawn(move || self.write(writer))));
            clients.push(scope.spawn(|| self.keep_alive()));
            let mut results = vec![work()];
            self.stop.store(true, Ordering::Relaxed);
            results.extend(
                clients
                    .into_iter()
                    .map(|it| it.join().expect("no client panics")),
            );
            let last = lock(&self.acknowledged)
                .last_key_value()
                .map_or(0, |(last, _)| *last);
            let is_ok = results.iter().all(Result::is_ok);
            self.last_revision
                .store(if is_ok { last } else { 0 }, Ordering::Relaxed);
            results.push(watcher.join().expect("no client panics"));
            results.into_iter().collect::<Result<()>>()
        })?;
        let all = self.call(0, "kv/range", &json!({"key": "AA==", "range_end": "AA=="}))?;
        let stored = all["kvs"].as_array().into_iter().flatten().map(write_of);
        let stored: Writes = stored.collect::<Result<_>>()?;
        let watched = lock(&self.watched);
        for (revision, key) in lock(&self.acknowledged).iter() {
            ensure!(
                stored.get(revision) == Some(key),
                "the write at revision {revision} is lost"
            );
            ensure!(
                watched.get(revision) == Some(key),
                "the watch missed revision {revision}"
            );
        }
        Ok(())
    }

    /// Compares the members' hashes at the last acknowledged revision.
    pub fn compare_hashes(&self) -> Result<()> {
        let revision = lock(&self.acknowledged)
            .last_key_value()
            .map(|(last, _)| *last);
        let mut hashes = Vec::new();
        for slot in 0..3 {
            let mut response = None;
            // A member rejects a revision that it has not applied yet.
            wait::until("a hash", RETRY_TIMEOUT, || {
                response = self
                    .try_call(slot, "maintenance/hashkv", &json!({"revision": revision}))
                    .ok();
                response.is_some()
            })?;
            hashes.push(
                response
                    .and_then(|it| it["hash"].as_u64())
                    .context("no hash")?,
            );
        }
        ensure!(hashes == [hashes[0]; 3], "the hashes differ: {hashes:?}");
        Ok(())
    }

    fn try_call(&self, slot: usize, path: &str, body: &Value) -> Result<Value> {
        let mut response = self.members[slot % 3].post(path, None, body, REQUEST_TIMEOUT)?;
        let message = response.message()?.context("no response")?;
        ensure!(
            response.status == 200 && message["error"].is_null(),
            "{message}"
        );
        Ok(message)
    }

    /// Tries the members in turn, starting with `first`.
    fn call(&self, first: usize, path: &str, body: &Value) -> Result<Value> {
        let mut slot = first;
        let mut result = None;
        let waited = wait::until(path, RETRY_TIMEOUT, || {
            slot += 1;
            result.insert(self.try_call(slot - 1, path, body)).is_ok()
        });
        result
            .context("no attempt")?
            .with_context(|| format!("{waited:?}"))
    }

    fn put(&self, key: &str, lease: &str, slot: usize) -> Result<()> {
        let key = STANDARD.encode(key);
        let response = self.call(slot, "kv/put", &json!({"key": key, "lease": lease}))?;
        let revision = number(&response["header"]["revision"])?;
        let other = lock(&self.acknowledged).insert(revision, key);
        ensure!(other.is_none(), "two writes have revision {revision}");
        Ok(())
    }

    fn write(&self, writer: usize) -> Result<()> {
        let mut numbers = (0..).take_while(|_| !self.stop.load(Ordering::Relaxed));
        numbers.try_for_each(|number: u64| self.put(&format!("{writer}/{number}"), "0", writer))
    }

    fn keep_alive(&self) -> Result<()> {
        for slot in (0..).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            let response = self.call(slot, "lease/keepalive", &json!({"ID": LEASE}))?;
            ensure!(
                !response["result"]["TTL"].is_null(),
                "the lease has expired"
            );
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// Watches all keys, and resumes on the next member whenever the stream ends.
    fn watch(&self) -> Result<()> {
        let mut next = 2;
        let mut progressed = wait::now();
        for slot in 0.. {
            let request = json!({"create_request": {"key": "AA==", "range_end": "AA==", "start_revision": next}});
            let mut response = self.members[slot % 3]
                .post("watch", None, &request, REQUEST_TIMEOUT)
                .ok();
            while let Some(Ok(Some(message))) = response.as_mut().map(|it| it.message()) {
                for event in message["result"]["events"].as_array().into_iter().flatten() {
                    let (revision, key) = write_of(&event["kv"])?;
                    ensure!(
                        revision == next,
                        "the watch expected revision {next} and got {revision}"
                    );
                    lock(&self.watched).insert(revision, key);
                    next += 1;
                    progressed = wait::now();
                }
            }
            if next > self.last_revision.load(Ordering::Relaxed) {
                break;
            }
            if progressed.elapsed() > RETRY_TIMEOUT {
                bail!("the watch is stuck at revision {next}");
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        Ok(())
    }
}
