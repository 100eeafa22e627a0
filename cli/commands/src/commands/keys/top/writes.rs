//! Measures the rate of applied writes by key prefix, with a watch.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_api::client::{KeyRange, Watch};
use quorate_api::etcdserverpb::WatchCreateRequest;
use quorate_api::mvccpb::KeyValue;
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep_until};

use super::{ROWS, short_name};
use crate::client::Client;
use crate::failure::Failure;
use crate::input::described;
use crate::output::{Printer, put_bytes, size};

/// The most prefixes counted per interval. Writes to any others count toward the watched prefix.
const NAMES_MAX: usize = 100_000;
/// The average traffic above which a limited watch covers only the start of each interval.
const SAMPLE_BYTES_PER_S: f64 = (1 << 20) as f64;
/// The traffic that an event counts as, in addition to its key and value.
const EVENT_BYTES: usize = 128;

/// The number of puts, deletions and written bytes for each key prefix.
type Counts = BTreeMap<Vec<u8>, [u64; 3]>;

/// Watches a prefix in all partitions.
pub struct Writes<'a> {
    client: &'a Client,
    prefix: &'a [u8],
    depth: usize,
    /// The traffic after which the watches are closed for the rest of an interval.
    bytes_max: usize,
    watches: Vec<Watch>,
    /// The time since which the events of `watches` have not been counted.
    since: Instant,
}

/// The writes of one interval.
pub struct Written {
    counts: Counts,
    took: Duration,
    is_sampled: bool,
}

impl<'a> Writes<'a> {
    pub fn new(client: &'a Client, prefix: &'a [u8], depth: usize) -> Self {
        Self {
            client,
            prefix,
            depth,
            bytes_max: usize::MAX,
            watches: Vec::new(),
            since: Instant::now(),
        }
    }

    /// Estimates high rates from a sample, so that a busy cluster need not send every value.
    pub fn limit_traffic(&mut self, interval: Duration) {
        self.bytes_max = (SAMPLE_BYTES_PER_S * interval.as_secs_f64()) as usize;
    }

    /// Starts the watches, unless they are running.
    pub async fn open(&mut self) -> Result<(), Failure> {
        if !self.watches.is_empty() {
            return Ok(());
        }
        let range = KeyRange::prefix(self.prefix);
        let what = described(&range);
        let router = self.client.router().await?;
        let mut watches = Vec::new();
        for (partition, piece) in router.split(&range.key, &range.range_end) {
            let request = WatchCreateRequest {
                key: piece.key,
                range_end: piece.range_end,
                ..Default::default()
            };
            let watch = partition.watch(request).await;
            watches.push(watch.map_err(self.client.explain(&what))?);
        }
        self.watches = watches;
        self.since = Instant::now();
        Ok(())
    }

    /// Counts the events of the open watches, and returns at `end`.
    pub async fn count_until(&mut self, end: Instant) -> Result<Written, Failure> {
        let what = described(&KeyRange::prefix(self.prefix));
        let mut watches = std::mem::take(&mut self.watches);
        let streams = watches.iter_mut().map(|watch| {
            Box::pin(stream::unfold(watch, |watch| async move {
                Some((watch.next().await, watch))
            }))
        });
        let mut batches = Box::pin(stream::select_all(streams).take_until(sleep_until(end)));
        let mut counts = Counts::new();
        let mut bytes = 0;
        while bytes <= self.bytes_max
            && let Some(events) = batches.next().await
        {
            let events = events.map_err(self.client.explain(&what))?;
            for kv in events.into_iter().filter_map(|event| event.kv) {
                bytes += EVENT_BYTES + kv.key.len() + kv.value.len();
                self.count(&mut counts, &kv);
            }
        }
        drop(batches);
        let took = std::mem::replace(&mut self.since, Instant::now()).elapsed();
        let is_sampled = bytes > self.bytes_max;
        if is_sampled {
            drop(watches);
            sleep_until(end).await;
        } else {
            self.watches = watches;
        }
        Ok(Written {
            counts,
            took,
            is_sampled,
        })
    }

    fn count(&self, counts: &mut Counts, kv: &KeyValue) {
        let depth = if counts.len() < NAMES_MAX {
            self.depth
        } else {
            0
        };
        let name = folder(&kv.key, self.prefix.len(), depth).to_vec();
        let [puts, deletions, bytes] = counts.entry(name).or_default();
        *(if kv.version > 0 { puts } else { deletions }) += 1;
        *bytes += (kv.key.len() + kv.value.len()) as u64;
    }
}

/// Returns the key cut off `depth` levels below the prefix. A leading slash does not end a level.
fn folder(key: &[u8], prefix_len: usize, depth: usize) -> &[u8] {
    let slashes = (prefix_len.max(1)..key.len()).filter(|at| key[*at] == b'/');
    let mut ends = std::iter::once(prefix_len).chain(slashes.map(|at| at + 1));
    key.get(..ends.nth(depth).unwrap_or(key.len()))
        .unwrap_or(key)
}

impl Written {
    fn busiest(&self) -> impl Iterator<Item = (&Vec<u8>, &[u64; 3])> {
        let mut busiest = Vec::from_iter(&self.counts);
        busiest.sort_by_key(|(_, [puts, deletions, _])| Reverse(puts + deletions));
        busiest.into_iter().take(ROWS)
    }

    fn rates(&self, counts: [u64; 3]) -> [f64; 3] {
        counts.map(|count| count as f64 / self.took.as_secs_f64())
    }

    pub fn json(&self) -> Map<String, Value> {
        let objects = self.busiest().map(|(name, counts)| {
            let mut object = Map::new();
            put_bytes(&mut object, "name", name);
            let fields = ["puts_per_s", "deletions_per_s", "bytes_per_s"].map(str::to_owned);
            object.extend(fields.into_iter().zip(self.rates(*counts).map(Value::from)));
            object
        });
        Map::from_iter([
            ("busiest".to_owned(), objects.collect()),
            ("busiest_is_sampled".to_owned(), self.is_sampled.into()),
        ])
    }

    pub fn print(&self, printer: &Printer) -> Result<(), Failure> {
        let row = |name: String, counts| {
            let [puts, deletions, bytes] = self.rates(counts);
            vec![
                format!("{puts:.1}"),
                format!("{deletions:.1}"),
                size(bytes as i64),
                name,
            ]
        };
        let all = self.counts.values();
        let total = all.fold([0; 3], |sum, counts| {
            [0, 1, 2].map(|at| sum[at] + counts[at])
        });
        let mut rows = vec![row("(all)".to_owned(), total)];
        rows.extend(
            self.busiest()
                .map(|(name, counts)| row(short_name(name), *counts)),
        );
        let heading = ["PUTS/S", "DELETES/S", "BYTES/S", "NAME"];
        printer.records(&heading, rows, &Value::Object(self.json()))?;
        if self.is_sampled {
            eprintln!("warning: these rates are estimates. Add --depth 2 to count every write");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_grouped_by_its_prefix_at_the_given_depth() {
        let key = b"/registry/pods/a";
        let at = |prefix_len, depth| folder(key, prefix_len, depth).escape_ascii().to_string();
        assert_eq!(
            [at(0, 0), at(0, 1), at(10, 1), at(10, 2)],
            ["", "/registry/", "/registry/pods/", "/registry/pods/a"]
        );
    }
}
