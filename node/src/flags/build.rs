//! Builds a [`NodeConfig`] from etcd's static flags, after their syntax has been checked.

use super::error::UsageError;
use super::read::Raw;
use super::{backup, hot, observing, tls, tokens, urls};
use crate::config::{
    Comparing, Discovery, InitialMember, InitialState, NodeConfig, REQUEST_BYTES_MAX, Start,
};
use quorate_api::host::is_host;
use quorate_base::feature_level::FeatureLevel;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Longest election timeout, ms (as in etcd).
const ELECTION_MS_MAX: u64 = 50_000;
/// The maximum number of learners, so that the whole membership fits into one log record.
pub(super) const LEARNERS_MAX: u64 = 256;
pub(super) const NAME_BYTES_MAX: usize = 253;

pub(super) fn build(raw: &Raw, dials_tls: bool) -> Result<NodeConfig, UsageError> {
    let name = name(raw.text("name"), "name")?;
    if name.contains('/') && !raw.is_set("data-dir") {
        return Err(raw.invalid("name", "cannot be used as a directory name; set --data-dir"));
    }
    let client = raw.text("listen-client-urls");
    if raw.is_set("listen-client-urls") && !raw.is_set("advertise-client-urls") {
        return Err(UsageError::invalid(
            "--advertise-client-urls is required with --listen-client-urls; set it to the URLs \
             that clients use to reach this member",
        ));
    }
    let or = |flag: &str, other: &str| raw.text(if raw.is_set(flag) { flag } else { other });
    let advertise_peer = or("initial-advertise-peer-urls", "listen-peer-urls");
    let advertise_client = or("advertise-client-urls", "listen-client-urls");
    let advertise_peer_urls = urls::list("initial-advertise-peer-urls", advertise_peer)?;
    let start = if raw.bool("managed")? {
        managed(raw)?
    } else {
        static_start(raw, &name, &advertise_peer_urls)?
    };
    let tls = tls::settings(raw)?;
    let flag = "initial-advertise-peer-urls";
    let has_tls = tls.peer.is_some();
    let listened = raw.text("listen-peer-urls");
    let has_plaintext = !urls::list("listen-peer-urls", listened)?
        .iter()
        .all(|url| urls::is_secure(url));
    tls::peer_urls_agree(flag, &advertise_peer_urls, has_tls, has_plaintext)?;
    tls::peer_ports_differ(listened, &advertise_peer_urls)?;
    if let Start::Static {
        initial_cluster, ..
    } = &start
    {
        // During a rolling switch to TLS, other members may use either `http` or `https`.
        let urls = initial_cluster.iter().map(|member| &member.peer_url);
        tls::peer_urls_agree("initial-cluster", urls, has_tls || dials_tls, true)?;
    }
    let config = NodeConfig {
        data_dir: data_dir(raw),
        listen_client: urls::listen_addresses("listen-client-urls", client)?,
        listen_plaintext: match tls.client {
            Some(_) => urls::listen_addresses_with("listen-client-urls", client, false)?,
            None => Vec::new(),
        },
        listen_unix: urls::socket_paths("listen-client-urls", client),
        listen_http: match raw.text("listen-client-http-urls") {
            "" => Vec::new(),
            text => urls::listen_addresses("listen-client-http-urls", text)?,
        },
        advertise_client_urls: urls::list("advertise-client-urls", advertise_client)?,
        listen_peer: urls::listen_addresses_with("listen-peer-urls", listened, has_tls)?,
        advertise_peer_urls,
        listen_admin: match raw.text("listen-admin") {
            "" => None,
            text => Some(urls::listen_address("listen-admin", text)?),
        },
        discovery: discovery(raw)?,
        certificates_are_users: raw.bool("client-cert-auth")?
            || raw.bool("client-cert-optional")?,
        tls,
        start,
        ..NodeConfig::managed(name, PathBuf::new())
    };
    with_limits(raw, config)
}

