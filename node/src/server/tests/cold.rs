//! Tests a member whose values are not in the page cache.

use super::service;
use crate::service::{Terms, Watch};
use quorate_base::env::hooked::{Hooks, Operation};
use quorate_kv::{Caller, Interval, Put, RangeRequest};
use quorate_member::testing::solo::Solo;
use quorate_support::wait;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Slow {
    is_stalled: AtomicBool,
    was_read: AtomicBool,
}

impl Hooks for Slow {
    fn around<T>(
        &self,
        _: Operation<'_>,
        _: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        run()
    }

    fn is_cached(&self) -> bool {
        false
    }

    fn before_read(&self) {
        self.was_read.store(true, Ordering::Relaxed);
        let is_open = || !self.is_stalled.load(Ordering::Relaxed);
        wait::until("the disk", 2 * PATIENCE, is_open).unwrap();
    }
}

#[tokio::test]
async fn cold_previous_value_delays_only_the_watchers_that_need_it() {
    let disk = Arc::new(Slow::default());
    let solo = Solo::hooked(Arc::clone(&disk));
    let service = service(&solo, None, |_| {});
    let client = service.client(Caller::NODE);
    let call = client.call(Terms::default());

    call.put(Put::new("pod", vec![1; 2000])).await.unwrap();
    let reader = solo.handle.reader().unwrap();
    let flushed = wait::until("the value to leave memory", PATIENCE, || {
        disk.was_read.store(false, Ordering::Relaxed);
        reader
            .range(&RangeRequest::new(Interval::Key("pod".into())))
            .unwrap();
        disk.was_read.load(Ordering::Relaxed)
    });
    flushed.unwrap();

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

    disk.is_stalled.store(true, Ordering::Relaxed);
    call.put(Put::new("pod", "new")).await.unwrap();
    call.put(Put::new("lease", "new")).await.unwrap();
    let lease = tokio::time::timeout(PATIENCE, leases.next()).await;
    disk.is_stalled.store(false, Ordering::Relaxed);
    assert_eq!(lease.unwrap().unwrap()[0].events().len(), 1);

    let pod = pods.next().await.unwrap();
    let previous = pod[0].events()[0].event.prev_kv.as_ref().unwrap();
    assert_eq!(previous.value.len(), 2000);
}
