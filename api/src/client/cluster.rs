//! The connections to one cluster, and the attempts of a request on its members.
//!
//! An attempt is never canceled while it can still finish in time. If it receives nothing for a
//! while, the request also tries the next member. A read takes the first response. A write only
//! connects in this way, and is then sent to one member at a time.

use super::login::Login;
use super::member::{Check, Connection, Member, lock};
use super::order::{Occasion, Order, Turn};
use super::{Error, Kind, Options, may_have_happened};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::HeaderValue;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;
use tonic::{Response, Status};

/// How long an attempt may receive nothing before the next member is tried too.
const PATIENCE: Duration = Duration::from_millis(500);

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

#[derive(Debug)]
pub(super) struct Cluster {
    /// The members in the order of their endpoints. There is at least one.
    members: Vec<Arc<Member>>,
    /// The index of the member to try first, modulo their number.
    preferred: AtomicUsize,
    connect_timeout: Duration,
    login: Option<Login>,
    /// The auth token, which every member of the cluster accepts.
    token: Arc<Mutex<Option<HeaderValue>>>,
}

impl Cluster {
    pub fn new(options: &Options, login: Option<Login>) -> Result<Self, Error> {
        Ok(Self {
            members: members(options, &[])?,
            preferred: AtomicUsize::new(0),
            connect_timeout: options.connect_timeout,
            login,
            token: Arc::default(),
        })
    }

    pub fn with_login(&self, login: Login) -> Self {
        Self {
            members: self.members.clone(),
            preferred: AtomicUsize::new(0),
            connect_timeout: self.connect_timeout,
            login: Some(login),
            token: Arc::default(),
        }
    }

    /// Returns this cluster at other endpoints. It keeps the token and the open connections.
    pub fn with_members(&self, options: &Options) -> Result<Self, Error> {
        Ok(Self {
            members: members(options, &self.members)?,
            preferred: AtomicUsize::new(0),
            connect_timeout: self.connect_timeout,
            login: self.login(),
            token: Arc::clone(&self.token),
        })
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

    /// Returns whether to start over after every member has failed. A write does not wait for a
    /// cluster that is down, but it waits for an election. A single member has waited itself.
    pub fn may_succeed_later(&self, access: Access, error: &Error) -> bool {
        match error.kind() {
            Kind::Moving | Kind::InvalidToken => true,
            Kind::NoLeader if self.members.len() > 1 => true,
            Kind::TooManyRequests => access == Access::Read,
            Kind::Learner => false,
            _ => access == Access::Read && access.may_succeed_elsewhere(error),
        }
    }

    /// Runs the call until a member serves it, an error is final, or every member has failed. If
    /// `retries` is set, the members that have failed are tried again while another one hangs.
    pub async fn try_each<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        access: Access,
        deadline: Deadline,
        retries: bool,
        call: &impl Fn(Connection) -> F,
    ) -> Result<T, Error> {
        let mut order = Order::new(self.preferred.load(Relaxed), self.members.len());
        let mut pace = Pace::new(deadline, self.patience(deadline));
        let mut running = FuturesUnordered::new();
        let mut occasion = Occasion::Idle;
        let mut has_time = true;
        loop {
            if has_time && let Some(turn) = order.next(occasion) {
                let attempt = self.attempt(turn, access, deadline, call);
                running.push(observed(attempt, pace.restart()));
            }
            let (turn, step) = tokio::select! {
                biased;
                ended = running.next() => match ended {
                    Some(ended) => ended,
                    None => return Err(order.into_error()),
                },
                due = pace.due(), if self.members.len() > 1 => {
                    occasion = due;
                    has_time = !deadline.left().is_zero();
                    continue;
                }
            };
            let member = &*self.members[turn.member];
            let result = match step {
                Step::DoesNotServe => None,
                Step::Ended(result) => Some(result),
                Step::Connected(connection) => {
                    let result = send(member, access, deadline, call(connection)).await;
                    if access == Access::WriteOnce {
                        return self.conclude(turn, result);
                    }
                    Some(result)
                }
            };
            match result {
                None => order.pass_over(turn.member, member.not_serving()),
                Some(Err(error)) if access.may_succeed_elsewhere(&error) => {
                    if error.kind() == Kind::InvalidToken {
                        self.forget_token();
                    }
                    order.fail(turn, error, retries);
                }
                Some(result) => return self.conclude(turn, result),
            }
            occasion = match running.is_empty() {
                true => Occasion::Idle,
                false => Occasion::Failure,
            };
            has_time = !deadline.left().is_zero();
        }
    }

    /// Returns [`PATIENCE`], or less if the caller's timeouts would leave a member untried.
    fn patience(&self, deadline: Deadline) -> Duration {
        let count = u32::try_from(self.members.len()).unwrap_or(u32::MAX);
        PATIENCE
            .min(self.connect_timeout)
            .min(deadline.timeout / count)
            .max(Duration::from_millis(1))
    }

