//! Parses a node's command line and environment into a [`NodeConfig`].
//!
//! It accepts etcd's flags and `ETCD_*` variables, and a short form for local experiments. Every
//! flag is a row in `table`. Parsing has three stages:
//!
//! ```text
//! arguments and ETCD_* variables, or --config-file
//!     |  read, environment, file    check the syntax
//!     v
//! map from flag name to text
//!     |  gates, tolerance           expand feature gates, replace unusable values
//!     v
//! adjusted map and warnings
//!     |  build or short             validate the values and their combinations
//!     v
//! NodeConfig
//! ```
//!
//! All input is untrusted. The only file that is opened is `--config-file`. Host names are resolved
//! here, because a listener needs an address.
//!
//! Must not know: sockets, disks, the member.

mod backup;
mod build;
mod common_names;
mod compaction;
mod environment;
mod error;
mod file;
mod gates;
mod help;
mod hot;
mod observing;
mod own_host;
mod read;
mod settings;
mod short;
mod switch;
mod table;
mod tls;
mod tokens;
mod tolerance;
mod urls;

use crate::snapshot::Format;
use crate::{NodeConfig, NodeOptions};
use quorate_api::units;
use quorate_member::Limits;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

pub use build::initial_member;
pub use error::UsageError;
pub(crate) use hot::hot_over;
pub use settings::{check_command, check_settings};

/// The etcd release whose behavior this server follows. Clients gate features on it.
pub const ETCD_VERSION: &str = quorate_api::limits::ETCD_VERSION;

/// The name by which the binary was run. It determines defaults and the first line of `--version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CalledAs {
    /// By the name `etcd`: a drop-in replacement.
    Etcd,
    /// As `quorate node`.
    QuorateNode,
}

/// What the command line asks for.
#[derive(Clone, Debug)]
pub enum Request {
    /// Run a node.
    Run(Box<NodeConfig>, LogConfig),
    /// Print this text and exit 0.
    Print(String),
}

/// The log level, format and destinations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `debug`, `info`, `warn` or `error`.
    pub level: &'static str,
    /// One JSON object a line, as etcd prints them; otherwise plain text.
    pub json: bool,
    /// Where the lines go.
    pub outputs: Vec<LogOutput>,
    /// The rotation of log files, or `None` if they are not rotated.
    pub rotation: Option<Rotation>,
    /// Warnings to log at startup, for example about settings that have no effect.
    pub warnings: Vec<String>,
}

/// When a log file is rotated, and how long rotated files are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Rotation {
    /// The maximum size of a log file, in MiB. 0 means 100.
    #[serde(rename = "maxsize")]
    pub mib_max: u32,
    /// The maximum age of a rotated file, in days. 0 means no limit.
    #[serde(rename = "maxage")]
    pub days_max: u32,
    /// The maximum number of rotated files. 0 means no limit.
    #[serde(rename = "maxbackups")]
    pub files_max: u32,
    /// Whether rotated files are compressed.
    pub compress: bool,
}

/// Where log lines go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// Appended to a file.
    File(std::path::PathBuf),
}

/// Returns whether a member has a flag of this name, which is given without dashes.
pub fn exists(name: &str) -> bool {
    table::lookup(name).is_some()
}

/// Reads the arguments after the program's name (and after `node`), and the environment.
///
/// # Errors
/// [`UsageError`] with the text for the user and the exit code.
pub fn parse(
    called_as: CalledAs,
    args: &[String],
    env: &BTreeMap<String, String>,
) -> Result<Request, UsageError> {
    Ok(match parse_options(called_as, args, env)? {
        // `parse` returns only the `NodeConfig`, so reject any other option that would be lost.
        ControlFlow::Continue((options, log)) => {
            let has_format = options.snapshot_format != default_format(called_as);
            let NodeOptions {
                config,
                memory_limit,
                disk_timeout_ms,
                listen_peer_plaintext,
                redirects_clients,
                switch_from,
                // `has_format` checks the format. `peer_dial_tls` is dropped without an error.
                snapshot_format: _,
                peer_dial_tls: _,
                owns_process: _,
            } = options;
            if memory_limit.is_some()
                || disk_timeout_ms != Limits::DISK_TIMEOUT_MS
                || !listen_peer_plaintext.is_empty()
                || has_format
                || !redirects_clients
                || switch_from.is_some()
            {
                let message = "this program does not support --memory-limit, --disk-timeout, \
                               --snapshot-format, --redirect-clients, --switch-from and mixed \
                               --listen-peer-urls. Remove them, or make it call `parse_options`";
                return Err(UsageError::unknown(message.to_owned()));
            }
            Request::Run(Box::new(config), log)
        }
        ControlFlow::Break(text) => Request::Print(text),
    })
}

