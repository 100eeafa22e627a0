//! Scans both stores, to verify the copy or to repair it after etcd has compacted past it.

use super::mirror::bytes;
use super::{Fault, Switcher};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_base::env::threads::offload_bulk;
use quorate_kv::switch::{Step, Switch, SwitchOp};
use quorate_kv::{self as kv, Interval, KeyValue, Pairs, RangeRequest, Revision};
use quorate_member::RequestError;
use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

const FIRST_KEY: Bytes = Bytes::from_static(b"\0");
/// The size of a page with values, and the length of a page without them.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_KEYS: usize = 2000;
/// The number of values that a repair requests at a time.
const CONCURRENT_READS: usize = 16;
const EVENTS_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns a key for a message.
pub(super) fn shown(key: &[u8]) -> String {
    format!("\"{}\"", key[..key.len().min(200)].escape_ascii())
}

/// Returns the keys from `start` up to and including `last`, or to the end.
fn page_interval(start: Bytes, last: Option<&KeyValue>) -> Interval {
    match last.and_then(|kv| Interval::Key(kv.key.clone()).end()) {
        Some(end) => Interval::Between { start, end },
        None => Interval::From(start),
    }
}

/// Returns the first key that one of two sorted pages lacks, or that differs in any field.
fn first_difference<'a>(ours: &'a [KeyValue], theirs: &'a [KeyValue]) -> Option<&'a Bytes> {
    let equal = ours
        .iter()
        .zip(theirs)
        .take_while(|(one, other)| one == other)
        .count();
    ours.get(equal)
        .into_iter()
        .chain(theirs.get(equal))
        .map(|kv| &kv.key)
        .min()
}

/// A change that repairs a gap.
#[derive(Debug)]
enum Repair {
    /// It comes from a scan, so a put lacks its value.
    Scanned(KeyValue),
    Complete(KeyValue),
}

/// Orders the changes of a repair. A watch can start at `end`, so that revision must have exactly
/// etcd's `events`. Other deletions go into the revision before it, which no client can read. So
/// does a put of each key that `events` deletes, because the copy may never have had that key.
fn plan_repair(
    scanned: Vec<KeyValue>,
    events: Vec<KeyValue>,
    after: Revision,
    end: Revision,
) -> Vec<Repair> {
    let hidden = Some(Revision(end.0 - 1)).filter(|hidden| *hidden > after);
    let known = BTreeSet::from_iter(events.iter().map(|event| event.key.clone()));
    let mut plan = Vec::new();
    for mut kv in scanned.into_iter().filter(|kv| !known.contains(&kv.key)) {
        if kv.version == 0 {
            kv.mod_revision = hidden.unwrap_or(end);
        }
        plan.push(Repair::Scanned(kv));
    }
    for event in events {
        if let Some(hidden) = hidden.filter(|_| event.version == 0) {
            plan.push(Repair::Complete(KeyValue {
                key: event.key.clone(),
                create_revision: hidden,
                mod_revision: hidden,
                version: 1,
                ..KeyValue::default()
            }));
        }
        plan.push(Repair::Complete(event));
    }
    plan.sort_by_key(|(Repair::Scanned(kv) | Repair::Complete(kv))| kv.mod_revision);
    plan
}

async fn read_locally<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, kv::Error> + Send + 'static,
) -> Result<T, Fault> {
    Ok(offload_bulk(read).await.ok_or(RequestError::Stopped)??)
}

impl Switcher {
    pub(super) async fn verify(&self, switch: &Switch, url: &str) -> Result<(), Fault> {
        let revision = self.reader()?.revision();
        self.compare(url, revision).await?;
        self.step(switch, Step::Verified(revision)).await
    }

    /// Compares every field of every key at one revision. Our own pages set the bounds of etcd's,
    /// which limits their size, and keeps etcd from counting all remaining keys each time.
    pub(super) async fn compare(&self, url: &str, revision: Revision) -> Result<(), Fault> {
        let request = |interval| RangeRequest {
            revision,
            ..RangeRequest::new(interval)
        };
        let all = self
            .reader()?
            .begin_range(&request(Interval::From(FIRST_KEY)))?;
        let mut pairs: Option<Pairs> = read_locally(|| all.outline()).await?.1.pop();
        let mut next = Some(FIRST_KEY);
        while let Some(start) = next {
            let ours;
            (ours, pairs) = read_locally(move || {
                let page = pairs
                    .as_mut()
                    .map(|pairs| pairs.next(PAGE_BYTES))
                    .transpose()?;
                Ok((page.unwrap_or_default(), pairs))
            })
            .await?;
            let page = RangeRequest {
                limit: ours.len() as i64 + 1,
                ..request(page_interval(start, ours.last()))
            };
            next = page.interval.end();
            if let Some(key) = first_difference(&ours, &self.etcd().range(url, page).await?) {
                let how = format!(
                    "the key {} differs at revision {revision} on {url}",
                    shown(key)
                );
                return Err(Fault::Diverged(how));
            }
        }
        Ok(())
    }

