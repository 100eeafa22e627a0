//! Runs an S3 server inside the test process, so that the tests need no other program.

use super::Key;
use super::objects::Objects;
use anyhow::Result;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

/// A server on loopback that verifies signatures. It stops when this is dropped.
pub struct Embedded {
    _runtime: Runtime,
    is_paused: watch::Sender<bool>,
    /// The URL of the S3 API.
    pub endpoint: String,
    /// Two keys with all permissions, so that a test can rotate from one to the other.
    pub keys: [Key; 2],
}

impl Embedded {
    /// Starts a server. With a certificate and a key in PEM, it uses HTTPS.
    pub fn start(tls: Option<&[String; 2]>) -> Result<Self> {
        let keys = [Key::random()?, Key::random()?];
        let mut service = S3ServiceBuilder::new(Objects::default());
        let mut auth = SimpleAuth::new();
        for key in &keys {
            auth.register(key.id.clone(), key.secret.as_str().into());
        }
        service.set_auth(auth);

        let runtime = Runtime::new()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let scheme = tls.map_or("http", |_| "https");
        let endpoint = format!("{scheme}://{}", listener.local_addr()?);
        let is_paused = watch::Sender::new(false);
        let handler = Handler {
            service: service.build(),
            is_paused: is_paused.subscribe(),
        };
        runtime.spawn(handler.accept(listener, tls.map(acceptor).transpose()?));
        Ok(Self {
            _runtime: runtime,
            is_paused,
            endpoint,
            keys,
        })
    }

    /// While the server is paused, every request hangs.
    pub fn set_paused(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }
}

fn acceptor([certificate, key]: &[String; 2]) -> Result<TlsAcceptor> {
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes())?];
    #[expect(
        deprecated,
        reason = "docs/internals/dependencies.md says why we use ring"
    )]
    let provider = Arc::new(crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
    Ok(Arc::new(config).into())
}

#[derive(Clone)]
struct Handler {
    service: S3Service,
    is_paused: watch::Receiver<bool>,
}

impl Handler {
    async fn accept(self, listener: TcpListener, tls: Option<TlsAcceptor>) {
        while let Ok((stream, _)) = listener.accept().await {
            let handler = self.clone();
            let tls = tls.clone();
            tokio::spawn(async move {
                match tls {
                    Some(tls) => handler.serve(tls.accept(stream).await?).await,
                    None => handler.serve(stream).await,
                }
            });
        }
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
        let respond = service_fn(|request: hyper::Request<Incoming>| {
            let mut handler = self.clone();
            async move {
                drop(handler.is_paused.wait_for(|is_paused| !is_paused).await);
                hyper::service::Service::call(&handler.service, request).await
            }
        });
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), respond);
        Ok(connection.await?)
    }
}
