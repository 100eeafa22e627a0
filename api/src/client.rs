//! A thin gRPC client with a list of endpoints, timeouts, and separate retry rules for reads and
//! writes.
//!
//! A read can be retried on each endpoint in turn. A write is sent at most once: the client tries
//! the next endpoint only if it could not connect. If a write was sent and the response does not
//! show whether it was applied, the client returns [`Error::OutcomeUnknown`] and never retries it.
//!
//! Must not know: what is read or written.

use crate::admin::v1::admin_client::AdminClient;
use crate::backup::v1::backup_client::BackupClient;
use crate::etcdserverpb::auth_client::AuthClient;
use crate::etcdserverpb::cluster_client::ClusterClient;
use crate::etcdserverpb::kv_client::KvClient;
use crate::etcdserverpb::lease_client::LeaseClient;
use crate::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::etcdserverpb::watch_client::WatchClient;
use crate::history::v1::history_client::HistoryClient;
use crate::inspect::v1::inspect_client::InspectClient;
use crate::keyspace::v1::keyspaces_client::KeyspacesClient;
use crate::limits::RESPONSE_BYTES_MAX;
use crate::routes;
use crate::tls::{ClientTls, Material, reason};
use crate::upgrade::v1::upgrade_client::UpgradeClient;
use crate::v3electionpb::election_client::ElectionClient;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tonic::client::GrpcService;
use tonic::codegen::{Body, Bytes, StdError};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

/// Where to connect and how long to wait.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`, in the order to try.
    /// An endpoint without a scheme uses TLS if and only if `tls` is set.
    pub endpoints: Vec<String>,
    pub tls: Option<ClientTls>,
    /// The timeout for establishing one connection.
    pub connect_timeout: Duration,
    /// The timeout for one call on one endpoint.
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

#[derive(Debug)]
pub enum Error {
    NoEndpoint,
    BadEndpoint {
        endpoint: String,
        reason: String,
    },
    /// No endpoint could be reached; nothing was sent.
    Unreachable {
        tried: Vec<(String, String)>,
    },
    /// A member responded with an error. If the request was a write, it was not applied.
    Refused {
        endpoint: String,
        status: Box<Status>,
    },
    /// A write was sent, and it may or may not have happened.
    OutcomeUnknown {
        endpoint: String,
        status: Box<Status>,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoEndpoint => {
                write!(
                    f,
                    "no endpoint given: specify at least one, for example 127.0.0.1:2379"
                )
            }
            Self::BadEndpoint { endpoint, reason } => {
                write!(f, "endpoint {endpoint:?} cannot be used: {reason}")
            }
            Self::Unreachable { tried } => {
                write!(f, "no endpoint could be reached, so nothing was sent")?;
                for (endpoint, why) in tried {
                    write!(f, "; {endpoint}: {why}")?;
                }
                Ok(())
            }
            Self::Refused { endpoint, status } => {
                write!(f, "{endpoint}: {} ({:?})", status.message(), status.code())
            }
            Self::OutcomeUnknown { endpoint, status } => write!(
                f,
                "{endpoint}: {} ({:?}): the write may or may not have happened; read the current \
                 state before retrying",
                status.message(),
                status.code()
            ),
        }
    }
}

impl std::error::Error for Error {}

/// A client for a list of endpoints. It connects on first use and reuses its connections.
#[derive(Debug)]
pub struct Client {
    targets: Vec<Target>,
}

#[derive(Debug)]
struct Target {
    name: String,
    endpoint: Endpoint,
    tls: Option<ClientTls>,
    channel: Mutex<Option<Channel>>,
}

