//! Builds HTTP responses: JSON, text, and errors that include a remedy.
//!
//! Must not know: routes.

use crate::service::{Code, Status, WatchStream, errors};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use futures_util::task::AtomicWaker;
use http::{HeaderName, HeaderValue, Response, StatusCode, header, request};
use quorate_api::routes;
use quorate_kv::KeyValue;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Wake, Waker};

pub enum Payload {
    Whole(Bytes),
    /// A streamed body. Each piece is sent as soon as it is ready. An error aborts the response.
    Endless(BoxStream<'static, Result<Bytes, Status>>),
}

impl Payload {
    /// Returns a streamed body that ends with the first error, formatted by `shown`.
    pub fn until_error(
        pieces: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
        shown: fn(&Status) -> String,
    ) -> Self {
        Self::Endless(until_error(pieces.boxed(), shown).boxed())
    }
}

/// Ends the stream with its first error, formatted by `shown`. An error in mid-line is yielded as
/// `Err` instead: its text would complete the line, and an `EventSource` would then resume after a
/// revision that it has only partly received.
pub fn until_error(
    pieces: BoxStream<'_, Result<Bytes, Status>>,
    shown: fn(&Status) -> String,
) -> impl Stream<Item = Result<Bytes, Status>> {
    stream::unfold(
        (Some(pieces), false),
        move |(mut rest, is_open)| async move {
            match rest.as_mut()?.next().await? {
                Ok(piece) => {
                    let is_open = piece.last().map_or(is_open, |byte| *byte != b'\n');
                    Some((Ok(piece), (rest, is_open)))
                }
                Err(status) if is_open => Some((Err(status), (None, false))),
                Err(status) => Some((Ok(shown(&status).into()), (None, false))),
            }
        },
    )
}

/// An HTTP error response. The client receives `code`, `message` and `remedy` as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub status: StatusCode,
    pub code: Code,
    pub message: String,
    pub remedy: String,
    /// The value of the `Allow` header, if the request used a wrong method.
    pub allow: Option<&'static str>,
    /// The service's error, or `None` if the HTTP layer itself rejected the request.
    pub cause: Option<Status>,
}

#[derive(Serialize)]
struct ProblemJson<'a> {
    code: &'static str,
    message: &'a str,
    remedy: &'a str,
}

impl Problem {
    pub fn bad(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            code: Code::InvalidArgument,
            message: message.into(),
            remedy: remedy.into(),
            allow: None,
            cause: None,
        }
    }

    pub fn missing(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            code: Code::NotFound,
            ..Self::bad(message, remedy)
        }
    }

    pub fn forbidden(
        status: StatusCode,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            status,
            code: Code::PermissionDenied,
            ..Self::bad(message, remedy)
        }
    }

    /// Like [`Problem::into_response`], but redirects a request whose key is in another cluster.
    pub fn answering(mut self, head: &request::Parts) -> Response<Bytes> {
        let endpoint = routes::redirect(&self.message).and_then(|all| all.split(',').next());
        let location = endpoint.zip(head.uri.path_and_query());
        let location = location
            .and_then(|(to, path)| HeaderValue::from_bytes(format!("{to}{path}").as_bytes()).ok());
        let Some(location) = location else {
            return self.into_response();
        };
        self.status = StatusCode::TEMPORARY_REDIRECT;
        "Nothing was changed. Repeat the request at the URL in the Location header. A login token \
         is valid only in the cluster that has issued it."
            .clone_into(&mut self.remedy);
        let mut response = self.into_response();
        response.headers_mut().insert(header::LOCATION, location);
        response
    }

    pub fn into_response(self) -> Response<Bytes> {
        let body = ProblemJson {
            code: quorate_member::metrics::CODES[self.code as usize],
            message: &self.message,
            remedy: &self.remedy,
        };
        let mut response = json(self.status, &body);
        if let Some(allow) = self.allow {
            response
                .headers_mut()
                .insert(header::ALLOW, HeaderValue::from_static(allow));
        }
        response
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        let (http, remedy) = match status.code {
            _ if status == errors::USER_NAME_EMPTY || status == errors::INVALID_TOKEN => (
                StatusCode::UNAUTHORIZED,
                "POST name and password to /v3/auth/authenticate, and send the token as \
                 Authorization: Bearer TOKEN.",
            ),
            _ if status == errors::COMPACTED => (
                StatusCode::BAD_REQUEST,
                "That part of the history has been compacted. Request a later revision or time.",
            ),
            _ if status == errors::KEYSPACE_SUSPENDED => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Nothing was changed. Retry when the keyspace has been resumed.",
            ),
            _ if routes::is_transient(&status.message) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Nothing was changed. Retry in a moment.",
            ),
            Code::PermissionDenied => (
                StatusCode::FORBIDDEN,
                "Nothing was changed. Ask an administrator to grant a role that covers these keys.",
            ),
            Code::Unavailable => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Retry, or use another member. If this was a write, it may have happened: read the \
                 current state before retrying.",
            ),
            Code::DeadlineExceeded => (
                StatusCode::GATEWAY_TIMEOUT,
                "Retry with a longer timeout. A write may have happened: read the current state \
                 before retrying.",
            ),
            Code::ResourceExhausted => (
                StatusCode::TOO_MANY_REQUESTS,
                "Nothing was changed. Reduce the request rate and retry. If the database space is \
                 exceeded, delete keys, compact, and run `quorate alarm disarm`. In a keyspace, \
                 delete keys or ask for a larger quota.",
            ),
            Code::NotFound => (
                StatusCode::NOT_FOUND,
                "Check the name. Nothing was changed.",
            ),
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => (
                StatusCode::BAD_REQUEST,
                "Correct the request. Nothing was changed.",
            ),
            Code::Unimplemented => (
                StatusCode::NOT_IMPLEMENTED,
                "Use another member or a newer version.",
            ),
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::AlreadyExists
            | Code::Aborted
            | Code::Internal
            | Code::DataLoss
            | Code::Unauthenticated => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "Check this member's log.",
            ),
        };
        Self {
            status: http,
            code: status.code,
            message: status.message.to_string(),
            remedy: remedy.to_owned(),
            allow: None,
            cause: Some(status),
        }
    }
}

