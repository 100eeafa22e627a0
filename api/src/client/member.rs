//! The connection to one member, and what its failures mean.

use super::{Endpoint, Error, Kind, Options, may_have_happened};
use crate::tls::{ClientTls, Material, reason};
use http::HeaderValue;
use std::error::Error as StdError;
use std::iter;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{self, Channel};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::Service;

/// The metadata with which a member rejects a call, or ends a stream, while it has no leader.
pub(super) const HAS_LEADER: &str = "hasleader";
/// The only write that a member performs on its own.
const DEFRAGMENT: &str = "/etcdserverpb.Maintenance/Defragment";

/// A member that has not responded for this long gets a health check before a request. The kernel
/// accepts connections for a frozen process, and a write sent there has an unknown outcome.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A connection to one member. It adds the auth token to each call.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(super) channel: Channel,
    pub(super) token: Option<HeaderValue>,
    pub(super) needs_leader: bool,
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = transport::channel::ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        if self.needs_leader && request.uri().path() != DEFRAGMENT {
            let yes = HeaderValue::from_static("true");
            request.headers_mut().insert(HAS_LEADER, yes);
        }
        self.channel.call(request)
    }
}

/// What must be known about a member before a call is sent to it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Check {
    Nothing,
    /// It has responded very recently.
    Responds,
    /// Also, a member that did not serve is asked whether it does now.
    Serves,
}

#[derive(Debug)]
pub(super) struct Member {
    /// The endpoint as the caller wrote it, for errors.
    pub name: String,
    endpoint: transport::Endpoint,
    tls: Option<ClientTls>,
    connect_timeout: Duration,
    /// The open connection, and when the member last responded on it.
    open: Mutex<Option<(Channel, Option<Instant>)>>,
    /// False if the member has reported that it does not serve, or that it has no leader.
    serves: AtomicBool,
}

impl Member {
    pub fn new(name: &str, options: &Options) -> Result<Self, String> {
        let (address, _) = Endpoint::parse_url(name)?;
        let tls = match (address.is_secure(), &options.tls) {
            (_, Some(_)) if address.port().is_none() => {
                return Err("TLS is not supported over Unix sockets".to_owned());
            }
            (Some(false), _) => None,
            (Some(true), None) => {
                Some(ClientTls::new(&Material::default()).map_err(|why| why.to_string())?)
            }
            (_, tls) => tls.clone(),
        };
        let endpoint = transport::Endpoint::from_shared(address.url_or(tls.is_some()))
            .map_err(|why| why.to_string())?
            .connect_timeout(options.connect_timeout)
            // Without keepalives, a stream would never notice that its member silently died.
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5))
            .timeout(options.request_timeout)
            .tcp_nodelay(true);
        Ok(Self {
            name: name.to_owned(),
            endpoint,
            tls,
            connect_timeout: options.connect_timeout,
            open: Mutex::new(None),
            serves: AtomicBool::new(true),
        })
    }

    pub fn serves(&self) -> bool {
        self.serves.load(Relaxed)
    }

    pub async fn connect_within(&self, limit: Duration, check: Check) -> Result<Channel, Error> {
        let connected = timeout(limit, self.connect(check)).await;
        let connected = connected.unwrap_or_else(|_| Err("the connection timed out".to_owned()));
        connected.map_err(|why| self.unreachable(why))
    }

    async fn connect(&self, check: Check) -> Result<Channel, String> {
        let open = lock(&self.open).clone();
        if let Some((channel, responded)) = open {
            let is_recent = responded.is_some_and(|at| at.elapsed() < SILENCE_MAX);
            let is_known = is_recent && (check != Check::Serves || self.serves());
            if is_known || self.check(&channel, self.connect_timeout).await.is_ok() {
                return Ok(channel);
            }
        }
        let connected = match &self.tls {
            None => self.endpoint.connect().await,
            Some(tls) => tls.connect(&self.endpoint).await,
        };
        let channel = connected.map_err(|error| chain(&error))?;
        *lock(&self.open) = Some((channel.clone(), None));
        if check != Check::Nothing {
            let checked = self.check(&channel, Duration::MAX).await;
            checked.map_err(|status| not_sent(&status).unwrap_or(status.message().into()))?;
        }
        Ok(channel)
    }

    /// Fails unless the member responds to a health check, and notes whether it serves.
    async fn check(&self, channel: &Channel, limit: Duration) -> Result<(), Status> {
        let mut stub = HealthClient::new(channel.clone());
        let checked = self.call(limit, stub.check(HealthCheckRequest::default()));
        let serves = match checked.await {
            Err(status) if status.source().is_some() => return Err(status),
            Ok(response) => response.get_ref().status() != ServingStatus::NotServing,
            Err(_) => true,
        };
        self.serves.store(serves, Relaxed);
        Ok(())
    }

    /// Awaits a call, and drops the connection after a timeout or a transport error. Those are the
    /// only errors for which `Status::source` is set.
    pub async fn call<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let result = timeout(limit, call).await.unwrap_or_else(|elapsed| {
            let mut status = Status::deadline_exceeded("the request timed out");
            status.set_source(Arc::new(elapsed));
            Err(status)
        });
        let mut open = lock(&self.open);
        match (&result, &mut *open) {
            (Err(status), _) if status.source().is_some() => *open = None,
            (_, Some((_, responded))) => *responded = Some(Instant::now()),
            (_, None) => {}
        }
        result
    }

    /// Interprets the failure of a call.
    pub fn error(&self, status: Status, is_write: bool) -> Error {
        if Kind::of(&status) == Kind::NoLeader {
            self.serves.store(false, Relaxed);
        }
        let endpoint = self.name.clone();
        let status = Box::new(status);
        match not_sent(&status) {
            Some(why) => self.unreachable(why),
            None if is_write && may_have_happened(&status) => {
                Error::OutcomeUnknown { endpoint, status }
            }
            None => Error::Refused { endpoint, status },
        }
    }

    /// Returns the error of a member that was passed over, in case no time is left to return to it.
    pub fn not_serving(&self) -> Error {
        let why = "the member reports that it does not serve".to_owned();
        let tried = vec![(self.name.clone(), why)];
        Error::Unreachable { tried }
    }

    pub fn unreachable(&self, why: String) -> Error {
        *lock(&self.open) = None;
        let tried = vec![(self.name.clone(), why)];
        Error::Unreachable { tried }
    }
}

/// Returns the cause if the member cannot have read the request: a closed connection could not be
/// reopened, or the member rejected the TLS handshake.
fn not_sent(status: &Status) -> Option<String> {
    let text = chain(status.source()?);
    match causes(status).any(<dyn StdError>::is::<tonic::ConnectError>) {
        true => Some(text),
        false => reason::verdict_within(&text).map(|failure| failure.text),
    }
}

fn causes<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

fn chain(error: &(dyn StdError + 'static)) -> String {
    Vec::from_iter(causes(error).map(ToString::to_string)).join(": ")
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
