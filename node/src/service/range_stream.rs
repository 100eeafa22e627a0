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
    rest: RangeRequest,
    /// The sort order within each page. As in etcd, the pages themselves are in key order.
    sort_target: SortTarget,
    page_keys: i64,
    page_bytes: usize,
    /// The store's revision and the count of all keys, from the first page.
    first: Option<(Revision, i64)>,
    is_done: bool,
}

impl Pages {
    pub fn new(mut request: RangeRequest, page_bytes: usize) -> Result<Self, Status> {
        validate::range(&request)?;
        let unserved = |what| {
            Err(Status::new(
                Code::Unimplemented,
                format!("RangeStream does not support {what}"),
            ))
        };
        match (request.sort_order, request.sort_target) {
            (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key) => {}
            _ => return unserved("custom sort orders"),
        }
        if request.has_revision_bounds() {
            return unserved("revision filters");
        }
        let sort_target = std::mem::replace(&mut request.sort_target, SortTarget::Key);
        if request.limit <= 0 {
            request.limit = i64::MAX;
        }
        Ok(Self {
            rest: request,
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
        if self.rest.keys_only {
            page.kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(page)
    }

    async fn next_by_key(&mut self, call: Call<'_>) -> Result<RangeResult, Status> {
        let rest = &mut self.rest;
        let request = RangeRequest {
            limit: self.page_keys.min(rest.limit),
            keys_only: rest.keys_only && self.sort_target != SortTarget::Value,
            ..rest.clone()
        };
        let page = call.range(request, |page, _| page).await?;
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        rest.limit -= page.kvs.len() as i64;
        let Some(last) = page.kvs.last().filter(|_| page.more && rest.limit > 0) else {
            self.is_done = true;
            return Ok(RangeResult {
                revision,
                count,
                ..page
            });
        };
        let start = [&last.key[..], &[0]].concat().into();
        rest.interval = match rest.interval.end() {
            Some(end) => Interval::Between { start, end },
            None => Interval::From(start),
        };
        rest.serializable = true;
        if rest.revision.0 <= 0 {
            rest.revision = revision;
        }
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
