//! The API server client, with a timeout on every request and errors converted to the operator's.
//!
//! Requests are never retried here. A retry could hide that the first attempt was applied (H52), so
//! the next pass observes the outcome instead.
//!
//! Must not know: what is read or written.

use std::time::Duration;

use kube::{Client, Config};

use super::Error;
use crate::platform::io;

/// The timeout of one request. A pass makes a few dozen, and most take milliseconds.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates a client from the pod's service account or from `KUBECONFIG`.
pub async fn connect() -> Result<Client, String> {
    let config = Config::infer()
        .await
        .map_err(|error| format!("cannot access a Kubernetes API server: {error}"))?;
    client(config)
}

/// Creates a client that never retries and has a connection timeout.
fn client(mut config: Config) -> Result<Client, String> {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Client::try_from(config)
        .map_err(|error| format!("cannot create the Kubernetes client: {error}"))
}

/// Makes one request with a timeout. `doing` is the prefix of the error message.
pub(super) async fn call<T>(
    doing: &str,
    call: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Error> {
    match io::within(CALL_TIMEOUT, call).await {
        Some(answer) => answer.map_err(|error| failed(doing, &error)),
        None => Err(Error::Unanswered(format!(
            "{doing}: no response within {CALL_TIMEOUT:?}"
        ))),
    }
}

/// Like [`call`], for a kind whose CRD may be missing. Returns `None` if nothing is found.
///
/// Without the CRD, the response is a 404 in plain text, which the client library does not
/// recognize. For a built-in kind, such a response is not from the API server, and proves nothing.
pub(super) async fn call_optional<T>(
    doing: &str,
    request: impl Future<Output = Result<T, kube::Error>>,
) -> Result<Option<T>, Error> {
    let optional = async {
        match request.await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            answer => answer.map(Some),
        }
    };
    call(doing, optional).await
}

/// Classifies a client error. A conflict means that the state has changed, and is not a fault.
pub(super) fn failed(doing: &str, error: &kube::Error) -> Error {
    match error {
        kube::Error::Api(status) => {
            let text = format!("{doing}: {}", status.message);
            if status.is_conflict() || status.is_already_exists() || status.is_not_found() {
                Error::Conflict(text)
            } else if status.is_forbidden() && !is_admission(&status.message) {
                Error::Forbidden(text)
            } else if (400..500).contains(&status.code) && status.code != 408 && status.code != 429
            {
                Error::Refused(text)
            } else {
                Error::Unanswered(text)
            }
        }
        kube::Error::SerdeError(error) => Error::Unreadable(format!("{doing}: {error}")),
        other => Error::Unanswered(format!("{doing}: {}", causes(other))),
    }
}

/// Returns whether a step has only come too early, or another client has written its object first.
/// Other conflicts, such as a name that is taken, can last and must be reported.
pub(super) fn is_retryable(error: &Error) -> bool {
    match error {
        Error::NotYet(_) => true,
        Error::Conflict(text) => text.contains("the object has been modified"),
        _ => false,
    }
}

/// Returns whether a 403 comes from admission control, where more RBAC permissions do not help.
fn is_admission(message: &str) -> bool {
    let causes = ["quota", "being terminated", "denied", "PodSecurity"];
    causes.iter().any(|cause| message.contains(cause))
}

/// Formats an error with its chain of sources, because the outermost message is often vague.
fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let more = inner.to_string();
        if !text.contains(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use k8s_openapi::api::core::v1::Pod;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Starts a server that responds to every request with 429 and a `Retry-After` of ten minutes.
    async fn busy(asked: Arc<AtomicUsize>) -> Config {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = [0; 4096];
                while stream.read(&mut head).await.is_ok_and(|read| read > 0) {
                    asked.fetch_add(1, Ordering::SeqCst);
                    let answer = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 600\r\n\
                        Content-Length: 0\r\n\r\n";
                    if stream.write_all(answer.as_bytes()).await.is_err() {
                        break;
                    }
                }
            }
        });
        Config::new(url.parse().unwrap())
    }

    #[test]
    fn only_a_missing_rbac_permission_is_classified_as_forbidden() {
        for (message, is_role) in [
            ("User \"x\" cannot create resource \"secrets\"", true),
            (
                "unable to create new content in namespace a because it is being terminated",
                false,
            ),
            (
                "ValidatingAdmissionPolicy 'p' with binding 'b' denied request",
                false,
            ),
        ] {
            let status =
                serde_json::json!({"code": 403, "reason": "Forbidden", "message": message});
            let error = kube::Error::Api(serde_json::from_value(status).unwrap());
            assert_eq!(
                matches!(failed("x", &error), Error::Forbidden(_)),
                is_role,
                "{message}"
            );
        }
    }

    #[test]
    fn write_that_loses_a_race_is_not_a_failure() {
        for (reason, message, is_race) in [
            ("Conflict", "the object has been modified; try again", true),
            ("AlreadyExists", "secrets \"a\" already exists", false),
        ] {
            let status = serde_json::json!({"code": 409, "reason": reason, "message": message});
            let error = kube::Error::Api(serde_json::from_value(status).unwrap());
            assert_eq!(is_retryable(&failed("x", &error)), is_race, "{message}");
        }
    }

    #[tokio::test]
    async fn throttled_api_request_is_not_retried_by_the_client() {
        let asked = Arc::new(AtomicUsize::new(0));
        let client = client(busy(asked.clone()).await).unwrap();
        let pods: kube::Api<Pod> = kube::Api::namespaced(client, "data");
        let calling = call("the pod cannot be read", pods.get("orders-0"));
        let limit = CALL_TIMEOUT / 2;
        let answer = tokio::time::timeout(limit, calling).await;
        assert!(
            matches!(answer, Ok(Err(Error::Unanswered(_)))),
            "H52: {answer:?}"
        );
        assert_eq!(asked.load(Ordering::SeqCst), 1, "H52: it was called again");
    }
}