impl Client {
    /// Validates the endpoints without connecting to them.
    pub fn new(options: &Options) -> Result<Self, Error> {
        if options.endpoints.is_empty() {
            return Err(Error::NoEndpoint);
        }
        let targets = options
            .endpoints
            .iter()
            .map(|text| Target::new(text, options));
        Ok(Self {
            targets: targets.collect::<Result<_, _>>()?,
        })
    }

    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.targets.iter().map(|target| target.name.as_str())
    }

    /// Tries a read on each endpoint in turn, until one succeeds or returns a non-retryable error.
    pub async fn read<T>(
        &self,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let mut tried = Vec::new();
        let mut last = None;
        for target in &self.targets {
            let channel = match target.connect().await {
                Ok(channel) => channel,
                Err(why) => {
                    tried.push((target.name.clone(), why));
                    continue;
                }
            };
            match call(channel).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) if refused_by_tls(&status).is_some() => {
                    target.forget();
                    tried.extend(refused_by_tls(&status).map(|why| (target.name.clone(), why)));
                }
                Err(status) => {
                    let again =
                        may_have_happened(&status) || routes::is_transient(status.message());
                    let refused = Error::Refused {
                        endpoint: target.name.clone(),
                        status: Box::new(status),
                    };
                    if !again {
                        return Err(refused);
                    }
                    target.forget();
                    last = Some(refused);
                }
            }
        }
        Err(last.unwrap_or(Error::Unreachable { tried }))
    }

    /// Sends a write once, to the first endpoint that can be reached.
    ///
    /// # Errors
    /// [`Error::Unreachable`] and [`Error::Refused`] mean that the write was not applied.
    /// [`Error::OutcomeUnknown`] means that it may have been.
    pub async fn write<T>(
        &self,
        call: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let mut tried = Vec::new();
        for target in &self.targets {
            let channel = match target.connect().await {
                Ok(channel) => channel,
                Err(why) => {
                    tried.push((target.name.clone(), why));
                    continue;
                }
            };
            return match call(channel).await {
                Ok(response) => Ok(response.into_inner()),
                Err(status) if refused_by_tls(&status).is_some() => {
                    target.forget();
                    tried.extend(refused_by_tls(&status).map(|why| (target.name.clone(), why)));
                    Err(Error::Unreachable { tried })
                }
                Err(status) => {
                    let (endpoint, unknown) = (target.name.clone(), may_have_happened(&status));
                    let status = Box::new(status);
                    if unknown {
                        target.forget();
                        Err(Error::OutcomeUnknown { endpoint, status })
                    } else {
                        Err(Error::Refused { endpoint, status })
                    }
                }
            };
        }
        Err(Error::Unreachable { tried })
    }
}

