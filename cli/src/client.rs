//! Sends requests to a cluster: endpoint selection, retries, and the wording of errors.
//!
//! Every command relies on two rules:
//!
//! - A read can be retried on any endpoint until the timeout expires.
//! - A write is sent at most once. Until a connection is established, nothing has been sent and the
//!   next endpoint can be tried. After that, only the member's response shows whether the write was
//!   applied. Without a response, the outcome is unknown (exit code 3).
//!
//! This module does not depend on any command.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_api::client::{self as api, Error, may_have_happened};
use quorate_api::etcdserverpb::{MemberListRequest, RangeRequest, RangeResponse};
use quorate_api::tls::ClientTls;
use quorate_api::{router, routes};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Response, Status};

use crate::endpoints::{Endpoint, Endpoints};
use crate::failure::Failure;
use crate::login::{Channel, Login};
use crate::options::Common;

/// A member that does not accept a connection within this time counts as down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a retry. A read pauses only after it has tried every endpoint.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The endpoints, credentials and deadline that a command's requests use.
#[derive(Clone, Debug)]
pub struct Client {
    endpoints: Endpoints,
    tls: Option<ClientTls>,
    login: Login,
    limit: Duration,
    deadline: Instant,
    /// The client of the cluster that the caller's keyspace has moved to.
    moved: Arc<OnceLock<Client>>,
}

impl Client {
    /// Creates a client from the common options. All its calls share one timeout, which starts now.
    pub fn new(common: &Common) -> Result<Client, Failure> {
        let limit = common.client_timeout();
        Ok(Client {
            endpoints: common.endpoints.clone(),
            tls: common.tls.client()?,
            login: Login::new(&common.login)?,
            limit,
            deadline: Instant::now() + limit,
            moved: Arc::default(),
        })
    }

    /// Returns a client with the same credentials for another cluster, whose `urls` a member sent.
    pub fn elsewhere(&self, urls: &str) -> Result<Client, Failure> {
        let endpoints = Endpoints::parse(urls).map_err(Failure::refused)?;
        let urls = |all: &Endpoints| Vec::from_iter(all.as_slice().iter().map(Endpoint::url));
        let ours = api::Options {
            endpoints: urls(&self.endpoints),
            tls: self.tls.clone(),
            ..api::Options::default()
        };
        router::check_security(&ours, &urls(&endpoints))
            .map_err(|it| Failure::refused(it.to_string()))?;
        Ok(Client {
            endpoints,
            login: self.login.anew(),
            moved: Arc::default(),
            ..self.clone()
        })
    }

    /// Returns whether an error says that the keyspace has moved. Later calls then go there.
    pub fn follow(&self, status: &Status) -> Result<bool, Failure> {
        let moved = routes::redirect(status.message())
            .filter(|_| status.code() == tonic::Code::Unavailable);
        let Some(urls) = moved else {
            return Ok(false);
        };
        let client = self.elsewhere(urls)?;
        self.moved.get_or_init(|| client);
        Ok(true)
    }

    /// Returns the client that the last keyspace move led to, or this one if there was no move.
    pub fn current(&self) -> Client {
        let last = std::iter::successors(Some(self), |it| it.moved.get()).last();
        Client {
            deadline: self.deadline,
            ..last.unwrap_or(self).clone()
        }
    }

    pub fn has_time(&self) -> bool {
        Instant::now() + ROUND_PAUSE < self.deadline
    }

    /// Returns a client for `endpoints` whose timeout starts over.
    pub fn renewed(&self, endpoints: Endpoints) -> Client {
        Client {
            endpoints,
            deadline: Instant::now() + self.limit,
            ..self.clone()
        }
    }

    /// Returns a client whose timeout starts over, for the next call in a long series.
    pub fn again(&self) -> Client {
        self.renewed(self.endpoints.clone())
    }

    /// Opens a connection without logging in or sending a request.
    pub async fn channel(&self) -> Result<tonic::transport::Channel, Failure> {
        let urls = self
            .endpoints
            .as_slice()
            .iter()
            .map(Endpoint::url)
            .collect();
        let client = self
            .connector(urls)
            .map_err(|it| Failure::usage(it.message()))?;
        let channel = client
            .read(async |channel| Ok(Response::new(channel)))
            .await;
        channel.map_err(|why| Failure::refused(why.to_string()))
    }

    /// Discards the auth token and restarts the timeout, for a long-running command.
    pub fn afresh(&self) -> Client {
        self.current().login.forget();
        self.again()
    }

