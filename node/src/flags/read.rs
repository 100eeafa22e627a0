//! Reads arguments into a map from flag name to text. It checks only their syntax.
//!
//! The syntax is that of Go's flag package, which etcd uses: one or two dashes, and `--flag=value`
//! or `--flag value`. A boolean flag without a value is true. An empty value means the default.

use super::error::UsageError;
use super::table::{Flag, Kind, Mark, flags, lookup};
use quorate_api::text::excerpt;
use quorate_api::units::{self, DURATION_EXAMPLES, SIZE_EXAMPLES};
use std::collections::BTreeMap;

/// Longest accepted argument, bytes: more than any list of members needs.
const ARGUMENT_BYTES_MAX: usize = 64 * 1024;

/// Flags of etcd 0.4 and of Go's test runner, which etcd still accepts and ignores.
const IGNORED_BY_ETCD: &str = "cluster-active-size cluster-remove-delay cluster-sync-interval \
    config force max-result-buffer max-retry-attempts peer-heartbeat-interval \
    peer-election-timeout retry-interval snapshot v vv test.coverprofile test.outputdir";

/// The flags for which an empty argument is a real value, and does not select the default.
const MAY_BE_EMPTY: [&str; 2] = ["auth-token", "initial-cluster-token"];

/// The unparsed flag values, by flag name.
#[derive(Debug, Default)]
pub(super) struct Raw {
    values: BTreeMap<&'static str, String>,
    pub(super) help: bool,
    pub(super) version: bool,
    pub(super) warnings: Vec<String>,
}

impl Raw {
    /// Wraps values from another source. The keys must be flag names.
    pub(super) fn of(values: BTreeMap<&'static str, String>) -> Self {
        Self {
            values,
            ..Self::default()
        }
    }

    /// Whether the user gave this flag, by argument or variable.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns the flags that the user gave.
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.values.keys().copied()
    }

    pub(super) fn set(&mut self, name: &'static str, value: &str) {
        if value.is_empty() && !MAY_BE_EMPTY.contains(&name) {
            return self.unset(name);
        }
        let is_bool = lookup(name).is_some_and(|flag| flag.kind == Kind::Bool);
        let canonical = parse_bool(value)
            .filter(|_| is_bool)
            .map(|value| value.to_string());
        self.values
            .insert(name, canonical.unwrap_or_else(|| value.to_owned()));
    }

    pub(super) fn unset(&mut self, name: &str) {
        self.values.remove(name);
    }

    /// Returns the flag's value, or its default if it is not set.
    pub(super) fn text(&self, name: &str) -> &str {
        self.values
            .get(name)
            .map_or_else(|| default(name), String::as_str)
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let items = self.text(name).split(',').map(str::trim);
        items
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// Parses an integer flag. A flag whose name ends in `-bytes` also accepts a size.
    pub(super) fn number(&self, name: &str) -> Result<i64, UsageError> {
        let text = self.text(name);
        let is_size = name.ends_with("-bytes");
        let size = || units::bytes(text).filter(|_| is_size)?.try_into().ok();
        parse_integer(text)
            .or_else(size)
            .ok_or_else(|| match is_size {
                true => self.invalid(name, &format!("is not a size such as {SIZE_EXAMPLES}")),
                false => self.invalid(name, "is not a whole number"),
            })
    }

    pub(super) fn duration_ms(&self, name: &str) -> Result<u64, UsageError> {
        let why = || format!("is not a duration such as {DURATION_EXAMPLES}");
        units::duration_ms(self.text(name)).ok_or_else(|| self.invalid(name, &why()))
    }

    pub(super) fn bool(&self, name: &str) -> Result<bool, UsageError> {
        parse_bool(self.text(name)).ok_or_else(|| self.invalid(name, "is neither true nor false"))
    }

    /// Returns an error that quotes the flag's value.
    pub(super) fn invalid(&self, name: &str, why: &str) -> UsageError {
        UsageError::invalid(format!("--{name} {:?} {why}", excerpt(self.text(name))))
    }
}

pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "true" | "1" | "t" | "T" | "TRUE" | "True" => Some(true),
        "false" | "0" | "f" | "F" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses an integer as Go writes it, except that a leading zero does not mean octal.
