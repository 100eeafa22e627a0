//! Reads a key range in pages that are bounded by bytes.
//!
//! The API limits a response only by its number of keys, and etcd counts all remaining keys for
//! each request. A scan therefore lists many keys without their values, and then fetches a few of
//! them at a time. It sizes each page by the previous one, and abandons one that is far too large.
//! After a page has timed out, all later pages are smaller.

use super::{Client, Error, KeyRange, kv};
use crate::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::limits::RESPONSE_BYTES_MAX;
use crate::mvccpb::KeyValue;
use prost::bytes::Bytes;
use std::collections::VecDeque;
use tonic::{Code, Response, Status};

/// The size that a page aims for at first.
const PAGE_BYTES: usize = 4 << 20;
/// The smallest size that a page aims for after timeouts.
const PAGE_BYTES_MIN: usize = 16 << 10;
/// A larger page is not read, unless it has only one key.
const PAGE_BYTES_MAX: usize = 4 * PAGE_BYTES;
/// The initial and the maximum number of keys in a request that lists keys without values.
const LISTED_KEYS: [usize; 2] = [1_024, 16_384];
/// The initial and the maximum number of values in a request. etcd buffers a response in memory.
const FETCHED_KEYS: [usize; 2] = [8, 500];

/// The keys of a range in ascending order. Each partition is read at one revision.
#[derive(Debug)]
pub struct Scan {
    /// The client that started the scan, and whose routing table it uses.
    origin: Client,
    /// Each partition's client and the revision to read. The first response replaces a 0.
    partitions: Vec<(Client, i64)>,
    /// The parts of the range in key order, each with its index in `partitions`.
    parts: Vec<(usize, KeyRange)>,
    /// The key ranges that remain to be listed, each with its index in `partitions`.
    unlisted: VecDeque<(usize, KeyRange)>,
    /// The keys whose values have not been fetched yet. All are in the partition `listed_from`.
    listed: VecDeque<KeyValue>,
    listed_from: usize,
    /// The number of keys in the first range of `unlisted`, if the last listing has reported it.
    unlisted_count: Option<i64>,
    fetched: std::vec::IntoIter<KeyValue>,
    list_limit: usize,
    fetch_limit: usize,
    /// The size that a page aims for.
    page_bytes: usize,
    header: Option<ResponseHeader>,
    /// Omits the values.
    pub keys_only: bool,
    /// Reads the member's local state, which may be stale.
    pub serializable: bool,
}

impl Client {
    /// Prepares a scan of a range at a revision, in every partition that stores a part of it.
    /// Revision 0 means the latest one.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error, KeyRange};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let mut scan = client.scan(&KeyRange::prefix(b"orders/"), 0).await?;
    /// scan.keys_only = true;
    /// println!("{} orders", scan.count().await?);
    /// while let Some(order) = scan.next().await? {
    ///     println!("{}", order.key.escape_ascii());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// A revision other than 0 is rejected for a range that spans partitions.
    pub async fn scan(&self, range: &KeyRange, revision: i64) -> Result<Scan, Error> {
        let router = self.router().await?;
        let mut owners = Vec::new();
        let mut partitions = Vec::new();
        let mut parts = Vec::new();
        for (client, piece) in router.split(&range.key, &range.range_end) {
            if !owners.contains(&piece.partition) {
                owners.push(piece.partition);
                partitions.push((client.clone(), revision));
            }
            let index = owners
                .iter()
                .take_while(|it| **it != piece.partition)
                .count();
            parts.push((index, KeyRange::new(&piece.key, &piece.range_end)));
        }
        if revision != 0 && partitions.len() > 1 {
            return Err(self.refused(Status::failed_precondition(
                "quorate: the request spans the partitions, and each has its own revisions",
            )));
        }
        Ok(Scan {
            origin: self.clone(),
            partitions,
            unlisted: parts.clone().into(),
            parts,
            listed: VecDeque::new(),
            listed_from: 0,
            unlisted_count: None,
            fetched: Vec::new().into_iter(),
            list_limit: LISTED_KEYS[0],
            fetch_limit: FETCHED_KEYS[0],
            page_bytes: PAGE_BYTES,
            header: None,
            keys_only: false,
            serializable: false,
        })
    }
}

