//! etcd's `RangeStream`. It returns one range at one revision, in pages that grow up to the maximum
//! request size.

use super::call::Call;
use super::errors::{Code, Status};
use quorate_kv::{
    Interval, KeyValue, RangeRequest, RangeResult, Revision, SortOrder, SortTarget, validate,
};
use std::cmp::Ordering;

const FIRST_PAGE_KEYS: i64 = 10;

/// The remaining pages of a streamed range.
pub struct Pages {
    remaining: RangeRequest,
    /// The sort order within each page. As in etcd, the pages themselves are in key order.
    sort_target: SortTarget,
    page_keys: i64,
    page_bytes: usize,
    /// The store's revision and the count of all keys, from the first page.
    first: Option<(Revision, i64)>,
    is_done: bool,
}

impl Pages {
    /// Validates `request`, and prepares pages of about `page_bytes` each.
    pub fn new(mut request: RangeRequest, page_bytes: usize) -> Result<Self, Status> {
        validate::range(&request)?;

        let unsupported = |what| {
            Err(Status::new(
                Code::Unimplemented,
                format!("RangeStream does not support {what}"),
            ))
        };
        match (request.sort_order, request.sort_target) {
            (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key) => {}
            _ => return unsupported("custom sort orders"),
        }
        if request.has_revision_bounds() {
            return unsupported("revision filters");
        }

        // Pages are read in key order, so that each can continue after the last key of the
        // previous.
        let sort_target = std::mem::replace(&mut request.sort_target, SortTarget::Key);
        if request.limit <= 0 {
            request.limit = i64::MAX;
        }
        Ok(Self {
            remaining: request,
            sort_target,
            page_keys: FIRST_PAGE_KEYS,
            page_bytes,
            first: None,
            is_done: false,
        })
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Reads the next page. Only the last one has `revision`, `more` and `count` set.
    pub async fn next(&mut self, call: Call<'_>) -> Result<RangeResult, Status> {
        let mut page = self.next_by_key(call).await?;

        let order = |a: &KeyValue, b: &KeyValue| match self.sort_target {
            SortTarget::Key | SortTarget::Unknown => Ordering::Equal,
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        page.kvs.sort_by(order);

        // The values may have been read only for sorting.
        if self.remaining.keys_only {
            page.kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(page)
    }

    /// Reads the next page in key order, and advances the remaining request past it.
    async fn next_by_key(&mut self, call: Call<'_>) -> Result<RangeResult, Status> {
        let remaining = &mut self.remaining;
        let request = RangeRequest {
            limit: self.page_keys.min(remaining.limit),
            keys_only: remaining.keys_only && self.sort_target != SortTarget::Value,
            ..remaining.clone()
        };
        let page = call.range(request, |page, _| page).await?;
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        remaining.limit -= page.kvs.len() as i64;

        let Some(last) = page.kvs.last().filter(|_| page.more && remaining.limit > 0) else {
            self.is_done = true;
            return Ok(RangeResult {
                revision,
                count,
                ..page
            });
        };

        // The next page starts at the smallest key after the last one.
        let start = [&last.key[..], &[0]].concat().into();
        remaining.interval = match remaining.interval.end() {
            Some(end) => Interval::Between { start, end },
            None => Interval::From(start),
        };

        // All pages read one revision. This member has it by now, so later pages need no quorum.
        remaining.serializable = true;
        if remaining.revision.0 <= 0 {
            remaining.revision = revision;
        }

        // Adjust the number of keys, so that the pages approach their target size.
        let bytes: usize = page
            .kvs
            .iter()
            .map(|kv| 16 + kv.key.len() + kv.value.len())
            .sum();
        if bytes < self.page_bytes / 2 {
            self.page_keys *= 2;
        } else if bytes > 2 * self.page_bytes {
            self.page_keys = (self.page_keys / 2).max(1);
        }

        Ok(RangeResult {
            kvs: page.kvs,
            ..RangeResult::default()
        })
    }
}