/// Builds a JSON response. It ends with a newline for use in a terminal.
pub fn json(status: StatusCode, body: &impl Serialize) -> Response<Bytes> {
    let mut text = serde_json::to_vec(body).expect("plain structs of texts and numbers serialise");
    text.push(b'\n');
    typed(status, "application/json", text)
}

pub fn text(status: StatusCode, body: impl Into<Vec<u8>>) -> Response<Bytes> {
    typed(status, "text/plain; charset=utf-8", body)
}

pub fn typed(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Vec<u8>>,
) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    let no_sniff = HeaderName::from_static("x-content-type-options");
    headers.insert(no_sniff, HeaderValue::from_static("nosniff"));
    response
}

/// A key-value pair as JSON. A key or value that is not UTF-8 goes into its `_base64` field.
#[derive(Serialize)]
pub struct KeyValueJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    version: i64,
    create_revision: i64,
    mod_revision: i64,
    /// The lease ID as a decimal string, because JavaScript would round the number.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

/// Yields `answers` until they end. If `failure` resolves first, it ends the stream as an error.
pub fn unless<T: Send + 'static>(
    mut answers: BoxStream<'static, Result<T, Status>>,
    failure: impl Future<Output = Status> + Send + 'static,
) -> BoxStream<'static, Result<T, Status>> {
    let mut failure = when_woken(Box::pin(stream::once(failure).map(Err)));
    let both = stream::poll_fn(move |task| match failure.poll_next_unpin(task) {
        Poll::Pending => answers.poll_next_unpin(task),
        failed => failed,
    });
    both.boxed()
}

/// Yields the `answers` of a watch stream. When `ended` resolves, the stream reports the progress
/// of its watchers, and then fails with that error.
pub fn watch_until<T: Send + 'static>(
    answers: BoxStream<'static, Result<T, Status>>,
    watches: Arc<WatchStream>,
    ended: impl Future<Output = Status> + Send + 'static,
) -> BoxStream<'static, Result<T, Status>> {
    unless(answers, async move {
        watches.end(ended.await);
        std::future::pending().await
    })
}

/// Wraps a stream so that it is polled only after its own waker fires, not whenever its task wakes.
/// Use it for a mostly idle stream that shares a task with a busy one.
pub fn when_woken<S: Stream + Unpin>(mut inner: S) -> impl Stream<Item = S::Item> + Unpin {
    let bell = Arc::new(Bell::default());
    let waker = Waker::from(Arc::clone(&bell));
    stream::poll_fn(move |task| {
        bell.task.register(task.waker());
        if bell.is_silent.swap(true, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = inner.poll_next_unpin(&mut std::task::Context::from_waker(&waker));
        if polled.is_ready() {
            bell.is_silent.store(false, Ordering::Release);
        }
        polled
    })
}

#[derive(Default)]
struct Bell {
    is_silent: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.is_silent.store(false, Ordering::Release);
        self.task.wake();
    }
}

/// Returns `(Some(text), None)` if the bytes are UTF-8, and `(None, Some(base64))` otherwise.
pub fn textual(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64.encode(bytes))),
    }
}

impl From<KeyValue> for KeyValueJson {
    fn from(pair: KeyValue) -> Self {
        let (key, key_base64) = textual(&pair.key);
        let (value, value_base64) = textual(&pair.value);
        Self {
            key,
            key_base64,
            value,
            value_base64,
            version: pair.version,
            create_revision: pair.create_revision.0,
            mod_revision: pair.mod_revision.0,
            lease: (pair.lease.0 != 0).then(|| pair.lease.0.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::cell::{Cell, RefCell};

    #[test]
    fn idle_stream_is_polled_only_after_its_waker_fires() {
        let polls = Cell::new(0);
        let waker = RefCell::new(None);
        let mut quiet = when_woken(stream::poll_fn(|task| {
            polls.set(polls.get() + 1);
            waker.replace(Some(task.waker().clone()));
            Poll::<Option<()>>::Pending
        }));
        for expected in [1, 2] {
            (0..3).for_each(|_| assert_eq!(quiet.next().now_or_never(), None));
            assert_eq!(polls.get(), expected);
            waker.take().unwrap().wake();
        }
    }
}
