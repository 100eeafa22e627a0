//! Creates the client from a command's options, and adds a remedy to its errors.
//!
//! Connections, retries and routing are in `quorate_api::client`.

pub mod contexts;
pub mod current;
pub mod endpoints;
pub mod http;
pub mod login;
pub mod security;

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::client::{self as api, Connection, Endpoint, Error, Kind};
use quorate_api::etcdserverpb::MemberListRequest;
use quorate_api::router::Router;
use tonic::{Response, Status};

use crate::client::endpoints::Endpoints;
use crate::failure::Failure;
use crate::options::Common;
use crate::output::shown;

/// If this environment variable is `off`, every request goes to the given endpoints.
pub const ROUTING_VARIABLE: &str = "QUORATE_ROUTING";

/// Builds the `call` that [`Client::read`], [`Client::write`] and [`Client::ask`] take.
///
/// `rpc!(kv.range(request))` is a closure that calls `range` of the service `api::kv` on the
/// connection that it is given. The request expression is evaluated again for each attempt.
macro_rules! rpc {
    ($service:ident.$method:ident($request:expr)) => {
        async |connection| {
            let mut service = quorate_api::client::$service(connection);
            service.$method($request).await
        }
    };
}
pub(crate) use rpc;

/// The client of a command. `what` names the subject of a request in its error message.
#[derive(Clone, Debug)]
pub struct Client {
    pub api: api::Client,
}

impl Client {
    pub fn new(common: &Common) -> Result<Client, Failure> {
        let options = api::Options {
            endpoints: common.endpoints.urls(),
            tls: common.tls.client()?,
            // A call on a connection from `connect` has no time limit.
            request_timeout: Duration::from_secs(u32::MAX.into()),
            ..api::Options::default()
        };
        let mut api = api::Client::new(&options).map_err(|why| Failure::usage(why.to_string()))?;
        if let Some((name, password)) = common.login.credentials(common.context.as_deref())? {
            api = api.with_login(&name, &password);
        }
        if std::env::var_os(ROUTING_VARIABLE).is_some_and(|value| value == "off") {
            api = api.without_routing();
        }
        Ok(Client::of(&api.with_timeout(common.client_timeout())))
    }

    /// Returns a client that does not log in, as for the members' admin ports, which have no users.
    pub fn for_admin(common: &Common, endpoints: Endpoints) -> Result<Client, Failure> {
        let login = login::LoginArgs { login: None };
        Client::new(&Common {
            endpoints,
            login,
            ..common.clone()
        })
    }

    pub fn of(api: &api::Client) -> Client {
        Client { api: api.clone() }
    }

    /// Returns the client of the partition that stores a key, for its history, lease or lock.
    pub async fn for_key(&self, key: &[u8]) -> Result<Client, Failure> {
        let what = format!("key {}", shown(key));
        let api = self.api.for_key(key).await;
        Ok(Client::of(&api.map_err(self.explain(&what))?))
    }

    pub async fn router(&self) -> Result<Arc<Router>, Failure> {
        let router = self.api.router().await;
        router.map_err(self.explain("reading the routing table"))
    }

    pub fn endpoints(&self) -> Endpoints {
        Endpoints(Vec::from_iter(
            self.api.endpoints().flat_map(Endpoint::parse),
        ))
    }

    pub fn with_endpoints(&self, endpoints: &[Endpoint]) -> Result<Client, Failure> {
        let api = self
            .api
            .with_endpoints(endpoints.iter().map(Endpoint::url).collect());
        Ok(Client::of(&api.map_err(self.explain("connecting"))?))
    }

    /// Opens a connection that sends no auth token.
    pub async fn channel(&self) -> Result<tonic::transport::Channel, Failure> {
        let channel = self
            .api
            .query_without_login(async |channel| Ok(Response::new(channel)));
        channel.await.map_err(self.explain("connecting"))
    }

    /// Connects to a member that serves linearizable reads, for a call that has no timeout.
    pub async fn connect(&self, what: &str) -> Result<Connection, Failure> {
        let request = MemberListRequest { linearizable: true };
        let list = rpc!(cluster.member_list(request));
        Ok(self.api.open(list).await.map_err(self.explain(what))?.1)
    }

