//! Replaces flag values that etcd accepts but Quorate cannot use, with a warning for each.
//!
//! A setting that promises security is never weakened here. Managed nodes are not adjusted, so that
//! the operator can reject a bad `spec.config` before any member restarts.

use super::compaction::{RETENTION_MS_MAX, RETENTION_MS_MIN};
use super::read::Raw;
use super::table::{Kind, flags};
use super::{build, urls};
use crate::config::REQUEST_BYTES_MAX;
use quorate_api::text::excerpt;
use quorate_api::units::duration_ms;
use quorate_member::WAL_DIR;
use std::net::ToSocketAddrs as _;
use std::ops::RangeInclusive;

/// Valid ranges of numeric flags. Values below select the default, and values above are clamped.
const RANGES: [(&str, RangeInclusive<i64>); 7] = [
    ("snapshot-catchup-entries", 1..=i64::MAX),
    ("max-request-bytes", 1024..=REQUEST_BYTES_MAX as i64),
    ("max-txn-ops", 1..=i64::MAX),
    ("max-concurrent-streams", 1..=i64::MAX),
    ("max-learners", 1..=build::LEARNERS_MAX as i64),
    ("auth-token-ttl", 1..=i64::MAX),
    ("self-signed-cert-validity", 1..=100),
];

pub(super) fn adjust(raw: &mut Raw) {
    for (flag, range) in RANGES {
        match raw.number(flag) {
            Ok(value) if value < *range.start() => replace(raw, flag, ""),
            Ok(value) if value > *range.end() => replace(raw, flag, &range.end().to_string()),
            Ok(_) | Err(_) => {}
        }
    }
    if raw
        .number("bcrypt-cost")
        .is_ok_and(|cost| !(4..=31).contains(&cost))
    {
        replace(raw, "bcrypt-cost", "");
    }
    for flag in flags().filter(|flag| flag.kind == Kind::Text) {
        let is_etcds_duration = flag.default.ends_with('s')
            && !["rollback-window", "disk-timeout"].contains(&flag.name);
        if is_etcds_duration && is_negative_duration(raw.text(flag.name)) {
            replace(raw, flag.name, "");
        }
    }
    if !matches!(raw.text("metrics"), "basic" | "extensive") {
        replace(raw, "metrics", "");
    }
    if !raw.is_set("discovery-srv") && raw.is_set("discovery-srv-name") {
        replace(raw, "discovery-srv-name", "");
    }
    if raw.text("auth-token").starts_with("jwt,") {
        keep_valid(raw, "auth-token", "", is_jwt_option);
    }
    retention(raw);
    keep_valid(raw, "cors", "", |origin| urls::origins("", origin).is_ok());
    // The fallback is `localhost`, because an empty list would allow every host name.
    keep_valid(raw, "host-whitelist", "localhost", |host| {
        urls::hosts("", host).is_ok()
    });
    initial_cluster(raw);
}

/// Replaces a flag's value, and records a warning. An empty `value` means the default.
fn replace(raw: &mut Raw, flag: &'static str, value: &str) {
    let given = excerpt(raw.text(flag)).into_owned();
    raw.set(flag, value);
    let used = raw.text(flag);
    let warning = format!("--{flag}={given} is not supported; {used:?} is used instead");
    raw.warnings.push(warning);
}

fn is_negative_duration(text: &str) -> bool {
    text.strip_prefix('-').and_then(duration_ms).is_some()
}

fn is_jwt_option(option: &str) -> bool {
    match option.split_once('=') {
        Some(("ttl", ttl)) => duration_ms(ttl).is_some(),
        Some((name, _)) => matches!(name, "sign-method" | "priv-key" | "pub-key"),
        None => true,
    }
}

fn retention(raw: &mut Raw) {
    let flag = "auto-compaction-retention";
    let text = raw.text(flag);
    let is_periodic = raw.text("auto-compaction-mode") == "periodic";
    let hours = text.parse::<u64>().ok().filter(|_| is_periodic);
    match hours
        .map(|it| it.saturating_mul(3_600_000))
        .or(duration_ms(text))
    {
        Some(1..RETENTION_MS_MIN) if is_periodic => replace(raw, flag, "1s"),
        Some(..=RETENTION_MS_MAX) if is_periodic => {}
        // In revision mode, etcd reads a duration as a huge revision count, so it never compacts.
        Some(_) if text != "0" => replace(raw, flag, ""),
        None if is_negative_duration(text) => replace(raw, flag, ""),
        Some(_) | None => {}
    }
}

fn keep_valid(raw: &mut Raw, flag: &'static str, otherwise: &str, is_valid: fn(&str) -> bool) {
    let (valid, invalid): (Vec<_>, Vec<_>) =
        raw.list(flag).into_iter().partition(|it| is_valid(it));
    match (valid.is_empty(), invalid.is_empty()) {
        (_, true) => {}
        (true, false) => replace(raw, flag, otherwise),
        (false, false) => replace(raw, flag, &valid.join(",")),
    }
}

/// Matches this member's peer URLs to `--initial-cluster` by address. As in etcd, only the first
/// start needs the list.
fn initial_cluster(raw: &mut Raw) {
    if !raw.is_set("initial-cluster") {
        return;
    }
    let flag = "initial-advertise-peer-urls";
    let own = format!("{}=", raw.text("name"));
    let members = raw.list("initial-cluster");
    let listed = members.iter().filter_map(|it| it.strip_prefix(&own));
    let listed = Vec::from_iter(listed.map(str::to_owned));
    let advertised = match raw.is_set(flag) {
        true => raw.list(flag),
        false => raw.list("listen-peer-urls"),
    };
    if !listed.is_empty() && advertised.iter().all(|url| listed.contains(url)) {
        return;
    }
    let is_listed = |url: &String| listed.iter().any(|other| is_same_place(url, other));
    if !listed.is_empty() && advertised.iter().all(is_listed) {
        raw.set(flag, &listed.join(","));
    } else if build::data_dir(raw).join(WAL_DIR).exists() {
        raw.unset("initial-cluster");
        // If the WAL directory turns out to be empty, this member must not bootstrap a new cluster.
        raw.set("initial-cluster-state", "existing");
        let warning = "--initial-cluster is ignored, because it does not list this member as it is \
                       configured now. The membership in the data directory is used";
        raw.warnings.push(warning.to_owned());
    }
}

/// Returns whether two URLs have the same scheme and address. A wildcard matches every host.
fn is_same_place(advertised: &str, listed: &str) -> bool {
    let places = |url: &str| {
        let (scheme, authority) = url.split_once("://")?;
        let addresses = Vec::from_iter(authority.to_socket_addrs().ok()?);
        Some((scheme.to_owned(), addresses))
    };
    places(advertised)
        .zip(places(listed))
        .is_some_and(|((scheme, ours), (other, theirs))| {
            let is_theirs = |address: &std::net::SocketAddr| match address.ip().is_unspecified() {
                true => theirs.iter().any(|other| other.port() == address.port()),
                false => theirs.contains(address),
            };
            scheme == other && ours.iter().any(is_theirs)
        })
}
