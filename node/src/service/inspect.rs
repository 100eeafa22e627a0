//! Quorate's Inspect service, which the console and the CLI use to browse a store.
//!
//! Any user can call it, and sees only what that user is allowed to read.

use super::call::{Briefing, Call, Client, Service, Terms};
use super::errors::{Code, Status};
use super::maintenance::Standing;
use super::permissions::Request;
use super::response::reserve;
use super::timers::SlowRequest;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_kv::{
    Browse, Granted, Interval, KeyChange, KeyValue, LeaseId, Page, RangeRequest, Reader, Revision,
};
use std::sync::Arc;

const LEASES_MAX: usize = 100;
const LEASE_KEYS_COUNTED: usize = 10_000;
const LEASE_KEYS_SHOWN: usize = 5;
/// Keys with a lease that are looked at for one page of claims.
const LEASED_KEYS_MAX: usize = 2_000;
/// Of a key of a lease no more is shown, and a longer one is no claim.
const KEY_BYTES_MAX: usize = 1024;
/// The usual limit of a value as JSON and as YAML, with the most indentation that is allowed.
const RENDERED_BYTES: u64 = 12 << 20;
const BRIEFING_BYTES_MAX: usize = 256 << 10;

pub struct ListedLease {
    pub id: LeaseId,
    pub ttl: u64,
    pub remaining_ms: Option<u64>,
    pub key_count: usize,
    pub keys: Vec<Bytes>,
    pub is_revocable: bool,
}

/// A place in the queue of a lock or an election.
pub struct ListedClaim {
    pub key: Bytes,
    pub lease: LeaseId,
    pub create_revision: Revision,
    pub written: KeyChange,
}

pub struct Rights {
    pub is_auth_enabled: bool,
    pub user: Option<Arc<str>>,
    pub granted: Granted,
    pub is_read_only: bool,
}

impl Call<'_> {
    /// One level of the keys, taken as a tree. An empty delimiter means `/`.
    pub async fn children(self, mut browse: Browse, delimiter: Bytes) -> Result<Page, Status> {
        let delimiter = Some(delimiter).filter(|it| !it.is_empty());
        let delimiter = delimiter.unwrap_or(Bytes::from_static(b"/"));
        let entered = self.enter(Request::Children).await?;
        entered.scope.inbound(&mut browse);
        let reader = self.client.fresh_reader(Request::Children).await?;
        let visible = reader.granted(self.client.credentials.as_ref())?.reads;
        let list = move || Ok(reader.children(&browse, &delimiter, &visible)?);
        entered.scope.outbound(self.offload(list).await?)
    }

    /// Returns one page of the keys that contain `text`. With `in_values`, values match too.
    pub async fn search(
        self,
        browse: Browse,
        text: Bytes,
        in_values: bool,
    ) -> Result<Page, Status> {
        self.browse(move |reader, visible| {
            Ok(reader.search(&browse, (&text, in_values), visible)?)
        })
        .await
    }

    /// Keys of the form that locks and elections use, and where the next page begins.
    pub async fn claims(self, from: Bytes) -> Result<(Vec<ListedClaim>, Option<Bytes>), Status> {
        self.browse(move |reader, visible| {
            let (mut claims, mut next) = (Vec::new(), None);
            let mut left = LEASED_KEYS_MAX;
            for interval in visible {
                let keys = reader.leased_keys(interval.start().max(&from), left + 1);
                for (key, lease) in keys.into_iter().take_while(|it| interval.contains(&it.0)) {
                    if left == 0 {
                        next.get_or_insert(key);
                    } else {
                        left -= 1;
                        claims.extend(claim(reader, key, lease)?);
                    }
                }
            }
            Ok((claims, next))
        })
        .await
    }

    async fn browse<T: Send + 'static>(
        self,
        look: impl FnOnce(&Reader, &[Interval]) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let _room = self.enter(Request::Browse).await?;
        let reader = self.client.fresh_reader(Request::Browse).await?;
        let granted = reader.granted(self.client.credentials.as_ref())?;
        self.offload(move || look(&reader, &granted.reads)).await
    }

    /// Leases from an ID on, and where the next page begins. Root is shown all, another user those
    /// that have keys, all of which it may read.
    pub async fn listed_leases(
        self,
        from: LeaseId,
    ) -> Result<(Vec<ListedLease>, Option<LeaseId>), Status> {
        let _room = self.enter(Request::Browse).await?;
        let client = self.client;
        let reader = client.fresh_reader(Request::Browse).await?;
        let (caller, state) = (client.clone(), Arc::clone(&reader));
        let list = move || visible_leases(&caller, &state, from);
        let mut leases = self.offload(list).await?;
        // It is visible too, because any user who knows the ID of an empty lease can revoke it.
        let next = leases.drain(leases.len().min(LEASES_MAX)..).next();
        let handle = &client.service.handle;
        let timed = leases.into_iter().map(async |lease| ListedLease {
            remaining_ms: handle.ask_lease(lease.id, false).await,
            ..lease
        });
        Ok((join_all(timed).await, next.map(|it| it.id)))
    }

    /// Reads one key and lays it out for people. The memory is reserved before the key is read.
    pub(crate) async fn render<T: Send + 'static>(
        self,
        request: RangeRequest,
        lay_out: impl FnOnce(&KeyValue) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let _room = self.enter(Request::Range(&request)).await?;
        let reserved = reserve(self.client, RENDERED_BYTES).await?;
        let client = self.client.unbudgeted();
        let found = client
            .call(Terms::default())
            .range(request, |mut found, _| found.kvs.pop());
        let found = found
            .await?
            .ok_or_else(|| Status::new(Code::NotFound, "quorate: no such key"))?;
        let (rendered, _reserved) = self
            .offload(move || Ok((lay_out(&found)?, reserved)))
            .await?;
        Ok(rendered)
    }

    /// Returns the caller's user name and permissions, and whether auth is enabled.
    pub async fn rights(self) -> Result<Rights, Status> {
        let _room = self.enter(Request::Overview).await?;
        let (reader, credentials) = (self.client.service.reader()?, &self.client.credentials);
        Ok(Rights {
            is_auth_enabled: reader.auth().status.enabled,
            user: credentials.as_ref().map(|it| Arc::clone(&it.user)),
            granted: reader.granted(credentials.as_ref())?,
            is_read_only: self.client.is_read_only,
        })
    }

    /// Where this member stands, and what its operator said how many ms ago.
    pub async fn overview(self) -> Result<(Standing, Option<(Arc<str>, u64)>), Status> {
        let service = &self.client.service;
        let _room = self.enter(Request::Overview).await?;
        let standing = service.standing();
        let briefing = service.briefing.lock().clone();
        let aged = |it: Briefing| (it.status, service.now_ms() - it.at_ms);
        Ok((standing, briefing.map(aged)))
    }

    /// From how many ms on a request is slow, and the last such ones, the newest first.
    pub async fn slow_requests(self) -> Result<(u64, Vec<SlowRequest>), Status> {
        let _room = self.enter(Request::SlowRequests).await?;
        let service = &self.client.service;
        Ok((service.config.slow_request_ms, service.timers.slow()))
    }

    /// Does long work for this call away from the threads that serve.
    async fn offload<T: Send + 'static>(
        self,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.client.offload(work).await
    }
}

