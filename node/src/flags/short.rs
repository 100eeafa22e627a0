//! The short form: `--id node1 --port 8001 --peers localhost:8002,localhost:8003`. Nodes that are
//! started this way, in any order, form one cluster.
//!
//! Each node knows the client ports of all nodes, and a peer port is always [`PEER_PORT_OFFSET`]
//! higher. Every node therefore computes the same set of peer URLs. The cluster ID and member IDs
//! are derived from that set as in etcd, so the nodes need no coordination.

use super::build::{name, with_limits};
use super::error::UsageError;
use super::read::Raw;
use super::{own_host, urls};
use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use quorate_api::host::is_host;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// The peer port of a node is its client port plus this.
pub(super) const PEER_PORT_OFFSET: u16 = 1000;
const NODES_MAX: usize = 9;
/// A number in `--peers` that is further from this node's is probably a port without its host.
const DISTANCE_MAX: i32 = 99;
/// etcd-style flags that conflict with the values derived from `--id`, `--port` and `--peers`.
const EXCLUDED: &[&str] = &[
    "name",
    "listen-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
    "initial-cluster-state",
    "discovery-srv",
    "managed",
];
/// A complete example of the short form, for error messages.
const EXAMPLE: &str =
    "for example: quorate node --id node1 --port 8001 --peers localhost:8002,localhost:8003";

pub(super) fn contradicting_flag(raw: &Raw) -> Option<&'static str> {
    let mut excluded = EXCLUDED.iter().chain(super::tls::FLAGS).copied();
    excluded.find(|flag| raw.is_set(flag))
}

pub(super) fn build(raw: &Raw) -> Result<NodeConfig, UsageError> {
    for flag in ["id", "port"] {
        if !raw.is_set(flag) {
            return Err(UsageError::invalid(format!(
                "--{flag} is missing: the short form needs --id and --port; {EXAMPLE}"
            )));
        }
    }
    if let Some(flag) = contradicting_flag(raw) {
        return Err(UsageError::invalid(format!(
            "--{flag} cannot be combined with the short form (--id, --port, --peers); {EXAMPLE}"
        )));
    }
    let id = name(raw.text("id"), "id")?;
    if id.contains('/') {
        return Err(raw.invalid("id", "cannot be used as a directory name; remove the slash"));
    }
    let port = port(raw.text("port"))?;
    let peers = peers(raw, &id, port)?;
    let host = match raw.text("host") {
        "" => own_host::derive(&id, port, &peers, &own_host::System).ok_or_else(|| {
            UsageError::invalid(format!(
                "cannot determine the host name that the other nodes use for this node. Add --host \
                 with the host that their --peers list for port {port}"
            ))
        })?,
        host => host.to_owned(),
    };
    let own = node(&host, port);
    let nodes = nodes(&own, &peers)?;
    let member = |node: &String| {
        let name = if *node == own { &id } else { node }.clone();
        peer_url(node).map(|peer_url| InitialMember { name, peer_url })
    };
    let start = Start::Static {
        initial_cluster: nodes.iter().map(member).collect::<Result<_, _>>()?,
        state: InitialState::New,
        token: raw.text("initial-cluster-token").to_owned(),
    };
    let data_dir = match raw.text("data-dir") {
        "" => PathBuf::from(format!("{id}.quorate")),
        dir => PathBuf::from(dir),
    };
    let listen = |port| SocketAddr::new(listen_ip(&host), port);
    let config = NodeConfig {
        data_dir,
        listen_client: vec![listen(port)],
        advertise_client_urls: vec![format!("http://{host}:{port}")],
        listen_peer: vec![listen(port + PEER_PORT_OFFSET)],
        advertise_peer_urls: vec![peer_url(&own)?],
        listen_admin: match raw.text("listen-admin") {
            "" => None,
            text => Some(urls::listen_address("listen-admin", text)?),
        },
        start,
        ..NodeConfig::managed(id, PathBuf::new())
    };
    with_limits(raw, config)
}

/// Returns the host and the client port of each entry of `--peers`.
fn peers(raw: &Raw, id: &str, own_port: u16) -> Result<Vec<(String, u16)>, UsageError> {
    let parse = |peer: String| {
        if let Ok(number) = peer.parse() {
            return Ok(("localhost".to_owned(), numbered_port(number, id, own_port)?));
        }
        let authority = peer
            .strip_prefix("http://")
            .unwrap_or(&peer)
            .trim_end_matches('/');
        let parts = authority.rsplit_once(':').filter(|(host, _)| is_host(host));
        let (host, port) = parts.ok_or_else(|| {
            UsageError::invalid(format!("--peers \"{peer}\" is not host:port; {EXAMPLE}"))
        })?;
        Ok((host.to_owned(), self::port(port)?))
    };
    raw.list("peers").into_iter().map(parse).collect()
}

/// Returns the port of the local node `number`. It differs from this node's port as its number
/// differs from the one at the end of `id`.
fn numbered_port(number: u16, id: &str, own_port: u16) -> Result<u16, UsageError> {
    let digits = id.rsplit(|c: char| !c.is_ascii_digit()).next();
    let own = digits.and_then(|it| it.parse::<u16>().ok());
    match own.map(|own| i32::from(number) - i32::from(own)) {
        Some(distance) if distance.abs() <= DISTANCE_MAX => {
            port(&(i32::from(own_port) + distance).to_string())
        }
        _ => Err(UsageError::invalid(format!(
            "--peers \"{number}\" is neither host:port nor a number near the one at the end of \
             --id; {EXAMPLE}"
        ))),
    }
}

/// Returns a node's canonical `host:port`, from which its member ID is derived.
fn node(host: &str, port: u16) -> String {
    match host {
        "127.0.0.1" => format!("localhost:{port}"),
        _ => format!("{host}:{port}"),
    }
}

/// Returns all nodes without duplicates, starting with this one.
fn nodes(own: &str, peers: &[(String, u16)]) -> Result<Vec<String>, UsageError> {
    let mut nodes = vec![own.to_owned()];
    for node in peers.iter().map(|(host, port)| node(host, *port)) {
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    if nodes.len() > NODES_MAX {
        return Err(UsageError::invalid(format!(
            "--peers lists {} nodes, including this one; the maximum is {NODES_MAX}",
            nodes.len()
        )));
    }
    Ok(nodes)
}

/// Returns the IP to listen on: loopback if `host` is a loopback address, otherwise the wildcard.
fn listen_ip(host: &str) -> IpAddr {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => ip,
        _ if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    }
}

fn peer_url(node: &str) -> Result<String, UsageError> {
    let (host, port) = node.rsplit_once(':').unwrap_or((node, "0"));
    let url = format!("http://{host}:{}", self::port(port)? + PEER_PORT_OFFSET);
    urls::check("peers", &url)?;
    Ok(url)
}

fn port(text: &str) -> Result<u16, UsageError> {
    let limit = u16::MAX - PEER_PORT_OFFSET;
    text.parse()
        .ok()
        .filter(|port| (1..=limit).contains(port))
        .ok_or_else(|| {
            UsageError::invalid(format!(
                "port \"{text}\" is not a number from 1 to {limit} (the peer port is \
             {PEER_PORT_OFFSET} higher); {EXAMPLE}"
            ))
        })
}