    /// Brings the copy from `after` to `end`, which is etcd's compacted revision. Every revision in
    /// between is compacted, so an interrupted repair is noticed and continued.
    pub(super) async fn repair_gap(
        &self,
        url: &str,
        mut after: Revision,
        end: Revision,
    ) -> Result<(), Fault> {
        let changed = self.changed_keys(url, after, end).await?;
        let plan = plan_repair(changed, self.events_at(url, end).await?, after, end);
        let reads = stream::iter(plan).map(|change| self.with_value(url, change, end));
        let mut reads = reads.buffered(CONCURRENT_READS);
        let mut changes: Vec<KeyValue> = Vec::new();
        let mut batch_bytes = 0;
        while let Some(kv) = reads.try_next().await? {
            let last = changes.last().map_or(after, |kv| kv.mod_revision);
            if batch_bytes > self.setup.part_bytes / 2 && kv.mod_revision > last {
                self.check_room()?;
                self.propose(SwitchOp::Repair {
                    after,
                    changes: take(&mut changes),
                    end: None,
                })
                .await?;
                after = last;
                batch_bytes = 0;
            }
            batch_bytes += bytes(std::slice::from_ref(&kv));
            changes.push(kv);
        }
        self.propose(SwitchOp::Repair {
            after,
            changes,
            end: Some(end),
        })
        .await
    }

    /// Returns the events that etcd still has of its compacted revision.
    async fn events_at(&self, url: &str, revision: Revision) -> Result<Vec<KeyValue>, Fault> {
        let is_last = self.etcd().head(url).await?.revision == revision;
        let watch = self.etcd().watch(url, revision).await?;
        let mut batches = watch.try_filter(|events| std::future::ready(!events.is_empty()));
        let mut events = match self.within(EVENTS_TIMEOUT, batches.next()).await {
            Some(Some(events)) => events?,
            // Older versions drop its deletions, and a revision that a restore has bumped is empty.
            None if is_last => Vec::new(),
            _ => return Err(Fault::other("etcd's watch has sent no events")),
        };
        events.retain(|event| event.mod_revision == revision);
        Ok(events)
    }

    /// Lists the changes between two revisions, without values. Deletions have no revision.
    async fn changed_keys(
        &self,
        url: &str,
        after: Revision,
        end: Revision,
    ) -> Result<Vec<KeyValue>, Fault> {
        let request = |interval, revision| RangeRequest {
            revision,
            keys_only: true,
            ..RangeRequest::new(interval)
        };
        let mut changed = Vec::new();
        let mut next = Some(FIRST_KEY);
        while let Some(start) = next {
            let page = RangeRequest {
                limit: PAGE_KEYS as i64,
                ..request(Interval::From(start.clone()), end)
            };
            let theirs = self.etcd().range(url, page).await?;
            let page = request(page_interval(start, theirs.get(PAGE_KEYS - 1)), after);
            next = page.interval.end();
            let reader = self.reader()?;
            for KeyValue { key, .. } in read_locally(move || reader.range(&page)).await?.kvs {
                if theirs.binary_search_by(|kv| kv.key.cmp(&key)).is_err() {
                    changed.push(KeyValue {
                        key,
                        ..KeyValue::default()
                    });
                }
            }
            changed.extend(theirs.into_iter().filter(|kv| kv.mod_revision > after));
        }
        Ok(changed)
    }

    async fn with_value(
        &self,
        url: &str,
        change: Repair,
        revision: Revision,
    ) -> Result<KeyValue, Fault> {
        let kv = match change {
            Repair::Scanned(kv) if kv.version > 0 => kv,
            Repair::Scanned(kv) | Repair::Complete(kv) => return Ok(kv),
        };
        let read = RangeRequest {
            revision,
            ..RangeRequest::new(Interval::Key(kv.key.clone()))
        };
        let found = self.etcd().range(url, read).await?.pop();
        found.ok_or_else(|| Fault::Other(format!("etcd has lost the key {}", shown(&kv.key))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_names_a_missing_an_extra_or_a_changed_key() {
        let kv = |key: &'static str, version| KeyValue {
            key: key.into(),
            version,
            ..KeyValue::default()
        };
        let ours = [kv("a", 1), kv("c", 1)];
        assert_eq!(first_difference(&ours, &ours), None);
        for (theirs, key) in [
            (vec![kv("a", 1)], "c"),
            (vec![kv("a", 1), kv("b", 1), kv("c", 1)], "b"),
            (vec![kv("a", 2), kv("c", 1)], "a"),
        ] {
            assert_eq!(first_difference(&ours, &theirs).unwrap(), key);
        }
    }
}