    /// Connects to a member that serves linearizable reads, for a call that has no timeout.
    pub async fn connect(&self, what: &str) -> Result<Channel, Failure> {
        let serving = async |channel: Channel| {
            let request = MemberListRequest { linearizable: true };
            let listed = api::cluster(channel.clone()).member_list(request).await;
            listed.map(|_| Response::new(channel))
        };
        self.afresh().read(what, serving).await
    }

    /// Opens a stream. Keepalive pings are sent only while the caller keeps the returned channel.
    pub async fn open<T>(
        &self,
        what: &str,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<(T, Channel), Failure> {
        let both =
            async |channel: Channel| Ok(call(channel.clone()).await?.map(|it| (it, channel)));
        self.afresh().read(what, both).await
    }

    pub fn refusal(&self, what: &str, status: &Status) -> Failure {
        refusal(what, self.endpoints.to_string(), status)
    }

    /// Reads a key range from the first endpoint that responds.
    pub async fn range(&self, what: &str, request: RangeRequest) -> Result<RangeResponse, Failure> {
        let request = &request;
        let call = async |channel| api::kv(channel).range(request.clone()).await;
        self.read(what, call).await
    }

    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    pub fn with_endpoints(&self, endpoints: Endpoints) -> Client {
        Client {
            endpoints,
            ..self.clone()
        }
    }

    /// Sends a read-only request to each endpoint in turn, until one responds or the timeout
    /// expires.
    pub async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        let mut last = String::new();
        loop {
            let current = self.current();
            for endpoint in current.endpoints.as_slice() {
                match current.ask(endpoint, &call).await {
                    Ok(answer) => return Ok(answer),
                    Err(status) if current.follow(&status)? => break,
                    Err(status) if may_ask_another(&status) => {
                        // Keep the earlier error if the deadline cut this attempt short, because it
                        // is more informative.
                        if last.is_empty() || Instant::now() < self.deadline {
                            last = format!("{endpoint}: {}", status.message());
                        }
                    }
                    Err(status) => return Err(refusal(what, endpoint.to_string(), &status)),
                }
            }
            if !self.has_time() {
                return Err(Failure::refused(format!(
                    "{what}: no member responded within {:?} ({last}).\n{}",
                    self.limit,
                    self.remedy(&last)
                )));
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Sends a read-only request to one endpoint, without retrying.
    pub async fn ask<T>(
        &self,
        endpoint: &Endpoint,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let client = self.connector(vec![endpoint.url()])?;
        // A member that hangs must not use up the time that the other endpoints need.
        let share = self.limit / u32::try_from(self.endpoints.as_slice().len()).unwrap_or(u32::MAX);
        let until = (Instant::now() + share).min(self.deadline);
        let call = async |channel| call(self.login.on(channel).await?).await;
        match timeout_at(until, client.read(call)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(Error::Refused { status, .. } | Error::OutcomeUnknown { status, .. })) => {
                if status.code() == tonic::Code::Unauthenticated {
                    self.login.forget();
                }
                Err(Status::new(status.code(), understood(status.message())))
            }
            Ok(Err(Error::Unreachable { mut tried })) => {
                let why = tried.pop().map_or_else(String::new, |(_, why)| why);
                Err(Status::unavailable(innermost(&why)))
            }
            Ok(Err(error @ (Error::NoEndpoint | Error::BadEndpoint { .. }))) => {
                Err(Status::invalid_argument(error.to_string()))
            }
            Err(_) => Err(Status::unavailable("the request timed out")),
        }
    }

    /// Sends a write at most once, to the first endpoint that accepts a connection.
    /// [`Failure::OutcomeUnknown`] means that the write was sent and may have been applied. After
    /// any other failure, it was not applied.
    pub async fn write<T>(
        &self,
        what: &str,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, Failure> {
        loop {
            let current = self.current();
            let (endpoint, status) = match current.write_once(what, call.clone()).await? {
                Ok(answer) => return Ok(answer),
                Err(rejected) => rejected,
            };
            // A keyspace that is moving has applied nothing, so the change can be sent again.
            let may_repeat = routes::is_transient(status.message()) || current.follow(&status)?;
            if !may_repeat || !self.has_time() {
                return Err(refusal(what, endpoint, &status));
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// The inner error is a member's rejection, with its endpoint.
    async fn write_once<T>(
        &self,
        what: &str,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> Result<Result<T, (String, Box<Status>)>, Failure> {
        let endpoints = self
            .endpoints
            .as_slice()
            .iter()
            .map(Endpoint::url)
            .collect();
        let client = self
            .connector(endpoints)
            .map_err(|status| Failure::usage(format!("{what}: {}", status.message())))?;
        let sent = AtomicBool::new(false);
        let once = async |channel| {
            // Report every login failure as a rejection, because the write has not been sent yet.
            let channel = self
                .login
                .on(channel)
                .await
                .map_err(|it| Status::unauthenticated(it.message()))?;
            sent.store(true, Ordering::Relaxed);
            call(channel).await
        };
        let error = match timeout_at(self.deadline, client.write(once)).await {
            Ok(Ok(answer)) => return Ok(Ok(answer)),
            Ok(Err(error)) => error,
            Err(_) if sent.load(Ordering::Relaxed) => {
                let why = format!("no response within {:?}", self.limit);
                return Err(outcome_unknown(what, &self.endpoints.to_string(), &why));
            }
            Err(_) => return Err(self.unreachable(what, "the connection timed out")),
        };
        Err(match error {
            Error::Refused { endpoint, status } => return Ok(Err((endpoint, status))),
            Error::OutcomeUnknown { endpoint, status } => {
                outcome_unknown(what, &endpoint, understood(status.message()))
            }
            Error::Unreachable { tried } => {
                let (endpoint, why) = tried.into_iter().next_back().unwrap_or_default();
                self.unreachable(what, &format!("{endpoint}: {}", innermost(&why)))
            }
            Error::NoEndpoint | Error::BadEndpoint { .. } => {
                Failure::usage(format!("{what}: {error}"))
            }
        })
    }

    fn connector(&self, endpoints: Vec<String>) -> Result<api::Client, Status> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let options = api::Options {
            endpoints,
            tls: self.tls.clone(),
            connect_timeout: left.min(CONNECT_TIMEOUT),
            // This type enforces the command's deadline itself, and waiting for a lock has no time
            // limit.
            request_timeout: Duration::from_secs(u32::MAX.into()),
        };
        api::Client::new(&options).map_err(|error| Status::invalid_argument(error.to_string()))
    }

    fn unreachable(&self, what: &str, why: &str) -> Failure {
        Failure::refused(format!(
            "{what}: cannot connect to any member ({why}). Nothing was sent.\n{}",
            self.remedy(why)
        ))
    }

    fn remedy(&self, why: &str) -> String {
        if why.contains("requires a client certificate") {
            return "Pass a client certificate with --cert and --key.".to_owned();
        }
        format!(
            "Check that the cluster is running and that --endpoints is correct (currently {}).",
            self.endpoints
        )
    }
}

/// Returns the innermost cause in an error chain. The outer ones report only a transport error.
fn innermost(chain: &str) -> &str {
    chain.rsplit(": ").next().unwrap_or(chain)
}

/// Replaces an HTTP/2 error with its likely cause: a TLS port closes a plaintext connection. Other
/// messages are returned unchanged.
fn understood(message: &str) -> &str {
    if message.ends_with("http2 error") {
        "the endpoint did not respond with gRPC; if it serves TLS, use https:// and --cacert"
    } else {
        message
    }
}

/// Returns whether a read can be retried elsewhere: the error is transient or specific to a member.
fn may_ask_another(status: &Status) -> bool {
    let learner = status.message().contains("rpc not supported for learner");
    learner
        || routes::is_transient(status.message())
        || status.code() == tonic::Code::Unauthenticated
        || may_have_happened(status)
}

fn outcome_unknown(what: &str, endpoint: &str, why: &str) -> Failure {
    Failure::OutcomeUnknown(format!(
        "{what}: outcome unknown: the request was sent to {endpoint} and was not confirmed \
         ({why}).\nThe change may or may not have been applied, and it was not retried. Check the \
         current state before you try again."
    ))
}

fn refusal(what: &str, endpoint: String, status: &Status) -> Failure {
    let text = status
        .message()
        .strip_prefix("etcdserver: ")
        .unwrap_or(status.message());
    let text = if text.is_empty() {
        status.code().description()
    } else {
        text
    };
    let remedy = remedy(text);
    let pause = if remedy.is_empty() { "" } else { "\n" };
    Failure::refused(format!(
        "{what}: {endpoint} rejected the request: {text}{pause}{remedy}"
    ))
}

/// For a request that only the root role may send: replaces the hint to check key permissions.
pub fn needing_root(failure: Failure) -> Failure {
    let hint = "This command needs the root role. Log in with --user as a user who has that role \
                and is not a client of a keyspace.";
    match failure {
        Failure::Refused(text) => Failure::Refused(text.replace(CHECK_PERMISSIONS, hint)),
        other => other,
    }
}

const CHECK_PERMISSIONS: &str = "Check the user's permissions with `quorate user get NAME` and `quorate role get ROLE`. \
     A client of a keyspace cannot run administrative commands, and a former one \
     (`quorate keyspace list --tombstones`) can run none.";
const SPLIT_REQUEST: &str = "Split the request, or raise --max-request-bytes on the members.";

/// A fixed part of each of etcd's error texts, and what to do about that error.
const REMEDIES: &[(&str, &str)] = &[
    (
        "has been compacted",
        "Use a later revision. `quorate history KEY` lists the revisions that remain.",
    ),
    (
        "is a future revision",
        "The cluster has not reached that revision. `quorate status` shows the current one.",
    ),
    (
        "database space exceeded",
        "Writes are rejected until you delete keys and compact, or raise a limit. `quorate status` \
         shows whether the quota, a disk or the memory is full. If it reports an alarm, run \
         `quorate alarm disarm` afterward. \
         In a keyspace, check `quorate keyspace usage`, and delete keys or ask for a larger quota. \
         Below the quota, ask the administrator to compact or enlarge the cluster.",
    ),
    ("request is too large", SPLIT_REQUEST),
    ("message larger than max", SPLIT_REQUEST),
    (
        "too many requests",
        "The cluster is overloaded, or your keyspace is at its rate limit. Nothing was changed. \
         Try again shortly.",
    ),
    (
        "duplicate key given",
        "A transaction can write each key only once. Merge the operations.",
    ),
    (
        "too many operations",
        "Split the transaction, or raise --max-txn-ops on the members.",
    ),
    (
        "corrupt cluster",
        "A CORRUPT alarm blocks all writes. `quorate alarm list` shows which member to replace.",
    ),
    (
        "member not found",
        "Run `quorate member list` to see the current members.",
    ),
    (
        "not enough started members",
        "Start the members that are down, and then try again. The last voter cannot be removed.",
    ),
    (
        "unhealthy cluster",
        "Wait until all members are connected, and then try again.",
    ),
    (
        "in sync with leader",
        "The learner has not caught up with the leader. Wait, and then promote it again.",
    ),
    ("only promote a learner", "The member is already a voter."),
    (
        "too many learner members",
        "Promote or remove an existing learner before you add another.",
    ),
    (
        "Peer URLs already exists",
        "Another member uses that peer URL. See `quorate member list`.",
    ),
    (
        "bad leader transferee",
        "Only a voting member can become the leader. See `quorate member list`.",
    ),
    (
        "user name is empty",
        "Authentication is enabled. Log in with --user NAME. A client certificate identifies a \
         user only if the members run with --client-cert-auth.",
    ),
    ("permission denied", CHECK_PERMISSIONS),
    (
        "root user does not",
        "Run `quorate user add root` and `quorate user grant-role root root` first.",
    ),
    (
        "unknown service quorate.",
        "This command needs a Quorate member. etcd does not support it.",
    ),
    (
        "not leader",
        "The leader has changed. Run the command again.",
    ),
    (
        "requested lease not found",
        "The lease has expired or was revoked. `quorate lease list` shows the active leases. \
         In a keyspace with partitions, choose the lease's partition with --for-key.",
    ),
    (
        "spans the partitions",
        "`quorate keyspace routes` shows the prefixes. `list`, `ls` and `export` read all partitions.",
    ),
];

/// Returns the remedy for an error message, or an empty string if there is none.
fn remedy(text: &str) -> &'static str {
    REMEDIES
        .iter()
        .find(|(part, _)| text.contains(part))
        .map_or("", |(_, remedy)| remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_rejected_by_a_learner_is_retried_on_another_member() {
        let status = Status::failed_precondition("etcdserver: rpc not supported for learner");
        assert!(may_ask_another(&status));
        assert!(!may_ask_another(&Status::failed_precondition(
            "etcdserver: not leader"
        )));
    }

    #[test]
    fn a_refusal_names_the_member_the_reason_and_the_remedy() {
        let status = Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
        assert_eq!(
            refusal("key \"k\"", "a:1".to_owned(), &status).to_string(),
            "key \"k\": a:1 rejected the request: mvcc: required revision has been compacted\n\
             Use a later revision. `quorate history KEY` lists the revisions that remain."
        );
    }
}
