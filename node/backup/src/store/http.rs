//! The HTTP client behind `object_store`, on the TLS library that the rest of Quorate uses.
//!
//! Unless the user has asked for the credentials of the environment, it rejects the addresses of
//! cloud metadata services. A URL or a redirected DNS name can therefore not reach one.

use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as Tcp;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use quorate_api::tls::{Reason, Trust, files, provider, reason};
use rustls::{ClientConfig, RootCertStore};
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, vec};

const CA: &str = "the bucket's CA";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Servers close idle connections after about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The metadata services of AWS over IPv6 and of Alibaba Cloud, which are not link-local.
const METADATA_NETWORK_V6: [u16; 2] = [0xfd00, 0x0ec2];
const METADATA_V4: Ipv4Addr = Ipv4Addr::new(100, 100, 100, 200);

#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Client<HttpsConnector<Tcp<Resolver>>, HttpRequestBody>,
    allows_metadata: bool,
}

impl Http {
    pub fn new(ca: Option<&[u8]>, allows_metadata: bool) -> Result<Self, String> {
        let mut trusted = rustls_native_certs::load_native_certs().certs;
        trusted.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
        if let Some(pem) = ca {
            trusted.extend(files::certificates(CA, pem).map_err(|error| error.to_string())?);
        }
        let trust = Trust::new(CA, trusted).map_err(|error| error.to_string())?;
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust))
            .with_no_client_auth();
        let mut tcp = Tcp::new_with_resolver(Resolver { allows_metadata });
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let https = HttpsConnectorBuilder::new().with_tls_config(tls);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(https.https_or_http().enable_http1().wrap_connector(tcp));
        Ok(Self {
            client,
            allows_metadata,
        })
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let host = request.uri().host().unwrap_or_default();
        if !self.allows_metadata && is_metadata_host(host) {
            return Err(HttpError::new(HttpErrorKind::Unknown, rejected(host)));
        }
        let response = self.client.request(request).await.map_err(|error| {
            let kind = if error.is_connect() {
                HttpErrorKind::Connect
            } else {
                HttpErrorKind::Request
            };
            HttpError::new(kind, io::Error::other(innermost(&error)))
        })?;
        if let Some(why) = wrong_region(&response) {
            return Err(HttpError::new(
                HttpErrorKind::Unknown,
                io::Error::other(why),
            ));
        }
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

/// Returns an error message for a redirect. Amazon S3 names the right region only in a header.
pub(super) fn wrong_region<T>(response: &http::Response<T>) -> Option<String> {
    let region = response.headers().get("x-amz-bucket-region")?;
    let region = region.to_str().ok()?;
    (response.status() == StatusCode::MOVED_PERMANENTLY)
        .then(|| format!("the bucket is in the region {region}. Set that as the region"))
}

/// Returns the message of the innermost error. The outer ones only name the layer that failed.
fn innermost(error: &(dyn Error + 'static)) -> String {
    let wrapped = error
        .downcast_ref::<io::Error>()
        .and_then(io::Error::get_ref);
    if let Some(inner) = wrapped.map(|it| it as &dyn Error).or(error.source()) {
        return innermost(inner);
    }
    match error.downcast_ref().map(reason::explain) {
        Some(it) if it.reason == Reason::UnknownAuthority => {
            "the server's certificate is from an unknown CA. Give the CA's certificate".to_owned()
        }
        Some(it) => format!("the TLS handshake with the server failed: {}", it.text),
        None => error.to_string(),
    }
}

fn rejected(host: &str) -> io::Error {
    io::Error::other(format!(
        "{host} is a cloud metadata or link-local address, which only ambient credentials may use"
    ))
}

pub(super) fn is_metadata_host(host: &str) -> bool {
    let host = host
        .trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase();
    let is_named = ["metadata", "metadata.google.internal", "instance-data"].contains(&&*host);
    is_named || host.parse().is_ok_and(is_metadata)
}

fn is_metadata(address: IpAddr) -> bool {
    let is_aws = |address: Ipv6Addr| address.segments().starts_with(&METADATA_NETWORK_V6);
    match address.to_canonical() {
        IpAddr::V4(it) => it.is_link_local() || it == METADATA_V4,
        IpAddr::V6(it) => it.is_unicast_link_local() || is_aws(it),
    }
}

#[derive(Clone, Debug)]
struct Resolver {
    allows_metadata: bool,
}

impl tower::Service<Name> for Resolver {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let allows_metadata = self.allows_metadata;
        Box::pin(async move {
            let found = Vec::from_iter(tokio::net::lookup_host((name.as_str(), 0)).await?);
            match !allows_metadata && found.iter().any(|it| is_metadata(it.ip())) {
                true => Err(rejected(name.as_str())),
                false => Ok(found.into_iter()),
            }
        })
    }
}
