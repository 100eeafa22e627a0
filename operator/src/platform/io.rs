//! The source of time, randomness and member connections for a pass.
//!
//! The planner receives only values. The simulator replaces all three.

use std::time::Duration;

use futures_util::future::{Either, select};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use crate::ids::{ClusterUuid, MemberId, UnixMs};
use crate::observed::Entropy;

/// Carries gRPC calls to one member.
pub type Connection = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

pub(crate) fn now() -> UnixMs {
    if let Some(io) = simulated::io() {
        return UnixMs(io.unix_ms());
    }
    #[expect(
        clippy::disallowed_methods,
        reason = "the platform is where time enters the operator"
    )]
    let now = std::time::SystemTime::now();
    let since = now
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    UnixMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Runs `work` with a timeout, and returns `None` if it times out.
pub(super) fn within<F: Future>(
    limit: Duration,
    work: F,
) -> impl Future<Output = Option<F::Output>> {
    let timer = match simulated::io() {
        Some(io) => io.timer(limit),
        None => Box::pin(tokio::time::sleep(limit)),
    };
    // Boxed, because a pass holds many of these futures and an API call's takes kilobytes.
    let first = select(Box::pin(work), timer);
    async {
        match first.await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }
}

pub(super) fn connect(
    url: &str,
    channel: impl FnOnce() -> Result<Channel, Status>,
) -> Result<Connection, Status> {
    if let Some(io) = simulated::io() {
        return Ok(io.connect(url));
    }
    let channel = channel()?.map_err(|error| Status::from_error(Box::new(error)));
    Ok(Connection::new(channel))
}

pub(super) fn entropy() -> Entropy {
    let uuid = || match simulated::io() {
        Some(io) => uuid::Uuid::from_u64_pair(io.random(), io.random()),
        None => uuid::Uuid::new_v4(),
    };
    let number = || {
        let (high, low) = uuid().as_u64_pair();
        // A UUID's version and variant bits are constant, so mix its halves to randomize every bit.
        (high ^ low.rotate_left(32)).max(1)
    };
    Entropy {
        member_id: MemberId(number()),
        cluster_uuid: ClusterUuid(uuid()),
        operation_id: number(),
    }
}

pub(crate) mod simulated {
    use std::cell::RefCell;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::time::Duration;

    /// The simulator's time, randomness and connections.
    pub trait Io: Send + Sync {
        /// Returns the current Unix time in milliseconds.
        fn unix_ms(&self) -> i64;
        /// Returns a future that completes after `duration`.
        fn timer(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;
        /// Returns the next number from the seeded generator.
        fn random(&self) -> u64;
        /// Connects to the admin service at this URL.
        fn connect(&self, url: &str) -> super::Connection;
    }

    thread_local! {
        static IO: RefCell<Option<Arc<dyn Io>>> = const { RefCell::new(None) };
    }

    /// Makes later passes on this thread use `io`, or real I/O if it is `None`.
    #[cfg(any(test, feature = "sim"))]
    pub fn install(io: Option<Arc<dyn Io>>) {
        IO.set(io);
    }

    pub(super) fn io() -> Option<Arc<dyn Io>> {
        IO.with_borrow(Clone::clone)
    }
}
