//! Serves a member's console on a local port, for a browser that has no client certificate.
//!
//! Every request that passes gets the certificate's permissions. The port therefore requires the
//! ticket from the printed link, which other local users and other web pages do not know.

use std::convert::Infallible;
use std::sync::Arc;

use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::transport::Channel;

use super::cluster::Cluster;
use super::tunnel::Tunnel;
use crate::client::Client;
use crate::client::http::send;
use crate::failure::Failure;

struct Gate {
    /// The origin of the local port, and the origin of the tunnel to the member.
    origins: [String; 2],
    /// The cookie's `name=value`. The name includes the port, because all ports of a host share
    /// cookies.
    cookie: String,
    ticket: String,
    member: Channel,
}

pub async fn serve(cluster: &Cluster, port: u16) -> Result<(), Failure> {
    if cluster.object["spec"]["console"] == "Disabled" {
        return Err(Failure::refused(
            "spec.console is Disabled. Set it to Enabled or ReadOnly, which restarts no member.",
        ));
    }
    let unheard = |why| {
        Failure::refused(format!(
            "cannot listen on port {port}: {why}. Choose another with --port."
        ))
    };
    let listener = TcpListener::bind(("127.0.0.1", port))
        .await
        .map_err(unheard)?;
    let address = listener.local_addr().map_err(unheard)?;
    let pod = cluster.best_pod()?;
    let tunnel = Tunnel::open(cluster, pod).await?;
    let ticket = uuid::Uuid::new_v4().simple().to_string();
    let gate = Arc::new(Gate {
        origins: [
            format!("http://{address}"),
            tunnel.common.endpoints.urls().join(","),
        ],
        cookie: format!("quorate-{}={ticket}", address.port()),
        member: Client::new(&tunnel.common)?.channel().await?,
        ticket,
    });
    println!(
        "Serving the console of {pod} until Ctrl-C:\nhttp://{address}/console/?ticket={}",
        gate.ticket
    );
    loop {
        let (stream, _) = listener.accept().await.map_err(unheard)?;
        let gate = Arc::clone(&gate);
        let answer = hyper::service::service_fn(move |request| {
            let gate = Arc::clone(&gate);
            async move { Ok::<_, Infallible>(gate.answer(request).await) }
        });
        tokio::spawn(
            hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), answer),
        );
    }
}

impl Gate {
    async fn answer(&self, mut request: Request<Incoming>) -> Response<Body> {
        let value = |text: &str| HeaderValue::try_from(text).expect("it is ASCII");
        if request
            .uri()
            .query()
            .and_then(|query| query.strip_prefix("ticket="))
            == Some(&self.ticket)
        {
            let mut response = refusal(StatusCode::SEE_OTHER, "");
            let cookie = format!("{}; Path=/console/; HttpOnly; SameSite=Strict", self.cookie);
            response
                .headers_mut()
                .insert(header::SET_COOKIE, value(&cookie));
            response
                .headers_mut()
                .insert(header::LOCATION, value("/console/"));
            return response;
        }
        let is_console = request.uri().path().starts_with("/console/");
        let headers = request.headers_mut();
        let cookies = headers.remove(header::COOKIE);
        let cookies = cookies
            .as_ref()
            .and_then(|it| it.to_str().ok())
            .unwrap_or_default();
        let origin = headers.remove(header::ORIGIN);
        let is_ours = origin
            .as_ref()
            .is_none_or(|origin| *origin == self.origins[0]);
        if !is_console || !is_ours || !cookies.split("; ").any(|cookie| cookie == self.cookie) {
            return refusal(
                StatusCode::FORBIDDEN,
                "open the link that kubectl quorate console has printed",
            );
        }
        headers.remove(header::HOST);
        headers.extend(origin.map(|_| (header::ORIGIN, value(&self.origins[1]))));
        let answer = send(self.member.clone(), request.map(Body::new)).await;
        answer.unwrap_or_else(|_| {
            refusal(
                StatusCode::BAD_GATEWAY,
                "the member did not respond, so it is unknown whether the request was applied",
            )
        })
    }
}

/// Returns an error response in the JSON format that the console expects.
fn refusal(status: StatusCode, message: &str) -> Response<Body> {
    let mut response = Response::new(Body::new(
        serde_json::json!({"message": message}).to_string(),
    ));
    *response.status_mut() = status;
    response
}
