//! The Rust client. Every command of the CLI uses it.
//!
//! ```no_run
//! use quorate_api::client::Client;
//! use std::time::Duration;
//!
//! # async fn run() -> Result<(), quorate_api::client::Error> {
//! let client = Client::at("10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379")?;
//! let lock = client.lock("deploy", Duration::from_secs(10)).await?;
//! lock.set("release", "v42").await?;
//! lock.release().await?;
//! # Ok(()) }
//! ```
//!
//! The client keeps one connection to each member that it uses, and starts each request at the
//! member that responded last. It prefers a member that serves and has a leader. If a member sends
//! nothing for half a second, the client also tries the next one.
//!
//! A read is repeated on any member until the timeout expires. A write is repeated only if it was
//! not sent, or if a member rejected it without applying it. Otherwise the result is
//! [`Error::OutcomeUnknown`].
//!
//! Must not know: what is read or written.

mod cause;
mod cluster;
mod endpoint;
mod error;
mod keys;
mod leader;
mod leases;
mod lock;
mod login;
mod member;
mod order;
mod scan;
mod session;
mod stubs;
mod watch;

pub use cause::Cause;
pub use endpoint::Endpoint;
pub use error::{
    ENDPOINTS_METADATA, Error, KIND_METADATA, Kind, SUSPENDED_MESSAGE, is_damage,
    is_history_replaced, may_have_happened,
};
pub use keys::KeyRange;
pub use leader::Observer;
pub use leases::Lease;
pub use lock::Lock;
pub use member::Connection;
pub use scan::Scan;
pub use session::Session;
pub use stubs::{
    admin, auth, backup, cluster, election, history, inspect, keyspaces, kv, lease, maintenance,
    switch, upgrade, watch,
};
pub use watch::{Watch, requiring_leader};