    /// Sends a request that is safe to repeat.
    pub async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        self.api
            .query(|it| call(it))
            .await
            .map_err(self.explain(what))
    }

    /// Sends a write, which is applied at most once.
    pub async fn write<T>(
        &self,
        what: &str,
        call: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, Failure> {
        let written = self.api.mutate(|it| call.clone()(it)).await;
        written.map_err(self.explain(what))
    }

    /// Sends a read-only request to one endpoint, without retrying.
    pub async fn ask<T>(
        &self,
        endpoint: &Endpoint,
        call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let asked = async {
            let member = self.api.with_endpoints(vec![endpoint.url()])?;
            member.without_retries().query(|it| call(it)).await
        };
        asked.await.map_err(|error| match error {
            Error::Refused { status, .. } => Status::new(status.code(), cause(&status)),
            Error::Unreachable { tried } if tried.len() == 1 => {
                Status::unavailable(innermost(&tried[0].1))
            }
            other => Status::invalid_argument(other.to_string()),
        })
    }

    pub fn refusal(&self, what: &str, status: &Status) -> Failure {
        refusal(what, self.endpoints().to_string(), status)
    }

    /// Returns a function that converts an error of this client to a message and an exit code.
    pub fn explain(&self, what: &str) -> impl Fn(Error) -> Failure {
        let timeout = self.api.timeout();
        let own = self.endpoints().urls();
        let remedy = move |endpoint: &String, why: &str| match own.contains(endpoint) {
            _ if why.contains("requires a client certificate") => {
                "Pass a client certificate with --cert and --key."
            }
            _ if why.contains("unknown CA") => "Check --cacert and --cert.",
            true => "Check that the cluster is running and that --endpoints is correct.",
            false => "That cluster stores keys of your keyspace. Check that it is running.",
        };
        move |error| match error {
            Error::Unreachable { tried } => {
                let (endpoints, causes): (Vec<_>, Vec<_>) = tried.into_iter().unzip();
                let why = causes.last().map_or("", String::as_str);
                Failure::refused(format!(
                    "{what}: cannot connect to any member ({}: {}). Nothing was sent.\n{}",
                    endpoints.join(", "),
                    innermost(why),
                    remedy(&endpoints[0], why)
                ))
            }
            Error::Refused { status, .. } if is_loss(&status) => {
                Failure::refused(format!("{what}: {}.", status.message()))
            }
            Error::Refused { endpoint, status } if is_damage(&status) => {
                refusal(what, endpoint, &status).and("`quorate status` shows what the repair needs")
            }
            Error::Refused { endpoint, status } if api::may_have_happened(&status) => {
                Failure::refused(format!(
                    "{what}: no member responded within {timeout:?} ({endpoint}: {}).\n{}",
                    cause(&status),
                    remedy(&endpoint, "")
                ))
            }
            Error::Refused { endpoint, status } => refusal(what, endpoint, &status),
            Error::OutcomeUnknown { endpoint, status } => {
                let why = match status.code() {
                    tonic::Code::DeadlineExceeded => &format!("no response within {timeout:?}"),
                    _ => cause(&status),
                };
                Failure::OutcomeUnknown(format!(
                    "{what}: outcome unknown: the request was sent to {endpoint} and was not \
                     confirmed ({why}).\nThe change may or may not have been applied, and it was \
                     not retried. Check the current state before you try again."
                ))
            }
            Error::NoEndpoint | Error::BadEndpoint { .. } => {
                Failure::refused(format!("{what}: {error}"))
            }
        }
    }
}

/// Returns whether the client itself has found that a lease or a lock is lost.
fn is_loss(status: &Status) -> bool {
    let is_own = status.code() == tonic::Code::Aborted;
    is_own && matches!(Kind::of(status), Kind::LeaseNotFound | Kind::LockLost)
}

/// Returns whether a member has responded that the data for the request is damaged.
fn is_damage(status: &Status) -> bool {
    let cause = status
        .message()
        .strip_prefix("quorate: this member cannot read its revision log");
    cause.is_some_and(|cause| cause.contains(" is damaged at byte "))
}

/// Returns a member's message, or the cause of a transport error.
fn cause(status: &Status) -> &str {
    status
        .source()
        .map_or(status.message(), |_| innermost(status.message()))
}

/// Returns the innermost cause in an error chain. The outer ones report only a transport error. An
/// HTTP/2 error is replaced by its likely cause: a TLS port closes a plaintext connection.
fn innermost(chain: &str) -> &str {
    match chain.rsplit(": ").next().unwrap_or(chain) {
        "http2 error" => {
            "the endpoint did not respond with gRPC; if it serves TLS, use https:// and --cacert"
        }
        cause => cause,
    }
}

fn refusal(what: &str, endpoint: String, status: &Status) -> Failure {
    let message = status.message();
    let text = match message.strip_prefix("etcdserver: ").unwrap_or(message) {
        "" => status.code().description(),
        text => text,
    };
    let remedy = remedy(text);
    let pause = if remedy.is_empty() { "" } else { "\n" };
    Failure::refused(format!(
        "{what}: {endpoint} rejected the request: {text}{pause}{remedy}"
    ))
}

/// For a request to the admin port: names the flag that has selected it.
pub fn naming_admin(failure: Failure) -> Failure {
    match failure {
        Failure::Refused(text) => Failure::Refused(text.replace("--endpoints", "--admin")),
        other => other,
    }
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
const NO_LOGIN: &str = "user name is empty";
const WRONG_LOGIN: &str = "authentication failed";
const SPLIT_REQUEST: &str = "Split the request, or raise --max-request-bytes on the members.";

/// Pairs of a substring of a member's error message and the advice to print with that error.
const REMEDIES: &[(&str, &str)] = &[
    ("was wiped", "Read the keys again."),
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
        WRONG_LOGIN,
        "Check the user name and the password. Unless --user has the password, it is read from \
         QUORATE_PASSWORD if that is set.",
    ),
    (
        "role name not found",
        "`quorate role list` shows the roles.",
    ),
    (
        NO_LOGIN,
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
        "no leader",
        "No member that responded has a leader, and nothing was changed. Start the members that \
         are down, or add the others to --endpoints. `quorate status` shows their state.",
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

/// Returns the remedy if one of these errors rejects the login. The member is then not at fault.
pub fn login_remedy<'a>(mut errors: impl Iterator<Item = &'a str>) -> Option<&'static str> {
    let is_of_login = |error: &&str| error.contains(NO_LOGIN) || error.contains(WRONG_LOGIN);
    errors.find(is_of_login).map(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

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