pub(super) fn data_dir(raw: &Raw) -> PathBuf {
    match raw.text("data-dir") {
        "" => PathBuf::from(format!("{}.etcd", raw.text("name"))),
        dir => PathBuf::from(dir),
    }
}

fn discovery(raw: &Raw) -> Result<Option<Discovery>, UsageError> {
    let domain = raw.text("discovery-srv");
    let name = raw.text("discovery-srv-name");
    let why = match domain {
        "" if name.is_empty() => return Ok(None),
        "" => "--discovery-srv-name needs --discovery-srv",
        _ if raw.is_set("initial-cluster") => {
            "--discovery-srv and --initial-cluster are mutually exclusive; remove one of them"
        }
        _ if !is_host(domain) => "--discovery-srv must be a domain name, such as example.org",
        _ => {
            refuse_if_managed(raw, "discovery-srv")?;
            let domain = domain.to_owned();
            let name = name.to_owned();
            return Ok(Some(Discovery { domain, name }));
        }
    };
    Err(UsageError::invalid(why))
}

fn comparing(raw: &Raw) -> Result<Comparing, UsageError> {
    let ms = |flag| raw.duration_ms(flag);
    let mut periods = vec![ms("corrupt-check-time")?];
    if raw.bool("compact-hash-check-enabled")? {
        periods.push(ms("compact-hash-check-time")?);
    }
    Ok(Comparing {
        at_start: raw.bool("initial-corrupt-check")?,
        every_ms: periods.into_iter().filter(|ms| *ms > 0).min(),
    })
}

fn managed(raw: &Raw) -> Result<Start, UsageError> {
    if raw.is_set("initial-cluster") {
        return Err(UsageError::invalid(
            "--managed and --initial-cluster are mutually exclusive: a managed node receives its \
             membership through the admin service",
        ));
    }
    if raw.text("listen-admin").is_empty() {
        return Err(UsageError::invalid(
            "--managed needs --listen-admin=host:port: a managed node bootstraps or joins a \
             cluster only through the admin service",
        ));
    }
    Ok(Start::Managed)
}

/// Builds the identity of a new cluster's member from only the identity flags, for a restore.
///
/// # Errors
/// The flags are invalid. The error is the one that a node would report.
pub fn initial_member(
    own_name: &str,
    peer_urls: &str,
    initial_cluster: Option<&str>,
    token: &str,
) -> Result<NodeConfig, UsageError> {
    let mut given = BTreeMap::from([("initial-cluster-token", token.to_owned())]);
    given.extend(initial_cluster.map(|it| ("initial-cluster", it.to_owned())));
    let raw = Raw::of(given);
    let advertise_peer_urls = urls::list("initial-advertise-peer-urls", peer_urls)?;
    Ok(NodeConfig {
        start: static_start(&raw, own_name, &advertise_peer_urls)?,
        advertise_peer_urls,
        ..NodeConfig::managed(name(own_name, "name")?, PathBuf::new())
    })
}

fn static_start(raw: &Raw, name: &str, advertised: &[String]) -> Result<Start, UsageError> {
    let state = match raw.text("initial-cluster-state") {
        "new" => InitialState::New,
        "existing" => InitialState::Existing,
        other => {
            return Err(UsageError::invalid(format!(
                "--initial-cluster-state \"{other}\" is neither new nor existing"
            )));
        }
    };
    let initial_cluster = if raw.is_set("initial-cluster") {
        initial_cluster(raw.text("initial-cluster"))?
    } else {
        let own = |url: &String| InitialMember {
            name: name.to_owned(),
            peer_url: url.clone(),
        };
        advertised.iter().map(own).collect()
    };
    if !initial_cluster.iter().any(|member| member.name == name) {
        return Err(UsageError::invalid(format!(
            "--initial-cluster does not list this member: add {name}={}",
            advertised
                .first()
                .map_or("http://host:port", String::as_str)
        )));
    }
    for url in advertised {
        let is_own = |member: &InitialMember| member.name == name && member.peer_url == *url;
        if !initial_cluster.iter().any(is_own) {
            return Err(UsageError::invalid(format!(
                "--initial-advertise-peer-urls has {url}, which --initial-cluster does not list \
                 for {name}; use the same URLs in both flags"
            )));
        }
    }
    let token = raw.text("initial-cluster-token").to_owned();
    Ok(Start::Static {
        initial_cluster,
        state,
        token,
    })
}