impl Target {
    fn new(text: &str, options: &Options) -> Result<Self, Error> {
        let bad = |reason: String| Error::BadEndpoint {
            endpoint: text.to_owned(),
            reason,
        };
        const FORMS: &str = "use host:port, http://host:port or https://host:port";
        let (secure, authority) = match text.split_once("://") {
            None => (options.tls.is_some(), text),
            Some(("http", authority)) => (false, authority),
            Some(("https", authority)) => (true, authority),
            Some(("unix", path)) if options.tls.is_none() => (false, path),
            Some(("unix", _)) => {
                return Err(bad("TLS is not supported over Unix sockets".to_owned()));
            }
            Some((scheme, _)) => {
                return Err(bad(format!("scheme {scheme:?} is not supported; {FORMS}")));
            }
        };
        let tls = match (secure, &options.tls) {
            (false, _) => None,
            (true, Some(tls)) => Some(tls.clone()),
            (true, None) => {
                let system = ClientTls::new(&Material::default());
                Some(system.map_err(|error| bad(error.to_string()))?)
            }
        };
        let scheme = match text.split_once("://") {
            Some((scheme, _)) => scheme,
            None if secure => "https",
            None => "http",
        };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{authority}"))
            .map_err(|error| bad(format!("{error}; {FORMS}")))?;
        if scheme != "unix" && endpoint.uri().port_u16().is_none() {
            return Err(bad("the port is missing; use host:port".to_owned()));
        }
        let endpoint = endpoint
            .connect_timeout(options.connect_timeout)
            // Without keepalives, a stream would never notice that its member silently died.
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5))
            .timeout(options.request_timeout)
            .tcp_nodelay(true);
        Ok(Self {
            name: text.to_owned(),
            endpoint,
            tls,
            channel: Mutex::new(None),
        })
    }

    async fn connect(&self) -> Result<Channel, String> {
        let known = self
            .channel
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if let Some(channel) = known {
            return Ok(channel);
        }
        let connected = match &self.tls {
            None => self.endpoint.connect().await,
            Some(tls) => tls.connect(&self.endpoint).await,
        };
        let channel = connected.map_err(|error| chain(&error))?;
        *self.channel.lock().unwrap_or_else(PoisonError::into_inner) = Some(channel.clone());
        Ok(channel)
    }

    /// Drops the connection, so that the next call detects a dead member before it sends anything.
    fn forget(&self) {
        *self.channel.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// Declares constructors for gRPC stubs with the same response size limit as etcd's clients.
macro_rules! stubs {
    ($($name:ident: $stub:ident,)*) => {$(
        pub fn $name<T>(channel: T) -> $stub<T>
        where
            T: GrpcService<tonic::body::Body>,
            T::ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        {
            $stub::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
        }
    )*};
}

stubs! {
    kv: KvClient,
    watch: WatchClient,
    lease: LeaseClient,
    auth: AuthClient,
    election: ElectionClient,
    cluster: ClusterClient,
    maintenance: MaintenanceClient,
    history: HistoryClient,
    inspect: InspectClient,
    upgrade: UpgradeClient,
    backup: BackupClient,
    keyspaces: KeyspacesClient,
}

pub fn admin(channel: Channel) -> AdminClient<Channel> {
    AdminClient::new(channel)
}

/// The error for the clients of a suspended keyspace. Its code is `Unavailable`, but the request
/// had no effect.
pub const SUSPENDED_MESSAGE: &str =
    "quorate: this keyspace is suspended; ask the cluster's administrator to resume it";

/// Returns whether a call that failed with this status may have been applied. Members return
/// `Unavailable`, `DeadlineExceeded` or `Canceled` if they do not know the outcome. The transport
/// returns `Unknown` or `Internal` for a broken connection.
pub fn may_have_happened(status: &Status) -> bool {
    let message = status.message();
    // The first is etcd's error for a membership change that was rejected before it began.
    if ["etcdserver: unhealthy cluster", SUSPENDED_MESSAGE].contains(&message)
        || routes::is_transient(message)
        || routes::redirect(message).is_some()
    {
        return false;
    }
    match status.code() {
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Cancelled
        | Code::Unknown
        | Code::Internal => true,
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::DataLoss
        | Code::Unauthenticated => false,
    }
}

/// Returns the reason if the member rejected the TLS handshake. It has then not read the request.
fn refused_by_tls(status: &Status) -> Option<String> {
    reason::verdict_within(&chain(status)).map(|failure| failure.text)
}

fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(endpoints: &[&str]) -> Result<Client, Error> {
        let endpoints = endpoints.iter().map(|text| (*text).to_owned()).collect();
        Client::new(&Options {
            endpoints,
            ..Options::default()
        })
    }

    #[test]
    fn endpoint_needs_a_port_and_a_supported_scheme() {
        let all = [
            "localhost:2379",
            "http://[::1]:2379",
            "https://localhost:2379",
        ];
        assert!(client(&all).is_ok());
        for bad in ["localhost", "ftp://localhost:2379", "http://", "a b:1"] {
            let error = client(&[bad]).expect_err(bad).to_string();
            assert!(
                error.contains(bad) && error.contains("host:port"),
                "{error}"
            );
        }
        assert!(
            client(&[])
                .expect_err("empty")
                .to_string()
                .contains("127.0.0.1:2379")
        );
    }

    #[test]
    fn only_ambiguous_status_codes_mean_an_unknown_outcome() {
        let ended = |code, text| Status::new(Code::from_i32(code), text);
        let open = (0..=16).filter(|code| may_have_happened(&ended(*code, "")));
        assert_eq!(open.collect::<Vec<_>>(), [1, 2, 4, 13, 14]);
        assert!(!may_have_happened(&ended(
            14,
            "etcdserver: unhealthy cluster"
        )));
    }
}
