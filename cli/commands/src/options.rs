//! The options that all commands share.

use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_api::units::{self, DURATION_EXAMPLES};

use crate::client::endpoints::Endpoints;
use crate::client::login::LoginArgs;
use crate::client::security::TlsArgs;

/// The default `--timeout` of a client command.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// Options shared by all commands that connect to a cluster or print a result.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub struct Common {
    /// Comma-separated endpoints, as host:port or https://host:port.
    #[arg(
        long,
        aliases = ["endpoint", "server"],
        global = true,
        value_name = "LIST",
        env = "QUORATE_ENDPOINTS",
        default_value = "localhost:2379",
        hide_env_values = true,
        value_parser = Endpoints::parse
    )]
    pub endpoints: Endpoints,
    /// The context to use. See `quorate context --help`.
    #[arg(
        long,
        global = true,
        value_name = "CONTEXT",
        env = "QUORATE_CONTEXT",
        hide_env_values = true
    )]
    pub context: Option<String>,
    /// The output format. The default depends on the command.
    #[arg(
        long,
        short = 'o',
        alias = "write-out",
        short_alias = 'w',
        global = true,
        value_enum,
        value_name = "FORMAT"
    )]
    pub output: Option<Format>,
    /// The timeout of each request with its retries, such as 500ms or 1m30s. The default unit is
    /// seconds.
    #[arg(
        long,
        alias = "command-timeout",
        global = true,
        value_name = "TIME",
        value_parser = parse_duration
    )]
    pub timeout: Option<Duration>,
    /// The user's credentials.
    #[command(flatten)]
    pub login: LoginArgs,
    /// TLS.
    #[command(flatten)]
    pub tls: TlsArgs,
}

impl Common {
    pub fn client_timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned columns with a heading.
    Table,
    /// JSON. Keys and values that are not UTF-8 are in key_base64 and value_base64.
    Json,
    /// Plain lines for scripts.
    Simple,
}

/// Parses a duration above zero and up to 24 hours. A number without a unit means seconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let ms = units::duration_or_seconds_ms(text)
        .ok_or_else(|| format!("use a duration such as {DURATION_EXAMPLES}"))?;
    if ms == 0 {
        return Err("the duration must be greater than zero".to_owned());
    }
    if ms > 24 * 3_600_000 {
        return Err("the duration must be at most 24h".to_owned());
    }
    Ok(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_spans_are_read_with_and_without_units() {
        assert_eq!(parse_duration("5"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        for wrong in ["", "s", "5x", "-1", "0", "25h", "99999999999999999999"] {
            assert!(parse_duration(wrong).is_err(), "{wrong:?} was accepted");
        }
    }
}
