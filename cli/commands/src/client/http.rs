//! Sends plain HTTP requests to a member, over the connection that gRPC uses.

use http::{Request, Response};
use http_body_util::{BodyExt as _, Limited};
use serde::de::DeserializeOwned;
use tonic::body::Body;
use tonic::client::GrpcService as _;
use tonic::transport::Channel;

use super::Client;

/// Sends a plain HTTP request over a gRPC channel.
pub async fn send(
    mut channel: Channel,
    request: Request<Body>,
) -> Result<Response<Body>, tonic::transport::Error> {
    std::future::poll_fn(|task| channel.poll_ready(task)).await?;
    channel.call(request).await
}

impl Client {
    /// Reads `/status`, which needs no login. Returns `None` if that fails, and has no timeout.
    pub async fn status_page<T: DeserializeOwned>(&self) -> Option<T> {
        let channel = self.channel().await.ok()?;
        let request = Request::get("/status").body(Body::empty()).ok()?;

        let body = Limited::new(send(channel, request).await.ok()?.into_body(), 1 << 20);
        serde_json::from_slice(&body.collect().await.ok()?.to_bytes()).ok()
    }
}
