//! The connections to one cluster: which member to try next, and what its failure means.

use super::{Endpoint, Error, Kind, Options, auth, may_have_happened};
use crate::etcdserverpb::AuthenticateRequest;
use crate::tls::{ClientTls, Material, reason};
use http::HeaderValue;
use std::collections::VecDeque;
use std::error::Error as StdError;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, iter};
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tonic::transport::{self, Channel};
use tonic::{Code, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::Service;

/// A member that has not responded for this long gets a health check before a request. The kernel
/// accepts connections for a frozen process, and a write sent there has an unknown outcome.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A connection to one member. It adds the auth token to each call.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(super) channel: Channel,
    token: Option<HeaderValue>,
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
        self.channel.call(request)
    }
}

/// Whether a call can be repeated.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Access {
    Read,
    /// A write, which is repeated only if the failed attempt had no effect.
    Write,
    /// Never repeated, because running the call consumes it.
    WriteOnce,
}

impl Access {
    /// Returns whether the call can be repeated after this error, and another member may serve it.
    fn may_succeed_elsewhere(self, error: &Error) -> bool {
        match error {
            Error::Unreachable { .. } => true,
            Error::Refused { status, .. } => {
                may_have_happened(status) && self == Self::Read
                    || [
                        Kind::Learner,
                        Kind::Moving,
                        Kind::InvalidToken,
                        Kind::NoLeader,
                    ]
                    .contains(&error.kind())
            }
            _ => false,
        }
    }

    /// Returns whether to start over after every member has failed. A write does not wait for a
    /// cluster that is down.
    pub fn may_succeed_later(self, error: &Error) -> bool {
        match error.kind() {
            Kind::Moving | Kind::InvalidToken => true,
            Kind::TooManyRequests => self == Self::Read,
            Kind::Learner => false,
            _ => self == Self::Read && self.may_succeed_elsewhere(error),
        }
    }
}

/// The time at which a request fails, including its retries.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    start: Instant,
    timeout: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        let start = Instant::now();
        Self { start, timeout }
    }

    pub fn left(self) -> Duration {
        self.timeout.saturating_sub(self.start.elapsed())
    }
}

/// A user's name and password.
#[derive(Clone)]
pub(super) struct Login(AuthenticateRequest);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Login").field(&self.0.name).finish()
    }
}

impl Login {
    pub fn new(name: &str, password: &str) -> Self {
        let (name, password) = (name.to_owned(), password.to_owned());
        Self(AuthenticateRequest { name, password })
    }

    /// Returns a new auth token, or `None` if authentication is disabled.
    async fn token(&self, channel: Channel) -> Result<Option<HeaderValue>, Status> {
        let mut stub = auth(channel);
        let mut result = stub.authenticate(self.0.clone()).await;
        // A password from a file can have a BOM and a CR, which `quorate user add` drops.
        let bare = self.0.password.trim_start_matches('\u{feff}');
        let bare = bare.trim_end_matches('\r');
        let is_wrong = |status: &Status| status.code() == Code::InvalidArgument;
        if bare != self.0.password && result.as_ref().is_err_and(is_wrong) {
            result = stub.authenticate(Self::new(&self.0.name, bare).0).await;
        }
        match result {
            Ok(response) => {
                let mut token = HeaderValue::from_str(&response.get_ref().token).ok();
                token.iter_mut().for_each(|it| it.set_sensitive(true));
                Ok(token)
            }
            Err(status) if status.message().ends_with("authentication is not enabled") => Ok(None),
            // etcd rejects a user who has no password with the code `Unknown`. Do not retry it.
            Err(status) if status.message().ends_with("for no password user") => {
                Err(Status::invalid_argument(status.message()))
            }
            Err(status) => Err(status),
        }
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    /// The members in the order of their endpoints. There is at least one.
    members: Vec<Arc<Member>>,
    /// The index of the member to try first, modulo their number.
    preferred: AtomicUsize,
    login: Option<Login>,
    /// The auth token, which every member of the cluster accepts.
    token: Arc<Mutex<Option<HeaderValue>>>,
}

impl Cluster {
    pub fn new(options: &Options, login: Option<Login>) -> Result<Self, Error> {
        Ok(Self::of(members(options, &[])?, login, Arc::default()))
    }

    fn of(
        members: Vec<Arc<Member>>,
        login: Option<Login>,
        token: Arc<Mutex<Option<HeaderValue>>>,
    ) -> Self {
        Self {
            members,
            preferred: AtomicUsize::new(0),
            login,
            token,
        }
    }

    pub fn with_login(&self, login: Login) -> Self {
        Self::of(self.members.clone(), Some(login), Arc::default())
    }

    /// Returns this cluster at other endpoints. It keeps the token and the open connections.
    pub fn with_members(&self, options: &Options) -> Result<Self, Error> {
        let members = members(options, &self.members)?;
        Ok(Self::of(members, self.login(), Arc::clone(&self.token)))
    }

    pub fn endpoints(&self) -> String {
        Vec::from_iter(self.members.iter().map(|member| &*member.name)).join(", ")
    }

    pub fn login(&self) -> Option<Login> {
        self.login.clone()
    }

    pub fn forget_token(&self) {
        *lock(&self.token) = None;
    }

    /// Makes later calls start at the next member, after a stream to the preferred one has ended.
    pub fn prefer_next(&self) {
        self.preferred.fetch_add(1, Relaxed);
    }