fn initial_cluster(text: &str) -> Result<Vec<InitialMember>, UsageError> {
    let mut members: Vec<InitialMember> = Vec::new();
    for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
        let Some((member, url)) = pair.trim().split_once('=') else {
            return Err(UsageError::invalid(format!(
                "--initial-cluster \"{pair}\" has no =; write each member as name=http://host:port"
            )));
        };
        let url = url.trim();
        urls::check("initial-cluster", url)?;
        if members.iter().any(|known| known.peer_url == url) {
            return Err(UsageError::invalid(format!(
                "--initial-cluster lists {url} twice; each member needs a unique URL"
            )));
        }
        members.push(InitialMember {
            name: name(member, "initial-cluster")?,
            peer_url: url.to_owned(),
        });
    }
    Ok(members)
}

pub(super) fn name(text: &str, flag: &str) -> Result<String, UsageError> {
    if text.is_empty() || text.len() > NAME_BYTES_MAX || text.contains(['\0', ',', '=']) {
        let shown: String = text.chars().take(60).collect();
        return Err(UsageError::invalid(format!(
            "--{flag} \"{shown}\": a name must have 1 to {NAME_BYTES_MAX} bytes and must not \
             contain a comma or ="
        )));
    }
    Ok(text.to_owned())
}

/// Fills in the timing and limits, which the short and the long form share.
pub(super) fn with_limits(raw: &Raw, mut config: NodeConfig) -> Result<NodeConfig, UsageError> {
    config.heartbeat_ms = positive(raw, "heartbeat-interval")?;
    config.election_ms = positive(raw, "election-timeout")?;
    if config.election_ms < config.heartbeat_ms.saturating_mul(5) {
        return Err(UsageError::invalid(format!(
            "--election-timeout={} must be at least five times --heartbeat-interval={}",
            config.election_ms, config.heartbeat_ms
        )));
    }
    if config.election_ms > ELECTION_MS_MAX {
        return Err(UsageError::invalid(format!(
            "--election-timeout={} exceeds the maximum of {ELECTION_MS_MAX} ms",
            config.election_ms
        )));
    }
    config.snapshot_catchup_entries = positive(raw, "snapshot-catchup-entries")?;
    config.hot = hot::hot(raw)?;
    config.settings_file = match raw.text("settings-file") {
        "" => None,
        path => Some(PathBuf::from(path)),
    };
    let request = raw.number("max-request-bytes")?;
    if !(1024..=REQUEST_BYTES_MAX as i64).contains(&request) {
        return Err(UsageError::invalid(format!(
            "--max-request-bytes={request} must be between 1024 and {REQUEST_BYTES_MAX}"
        )));
    }
    config.max_request_bytes = request.unsigned_abs() as usize;
    config.max_txn_ops = positive(raw, "max-txn-ops")? as usize;
    let cost = raw.number("bcrypt-cost")?;
    config.bcrypt_cost = u32::try_from(cost)
        .ok()
        .filter(|cost| (4..=31).contains(cost))
        .ok_or_else(|| {
            UsageError::invalid(format!("--bcrypt-cost={cost} must be between 4 and 31"))
        })?;
    config.token_ttl_ms = positive(raw, "auth-token-ttl")?.saturating_mul(1000);
    // As in etcd, 0 means the default interval, and other values are raised to at least 100 ms.
    let flag = "watch-progress-notify-interval";
    if let ms @ 1.. = raw.duration_ms(flag)? {
        config.watch_progress_ms = ms.max(100);
    }
    let learners = positive(raw, "max-learners")?;
    if learners > LEARNERS_MAX {
        return Err(UsageError::invalid(format!(
            "--max-learners={learners} exceeds the maximum of {LEARNERS_MAX}"
        )));
    }
    config.max_learners = learners as usize;
    let streams = positive(raw, "max-concurrent-streams")?;
    config.max_concurrent_streams = u32::try_from(streams).unwrap_or(u32::MAX);
    config.host_whitelist = urls::hosts("host-whitelist", raw.text("host-whitelist"))?;
    let epoch = raw.number("epoch")?;
    config.epoch = u64::try_from(epoch)
        .map_err(|_| UsageError::invalid(format!("--epoch={epoch} must not be negative")))?;
    with_switches(raw, with_feature_level(raw, config)?)
}

