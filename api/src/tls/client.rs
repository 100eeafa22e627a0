//! Client-side TLS: the trusted CAs, the client certificate, and a gRPC channel that uses them.
//!
//! The member's certificate is always verified against the dialed host, unless the user has
//! explicitly disabled verification.
//!
//! Must not know: which call is made, command lines.

use super::certificate::Certificate;
use super::files::{self, FileError};
use super::reason::explain_io;
use super::trust::Trust;
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Error};
use tower::Service;

/// The usual paths of the system's CA bundle. The first one that exists is used.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The contents of a PEM file, with the file name for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pem {
    pub name: String,
    pub bytes: Vec<u8>,
}

impl Pem {
    pub fn read(path: &Path) -> Result<Self, FileError> {
        Ok(Self {
            name: path.display().to_string(),
            bytes: files::read(path)?,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Material {
    /// The CAs to trust. If `None`, the system's CAs are used.
    pub trusted_ca: Option<Pem>,
    pub identity: Option<(Pem, Pem)>,
    /// Name to expect in the member's certificate instead of the host dialled.
    pub server_name: Option<String>,
    /// Whether to accept any server certificate. The connection is encrypted but not authenticated.
    pub skip_verify: bool,
}

#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    server_name: Option<ServerName<'static>>,
}

impl ClientTls {
    /// Builds the client configuration. Fails if a certificate, key or server name is invalid.
    pub fn new(material: &Material) -> Result<Self, FileError> {
        let provider = super::provider();
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites for both versions");
        let verifier = match material.skip_verify {
            true => any_certificate(),
            false => Arc::new(trusted(material)?),
        };
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &material.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain = files::certificates(&certificate.name, &certificate.bytes)?;
                let private = files::private_key(&key.name, &key.bytes)?;
                let pair =
                    files::pair(&provider, (&certificate.name, chain), (&key.name, private))?;
                builder
                    .with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(pair)))
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        let server_name = material.server_name.clone().map(|name| {
            ServerName::try_from(name.clone()).map_err(|_| FileError::BadCertificate {
                path: "server name".to_owned(),
                why: format!("{name:?} is not a DNS name or an IP address"),
            })
        });
        Ok(Self {
            config: Arc::new(config),
            server_name: server_name.transpose()?,
        })
    }

    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        endpoint.connect_with_connector(self.clone()).await
    }

    /// Connects when the first call is made, and again when the connection is lost.
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.clone())
    }

    /// Connects to `host` and `port` and completes the TLS handshake, without sending a request.
    pub async fn dial(self, host: String, port: u16) -> io::Result<TlsStream<TcpStream>> {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let stream = TcpStream::connect((bare, port)).await?;
        stream.set_nodelay(true)?;
        self.handshake(bare, stream).await
    }

    /// Completes the TLS handshake with `host` on an open connection.
    pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        host: &str,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => ServerName::try_from(host.to_owned()).map_err(io::Error::other)?,
        };
        TlsConnector::from(self.config)
            .connect(name, stream)
            .await
            .map_err(|error| io::Error::new(error.kind(), explain_io(&error)))
    }
}

impl Service<http::Uri> for ClientTls {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: http::Uri) -> Self::Future {
        let tls = self.clone();
        let host = uri.host().unwrap_or_default().to_owned();
        let port = uri.port_u16().unwrap_or(443);
        Box::pin(async move { tls.dial(host, port).await.map(TokioIo::new) })
    }
}

fn trusted(material: &Material) -> Result<Trust, FileError> {
    if let Some(ca) = &material.trusted_ca {
        return Trust::new(&ca.name, files::certificates(&ca.name, &ca.bytes)?);
    }
    let Some(path) = SYSTEM_BUNDLES
        .iter()
        .map(Path::new)
        .find(|path| path.exists())
    else {
        return Ok(Trust::of_roots(Arc::new(RootCertStore::empty())));
    };
    let bundle = Pem::read(path)?;
    let mut certificates = files::certificates(&bundle.name, &bundle.bytes)?;
    // The system's bundle can contain old CAs that cannot be parsed.
    certificates.retain(|ca| webpki::anchor_from_trusted_cert(ca).is_ok());
    Trust::new(&bundle.name, certificates)
}

/// Returns a verifier that accepts any certificate, for users who disabled verification. It still
/// checks that the server holds the certificate's key.
pub fn any_certificate() -> Arc<dyn ServerCertVerifier> {
    Arc::new(AnyCertificate)
}

#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Certificate::parse(end_entity).map_err(rustls::Error::General)?;
        Ok(ServerCertVerified::assertion())
    }

    crate::verify_handshake_signatures!();
}