impl Scan {
    /// Returns the next key, or `None` after the last one.
    ///
    /// # Errors
    /// The kind is [`super::Kind::Compacted`] if the scan's revision has been compacted, or if two
    /// pages contradict each other because the cluster was wiped or restored in between.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            if let Some(kv) = self.fetched.next() {
                return Ok(Some(kv));
            } else if !self.listed.is_empty() {
                self.fetch().await?;
            } else if let Some((partition, range)) = self.unlisted.front().cloned() {
                self.list(partition, range).await?;
            } else {
                return Ok(None);
            }
        }
    }

    /// Returns the number of keys in the entire range.
    pub async fn count(&mut self) -> Result<i64, Error> {
        let mut count = 0;
        for (partition, range) in self.parts.clone() {
            let mut request = range.request();
            let limit = 1;
            request.count_only = true;
            if let Page::Read(page) = self.page(partition, request, limit).await? {
                count += page.count;
            }
        }
        Ok(count)
    }

    /// Starts again at the first key, at the same revisions.
    pub fn rewind(&mut self) {
        self.unlisted = self.parts.clone().into();
        self.listed.clear();
        self.unlisted_count = None;
        self.fetched = Vec::new().into_iter();
    }

    /// Returns the client and the revision of each partition. Set a revision only before reading.
    pub fn partitions(&mut self) -> &mut [(Client, i64)] {
        &mut self.partitions
    }

    /// Returns the header of the first response, once there is one.
    pub fn header(&self) -> Option<ResponseHeader> {
        self.header
    }

    async fn list(&mut self, partition: usize, range: KeyRange) -> Result<(), Error> {
        let mut request = range.request();
        request.keys_only = true;
        let page = self.page(partition, request, self.list_limit).await?;
        self.list_limit = next_limit(self.list_limit, &page, self.page_bytes).min(LISTED_KEYS[1]);
        let Page::Read(page) = page else {
            return Ok(());
        };
        if self.unlisted_count.is_some_and(|count| count != page.count) {
            return Err(self.partitions[partition].0.history_replaced());
        }
        self.unlisted_count = page.more.then(|| page.count - page.kvs.len() as i64);
        match page.kvs.last().filter(|_| page.more) {
            Some(last) => self.unlisted[0].1.key = after(last),
            None => drop(self.unlisted.pop_front()),
        }
        match self.keys_only {
            true => self.fetched = page.kvs.into_iter(),
            false => (self.listed, self.listed_from) = (page.kvs.into(), partition),
        }
        Ok(())
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let count = self.fetch_limit.min(self.listed.len());
        let range = KeyRange::new(&self.listed[0].key, &after(&self.listed[count - 1]));
        let page = self.page(self.listed_from, range.request(), count).await?;
        self.fetch_limit = next_limit(count, &page, self.page_bytes).min(FETCHED_KEYS[1]);
        if let Page::Read(page) = page {
            let version = |kv: &KeyValue| (kv.key.clone(), kv.mod_revision);
            if !self
                .listed
                .range(..count)
                .map(version)
                .eq(page.kvs.iter().map(version))
            {
                return Err(self.partitions[self.listed_from].0.history_replaced());
            }
            self.listed.drain(..count);
            self.fetched = page.kvs.into_iter();
        }
        Ok(())
    }

    /// Reads at most `limit` keys. With a limit of one, it either reads the page or fails.
    async fn page(
        &mut self,
        partition: usize,
        mut request: RangeRequest,
        limit: usize,
    ) -> Result<Page, Error> {
        let (client, revision) = &mut self.partitions[partition];
        request.limit = limit.try_into().unwrap_or(i64::MAX);
        request.revision = *revision;
        request.serializable = self.serializable;
        let bytes_max = if limit > 1 {
            PAGE_BYTES_MAX
        } else {
            RESPONSE_BYTES_MAX
        };
        let request = &request;
        let call = |connection| async move {
            let mut stub = kv(connection).max_decoding_message_size(bytes_max);
            match stub.range(request.clone()).await {
                Err(status) if limit > 1 && is_too_large(&status) => {
                    Ok(Response::new(Page::TooLarge))
                }
                result => result.map(|response| response.map(Page::Read)),
            }
        };
        let page = match client.query(call).await {
            Err(error) if limit > 1 && has_timed_out(&error) => {
                self.page_bytes = (self.page_bytes / 4).max(PAGE_BYTES_MIN);
                return Ok(Page::TimedOut);
            }
            page => page.inspect_err(|error| _ = self.origin.forget_outdated_routes(error))?,
        };
        if let Page::Read(page) = &page
            && let Some(header) = page.header
        {
            self.header.get_or_insert(header);
            if *revision == 0 {
                *revision = header.revision;
            }
        }
        Ok(page)
    }
}

enum Page {
    Read(RangeResponse),
    /// The response exceeds [`PAGE_BYTES_MAX`].
    TooLarge,
    TimedOut,
}

fn has_timed_out(error: &Error) -> bool {
    let code = error.status().map(Status::code);
    code == Some(Code::DeadlineExceeded)
}

/// Returns whether tonic has rejected a response for its size. It does so before reading it.
fn is_too_large(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.message().contains("message length too large")
}

/// Returns the smallest key after this one.
fn after(kv: &KeyValue) -> Bytes {
    [&kv.key[..], &[0]].concat().into()
}

/// Returns the key limit of the next request, so that keys of the size of those in `page` add up to
/// `page_bytes`. It grows at most fourfold. After a timeout it is one, so that a scan fails soon if
/// the size was not the cause.
fn next_limit(limit: usize, page: &Page, page_bytes: usize) -> usize {
    let kvs = match page {
        Page::Read(page) => &page.kvs,
        Page::TooLarge => return limit.div_ceil(4),
        Page::TimedOut => return 1,
    };
    let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
    let fitting = (page_bytes * kvs.len()).checked_div(bytes).unwrap_or(limit);
    fitting.clamp(1, 4 * limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_for_small_values_and_shrink_immediately_for_large_ones() {
        let page = |bytes| {
            let mut page = RangeResponse::default();
            let kv = KeyValue {
                value: vec![0; bytes].into(),
                ..KeyValue::default()
            };
            page.kvs = vec![kv; 64];
            Page::Read(page)
        };
        assert_eq!(next_limit(8, &page(10), PAGE_BYTES), 32);
        assert_eq!(next_limit(64, &page(1 << 20), PAGE_BYTES), 4);
        assert_eq!(next_limit(64, &page(5 << 20), PAGE_BYTES), 1);
        assert_eq!(next_limit(64, &Page::TooLarge, PAGE_BYTES), 16);
        assert_eq!(next_limit(2, &Page::TooLarge, PAGE_BYTES), 1);
        assert_eq!(next_limit(64, &Page::TimedOut, PAGE_BYTES), 1);
    }
}