fn with_feature_level(raw: &Raw, mut config: NodeConfig) -> Result<NodeConfig, UsageError> {
    config.rollback_window_ms = raw.duration_ms("rollback-window")?;
    if raw.is_set("max-feature-level") {
        let level = raw.number("max-feature-level")?;
        let latest = FeatureLevel::LATEST.0;
        let supported = u32::try_from(level)
            .ok()
            .filter(|level| (1..=latest).contains(level));
        config.max_feature_level = Some(supported.ok_or_else(|| {
            UsageError::invalid(format!(
                "--max-feature-level={level} must be between 1 and {latest}, the levels that this \
                 version supports"
            ))
        })?);
    }
    Ok(config)
}

fn with_switches(raw: &Raw, mut config: NodeConfig) -> Result<NodeConfig, UsageError> {
    if raw.bool("await-auth")? && config.listen_admin.is_none() {
        return Err(UsageError::invalid(
            "--await-auth needs --listen-admin=host:port, because it waits for auth to be enabled \
             through the admin service",
        ));
    }
    config.cors = urls::origins("cors", raw.text("cors"))?;
    observing::configure(raw, &mut config)?;
    config.comparison = comparing(raw)?;
    config.backup = backup::settings(raw)?;
    config.reuses_ports = raw.bool("socket-reuse-port")?;
    let ms = |flag| raw.duration_ms(flag);
    config.ping_timeout_ms = ms("grpc-keepalive-timeout")?;
    config.ping_interval_ms = match ms("grpc-keepalive-interval")? {
        // As in etcd, the ping interval is at least one second, and a timeout of 0 disables pings.
        ms @ 1.. if config.ping_timeout_ms > 0 => ms.max(1000),
        _ => 0,
    };
    if !raw.text("wal-dir").is_empty() {
        refuse_if_managed(raw, "wal-dir")?;
        config.wal_dir = Some(PathBuf::from(raw.text("wal-dir")));
    }
    config.gateway = raw.bool("enable-grpc-gateway")?;
    if !config.gateway && raw.is_set("console") && raw.text("console") != "off" {
        return Err(UsageError::invalid(
            "--console needs the JSON gateway; remove --enable-grpc-gateway=false",
        ));
    }
    config.strict_reconfig_check = raw.bool("strict-reconfig-check")?;
    config.history_authors = raw.bool("history-authors")?;
    config.tokens = tokens::tokens(raw.text("auth-token"))?;
    config.quota_alarm = match raw.text("quota-alarm") {
        // The operator's members raise no NOSPACE alarm by default, so none has to be disarmed.
        "" => config.start != Start::Managed,
        _ => raw.bool("quota-alarm")?,
    };
    config.force_new_cluster = raw.bool("force-new-cluster")?;
    if config.force_new_cluster {
        refuse_if_managed(raw, "force-new-cluster")?;
    }
    Ok(config)
}

pub(super) fn refuse_if_managed(raw: &Raw, flag: &str) -> Result<(), UsageError> {
    if !raw.bool("managed")? {
        return Ok(());
    }
    Err(UsageError::invalid(format!(
        "--{flag} cannot be used with --managed; remove it"
    )))
}

fn positive(raw: &Raw, flag: &str) -> Result<u64, UsageError> {
    let number = raw.number(flag)?;
    u64::try_from(number)
        .ok()
        .filter(|number| *number > 0)
        .ok_or_else(|| UsageError::invalid(format!("--{flag}={number} must be greater than 0")))
}
