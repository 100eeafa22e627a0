//! Reads a key range in pages that are bounded by bytes.
//!
//! The API limits a response only by its number of keys, and etcd counts all remaining keys for
//! each request. A scan therefore lists many keys without their values, and then fetches a few of
//! them at a time. It sizes each page by the previous one, and abandons one that is far too large.

use super::{Client, Error, KeyRange, kv};
use crate::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::limits::RESPONSE_BYTES_MAX;
use crate::mvccpb::KeyValue;
use prost::bytes::Bytes;
use std::collections::VecDeque;
use tonic::{Code, Response, Status};

/// The size that a page aims for.
const PAGE_BYTES: usize = 4 << 20;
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
        let (mut owners, mut partitions, mut parts) = (Vec::new(), Vec::new(), Vec::new());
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
            let (mut request, limit) = (range.request(), 1);
            request.count_only = true;
            let page = self.page(partition, request, limit).await?;
            count += page.map_or(0, |page| page.count);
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
        self.list_limit = next_limit(self.list_limit, page.as_ref()).min(LISTED_KEYS[1]);
        let Some(page) = page else { return Ok(()) };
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
        self.fetch_limit = next_limit(count, page.as_ref()).min(FETCHED_KEYS[1]);
        if let Some(page) = page {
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

    /// Reads at most `limit` keys, or returns `None` if they exceed [`PAGE_BYTES_MAX`].
    async fn page(
        &mut self,
        partition: usize,
        mut request: RangeRequest,
        limit: usize,
    ) -> Result<Option<RangeResponse>, Error> {
        let (client, revision) = &mut self.partitions[partition];
        request.limit = limit.try_into().unwrap_or(i64::MAX);
        (request.revision, request.serializable) = (*revision, self.serializable);
        let bytes_max = if limit > 1 {
            PAGE_BYTES_MAX
        } else {
            RESPONSE_BYTES_MAX
        };
        let request = &request;
        let call = |connection| async move {
            let mut stub = kv(connection).max_decoding_message_size(bytes_max);
            match stub.range(request.clone()).await {
                Err(status) if limit > 1 && is_too_large(&status) => Ok(Response::new(None)),
                result => result.map(|response| response.map(Some)),
            }
        };
        let page = client.query(call).await;
        let page = page.inspect_err(|error| _ = self.origin.forget_outdated_routes(error))?;
        if let Some(header) = page.as_ref().and_then(|page| page.header) {
            self.header.get_or_insert(header);
            if *revision == 0 {
                *revision = header.revision;
            }
        }
        Ok(page)
    }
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
/// [`PAGE_BYTES`]. It grows at most fourfold. After a page that was too large, it is a quarter.
fn next_limit(limit: usize, page: Option<&RangeResponse>) -> usize {
    let Some(RangeResponse { kvs, .. }) = page else {
        return limit.div_ceil(4);
    };
    let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
    let fitting = (PAGE_BYTES * kvs.len()).checked_div(bytes).unwrap_or(limit);
    fitting.clamp(1, 4 * limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_for_small_values_and_shrink_immediately_for_large_ones() {
        let page = |bytes| {
            let (mut page, mut kv) = (RangeResponse::default(), KeyValue::default());
            kv.value = vec![0; bytes].into();
            page.kvs = vec![kv; 64];
            page
        };
        assert_eq!(next_limit(8, Some(&page(10))), 32);
        assert_eq!(next_limit(64, Some(&page(1 << 20))), 4);
        assert_eq!(next_limit(64, Some(&page(5 << 20))), 1);
        assert_eq!([next_limit(64, None), next_limit(2, None)], [16, 1]);
    }
}
