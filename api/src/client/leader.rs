//! Reads and observes the leader of an election. [`Client::campaign`] takes part in one.

use super::lock::by_creation;
use super::{Client, Error, Kind, Watch};
use crate::etcdserverpb::range_request::SortOrder;
use crate::etcdserverpb::{RangeRequest, WatchCreateRequest};
use crate::mvccpb::KeyValue;
use crate::mvccpb::event::EventType;
use prost::bytes::Bytes;
use std::collections::VecDeque;

/// Receives each new leader of an election, and each new value of a leader.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    /// The request for the oldest key of the queue.
    oldest: RangeRequest,
    /// `None` before the first read, and after changes were missed.
    watch: Option<Watch>,
    /// The changes that have not been handled, each with whether it is a deletion.
    changes: VecDeque<(KeyValue, bool)>,
    /// The revision at which the leader was last read. It covers the changes up to there.
    read_at: i64,
    /// The key of the leader.
    leader: Option<Bytes>,
    /// The pair that [`Self::next`] returned last.
    reported: Option<KeyValue>,
}

impl Client {
    /// Returns the key and the value of an election's leader, or of a lock's holder.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let oldest = by_creation(name.as_ref(), SortOrder::Ascend);
        Ok(self.range(oldest).await?.kvs.pop())
    }

    /// Observes an election, starting with its current leader.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let mut primary = client.observe("primary");
    /// loop {
    ///     println!("{}", primary.next().await?.value.escape_ascii());
    /// }
    /// # }
    /// ```
    pub fn observe(&self, name: impl AsRef<[u8]>) -> Observer {
        Observer {
            client: self.clone(),
            oldest: by_creation(name.as_ref(), SortOrder::Ascend),
            watch: None,
            changes: VecDeque::new(),
            read_at: 0,
            leader: None,
            reported: None,
        }
    }
}

impl Observer {
    /// Waits for the next leader or value. Canceling the wait loses none. After a compaction, it
    /// continues with the current leader.
    ///
    /// # Errors
    /// It fails if no member serves it within the client's timeout. It can then be called again.
    pub async fn next(&mut self) -> Result<KeyValue, Error> {
        loop {
            match self.step().await {
                Ok(Some(leader)) if self.reported.as_ref() != Some(&leader) => {
                    return Ok(self.reported.insert(leader).clone());
                }
                Ok(_) => {}
                Err(error) if error.kind() == Kind::Compacted => self.watch = None,
                Err(error) => return Err(error),
            }
        }
    }

    /// Handles one change, and returns the leader's pair if it may be new.
    async fn step(&mut self) -> Result<Option<KeyValue>, Error> {
        let Some(watch) = &mut self.watch else {
            return self.start().await;
        };
        let Some((kv, is_deletion)) = self.changes.front().cloned() else {
            for event in watch.next().await? {
                let is_deletion = event.r#type() == EventType::Delete;
                self.changes.extend(event.kv.map(|kv| (kv, is_deletion)));
            }
            return Ok(None);
        };
        let is_leader = self.leader.as_ref().map(|leader| *leader == kv.key);
        let leader = match is_leader {
            _ if kv.mod_revision <= self.read_at => None,
            Some(false) => None,
            Some(true) if !is_deletion => Some(kv),
            Some(true) | None => self.read(kv.mod_revision).await?,
        };
        self.changes.pop_front();
        Ok(leader)
    }

    async fn start(&mut self) -> Result<Option<KeyValue>, Error> {
        self.changes.clear();
        let leader = self.read(0).await?;
        let request = WatchCreateRequest {
            key: self.oldest.key.clone(),
            range_end: self.oldest.range_end.clone(),
            start_revision: self.read_at + 1,
            ..WatchCreateRequest::default()
        };
        self.watch = Some(self.client.watch(request).await?);
        Ok(leader)
    }

    /// Reads the leader at a revision, where 0 is the latest one.
    async fn read(&mut self, revision: i64) -> Result<Option<KeyValue>, Error> {
        let request = RangeRequest {
            revision,
            ..self.oldest.clone()
        };
        let mut found = self.client.range(request).await?;
        let leader = found.kvs.pop();
        self.leader = leader.as_ref().map(|kv| kv.key.clone());
        self.read_at = match revision {
            0 => found.header.unwrap_or_default().revision,
            _ => revision,
        };
        Ok(leader)
    }
}
