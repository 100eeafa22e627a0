//! Rejects HTTP requests that a web page sends without the user's consent.
//!
//! Any page can make the user's browser call a member that the user can reach, especially one on
//! the same machine. There are two ways to do so:
//!
//! - **Cross-origin requests.** The browser identifies these with `Origin` and `Sec-Fetch-Site`.
//! - **DNS rebinding.** The host name of the page's own server is changed to resolve to our
//!   address. The browser sees a single origin, and only `Host` shows a name that is not ours
//!   (CVE-2018-1098 in etcd).
//!
//! Other clients can use any name that their network has for a member, such as a Service, a load
//! balancer or an alias, and a member cannot know them all. Unless `--host-whitelist` lists the
//! names, only browsers are therefore restricted to the known ones. Browsers are recognized by
//! headers that they add automatically and that a page cannot remove. Pages from the origins in
//! `--cors` are allowed.
//!
//! Must not know: routes.

use super::reply::Problem;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, StatusCode, header, request};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The host names that are accepted over plain HTTP, and the origins that are allowed by CORS.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    known: BTreeSet<String>,
    /// Whether `--host-whitelist` is set. All clients are then restricted, not only browsers.
    is_listed: bool,
    any: bool,
    /// The origins in `--cors`. `*` allows all.
    origins: Vec<String>,
}

impl Hosts {
    /// Accepts the hosts of the advertised client URLs and of `--host-whitelist`, in which `*`
    /// accepts all.
    pub fn new(client_urls: &[String], whitelist: &[String]) -> Self {
        let advertised = client_urls.iter().filter_map(|url| {
            let (_, authority) = url.split_once("://")?;
            Some(host(&authority.parse().ok()?))
        });
        let listed = whitelist.iter().map(|name| name.to_ascii_lowercase());
        Self {
            known: advertised.chain(listed).collect(),
            is_listed: !whitelist.is_empty(),
            any: whitelist.iter().any(|name| name == "*"),
            origins: Vec::new(),
        }
    }

    /// Allows cross-origin requests from these origins.
    pub fn open_to(self, origins: &[String]) -> Self {
        let origins = origins.to_vec();
        Self { origins, ..self }
    }

    /// Returns the request's `Origin` if `--cors` allows it.
    pub fn listed_origin<'h>(&self, head: &'h request::Parts) -> Option<&'h HeaderValue> {
        let origin = head.headers.get(header::ORIGIN)?;
        let is_listed = self
            .origins
            .iter()
            .any(|allowed| allowed == "*" || origin == allowed);
        is_listed.then_some(origin)
    }

    /// Adds the CORS headers to a response, if the request's origin is allowed.
    pub fn share(&self, head: &request::Parts, answer: &mut HeaderMap) {
        if !self.origins.is_empty() {
            answer.append(header::VARY, HeaderValue::from_static("origin"));
        }
        let Some(origin) = self.listed_origin(head) else {
            return;
        };
        answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        let sent = "authorization, content-type, if-match, if-none-match, last-event-id";
        for (name, value) in [
            (
                header::ACCESS_CONTROL_ALLOW_METHODS,
                "GET, POST, PUT, DELETE",
            ),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, sent),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, "etag"),
        ] {
            answer.insert(name, HeaderValue::from_static(value));
        }
    }

    /// Rejects a cross-origin request, unless `--cors` allows its origin.
    pub fn admit_origin(&self, head: &request::Parts) -> Result<(), Problem> {
        if is_across_origins(head) && self.listed_origin(head).is_none() {
            return Err(Problem::forbidden(
                StatusCode::FORBIDDEN,
                "cross-origin request from a web page rejected",
                "Open the URL directly, use curl or quorate, or add the page's origin to --cors. \
                 Nothing was changed.",
            ));
        }
        Ok(())
    }

    /// Rejects a request for an unknown host name on a connection without TLS.
    pub fn admit_name(&self, head: &request::Parts, is_secure: bool) -> Result<(), Problem> {
        let is_held_to_names = self.is_listed || is_browser(&head.headers);
        if is_secure || self.any || !is_held_to_names {
            return Ok(());
        }
        let name = asked(head).as_ref().map(host).unwrap_or_default();
        if self.is_ours(&name) {
            return Ok(());
        }
        Err(Problem::forbidden(
            StatusCode::MISDIRECTED_REQUEST,
            format!("{name:?} is not an accepted host name for this member"),
            "Use the member's IP address, localhost or a host in --advertise-client-urls, or add \
             this name to --host-whitelist. Nothing was changed.",
        ))
    }

    /// Returns whether `name` is accepted. IP addresses and `localhost` always are, because they
    /// involve no DNS lookup and cannot be rebound.
    fn is_ours(&self, name: &str) -> bool {
        name == "localhost" || name.parse::<IpAddr>().is_ok() || self.known.contains(name)
    }
}

/// The host without the brackets of IPv6, in lower case.
pub fn host(authority: &Authority) -> String {
    let host = authority.host();
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.to_ascii_lowercase()
}

/// Returns the host and the port that the request is addressed to.
pub fn asked(head: &request::Parts) -> Option<Authority> {
    head.uri.authority().cloned().or_else(|| {
        let host = head.headers.get(header::HOST)?;
        Authority::try_from(host.as_bytes()).ok()
    })
}