impl Service {
    /// Keeps what an operator says, for people to read.
    pub fn brief(&self, status: &str) -> Result<(), Status> {
        if status.len() > BRIEFING_BYTES_MAX {
            let text =
                format!("quorate: the status exceeds the limit of {BRIEFING_BYTES_MAX} bytes");
            return Err(Status::new(Code::InvalidArgument, text));
        }
        let (status, at_ms) = (status.into(), self.now_ms());
        *self.briefing.lock() = Some(Briefing { status, at_ms });
        Ok(())
    }
}

/// Returns the first leases from `from` on that the client may see, and one more if there is one.
fn visible_leases(
    client: &Client,
    reader: &Reader,
    from: LeaseId,
) -> Result<Vec<ListedLease>, Status> {
    let is_root = reader.granted(client.credentials.as_ref())?.is_root;
    let may = |request: Request<'_>| client.authorize(reader, request).is_ok();
    let may_read = |key: &Bytes| may(Request::Changes(&Interval::Key(key.clone())));
    let visible = |id| {
        let (ttl, keys) = (
            reader.lease(id)?.ttl,
            reader.first_lease_keys(id, LEASE_KEYS_SHOWN),
        );
        let may_read_all = || {
            may(Request::TimeToLive {
                id,
                with_keys: true,
            })
        };
        let is_visible = is_root || !keys.is_empty() && keys.iter().all(may_read) && may_read_all();
        let cut = |key: Bytes| key.slice(..key.len().min(KEY_BYTES_MAX));
        is_visible.then(|| ListedLease {
            id,
            ttl,
            remaining_ms: None,
            key_count: reader.count_lease_keys(id, LEASE_KEYS_COUNTED),
            keys: keys.into_iter().map(cut).collect(),
            is_revocable: !client.is_read_only && may(Request::Revoke(id)),
        })
    };
    let page = |from| reader.lease_ids(from, LEASES_MAX);
    let pages = std::iter::successors(Some(page(from)), |ids| {
        Some(page(LeaseId(ids.last()?.0.checked_add(1)?)))
    });
    Ok(pages
        .flatten()
        .filter_map(visible)
        .take(LEASES_MAX + 1)
        .collect())
}

/// `None` for a key of another form, and for one that has gone meanwhile.
fn claim(reader: &Reader, key: Bytes, lease: LeaseId) -> Result<Option<ListedClaim>, Status> {
    if key.len() > KEY_BYTES_MAX || !key.ends_with(format!("/{:x}", lease.0).as_bytes()) {
        return Ok(None);
    }
    let request = RangeRequest {
        keys_only: true,
        ..RangeRequest::new(Interval::Key(key.clone()))
    };
    let found = reader.range(&request)?.kvs.pop();
    let written = reader.history(&key, 1)?.pop();
    Ok(found.zip(written).map(|(found, written)| ListedClaim {
        key,
        lease,
        create_revision: found.create_revision,
        written,
    }))
}
