//! Quorate's Inspect service, which the console and the CLI use to browse a store.
//!
//! Any user can call it, and sees only what that user is allowed to read.

use super::call::{Briefing, Call, Client, Service, Terms};
use super::election::key_suffix;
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
/// The maximum number of leased keys that are scanned for one page of locks and elections.
const LEASED_KEYS_MAX: usize = 2_000;
/// A longer key is truncated in the list of leases, and omitted from the list of locks.
const KEY_BYTES_MAX: usize = 1024;
/// The memory reserved to render one value. It fits the largest default value as both JSON and
/// YAML, at the deepest allowed indentation.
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
    /// Lists one level of the key tree. An empty delimiter means `/`.
    pub async fn children(self, mut browse: Browse, delimiter: Bytes) -> Result<Page, Status> {
        let delimiter = Some(delimiter).filter(|delimiter| !delimiter.is_empty());
        let delimiter = delimiter.unwrap_or(Bytes::from_static(b"/"));

        let entered = self.enter(Request::Children).await?;
        entered.scope.inbound(&mut browse);
        let reader = self.client.fresh_reader(Request::Children).await?;

        let visible = reader.granted(self.client.credentials.as_ref())?.reads;
        let scope = entered.scope.as_of(reader.keyspace());
        let list = move || Ok(reader.children(&browse, &delimiter, &visible)?);
        scope.outbound(self.client.offload(list).await?)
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

    /// Returns one page of the keys that look like lock or election keys, and the next page's
    /// start.
    pub async fn claims(self, from: Bytes) -> Result<(Vec<ListedClaim>, Option<Bytes>), Status> {
        self.browse(move |reader, visible| {
            let mut claims = Vec::new();
            let mut next = None;
            let mut keys_left = LEASED_KEYS_MAX;

            for interval in visible {
                // Read one key more than the page holds, to learn where the next page starts.
                let keys = reader.leased_keys(interval.start().max(&from), keys_left + 1);
                for (key, lease) in keys
                    .into_iter()
                    .take_while(|(key, _)| interval.contains(key))
                {
                    if keys_left == 0 {
                        next.get_or_insert(key);
                    } else {
                        keys_left -= 1;
                        claims.extend(claim(reader, key, lease)?);
                    }
                }
            }
            Ok((claims, next))
        })
        .await
    }

    /// Runs `read` on a blocking thread, with the current state and the key ranges that the caller
    /// may read.
    async fn browse<T: Send + 'static>(
        self,
        read: impl FnOnce(&Reader, &[Interval]) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let _entered = self.enter(Request::Browse).await?;
        let reader = self.client.fresh_reader(Request::Browse).await?;
        let granted = reader.granted(self.client.credentials.as_ref())?;
        let work = move || read(&reader, &granted.reads);
        self.client.offload(work).await
    }

    /// Returns one page of leases starting at `from`, and the next page's start. Root sees all
    /// leases. Another user sees a lease only if it has keys, and the user may read all of them.
    pub async fn listed_leases(
        self,
        from: LeaseId,
    ) -> Result<(Vec<ListedLease>, Option<LeaseId>), Status> {
        let _entered = self.enter(Request::Browse).await?;
        let client = self.client;
        let reader = client.fresh_reader(Request::Browse).await?;

        let caller = client.clone();
        let state = Arc::clone(&reader);
        let list = move || visible_leases(&caller, &state, from);
        let mut leases = client.offload(list).await?;

        // The next page's start must also be a lease that this user may see, because any user who
        // knows the ID of a lease without keys can revoke it.
        let next = leases.drain(leases.len().min(LEASES_MAX)..).next();

        // The remaining times come from the leader, so request them concurrently.
        let handle = &client.service.handle;
        let timed = leases.into_iter().map(async |lease| ListedLease {
            remaining_ms: handle.ask_lease(lease.id, false).await,
            ..lease
        });
        Ok((join_all(timed).await, next.map(|lease| lease.id)))
    }

    /// Reads one key and formats it for display. The memory is reserved before the key is read.
    pub(crate) async fn render<T: Send + 'static>(
        self,
        request: RangeRequest,
        format: impl FnOnce(&KeyValue) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let _entered = self.enter(Request::Range(&request)).await?;
        let reserved = reserve(self.client, RENDERED_BYTES).await?;

        // The memory is reserved already, so the read must not wait for it again.
        let client = self.client.unbudgeted();
        let found = client
            .call(Terms::default())
            .range(request, |mut found, _| found.kvs.pop());
        let found = found
            .await?
            .ok_or_else(|| Status::new(Code::NotFound, "quorate: no such key"))?;

        // The work owns the reservation, so that it lasts even if the client leaves.
        let work = move || Ok((format(&found)?, reserved));
        let (rendered, _reserved) = self.client.offload(work).await?;
        Ok(rendered)
    }

    /// Returns the caller's user name and permissions, and whether auth is enabled.
    pub async fn rights(self) -> Result<Rights, Status> {
        self.client.service.settled().await;
        let _entered = self.enter(Request::Overview).await?;
        let reader = self.client.reader(Request::Overview)?;
        let credentials = &self.client.credentials;
        Ok(Rights {
            is_auth_enabled: reader.auth().status.enabled,
            user: credentials
                .as_ref()
                .map(|credentials| Arc::clone(&credentials.user)),
            granted: reader.granted(credentials.as_ref())?,
            is_read_only: self.client.is_read_only,
        })
    }

    /// Returns this member's status, and the operator's last report with its age in ms.
    pub async fn overview(self) -> Result<(Standing, Option<(Arc<str>, u64)>), Status> {
        let service = &self.client.service;
        let _entered = self.enter(Request::Overview).await?;
        let standing = service.standing();
        // The report describes the whole cluster, so outdated access rules must not disclose it.
        let may_serve = standing.member.catch_up.may_serve();
        let briefing = service.briefing.lock().clone().filter(|_| may_serve);
        let aged = |report: Briefing| (report.status, service.now_ms() - report.at_ms);
        Ok((standing, briefing.map(aged)))
    }

    /// Returns the slow-request threshold in ms, and the latest slow requests, newest first.
    pub async fn slow_requests(self) -> Result<(u64, Vec<SlowRequest>), Status> {
        let _entered = self.enter(Request::SlowRequests).await?;
        let service = &self.client.service;
        Ok((service.config.slow_request_ms, service.timers.slow()))
    }
}

