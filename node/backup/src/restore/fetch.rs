//! Downloads objects ahead of their use, so that a restore does not wait for each round trip.

use crate::archive::Archive;
use crate::error::Error;
use quorate_base::env::threads::{spawn, wait};
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// Limits on the downloads in progress. One is always allowed.
const OBJECTS_MAX: usize = 16;
const BYTES_MAX: u64 = 32 << 20;

type Download = oneshot::Receiver<Result<Vec<u8>, Error>>;

/// Yields the checked contents of objects, in order.
pub(super) struct Fetch {
    archive: Archive,
    /// Names with their uncompressed sizes.
    waiting: VecDeque<(String, u64)>,
    started: VecDeque<(Download, u64)>,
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
    pub fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        while self.started.len() < OBJECTS_MAX
            && self.started.iter().map(|(_, bytes)| bytes).sum::<u64>() < BYTES_MAX
            && let Some((name, bytes)) = self.waiting.pop_front()
        {
            let (archive, (done, download)) = (self.archive.clone(), oneshot::channel());
            // The restore may have failed in the meantime.
            spawn("restore-fetch", move || drop(done.send(archive.get(&name))))?;
            self.started.push_back((download, bytes.min(BYTES_MAX)));
        }
        let next = self.started.pop_front();
        next.map(|(download, _)| wait(download).unwrap_or(Err(Error::Interrupted)))
            .transpose()
    }
}