    /// Runs the call on one member after the other, until one serves it or an error is final. A
    /// member whose health check says that it does not serve is tried last.
    pub async fn try_each<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        access: Access,
        deadline: Deadline,
        call: &impl Fn(Connection) -> F,
    ) -> Result<T, Error> {
        let (first, count) = (self.preferred.load(Relaxed), self.members.len());
        // A member that hangs must not use up the time that the others need.
        let share = deadline.timeout / u32::try_from(count).unwrap_or(u32::MAX);
        let limit = || match access {
            Access::Read => share.min(deadline.left()),
            Access::Write | Access::WriteOnce => deadline.left(),
        };
        let (mut tried, mut refused) = (Vec::new(), None);
        let mut queue = VecDeque::from_iter((0..count).map(|step| ((first + step) % count, true)));
        while let Some((index, may_defer)) = queue.pop_front() {
            let member = &*self.members[index];
            let connect_limit = match queue.is_empty() {
                true => limit(),
                false => limit().min(share).min(member.connect_timeout),
            };
            let is_checked = access != Access::Read || count > 1;
            let started = Deadline::after(limit());
            let connected = member.connect_within(connect_limit, is_checked).await;
            if connected.is_ok() && may_defer && !queue.is_empty() && !member.serves.load(Relaxed) {
                queue.push_back((index, false));
                continue;
            }
            let connected = match connected {
                Ok(channel) => self.log_in(member, channel, started).await,
                Err(error) => Err(error),
            };
            let (error, has_run) = match connected {
                Err(error) => (error, false),
                Ok(connection) => match member.call(limit(), call(connection)).await {
                    Ok(response) => {
                        self.preferred.store(index, Relaxed);
                        return Ok(response.into_inner());
                    }
                    Err(status) => (member.error(status, access != Access::Read), true),
                },
            };
            if error.kind() == Kind::InvalidToken {
                self.forget_token();
            }
            if !access.may_succeed_elsewhere(&error) || has_run && access == Access::WriteOnce {
                let has_failed = error.status().is_none();
                self.preferred
                    .store(index + usize::from(has_failed), Relaxed);
                return Err(error);
            }
            match error {
                Error::Unreachable { tried: more } => tried.extend(more),
                _ if error.kind() == Kind::Learner && refused.is_some() => {}
                _ => refused = Some(error),
            }
            if deadline.left().is_zero() {
                break;
            }
        }
        // A learner's rejection is reported only if every member is a learner.
        let refused = refused.filter(|error| error.kind() != Kind::Learner || tried.is_empty());
        Err(refused.unwrap_or(Error::Unreachable { tried }))
    }

    /// Logs in if there is a user but no auth token yet.
    async fn log_in(
        &self,
        member: &Member,
        channel: Channel,
        deadline: Deadline,
    ) -> Result<Connection, Error> {
        let mut token = lock(&self.token).clone();
        if let (None, Some(login)) = (&token, &self.login) {
            let logged_in = member.call(deadline.left(), login.token(channel.clone()));
            token = logged_in
                .await
                .map_err(|status| match member.error(status, true) {
                    // The caller's request was not sent, whatever happened to the login.
                    Error::OutcomeUnknown { status, .. } => {
                        member.unreachable(status.message().into())
                    }
                    error => error,
                })?;
            lock(&self.token).clone_from(&token);
        }
        Ok(Connection { channel, token })
    }
}

/// Returns a member for each endpoint, and reuses those in `known`.
fn members(options: &Options, known: &[Arc<Member>]) -> Result<Vec<Arc<Member>>, Error> {
    if options.endpoints.is_empty() {
        return Err(Error::NoEndpoint);
    }
    let member = |name: &String| match known.iter().find(|member| member.name == *name) {
        Some(member) => Ok(Arc::clone(member)),
        None => Member::new(name, options).map(Arc::new).map_err(|reason| {
            let endpoint = name.clone();
            Error::BadEndpoint { endpoint, reason }
        }),
    };
    options.endpoints.iter().map(member).collect()
}

#[derive(Debug)]
struct Member {
    /// The endpoint as the caller wrote it, for errors.
    name: String,
    endpoint: transport::Endpoint,
    tls: Option<ClientTls>,
    connect_timeout: Duration,
    /// The open connection, and when the member last responded on it.
    open: Mutex<Option<(Channel, Option<Instant>)>>,
    /// False if the last health check showed that the member does not serve.
    serves: AtomicBool,
}

impl Member {
    fn new(name: &str, options: &Options) -> Result<Self, String> {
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

    async fn connect_within(&self, limit: Duration, is_checked: bool) -> Result<Channel, Error> {
        let connected = timeout(limit, self.connect(is_checked)).await;
        let connected = connected.unwrap_or_else(|_| Err("the connection timed out".to_owned()));
        connected.map_err(|why| self.unreachable(why))
    }

    /// Returns a connection. If `is_checked`, the member has responded on it very recently.
    async fn connect(&self, is_checked: bool) -> Result<Channel, String> {
        let open = lock(&self.open).clone();
        if let Some((channel, responded)) = open {
            let is_recent = responded.is_some_and(|at| at.elapsed() < SILENCE_MAX);
            if is_recent || self.check(&channel, self.connect_timeout).await.is_ok() {
                return Ok(channel);
            }
        }
        let connected = match &self.tls {
            None => self.endpoint.connect().await,
            Some(tls) => tls.connect(&self.endpoint).await,
        };
        let channel = connected.map_err(|error| chain(&error))?;
        *lock(&self.open) = Some((channel.clone(), None));
        if is_checked {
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
    async fn call<T>(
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

    fn error(&self, status: Status, is_write: bool) -> Error {
        let (endpoint, status) = (self.name.clone(), Box::new(status));
        match not_sent(&status) {
            Some(why) => self.unreachable(why),
            None if is_write && may_have_happened(&status) => {
                Error::OutcomeUnknown { endpoint, status }
            }
            None => Error::Refused { endpoint, status },
        }
    }

    fn unreachable(&self, why: String) -> Error {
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