use crate::router::{Router, check_security, uses_tls};
use crate::tls::ClientTls;
use cluster::{Access, Cluster, Deadline};
use login::Login;
use member::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The pause after every endpoint has failed, before the next attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Where to connect and how long to wait.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`, in the order to try.
    /// An endpoint without a scheme uses TLS if and only if `tls` is set.
    pub endpoints: Vec<String>,
    pub tls: Option<ClientTls>,
    /// How long a member may take to accept a connection, or to respond on an idle one.
    pub connect_timeout: Duration,
    /// The timeout for one call on one endpoint, and the default of [`Client::with_timeout`].
    pub request_timeout: Duration,
}

impl Default for Options {
    /// Returns etcdctl's defaults: `127.0.0.1:2379`, 2 s to connect, and 5 s for a call.
    fn default() -> Self {
        Self {
            endpoints: vec!["127.0.0.1:2379".to_owned()],
            tls: None,
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(5),
        }
    }
}

/// A client for a cluster or a keyspace. Its clones share its connections and its auth token.
#[derive(Clone, Debug)]
pub struct Client {
    options: Arc<Options>,
    /// Receives the requests. It is replaced when the caller's keyspace moves to another cluster.
    cluster: Arc<Mutex<Arc<Cluster>>>,
    /// A cache for the keyspace's routing table, or `None` if routing is turned off.
    router: Option<Arc<Mutex<Option<Arc<Router>>>>>,
    timeout: Duration,
    /// If false, a request fails as soon as each endpoint has been tried once.
    retries: bool,
}

impl Client {
    /// Validates the endpoints without connecting to them.
    pub fn new(options: &Options) -> Result<Self, Error> {
        Ok(Self {
            options: Arc::new(options.clone()),
            cluster: shared(Cluster::new(options, None)?),
            router: Some(Arc::default()),
            timeout: options.request_timeout,
            retries: true,
        })
    }

    /// Returns a client with the default options for a comma-separated list of endpoints. It
    /// connects on first use.
    pub fn at(endpoints: &str) -> Result<Self, Error> {
        Self::new(&Options {
            endpoints: endpoints
                .split(',')
                .map(|endpoint| endpoint.trim().to_owned())
                .collect(),
            ..Options::default()
        })
    }

    /// Logs in before the first request, and again when the auth token expires.
    #[must_use]
    pub fn with_login(self, name: &str, password: &str) -> Self {
        self.with_cluster(self.current().with_login(Login::new(name, password)))
    }

    /// Sets the timeout of each request, including its retries.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        let router = self.router.map(|_| Arc::default());
        Self {
            timeout,
            router,
            ..self
        }
    }

    /// Sends every key to the given endpoints, for a network in which other partitions are
    /// unreachable.
    #[must_use]
    pub fn without_routing(mut self) -> Self {
        self.router = None;
        self
    }

    /// Tries each endpoint once for each request, as a health check should, and resumes no watch.
    #[must_use]
    pub fn without_retries(mut self) -> Self {
        self.retries = false;
        self.without_routing()
    }

    /// Returns a client for other endpoints of the same cluster, such as those of one member. A
    /// client that sends its password over TLS rejects endpoints without it.
    pub fn with_endpoints(&self, endpoints: Vec<String>) -> Result<Self, Error> {
        if self.current().login().is_some() {
            let mut others = endpoints.clone();
            others.retain(|url| !self.options.endpoints.contains(url));
            others.retain(|url| !uses_tls(&self.options_for(vec![url.clone()])));
            check_security(&self.options, &others)?;
        }
        let options = self.options_for(endpoints);
        let client = self.with_cluster(self.current().with_members(&options)?);
        let options = Arc::new(options);
        Ok(Self { options, ..client })
    }

    /// Returns the endpoints that the client was created with.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.options.endpoints.iter().map(String::as_str)
    }

    /// Returns whether any of the client's endpoints uses TLS.
    pub fn uses_tls(&self) -> bool {
        uses_tls(&self.options)
    }

    /// Returns the timeout of each request, including its retries.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Runs a call that is safe to repeat, until a member responds or the timeout expires. It may
    /// run on several members at the same time.
    ///
    /// ```no_run
    /// use quorate_api::client::{self, Client, Error};
    /// use quorate_api::etcdserverpb::MemberListRequest;
    ///
    /// async fn count_members(client: &Client) -> Result<usize, Error> {
    ///     let request = MemberListRequest { linearizable: true };
    ///     let list = async |connection| client::cluster(connection).member_list(request).await;
    ///     Ok(client.query(list).await?.members.len())
    /// }
    /// ```
    pub async fn query<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Error> {
        self.retry(Access::Read, call).await
    }

    /// Runs a call that must be applied at most once. It is repeated only if it had no effect.
    ///
    /// ```no_run
    /// use quorate_api::client::{self, Client, Error};
    /// use quorate_api::etcdserverpb::LeaseGrantRequest;
    ///
    /// async fn grant(client: &Client) -> Result<i64, Error> {
    ///     let request = LeaseGrantRequest { ttl: 60, id: 0 };
    ///     let grant = async |connection| client::lease(connection).lease_grant(request).await;
    ///     Ok(client.mutate(grant).await?.id)
    /// }
    /// ```
    ///
    /// # Errors
    /// After [`Error::OutcomeUnknown`] the call may have been applied. After any other error, it
    /// was not.
    pub async fn mutate<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Error> {
        self.retry(Access::Write, call).await
    }

    /// Like [`Self::query`], for a call that opens a stream or waits for long. It logs in again,
    /// because such a call cannot renew its token. Keep the connection while the stream is in use,
    /// or its keepalive pings stop.
    pub async fn open<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(Connection) -> F,
    ) -> Result<(T, Connection), Error> {
        self.current().forget_token();
        let with_connection = |mut connection: Connection| {
            // The caller decides whether its stream ends when the leader is lost.
            connection.needs_leader = false;
            let opening = call(connection.clone());
            async { Ok(opening.await?.map(|opened| (opened, connection))) }
        };
        self.retry(Access::Read, with_connection).await
    }

    /// Like [`Self::query`], but tries each endpoint only once, sends no auth token, and ignores
    /// [`Self::with_timeout`].
    pub async fn query_without_login<T>(
        &self,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let call = |connection: Connection| call(connection.channel);
        let deadline = Deadline::after(Duration::MAX);
        let cluster = self.current();
        cluster.try_each(Access::Read, deadline, false, &call).await
    }

    /// Like [`Self::mutate`], but runs the call only once, sends no auth token, and ignores
    /// [`Self::with_timeout`].
    pub async fn mutate_without_login<T>(
        &self,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let call = Mutex::new(Some(call));
        let call = |connection: Connection| {
            let call = lock(&call).take().expect("the write runs once");
            call(connection.channel)
        };
        let deadline = Deadline::after(Duration::MAX);
        let cluster = self.current();
        cluster
            .try_each(Access::WriteOnce, deadline, false, &call)
            .await
    }

    /// The same as [`Self::query_without_login`].
    #[deprecated(since = "0.3.0", note = "use `query`, or `query_without_login`")]
    pub async fn read<T>(
        &self,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        self.query_without_login(call).await
    }

    /// The same as [`Self::mutate_without_login`].
    #[deprecated(since = "0.3.0", note = "use `mutate`, or `mutate_without_login`")]
    pub async fn write<T>(
        &self,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        self.mutate_without_login(call).await
    }

    /// `call` is not an `AsyncFn`, because the compiler cannot prove that such a future is `Send`.
    async fn retry<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        access: Access,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Error> {
        let deadline = Deadline::after(self.timeout);
        let mut earlier = None;
        // A write that is sent just before the deadline would have an unknown outcome.
        let reserve = match access {
            Access::Read => Duration::ZERO,
            _ => (self.timeout / 5).min(Duration::from_secs(1)),
        };
        loop {
            let cluster = self.current();
            let error = match cluster
                .try_each(access, deadline, self.retries, &call)
                .await
            {
                Err(error) if self.retries => error,
                result => return result,
            };
            let has_moved = error
                .status()
                .map_or(Ok(false), |status| self.follow(status))?;
            let may_retry = has_moved || cluster.may_succeed_later(access, &error);
            let was_not_sent = matches!(error, Error::Unreachable { .. });
            if deadline.left().is_zero() && (may_retry || was_not_sent) {
                // The deadline cut this attempt short, so the earlier error is more informative.
                return Err(earlier.unwrap_or(error));
            } else if !may_retry || deadline.left() <= RETRY_PAUSE + reserve {
                return Err(error);
            }
            earlier = Some(error);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Repeats a request after each transient error, without a time limit.
    async fn persist<T, F: Future<Output = Result<T, Error>>>(
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            match request().await {
                Err(error) if error.is_transient() => tokio::time::sleep(RETRY_PAUSE).await,
                result => return result,
            }
        }
    }

    /// If an error names the cluster to which the keyspace has moved, sends later requests there.
    fn follow(&self, status: &Status) -> Result<bool, Error> {
        let moved = error::redirect(status).filter(|_| Kind::of(status) == Kind::Moved);
        let Some(endpoints) = moved else {
            return Ok(false);
        };
        let moved = self.for_cluster(endpoints.split(',').map(str::to_owned).collect())?;
        *lock(&self.cluster) = moved.current();
        Ok(true)
    }

    /// Returns a client with the same credentials for another cluster, which a member has named.
    pub(crate) fn for_cluster(&self, endpoints: Vec<String>) -> Result<Self, Error> {
        check_security(&self.options, &endpoints)?;
        let options = self.options_for(endpoints);
        let client = self.with_cluster(Cluster::new(&options, self.current().login())?);
        let options = Arc::new(options);
        Ok(Self { options, ..client })
    }

    fn refused(&self, status: Status) -> Error {
        let endpoint = self.current().endpoints();
        let status = Box::new(status);
        Error::Refused { endpoint, status }
    }

    /// Returns an error of this kind that the client has detected itself.
    fn own_error(&self, kind: Kind, message: String) -> Error {
        let mut status = Status::aborted(message);
        if let Some(name) = kind.name() {
            let name = MetadataValue::from_static(name);
            status.metadata_mut().insert(KIND_METADATA, name);
        }
        self.refused(status)
    }

    /// Returns an error of the kind [`Kind::Compacted`], which makes the caller read again.
    fn history_replaced(&self) -> Error {
        self.refused(Status::out_of_range(error::HISTORY_REPLACED))
    }

    fn options_for(&self, endpoints: Vec<String>) -> Options {
        Options {
            endpoints,
            ..Options::clone(&self.options)
        }
    }

    fn with_cluster(&self, cluster: Cluster) -> Self {
        let cluster = shared(cluster);
        let client = self.clone().with_timeout(self.timeout);
        Self { cluster, ..client }
    }

    fn current(&self) -> Arc<Cluster> {
        Arc::clone(&lock(&self.cluster))
    }
}