/// Returns whether the request comes from a page that this member served. Browsers send `Origin`
/// with every request except a plain `GET`.
pub fn is_from_own_page(head: &request::Parts) -> bool {
    head.headers.contains_key(header::ORIGIN) && !is_across_origins(head)
}

fn is_across_origins(head: &request::Parts) -> bool {
    let headers = &head.headers;
    let site = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
    if !matches!(site, None | Some(b"same-origin" | b"none")) {
        return true;
    }
    headers.get(header::ORIGIN).is_some_and(|origin| {
        let origin = std::str::from_utf8(origin.as_bytes()).ok();
        // `null`, which a page without an origin sends, also counts as cross-origin.
        let origin = origin.and_then(|origin| origin.split_once("://"));
        !origin.is_some_and(|(_, from)| asked(head).is_some_and(|asked| asked == from))
    })
}

/// Whether a browser may have sent this. A page can choose the value of some of these headers, but
/// it can remove none.
fn is_browser(headers: &HeaderMap) -> bool {
    let added = ["accept-language", "origin", "referer", "sec-fetch-site"];
    let agent = headers.get(header::USER_AGENT).map(HeaderValue::as_bytes);
    added.iter().any(|name| headers.contains_key(*name))
        || agent.is_some_and(|agent| agent.starts_with(b"Mozilla/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIREFOX: &[(&str, &str)] = &[("user-agent", "Mozilla/5.0"), ("accept-language", "en")];
    /// Headers of a web page that poses as curl. It can empty `accept-language`, but not remove it.
    const DISGUISED: &[(&str, &str)] = &[("user-agent", "curl/8"), ("accept-language", "")];
    const CURL: &[(&str, &str)] = &[("user-agent", "curl/8"), ("accept", "*/*")];

    fn status(hosts: &Hosts, host: &str, headers: &[(&str, &str)], is_secure: bool) -> u16 {
        let mut request = http::Request::get("/key/a").header("host", host);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        match hosts
            .admit_origin(&head)
            .and_then(|()| hosts.admit_name(&head, is_secure))
        {
            Ok(()) => 200,
            Err(problem) => problem.status.as_u16(),
        }
    }

    fn hosts(whitelist: &[&str]) -> Hosts {
        let whitelist: Vec<String> = whitelist.iter().map(|&name| name.to_owned()).collect();
        let urls = [
            "http://M0.example:2379".to_owned(),
            "http://[fd00::1]:1".to_owned(),
        ];
        Hosts::new(&urls, &whitelist)
    }

    #[test]
    fn only_browsers_are_restricted_to_known_hosts_by_default() {
        let hosts = hosts(&[]);
        let ours = [
            "localhost:2379",
            "LOCALHOST",
            "127.0.0.1:2379",
            "[::1]:2379",
            "10.1.2.3",
            "m0.example:80",
        ];
        for host in ours {
            for headers in [FIREFOX, DISGUISED, CURL] {
                assert_eq!(status(&hosts, host, headers, false), 200, "{host}");
            }
        }
        let others = [
            "evil.example:2379",
            "demo-client",
            "demo-client.data.svc:2379",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "",
            "a b",
        ];
        for host in others {
            assert_eq!(status(&hosts, host, CURL, false), 200, "{host}");
            assert_eq!(status(&hosts, host, FIREFOX, false), 421, "{host}");
            assert_eq!(status(&hosts, host, DISGUISED, false), 421, "{host}");
            assert_eq!(status(&hosts, host, FIREFOX, true), 200, "{host} over TLS");
        }
    }

    #[test]
    fn host_whitelist_restricts_all_clients_unless_it_is_a_star() {
        let listed = hosts(&["Proxy.example"]);
        for headers in [FIREFOX, CURL] {
            assert_eq!(status(&listed, "proxy.example:1", headers, false), 200);
            assert_eq!(status(&listed, "m0.example:2379", headers, false), 200);
            assert_eq!(status(&listed, "127.0.0.1:2379", headers, false), 200);
            assert_eq!(status(&listed, "other.example", headers, false), 421);
        }
        assert_eq!(status(&hosts(&["*"]), "other.example", FIREFOX, false), 200);
    }

    #[test]
    fn cross_origin_requests_are_rejected_despite_whitelist_or_tls() {
        let host = "localhost:2379";
        let table: &[(&str, &str, u16)] = &[
            ("origin", "http://localhost:2379", 200),
            ("origin", "http://localhost:8080", 403),
            ("origin", "https://evil.example", 403),
            ("origin", "null", 403),
            ("origin", "", 403),
            ("sec-fetch-site", "none", 200),
            ("sec-fetch-site", "same-origin", 200),
            ("sec-fetch-site", "same-site", 403),
            ("sec-fetch-site", "cross-site", 403),
        ];
        for (name, value, expected) in table {
            for is_secure in [false, true] {
                for hosts in [hosts(&[]), hosts(&["*"])] {
                    let got = status(&hosts, host, &[(name, value)], is_secure);
                    assert_eq!(got, *expected, "{name}: {value}");
                }
            }
        }
        // DNS rebinding: the browser sees a single origin, but the host name is not ours.
        let rebound = &[("origin", "http://evil.example:2379")];
        assert_eq!(
            status(&hosts(&[]), "evil.example:2379", rebound, false),
            421
        );
    }
}