fn parse_integer(text: &str) -> Option<i64> {
    let digits = text.trim().replace('_', "").to_ascii_lowercase();
    let number = match digits.split_at_checked(2) {
        Some(("0x", digits)) => i128::from_str_radix(digits, 16),
        Some(("0o", digits)) => i128::from_str_radix(digits, 8),
        Some(("0b", digits)) => i128::from_str_radix(digits, 2),
        _ => digits.parse(),
    };
    number.ok()?.min(i64::MAX.into()).try_into().ok()
}

fn default(name: &str) -> &'static str {
    lookup(name).map_or("", |flag| flag.default)
}

pub(super) fn arguments(args: &[String]) -> Result<Raw, UsageError> {
    let mut raw = Raw::default();
    let mut rest = args.iter();
    while let Some(argument) = rest.next() {
        // A trailing `--` only ends the flags. A member takes no positional arguments after it.
        if argument != "--" || !rest.as_slice().is_empty() {
            read_argument(argument, &mut rest, &mut raw)?;
        }
    }
    Ok(raw)
}

fn read_argument<'a>(
    argument: &str,
    rest: &mut impl Iterator<Item = &'a String>,
    raw: &mut Raw,
) -> Result<(), UsageError> {
    if argument.len() > ARGUMENT_BYTES_MAX {
        return Err(UsageError::invalid(format!(
            "an argument of {} bytes exceeds the limit of {ARGUMENT_BYTES_MAX}",
            argument.len()
        )));
    }
    let Some(body) = argument
        .strip_prefix("--")
        .or_else(|| argument.strip_prefix('-'))
    else {
        return Err(UsageError::invalid(format!(
            "\"{argument}\" is not a flag; start flags with --, and quote values that contain \
             spaces"
        )));
    };
    let (name, value) = match body.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (body, None),
    };
    match name {
        "help" | "h" => raw.help = true,
        "version" => raw.version = true,
        _ if IGNORED_BY_ETCD.split(' ').any(|ignored| ignored == name) => {
            raw.warnings
                .push(format!("--{name} has no effect on this server"));
        }
        _ => {
            let flag = find(name)?;
            let value = match (value, flag.kind) {
                (Some(value), _) => value,
                (None, Kind::Bool) => "true".to_owned(),
                (None, Kind::Text | Kind::Number) => rest.next().cloned().ok_or_else(|| {
                    UsageError::unknown(format!("--{name} needs a value: --{name}=…"))
                })?,
            };
            // As in etcd, an empty URL list does not overwrite the flag's previous value.
            match (flag.name, value.as_str()) {
                (name @ "advertise-client-urls", "") if !raw.is_set(name) => {
                    raw.set(name, default("listen-client-urls"));
                }
                (name, "") if name.ends_with("-urls") => {}
                (name, value) => raw.set(name, value),
            }
        }
    }
    Ok(())
}

fn find(name: &str) -> Result<&'static Flag, UsageError> {
    lookup(name).ok_or_else(|| {
        let shown = excerpt(name);
        UsageError::unknown(match nearest(name.trim_start_matches("experimental-")) {
            Some(near) => {
                format!("flag --{shown} does not exist; did you mean --{near}? See --help")
            }
            None => format!("flag --{shown} does not exist; see --help for the list of flags"),
        })
    })
}

/// Returns the flag that a mistyped name probably means.
pub(super) fn nearest(name: &str) -> Option<&'static str> {
    if name.len() > 60 {
        return None;
    }
    flags()
        .map(|flag| (strsim::damerau_levenshtein(flag.name, name), flag.name))
        .min()
        .filter(|(distance, _)| *distance <= 2 + name.len() / 4)
        .map(|(_, name)| name)
}

/// Rejects unsupported flags, and warns about flags that have no effect.
pub(super) fn check_served(raw: &mut Raw) -> Result<(), UsageError> {
    let mut warnings = Vec::new();
    for flag in flags() {
        let Some(value) = raw.values.get(flag.name) else {
            continue;
        };
        let harmless = value == flag.default || flag.name == "proxy" && value == "false";
        match flag.mark {
            Mark::Served => {}
            _ if harmless => {}
            Mark::Accepted if flag.name.ends_with("password") => {
                warnings.push(format!("--{} has no effect on this server", flag.name));
            }
            Mark::Accepted => {
                warnings.push(format!(
                    "--{}={value} has no effect on this server",
                    flag.name
                ));
            }
            Mark::NotServed | Mark::Removed => {
                return Err(UsageError::invalid(format!(
                    "--{}={value} is not supported by this version; remove the flag",
                    flag.name
                )));
            }
        }
    }
    raw.warnings.extend(warnings);
    Ok(())
}