fn shared(cluster: Cluster) -> Arc<Mutex<Arc<Cluster>>> {
    Arc::new(Mutex::new(Arc::new(cluster)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::RangeRequest;

    /// `tokio::spawn` also makes the compiler check that every future is `Send`.
    #[tokio::test]
    #[expect(deprecated, reason = "programs still call `read` and `write`")]
    async fn every_request_can_be_spawned_and_reports_an_unreachable_cluster() {
        let options = Options {
            endpoints: vec!["http://127.0.0.1:1/ignored".to_owned()],
            request_timeout: Duration::from_millis(100),
            ..Options::default()
        };
        let client = Client::new(&options).unwrap();
        let requests = tokio::spawn(async move {
            let range = KeyRange::one(b"a");
            let request = RangeRequest::default;
            let mut scan = client.scan(&range, 0).await.unwrap();
            let key = &range;
            [
                client
                    .read(async |it| kv(it).range(RangeRequest::default()).await)
                    .await
                    .err(),
                client
                    .write(async |it| kv(it).range(key.request()).await)
                    .await
                    .err(),
                client
                    .query(async |it| kv(it).range(key.request()).await)
                    .await
                    .err(),
                client
                    .mutate(async |it| kv(it).range(request()).await)
                    .await
                    .err(),
                client
                    .open(async |it| kv(it).range(request()).await)
                    .await
                    .err(),
                client.get(b"a").await.err(),
                client.put(Default::default()).await.err(),
                client.delete(Default::default()).await.err(),
                client.txn(Default::default()).await.err(),
                client.set("a", "b").await.err(),
                client.compare_and_set("a", 0, "b").await.err(),
                client.lock("a", Duration::from_secs(5)).await.err(),
                client.leader("a").await.err(),
                scan.next().await.err(),
                Router::connect(&options).await.err(),
                async { client.watch(Default::default()).await?.next().await }
                    .await
                    .err(),
            ]
        });
        for error in requests.await.unwrap() {
            assert!(
                matches!(error, Some(Error::Unreachable { .. })),
                "{error:?}"
            );
        }
    }

    #[test]
    fn password_for_a_tls_endpoint_is_not_sent_to_a_plaintext_one() {
        let options = Options {
            endpoints: vec!["https://a:1".to_owned()],
            ..Options::default()
        };
        let client = Client::new(&options).unwrap().with_login("root", "secret");
        let accepts = |url: &str| client.with_endpoints(vec![url.to_owned()]).is_ok();
        assert!(accepts("https://b:1") && !accepts("http://b:1"));
    }

    #[test]
    fn debug_output_omits_the_password() {
        let client = Client::new(&Options::default()).unwrap();
        let text = format!("{:?}", client.with_login("ada", "hunter2"));
        assert!(text.contains("ada") && !text.contains("hunter2"), "{text}");
    }
}
