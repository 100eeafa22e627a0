//! Validates the settings for a managed node, so that the operator can reject them before any node
//! starts.

use super::error::UsageError;
use super::{CalledAs, parse_options};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// Flags that the operator sets or reserves, in addition to addresses, files and identity.
const RESERVED_FLAGS: &[&str] = &[
    "help",
    "listen-admin",
    "log-format",
    "managed",
    "settings-file",
    "version",
];

/// Checks whether a managed node would start with `settings`, which maps flag names to values.
/// Returns the warnings that it would log.
///
/// # Errors
/// The error with which the node would exit at startup.
pub fn check_settings(settings: &BTreeMap<String, String>) -> Result<Vec<String>, UsageError> {
    let mut args = vec![
        "--managed".to_owned(),
        "--listen-admin=127.0.0.1:2381".to_owned(),
    ];
    for (name, value) in settings {
        if RESERVED_FLAGS.contains(&name.as_str()) {
            return Err(UsageError::invalid(format!(
                "--{name} is reserved for the operator; remove it"
            )));
        }
        args.push(format!("--{name}={value}"));
    }
    check_command(&args, &BTreeMap::new())
}

/// Checks whether `quorate node` would start with these arguments and environment variables.
/// Returns the warnings that it would log.
///
/// # Errors
/// The error with which the node would exit at startup.
pub fn check_command(
    args: &[String],
    env: &BTreeMap<String, String>,
) -> Result<Vec<String>, UsageError> {
    match parse_options(CalledAs::QuorateNode, args, env)? {
        ControlFlow::Continue((_, log)) => Ok(log.warnings),
        ControlFlow::Break(_) => Err(UsageError::invalid(
            "a setting would print the help or the version instead of starting the node; remove it",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(settings: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        check_settings(&settings.iter().map(owned).collect()).map_err(|error| error.message)
    }

    #[test]
    fn operator_supplied_settings_are_validated_like_command_line_flags() {
        assert_eq!(check(&[]), Ok(vec![]));
        assert_eq!(check(&[("heartbeat-interval", "50")]), Ok(vec![]));
        let warned = check(&[("max-wals", "9")]).unwrap();
        assert_eq!(warned, ["--max-wals=9 has no effect on this server"]);
        let table = [
            (
                &[("heartbeat-interval", "2000"), ("election-timeout", "1000")][..],
                "--election-timeout=1000 must be at least five times --heartbeat-interval=2000",
            ),
            (
                &[("hartbeat-interval", "50")],
                "flag --hartbeat-interval does not exist; did you mean --heartbeat-interval?",
            ),
            (
                &[("election-timeout", "soon")],
                "--election-timeout \"soon\" is not a whole number",
            ),
            (&[("log-format", "text")], "--log-format is reserved for"),
            (&[("managed", "false")], "--managed is reserved for"),
            (&[("h", "")], "instead of starting the node"),
            (&[("-help", "")], "flag ---help does not exist"),
            (&[("a=b", "c")], "flag --a does not exist"),
        ];
        for (settings, part) in table {
            let said = check(settings).unwrap_err();
            assert!(said.contains(part), "{settings:?}: {said}");
        }
    }
}