/// Like [`parse`], with all settings. `Break` has the text of `--help` or `--version`.
///
/// # Errors
/// [`UsageError`] with the text for the user and the exit code.
pub fn parse_options(
    called_as: CalledAs,
    args: &[String],
    env: &BTreeMap<String, String>,
) -> Result<ControlFlow<String, (NodeOptions, LogConfig)>, UsageError> {
    let mut raw = read::arguments(args)?;
    if raw.help {
        return Ok(ControlFlow::Break(help::text(called_as)));
    }
    if raw.version {
        return Ok(ControlFlow::Break(version(called_as)));
    }
    let variable = env
        .get("ETCD_CONFIG_FILE")
        .map(|path| path.trim_end_matches('\r'));
    match (raw.text("config-file"), variable.unwrap_or_default()) {
        ("", "") => environment::read(called_as, env, &mut raw)?,
        ("", path) | (path, _) => {
            build::refuse_if_managed(&raw, "config-file")?;
            let overridden = file::overridden(&raw, env);
            raw = file::read(called_as, path)?;
            raw.warnings.extend(overridden);
        }
    }
    read::check_served(&mut raw)?;
    gates::resolve(&mut raw)?;
    if !raw.bool("managed")? {
        tolerance::adjust(&mut raw);
    }
    tls::drop_unserved_suites(&mut raw)?;
    let peer_dial_tls = tls::take_dialing_files(&mut raw);
    let config = if raw.is_set("id") || raw.is_set("port") || raw.is_set("peers") {
        short::build(&raw)?
    } else {
        if raw.is_set("host") {
            raw.warnings
                .push("--host has no effect without --id and --port".to_owned());
        }
        build::build(&raw, peer_dial_tls.is_some())?
    };
    let flag = "listen-peer-urls";
    let format = raw.text("snapshot-format");
    let options = NodeOptions {
        listen_peer_plaintext: match config.tls.peer {
            Some(_) => urls::listen_addresses_with(flag, raw.text(flag), false)?,
            None => Vec::new(),
        },
        peer_dial_tls,
        owns_process: false,
        snapshot_format: match format {
            "" => default_format(called_as),
            name => Format::of_name(name)
                .ok_or_else(|| raw.invalid("snapshot-format", "is neither etcd nor quorate"))?,
        },
        switch_from: switch::settings(&raw, &config)?,
        config,
        memory_limit: memory_limit(&raw)?,
        disk_timeout_ms: disk_timeout_ms(&raw)?,
        redirects_clients: raw.bool("redirect-clients")?,
    };
    let log = observing::log(called_as, raw)?;
    Ok(ControlFlow::Continue((options, log)))
}

const fn default_format(called_as: CalledAs) -> Format {
    match called_as {
        CalledAs::Etcd => Format::Etcd,
        CalledAs::QuorateNode => Format::Quorate,
    }
}

fn memory_limit(raw: &read::Raw) -> Result<Option<u64>, UsageError> {
    let flag = "memory-limit";
    match units::bytes(raw.text(flag)) {
        _ if raw.text(flag).is_empty() => Ok(None),
        Some(bytes) if bytes >= Limits::MEMORY_BYTES_MIN => Ok(Some(bytes)),
        _ => Err(raw.invalid(flag, "is not a size of at least 128Mi, such as 2Gi")),
    }
}

fn disk_timeout_ms(raw: &read::Raw) -> Result<u64, UsageError> {
    match raw.duration_ms("disk-timeout")? {
        1..5000 => Err(raw.invalid("disk-timeout", "must be at least 5s, or 0 to wait forever")),
        ms => Ok(ms),
    }
}

/// The text of `--version`; the first line has etcd's form, which tools parse.
pub fn version(called_as: CalledAs) -> String {
    let etcd = format!("etcd Version: {ETCD_VERSION}");
    let quorate = format!("Quorate Version: {}", env!("CARGO_PKG_VERSION"));
    match called_as {
        CalledAs::Etcd => format!("{etcd}\n{quorate}\n"),
        CalledAs::QuorateNode => format!("{quorate}\n{etcd}\n"),
    }
}

#[cfg(test)]
mod drop_in_tests;
#[cfg(test)]
mod tests;
