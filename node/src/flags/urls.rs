//! Validates listen URLs and member URLs, and converts listen URLs to socket addresses.

use super::error::UsageError;
use crate::config::{URL_BYTES_MAX, URLS_MAX};
use quorate_api::host::is_host;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

/// Splits a comma-separated list and checks each URL; the result keeps order.
pub(super) fn list(flag: &str, text: &str) -> Result<Vec<String>, UsageError> {
    let mut urls: Vec<String> = Vec::new();
    for url in text.split(',').map(str::trim) {
        let (scheme, rest) = url.split_at(url.find("://").unwrap_or(0));
        let url = scheme.to_ascii_lowercase() + rest;
        if url.ends_with(":0") || !urls.contains(&url) {
            urls.push(url);
        }
    }
    if urls.len() > URLS_MAX {
        return Err(UsageError::invalid(format!(
            "--{flag} lists {} URLs; at most {URLS_MAX} are allowed",
            urls.len()
        )));
    }
    for url in &urls {
        check(flag, url)?;
    }
    Ok(urls)
}

/// Checks that a URL is `http://host:port` or `https://host:port`, or a client's unix socket.
pub(super) fn check(flag: &str, url: &str) -> Result<(), UsageError> {
    if socket_path(flag, url).is_some() {
        return Ok(());
    }
    host_and_port(flag, url).map(|_| ())
}

/// Returns the path of a `unix://` or `unixs://` URL, if the flag accepts Unix sockets.
fn socket_path<'a>(flag: &str, url: &'a str) -> Option<&'a str> {
    let (scheme, path) = url.split_once("://")?;
    let is_for_clients = matches!(flag, "listen-client-urls" | "advertise-client-urls");
    let fits = !path.is_empty() && url.len() <= URL_BYTES_MAX;
    (matches!(scheme, "unix" | "unixs") && is_for_clients && fits).then_some(path)
}

pub(super) fn socket_paths(flag: &str, text: &str) -> Vec<PathBuf> {
    let paths = text
        .split(',')
        .filter_map(|url| socket_path(flag, url.trim()));
    paths.map(PathBuf::from).collect()
}

pub(super) fn is_secure(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("unixs://")
}

fn host_and_port<'a>(flag: &str, url: &'a str) -> Result<(&'a str, u16), UsageError> {
    let refuse = |why: &str| {
        Err(UsageError::invalid(format!(
            "--{flag} \"{url}\": {why}; use the form http://host:port or https://host:port"
        )))
    };
    if url.len() > URL_BYTES_MAX {
        return refuse(&format!("it is longer than {URL_BYTES_MAX} bytes"));
    }
    let rest = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"));
    let Some(rest) = rest else {
        return if url.starts_with("unix") {
            refuse("only --listen-client-urls and --advertise-client-urls accept unix://PATH")
        } else {
            refuse("the scheme is missing or unknown")
        };
    };
    if rest.contains('/') {
        return refuse("it must not have a path");
    }
    let Some((host, port)) = rest.rsplit_once(':') else {
        return refuse("the port is missing");
    };
    let Ok(port) = port.parse() else {
        return refuse("the port is not a number up to 65535");
    };
    if host.is_empty() {
        return refuse("the host is missing");
    }
    if !is_host(host) {
        return refuse(
            "the host is not a valid name or IP address (put IPv6 addresses in brackets)",
        );
    }
    Ok((host, port))
}

/// Returns the socket addresses of a list of listen URLs. As in etcd, a host must be an IP address
/// or localhost, because a name could move to another machine.
pub(super) fn listen_addresses(flag: &str, text: &str) -> Result<Vec<SocketAddr>, UsageError> {
    let mut addresses = Vec::new();
    for url in list(flag, text)? {
        if socket_path(flag, &url).is_some() {
            continue;
        }
        let (host, port) = host_and_port(flag, &url)?;
        let host = match host.trim_start_matches('[').trim_end_matches(']') {
            "localhost" => "127.0.0.1",
            host => host,
        };
        let ip = host.parse().map_err(|_| {
            UsageError::invalid(format!(
                "--{flag} \"{url}\": \"{host}\" is not an IP address; listen on an address of this \
                 machine, or on 0.0.0.0 for all of them"
            ))
        })?;
        let address = SocketAddr::new(ip, port);
        if port == 0 || !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

/// Like `listen_addresses`, for only the URLs with TLS, or only those without.
pub(super) fn listen_addresses_with(
    flag: &str,
    text: &str,
    tls: bool,
) -> Result<Vec<SocketAddr>, UsageError> {
    let mut urls = list(flag, text)?;
    urls.retain(|url| is_secure(url) == tls);
    if urls.is_empty() {
        return Ok(Vec::new());
    }
    listen_addresses(flag, &urls.join(","))
}

pub(super) fn listen_address(flag: &str, text: &str) -> Result<SocketAddr, UsageError> {
    text.to_socket_addrs()
        .ok()
        .and_then(|mut found| found.next())
        .ok_or_else(|| {
            UsageError::invalid(format!(
                "--{flag} \"{text}\" is not host:port, such as 0.0.0.0:2381"
            ))
        })
}

pub(super) fn hosts(flag: &str, text: &str) -> Result<Vec<String>, UsageError> {
    let hosts = text
        .split(',')
        .map(str::trim)
        .filter(|host| !host.is_empty());
    let check = |host: &str| {
        if host == "*" || is_host(host) {
            return Ok(host.to_owned());
        }
        Err(UsageError::invalid(format!(
            "--{flag} \"{host}\" is not a host name; omit the scheme and port, or use * to accept \
             any name"
        )))
    };
    hosts.map(check).collect()
}

/// Parses a list of CORS origins or `*`, and normalizes them to the form that browsers send.
pub(super) fn origins(flag: &str, text: &str) -> Result<Vec<String>, UsageError> {
    let check = |given: &str| {
        let origin = given
            .strip_suffix('/')
            .unwrap_or(given)
            .to_ascii_lowercase();
        let (authority, usual_port) = match origin.split_once("://") {
            Some(("http", authority)) => (authority, ":80"),
            Some(("https", authority)) => (authority, ":443"),
            _ => ("", ":"),
        };
        let is_plain = !authority.is_empty() && !authority.contains(['/', '*', '@', '?', '#', ' ']);
        if origin == "*" || is_plain {
            return Ok(origin
                .strip_suffix(usual_port)
                .unwrap_or(&origin)
                .to_owned());
        }
        Err(UsageError::invalid(format!(
            "--{flag} \"{given}\" is not an origin; use https://host, https://host:port, or * to \
             allow all origins"
        )))
    };
    let all = text.split(',').map(str::trim);
    all.filter(|it| !it.is_empty()).map(check).collect()
}
