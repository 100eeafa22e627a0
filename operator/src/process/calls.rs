//! Client middleware that counts Kubernetes API requests and reads the time from their responses.
//!
//! Must not know: the caller or the purpose of a request.

use http::{Method, Request, Response, header};
use kube::Client;
use kube::client::Body;
use prometheus::IntCounterVec;

use super::throttle::Throttle;
use crate::platform::io::now;
use crate::platform::kubernetes::Clock;

/// The `code` label of a request that got no response.
const NO_ANSWER: &str = "none";

/// Wraps a client so that it counts requests by verb and status code, and updates `clock` and
/// `throttle`.
pub(super) fn counted(
    client: Client,
    calls: IntCounterVec,
    clock: Clock,
    throttle: Throttle,
) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = client.clone();
        let calls = calls.clone();
        let clock = clock.clone();
        let throttle = throttle.clone();
        async move {
            let uri = request.uri().clone();
            let verb = verb(request.method(), uri.path(), uri.query());
            let asked = now();
            let answer: Result<Response<Body>, kube::Error> = client.send(request).await;
            let headers = answer.as_ref().ok().map(Response::headers);
            if let Some(date) = headers.and_then(|headers| headers.get(header::DATE)) {
                clock.learn(date.as_bytes(), asked);
            }
            if let Ok(response) = &answer {
                throttle.observe(uri.path(), response);
            }
            let code = answer.as_ref().map(Response::status);
            let code = code.as_ref().map_or(NO_ANSWER, |code| code.as_str());
            calls.with_label_values(&[verb, code]).inc();
            answer
        }
    });
    Client::new(service, namespace)
}

/// Returns the RBAC verb of a request.
fn verb(method: &Method, path: &str, query: Option<&str>) -> &'static str {
    let watches = query
        .unwrap_or_default()
        .split('&')
        .any(|pair| matches!(pair, "watch=true" | "watch=1"));
    match *method {
        Method::GET if watches => "watch",
        Method::GET if is_collection(path) => "list",
        Method::GET => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE if is_collection(path) => "deletecollection",
        Method::DELETE => "delete",
        _ => "other",
    }
}

/// Whether a path names all objects of a kind: `/api/v1/…/pods` or `/apis/GROUP/VERSION/…/pods`.
fn is_collection(path: &str) -> bool {
    let mut parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let head = match parts.first() {
        Some(&"api") => 2,
        Some(&"apis") => 3,
        Some(_) | None => return false,
    };
    parts.drain(..head.min(parts.len()));
    if parts.first() == Some(&"namespaces") && parts.len() >= 3 {
        parts.drain(..2);
    }
    parts.len() == 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::Opts;

    #[test]
    fn api_verbs_match_those_of_rbac() {
        let pods = "/api/v1/namespaces/data/pods";
        let clusters = "/apis/quorate.dev/v1alpha1/kvclusters";
        for (method, path, query, expected) in [
            (Method::GET, pods, Some("limit=5"), "list"),
            (Method::GET, pods, Some("limit=5&watch=true"), "watch"),
            (Method::GET, "/api/v1/namespaces/data/pods/a-0", None, "get"),
            (Method::GET, "/api/v1/namespaces/data", None, "get"),
            (Method::GET, "/api/v1/namespaces", None, "list"),
            (Method::GET, "/api/v1/nodes", None, "list"),
            (Method::GET, "/api/v1/nodes/n", None, "get"),
            (Method::GET, clusters, None, "list"),
            (Method::GET, "/version", None, "get"),
            (Method::POST, pods, None, "create"),
            (
                Method::PATCH,
                "/api/v1/namespaces/data/pods/a-0",
                None,
                "patch",
            ),
            (
                Method::PUT,
                "/api/v1/namespaces/data/pods/a-0/status",
                None,
                "update",
            ),
            (Method::DELETE, pods, None, "deletecollection"),
            (
                Method::DELETE,
                "/api/v1/namespaces/data/pods/a-0",
                None,
                "delete",
            ),
        ] {
            assert_eq!(verb(&method, path, query), expected, "{method} {path}");
        }
    }

    #[tokio::test]
    async fn api_responses_are_counted_by_status_and_update_the_clock_offset() {
        let server = tower::service_fn(|request: Request<Body>| async move {
            if request.uri().path().contains("gone") {
                return Err(std::io::Error::other("no connection"));
            }
            let body = Body::from(b"{}".to_vec());
            Ok(Response::builder()
                .status(404)
                .header(header::DATE, "Fri, 01 Jan 2100 00:00:00 GMT")
                .body(body)
                .expect("a response"))
        });
        let opts = Opts::new("calls", "Calls.");
        let calls = IntCounterVec::new(opts, &["verb", "code"]).unwrap();
        let clock = Clock::default();
        let client = counted(
            Client::new(server, "data"),
            calls.clone(),
            clock.clone(),
            Throttle::new(),
        );
        for path in ["/api/v1/namespaces/data/pods/a", "/api/v1/nodes/gone"] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let _ = client.send(request).await;
        }
        let count = |code: &str| calls.with_label_values(&["get", code]).get();
        assert_eq!((count("404"), count(NO_ANSWER)), (1, 1));
        assert!(clock.now().0 >= 4_102_444_800_000, "{:?}", clock.now());
    }
}
