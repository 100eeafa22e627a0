//! Tests a member whose values are not in the page cache.

use super::service_with_clock;
use crate::service::budget::tests::ManualTimers;
use crate::service::{Terms, Watch, WatchPayload};
use futures_util::FutureExt;
use quorate_base::env::hooked::Hooks;
use quorate_kv::{Caller, Compact, Interval, Pruned, Put, RangeRequest, Revision};
use quorate_member::testing::solo::Solo;
use quorate_support::wait;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A disk without a page cache.
#[derive(Default)]
struct Cold {
    was_read: AtomicBool,
}

impl Hooks for Cold {
    fn is_cached(&self) -> bool {
        false
    }

    fn before_read(&self) {
        self.was_read.store(true, Ordering::Relaxed);
    }
}

impl Cold {
    /// Waits until the key's value is only on the disk.
    fn await_flush(&self, solo: &Solo, key: &'static str) {
        let reader = solo.handle.reader().unwrap();
        let request = RangeRequest::new(Interval::Key(key.into()));
        let flushed = wait::until("the flush", Duration::from_secs(60), || {
            self.was_read.store(false, Ordering::Relaxed);
            reader.range(&request).unwrap();
            self.was_read.load(Ordering::Relaxed)
        });
        flushed.unwrap();
    }
}

#[tokio::test]
async fn cold_previous_value_delays_only_its_watchers_and_ends_none() {
    for asks_for_progress in [true, false] {
        let disk = Arc::new(Cold::default());
        let mut solo = Solo::hooked(Arc::clone(&disk));
        let seconds = tokio::sync::watch::Sender::new(0);
        let clock = Arc::new(ManualTimers(seconds.clone()));
        let service = service_with_clock(&solo, None, clock, |_| {});
        let client = service.client(Caller::NODE);
        let call = client.call(Terms::default());
        call.put(Put::new("pod", vec![1; 2000])).await.unwrap();
        disk.await_flush(&solo, "pod");

        let watch = async |key: &'static str| {
            let watch = Watch {
                prev_kv: true,
                ..Watch::new(Interval::Key(key.into()))
            };
            let stream = call.watch_one(watch).await.unwrap();
            assert!(stream.next().await.unwrap()[0].events().is_empty());
            stream
        };
        let pods = watch("pod").await;
        let leases = watch("lease").await;

        // This stream is behind and is not read, so its progress request stays open.
        let past = Watch {
            start: Revision(1),
            ..Watch::new(Interval::Key("pod".into()))
        };
        let stalled = call.watch_one(past).await.unwrap();
        stalled.request_progress();
        leases.request_progress();
        leases.next().await.unwrap();

        // The second update has its previous value in memory, but must not overtake the first.
        for value in ["second", "third"] {
            call.put(Put::new("pod", value)).await.unwrap();
        }
        let mut revision = Revision(0);
        for _ in 0..2 {
            (revision, _) = call.put(Put::new("lease", "new")).await.unwrap();
            assert_eq!(leases.next().await.unwrap()[0].events().len(), 1);
        }
        assert!(pods.next().now_or_never().is_none());

        let physical = false;
        call.compact(Compact { revision, physical }).await.unwrap();
        while solo.compactor.step(1 << 20).unwrap() == Pruned::Worked {}

        if asks_for_progress {
            leases.request_progress();
            let progress = leases.next().await.unwrap().remove(0);
            assert!(matches!(progress.news, WatchPayload::Progress));
        } else {
            seconds.send_replace(1);
        }

        let mut previous = Vec::new();
        while previous.len() < 2 {
            let responses = pods.next().await.unwrap();
            let events = responses.iter().flat_map(|it| it.events());
            previous.extend(events.map(|it| it.event.prev_kv.as_ref().unwrap().value.len()));
        }
        assert_eq!(previous, [2000, "second".len()]);

        // The dispatcher's thread ends at its next tick.
        drop((pods, leases, stalled));
        seconds.send_replace(2);
    }
}
