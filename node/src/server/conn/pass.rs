//! Holds a client connection, passes it through to etcd, or serves it, as a live switch decides.
//!
//! TLS is not terminated on the way through, so etcd sees each client's own certificate.

use super::socket::{ClientSocket, Socket as _};
use crate::switch::{Port, Route};
use quorate_api::client::Endpoint;
use rustls::server::Acceptor;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

/// A held connection is not read, so its end goes unnoticed. gRPC clients give up after 20 s.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a served connection may finish its requests before a hold.
const GRACE: Duration = Duration::from_millis(200);
/// A `ClientHello` can arrive in several packets. This is how often, and how long, to wait for
/// more.
const HELLO_PEEKS: usize = 50;
const HELLO_PAUSE: Duration = Duration::from_millis(10);
const HELLO_BYTES_MAX: usize = 8 << 10;

/// Handles a connection until it closes. `serve` must close it gracefully after `closing`.
pub async fn route<F: Future<Output = ()>>(
    port: Arc<Port>,
    mut stream: ClientSocket,
    closing: CancellationToken,
    serve: impl FnOnce(ClientSocket) -> F,
) {
    let admission = async {
        let name = match &stream {
            Either::Left(tcp) => dialed_name(tcp).await,
            Either::Right(_) => None,
        };
        port.admit(stream.address().map(|from| from.ip()), name)
            .await
    };
    let Some(Ok(admitted)) = closing
        .run_until_cancelled(timeout(HOLD_TIMEOUT, admission))
        .await
    else {
        return;
    };
    let Route::Pass(urls) = &admitted.route else {
        let cut = async {
            admitted.cut.cancelled().await;
            closing.cancel();
            sleep(GRACE).await;
        };
        return tokio::select! {
            () = Box::pin(serve(stream)) => {}
            () = cut => {}
        };
    };
    let pass = async {
        for url in urls {
            if let Some(mut etcd) = connect(url).await {
                // Either side may end the connection in any way.
                return drop(tokio::io::copy_bidirectional(&mut stream, &mut etcd).await);
            }
        }
    };
    closing
        .run_until_cancelled(admitted.cut.run_until_cancelled(pass))
        .await;
    drop(stream);
}

async fn connect(url: &str) -> Option<TcpStream> {
    let endpoint = Endpoint::parse(url).ok()?;
    let connecting = TcpStream::connect((endpoint.host(), endpoint.port()?));
    let stream = timeout(CONNECT_TIMEOUT, connecting).await.ok()?.ok()?;
    crate::server::prepared(stream)
        .and_then(TcpStream::from_std)
        .ok()
}

/// Returns the name that a TLS client expects in the certificate, and leaves its bytes unread.
async fn dialed_name(stream: &TcpStream) -> Option<String> {
    let mut bytes = vec![0; HELLO_BYTES_MAX];
    for _ in 0..HELLO_PEEKS {
        let len = stream.peek(&mut bytes).await.ok().filter(|len| *len > 0)?;
        let mut rest = &bytes[..len];
        let mut acceptor = Acceptor::default();
        while !rest.is_empty() {
            acceptor.read_tls(&mut rest).ok()?;
        }
        if let Some(accepted) = acceptor.accept().ok()? {
            // An IP address is not sent. Any but a loopback address may have been translated.
            let local = stream.local_addr().ok()?.ip().to_canonical();
            let sent = accepted.client_hello().server_name().map(str::to_owned);
            return sent.or(local.is_loopback().then(|| local.to_string()));
        }
        sleep(HELLO_PAUSE).await;
    }
    None
}
