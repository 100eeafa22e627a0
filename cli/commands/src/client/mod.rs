//! Creates the client from a command's options, and adds a remedy to its errors.
//!
//! Connections, retries and routing are in `quorate_api::client`.

pub mod boxed;
pub mod contexts;
pub mod current;
pub mod endpoints;
pub mod http;
pub mod login;
pub mod remedy;
pub mod security;

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::client::{self as api, Cause, Connection, Endpoint, Error, Kind};
use quorate_api::etcdserverpb::MemberListRequest;
use quorate_api::router::Router;
use quorate_api::tls::Reason;
use quorate_api::tls::reason::certificate_problem;
use tonic::{Response, Status};

use crate::client::endpoints::Endpoints;
use crate::client::remedy::Remedy;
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
        let opened = boxed::open(&self.api, list).await;
        Ok(opened.map_err(self.explain(what))?.1)
    }

    /// Sends a request that is safe to repeat.
    pub async fn read<T: 'static>(
        &self,
        what: &str,
        call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        let read = boxed::query(&self.api, call).await;
        read.map_err(self.explain(what))
    }

    /// Sends a write, which is applied at most once.
    pub async fn write<T: 'static>(
        &self,
        what: &str,
        call: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, Failure> {
        let written = boxed::mutate(&self.api, call).await;
        written.map_err(self.explain(what))
    }

    /// Sends a read-only request to one endpoint, without retrying.
    pub async fn ask<T: 'static>(
        &self,
        endpoint: &Endpoint,
        call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let asked = async {
            let member = self.api.with_endpoints(vec![endpoint.url()])?;
            boxed::query(&member.without_retries(), call).await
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
        let remedy = move |endpoint: &String, problem| match problem {
            Some(Reason::NoCertificate) => {
                Remedy::Fixed("Pass a client certificate with --cert and --key.")
            }
            Some(Reason::UnknownAuthority) => Remedy::Fixed("Check --cacert and --cert."),
            _ if own.contains(endpoint) => Remedy::CheckEndpoints,
            _ => Remedy::Fixed(
                "That cluster stores keys of your keyspace. Check that it is running.",
            ),
        };

        move |error| match error {
            Error::Unreachable { tried } => {
                let (endpoints, causes): (Vec<_>, Vec<_>) = tried.into_iter().unzip();
                let why = causes.last().map_or("", String::as_str);
                let message = format!(
                    "{what}: cannot connect to any member ({}: {}). Nothing was sent.",
                    endpoints.join(", "),
                    innermost(why),
                );
                let remedy = remedy(&endpoints[0], certificate_problem(why));
                Failure::request(Cause::Kind(Kind::Other), message, Some(remedy))
            }
            Error::Refused { status, .. } if is_loss(&status) => {
                Failure::refused(format!("{what}: {}.", status.message()))
            }
            Error::Refused { endpoint, status } if api::is_damage(&status) => {
                refusal(what, endpoint, &status).and("`quorate status` shows what the repair needs")
            }
            Error::Refused { endpoint, status } if api::may_have_happened(&status) => {
                let message = format!(
                    "{what}: no member responded within {timeout:?} ({endpoint}: {}).",
                    cause(&status),
                );
                Failure::request(
                    Cause::Kind(Kind::Other),
                    message,
                    Some(remedy(&endpoint, None)),
                )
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
    let message = format!("{what}: {endpoint} rejected the request: {text}");

    let cause = Cause::of(status);
    let remedy = match api::is_history_replaced(status) {
        true => Some(Remedy::Fixed("Read the keys again.")),
        false => Remedy::of(cause),
    };
    Failure::request(cause, message, remedy)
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
