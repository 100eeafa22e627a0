//! Sends every request of the CLI through one copy of the client's retry loop.
//!
//! The methods of [`api::Client`] are generic over the call and its response, so the compiler
//! generates the whole loop again for each call in the source. Boxing both avoids that. The library
//! cannot do this itself, because its futures must be `Send` if the caller's are.

use std::any::Any;

use futures_util::future::LocalBoxFuture;
use quorate_api::client::{self as api, Connection, Error};
use tonic::{Response, Status};

type Attempt<'a> = LocalBoxFuture<'a, Result<Response<Box<dyn Any>>, Status>>;
type Call<'a> = &'a dyn Fn(Connection) -> Attempt<'a>;

/// Like [`api::Client::query`].
pub async fn query<T: 'static>(
    client: &api::Client,
    call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
) -> Result<T, Error> {
    let call: Call<'_> = &|connection| attempt(call(connection));
    client.query(call).await.map(unbox)
}

/// Like [`api::Client::mutate`].
pub async fn mutate<T: 'static>(
    client: &api::Client,
    call: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status> + Clone,
) -> Result<T, Error> {
    let call: Call<'_> = &|connection| attempt(call.clone()(connection));
    client.mutate(call).await.map(unbox)
}

/// Like [`api::Client::open`].
pub async fn open<T: 'static>(
    client: &api::Client,
    call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
) -> Result<(T, Connection), Error> {
    let call: Call<'_> = &|connection| attempt(call(connection));
    let (opened, connection) = client.open(call).await?;
    Ok((unbox(opened), connection))
}

fn attempt<'a, T: 'static>(
    sent: impl Future<Output = Result<Response<T>, Status>> + 'a,
) -> Attempt<'a> {
    let boxed = |message: T| -> Box<dyn Any> { Box::new(message) };
    Box::pin(async move { Ok(sent.await?.map(boxed)) })
}

fn unbox<T: 'static>(message: Box<dyn Any>) -> T {
    *message.downcast().expect("the same call has boxed it")
}