impl Service {
    /// Stores the operator's status report for display.
    pub fn brief(&self, status: &str) -> Result<(), Status> {
        if status.len() > BRIEFING_BYTES_MAX {
            let text =
                format!("quorate: the status exceeds the limit of {BRIEFING_BYTES_MAX} bytes");
            return Err(Status::new(Code::InvalidArgument, text));
        }

        let status = status.into();
        let at_ms = self.now_ms();
        *self.briefing.lock() = Some(Briefing { status, at_ms });
        Ok(())
    }
}

/// Returns one page of the leases that the client may see, plus the first lease of the next page.
fn visible_leases(
    client: &Client,
    reader: &Reader,
    from: LeaseId,
) -> Result<Vec<ListedLease>, Status> {
    let is_root = reader.granted(client.credentials.as_ref())?.is_root;
    let may = |request: Request<'_>| client.authorize(reader, request).is_ok();
    let may_read = |key: &Bytes| may(Request::Changes(&Interval::Key(key.clone())));

    let visible = |id| {
        let ttl = reader.lease(id)?.ttl;
        let keys = reader.first_lease_keys(id, LEASE_KEYS_SHOWN);
        let may_read_all = || {
            may(Request::TimeToLive {
                id,
                with_keys: true,
            })
        };
        let is_visible = is_root || !keys.is_empty() && keys.iter().all(may_read) && may_read_all();

        let truncate = |key: Bytes| key.slice(..key.len().min(KEY_BYTES_MAX));
        is_visible.then(|| ListedLease {
            id,
            ttl,
            remaining_ms: None,
            key_count: reader.count_lease_keys(id, LEASE_KEYS_COUNTED),
            keys: keys.into_iter().map(truncate).collect(),
            is_revocable: !client.is_read_only && may(Request::Revoke(id)),
        })
    };

    // Any number of leases may be hidden from the client, so scan until the page is full.
    let page = |from| reader.lease_ids(from, LEASES_MAX);
    let pages = std::iter::successors(Some(page(from)), |ids| {
        Some(page(LeaseId(ids.last()?.0.checked_add(1)?)))
    });
    let leases = pages.flatten().filter_map(visible);
    Ok(leases.take(LEASES_MAX + 1).collect())
}

/// Returns the lock or election entry for a leased key, or `None` for any other or deleted key.
fn claim(reader: &Reader, key: Bytes, lease: LeaseId) -> Result<Option<ListedClaim>, Status> {
    if key.len() > KEY_BYTES_MAX || !key.ends_with(key_suffix(lease).as_bytes()) {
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