    /// Connects to a member and logs in. A read is also sent.
    async fn attempt<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        turn: Turn,
        access: Access,
        deadline: Deadline,
        call: &impl Fn(Connection) -> F,
    ) -> (Turn, Step<T>) {
        let step = match self.connect(turn, access, deadline).await {
            Err(error) => Step::Ended(Err(error)),
            Ok(None) => Step::DoesNotServe,
            Ok(Some(connection)) if access == Access::Read => {
                let member = &self.members[turn.member];
                Step::Ended(send(member, access, deadline, call(connection)).await)
            }
            Ok(Some(connection)) => Step::Connected(connection),
        };
        (turn, step)
    }

    /// Returns `None` if the member is passed over.
    async fn connect(
        &self,
        turn: Turn,
        access: Access,
        deadline: Deadline,
    ) -> Result<Option<Connection>, Error> {
        let member = &*self.members[turn.member];
        let has_others = self.members.len() > 1;
        let check = match access {
            _ if turn.is_selective => Check::Serves,
            Access::Read if !has_others => Check::Nothing,
            _ => Check::Responds,
        };
        let channel = member.connect_within(deadline.left(), check).await?;
        if turn.is_selective && !member.serves() {
            return Ok(None);
        }
        Ok(Some(Connection {
            token: self.log_in(member, &channel, deadline).await?,
            channel,
            // A write that waited on a member without a leader would have an unknown outcome.
            needs_leader: turn.is_selective || has_others && access != Access::Read,
        }))
    }

    /// Returns the auth token. It logs in if there is a user but no token yet.
    async fn log_in(
        &self,
        member: &Member,
        channel: &Channel,
        deadline: Deadline,
    ) -> Result<Option<HeaderValue>, Error> {
        let known = lock(&self.token).clone();
        let (None, Some(login)) = (&known, &self.login) else {
            return Ok(known);
        };
        let logged_in = member.call(deadline.left(), login.token(channel.clone()));
        let token = logged_in
            .await
            .map_err(|status| match member.error(status, true) {
                // The caller's request was not sent, whatever happened to the login.
                Error::OutcomeUnknown { status, .. } => member.unreachable(status.message().into()),
                error => error,
            })?;
        lock(&self.token).clone_from(&token);
        Ok(token)
    }

    /// Makes later requests start at the member of this turn if it has responded, or else after it.
    fn conclude<T>(&self, turn: Turn, result: Result<T, Error>) -> Result<T, Error> {
        let has_failed = result.as_ref().is_err_and(|it| it.status().is_none());
        self.preferred
            .store(turn.member + usize::from(has_failed), Relaxed);
        result
    }
}

/// How far an attempt has come.
enum Step<T> {
    DoesNotServe,
    /// The member is ready for a write, which has not been sent.
    Connected(Connection),
    Ended(Result<T, Error>),
}

async fn send<T>(
    member: &Member,
    access: Access,
    deadline: Deadline,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    match member.call(deadline.left(), call).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(member.error(status, access != Access::Read)),
    }
}

/// Decides when a request starts an attempt in addition to the running ones.
struct Pace {
    deadline: Deadline,
    patience: Duration,
    /// When the latest attempt last received anything.
    progress: Arc<Mutex<Instant>>,
    is_late: bool,
}

impl Pace {
    fn new(deadline: Deadline, patience: Duration) -> Self {
        Self {
            deadline,
            patience,
            progress: Arc::new(Mutex::new(deadline.start)),
            is_late: false,
        }
    }

    /// Starts to measure the silence of a new attempt.
    fn restart(&mut self) -> Arc<Mutex<Instant>> {
        self.progress = Arc::new(Mutex::new(Instant::now()));
        Arc::clone(&self.progress)
    }

    /// Waits until the latest attempt is silent. It also returns when a quarter of the timeout is
    /// left, because a response that trickles in may not be complete in time.
    async fn due(&mut self) -> Occasion {
        loop {
            let silence = lock(&self.progress).elapsed();
            let until_silent = self.patience.saturating_sub(silence);
            let until_late = match self.is_late {
                true => Duration::MAX,
                false => self
                    .deadline
                    .left()
                    .saturating_sub(self.deadline.timeout / 4),
            };
            let pause = until_silent.min(until_late);
            if !pause.is_zero() {
                sleep(pause).await;
                continue;
            }
            *lock(&self.progress) = Instant::now();
            self.is_late |= until_late.is_zero();
            return match self.is_late {
                true => Occasion::Late,
                false => Occasion::Silence,
            };
        }
    }
}

/// Runs an attempt, and notes the time whenever it receives something. `FuturesUnordered` polls
/// only the futures that were woken, and each piece of a response wakes its attempt.
async fn observed<T>(attempt: impl Future<Output = T>, progress: Arc<Mutex<Instant>>) -> T {
    let mut attempt = pin!(attempt);
    poll_fn(|task| {
        *lock(&progress) = Instant::now();
        attempt.as_mut().poll(task)
    })
    .await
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
