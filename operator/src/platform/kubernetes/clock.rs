//! The API server's time, which the operator uses instead of its node's clock.
//!
//! Timestamps in objects come from the API server, and a deadline in a status may have been written
//! by an operator on another node. Operators therefore follow the date in the API server's
//! responses. A pod's ready time comes from yet another node's clock, so the operator counts from
//! the earliest time at which it knows the pod to have been ready.
//!
//! Must not know: what the time is used for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::fmt::rfc2822::DateTimeParser;

use crate::ids::{Slot, SlotUid, UnixMs};
use crate::observed::InstanceView;
use crate::platform::io;

/// The smallest change of the clock offset that is logged, in milliseconds.
const WORTH_SAYING_MS: i64 = 60_000;

/// The API server's clock. It equals the local clock until a response shows a difference.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    /// How far the API server is ahead of the local clock, in milliseconds.
    ahead_ms: Arc<AtomicI64>,
}

impl Clock {
    pub fn now(&self) -> UnixMs {
        io::now().plus(self.ahead_ms.load(Ordering::Relaxed))
    }

    /// Updates the offset from the `Date` header of a response that has just arrived. `asked` is
    /// the local time at which the request was sent. An invalid date is ignored.
    pub fn learn(&self, date: &[u8], asked: UnixMs) {
        let Ok(dated) = DateTimeParser::new().parse_timestamp(date) else {
            return;
        };
        let before = self.ahead_ms.load(Ordering::Relaxed);
        let dated = UnixMs(dated.as_millisecond());
        let ahead = corrected(before, dated, asked, io::now());
        self.ahead_ms.store(ahead, Ordering::Relaxed);
        if (ahead - before).abs() >= WORTH_SAYING_MS {
            tracing::warn!(
                seconds = ahead / 1_000,
                "clock skew between this node and the API server (positive if the API server is \
                 ahead); using the API server's time. Synchronize node clocks with NTP"
            );
        }
    }
}

/// Returns the offset closest to `ahead_ms` that is consistent with a response. The response was
/// dated, in whole seconds, at some time between `asked` and `answered`.
fn corrected(ahead_ms: i64, dated: UnixMs, asked: UnixMs, answered: UnixMs) -> i64 {
    let least = dated.0 - answered.0;
    let most = dated.0 + 999 - asked.0;
    ahead_ms.max(least).min(most)
}

/// Returns a time of the API server since which the pod's status has not changed.
fn status_unchanged_since(pod: &Pod) -> Option<UnixMs> {
    let writers = pod.metadata.managed_fields.iter().flatten();
    let of_status = writers.filter(|it| it.subresource.as_deref() == Some("status"));
    let times = of_status.filter_map(|it| it.time.as_ref().map(UnixMs::from));
    // The API server rounds these times down to whole seconds.
    Some(times.max()?.plus(1_000))
}

/// The earliest time at which each pod is known to have been ready. `None` before the first pass.
#[derive(Debug, Default)]
pub(super) struct ReadySince(Option<BTreeMap<(SlotUid, Option<UnixMs>), UnixMs>>);

impl ReadySince {
    /// Replaces each pod's reported ready time with one from the API server's clock.
    pub(super) fn correct(
        &mut self,
        lives: &mut BTreeMap<Slot, InstanceView>,
        pods: Option<&BTreeMap<Slot, Pod>>,
        now: UnixMs,
    ) {
        let before = self.0.take();
        let after = self.0.insert(BTreeMap::new());
        for (slot, life) in lives.iter_mut().filter(|(_, life)| life.ready) {
            // A different reported time means that the pod became ready again, even if its node's
            // clock is wrong.
            let beginning = (life.uid.clone(), life.ready_since);
            let known = match &before {
                Some(before) => before.get(&beginning).copied(),
                // A restarted operator would otherwise wait again. Later passes ignore this time,
                // because it may come from another API server, whose clock is behind.
                None => pods
                    .and_then(|pods| status_unchanged_since(pods.get(slot)?))
                    .map(|written| written.min(now)),
            };
            let since = known.unwrap_or(now);
            life.ready_since = Some(since);
            after.insert(beginning, since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offset_changes_minimally_to_match_the_api_server_date() {
        let minutes = |count: i64| count * 60_000;
        // Columns: previous offset, response date, request and response times, expected offset.
        let table = [
            (0, 5_000, (5_100, 5_200), 0),
            (0, 5_000, (5_900, 6_000), 0),
            (0, minutes(20), (10, 20), minutes(20) - 20),
            (0, 0, (minutes(20), minutes(20) + 50), 999 - minutes(20)),
            (minutes(20), minutes(20), (0, 40), minutes(20)),
            // The local clock has been corrected, so the offset shrinks.
            (
                minutes(20),
                minutes(20),
                (minutes(20), minutes(20) + 40),
                999,
            ),
            // A slow response hardly constrains the offset.
            (minutes(-1), 0, (0, minutes(2)), minutes(-1)),
        ];
        for (before, dated, (asked, answered), after) in table {
            let found = corrected(before, UnixMs(dated), UnixMs(asked), UnixMs(answered));
            assert_eq!(found, after, "{before} {dated} {asked} {answered}");
        }
    }

    #[test]
    fn http_date_header_sets_the_clock_offset() {
        let clock = Clock::default();
        clock.learn(b"yesterday", io::now());
        assert_eq!(clock.ahead_ms.load(Ordering::Relaxed), 0);
        clock.learn(b"Fri, 01 Jan 2100 00:00:00 GMT", io::now());
        let now_s = clock.now().0 / 1_000;
        assert!((4_102_444_800..4_102_444_860).contains(&now_s), "{now_s}");
    }
}
