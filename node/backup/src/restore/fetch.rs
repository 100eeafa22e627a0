//! Downloads objects ahead of their use, so that a restore does not wait for each round trip.

use super::Meter;
use crate::archive::Archive;
use crate::error::Error;
use quorate_base::env::BucketError;
use quorate_base::env::threads::{sleep, spawn, wait};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::oneshot;

/// The most concurrent downloads. `BYTES_MAX` limits their total size, unless there is only one.
const OBJECTS_MAX: usize = 16;
const BYTES_MAX: u64 = 32 << 20;
/// The number of retries for a failed download. The pause grows by one `TICK` each time, up to 8
/// seconds, so the pauses add up to more than five minutes.
const RETRIES: u32 = 80;
const TICK: Duration = Duration::from_millis(100);

/// Retries a download that failed with a possibly transient error. `check` can cancel the wait.
pub(super) fn patiently<T>(
    archive: &Archive,
    mut result: Result<T, Error>,
    get: &dyn Fn() -> Result<T, Error>,
    check: &mut dyn FnMut() -> Result<(), Error>,
) -> Result<T, Error> {
    for retry in 1..=RETRIES {
        let (
            Err(
                error @ Error::Bucket {
                    source: BucketError::Failed(_),
                    ..
                },
            ),
            Some(on_retry),
        ) = (&result, archive.on_retry)
        else {
            break;
        };
        if retry == 1 {
            on_retry(error);
        }
        for _ in 0..retry {
            check()?;
            sleep(TICK);
        }
        result = get();
    }
    result
}

type Download = oneshot::Receiver<Result<Vec<u8>, Error>>;

/// Yields the checked contents of objects, in order.
pub(super) struct Fetch {
    archive: Archive,
    /// The names and uncompressed sizes of the objects whose download has not started.
    waiting: VecDeque<(String, u64)>,
    started: VecDeque<(Download, String, u64)>,
}

impl Fetch {
    pub fn new(archive: &Archive, objects: impl Iterator<Item = (String, u64)>) -> Self {
        Self {
            archive: archive.clone(),
            waiting: objects.collect(),
            started: VecDeque::new(),
        }
    }

    /// Returns the next object, or `None` after the last.
    pub fn next(&mut self, meter: &mut Meter<'_>) -> Result<Option<Vec<u8>>, Error> {
        while self.started.len() < OBJECTS_MAX
            && self.started.iter().map(|(.., bytes)| bytes).sum::<u64>() < BYTES_MAX
            && let Some((name, bytes)) = self.waiting.pop_front()
        {
            let archive = self.archive.clone();
            let (done, download) = oneshot::channel();
            self.started
                .push_back((download, name.clone(), bytes.min(BYTES_MAX)));
            // Ignore a send error: the receiver is gone if the restore has failed.
            spawn("restore-fetch", move || drop(done.send(archive.get(&name))))?;
        }
        let Some((download, name, _)) = self.started.pop_front() else {
            return Ok(None);
        };
        let mut first = wait(download).unwrap_or(Err(Error::Interrupted));
        // Retry once without a pause: this prefetch may have failed long before it was needed.
        if matches!(first, Err(Error::Bucket { .. })) && self.archive.on_retry.is_some() {
            first = self.archive.get(&name);
        }
        let get = || self.archive.get(&name);
        patiently(&self.archive, first, &get, &mut || meter.add(0)).map(Some)
    }
}
