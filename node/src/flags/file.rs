//! Reads etcd's `--config-file` and converts its keys to flags.

use super::CalledAs;
use super::common_names::{COMMON_NAMES, set_where_possible};
use super::environment;
use super::error::UsageError;
use super::read::{Raw, nearest};
use super::table::{Flag, Kind, Mark, lookup};
use quorate_api::text::{self, excerpt};
use quorate_api::yaml;
use serde_json::{Map, Value};
use serde_saphyr::DuplicateKeyPolicy;
use std::collections::BTreeMap;
use std::io::Read;

const FILE_BYTES_MAX: u64 = 1 << 20;
/// The most unknown keys that the warning names.
const NAMED_KEYS_MAX: usize = 30;

pub(super) fn read(called_as: CalledAs, path: &str) -> Result<Raw, UsageError> {
    let rejected = |why: String| UsageError::invalid(format!("--config-file {path:?} {why}"));
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| rejected(format!("cannot be read: {error}")))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(rejected(format!("is longer than {FILE_BYTES_MAX} bytes")));
    }
    let text = text::decode(&bytes).map_err(|why| rejected(why.to_string()))?;
    parse(called_as, &text).map_err(rejected)
}

/// Returns a warning that names each flag in `given` and each variable that a file overrides. It
/// shows no values, because they can be secrets.
pub(super) fn overridden(given: &Raw, env: &BTreeMap<String, String>) -> Option<String> {
    let flags = given.names().filter(|name| *name != "config-file");
    let variables = environment::names(env).filter(|name| *name != "ETCD_CONFIG_FILE");
    let mut names = Vec::from_iter(flags.map(|name| format!("--{name}")));
    names.extend(variables.map(str::to_owned));

    (!names.is_empty()).then(|| {
        format!(
            "these flags and variables are ignored, because --config-file overrides them: {}. Set \
             them as keys in the file",
            names.join(", ")
        )
    })
}

fn parse(called_as: CalledAs, text: &str) -> Result<Raw, String> {
    let mut raw = Raw::default();
    let mut ignored = Vec::new();
    let mut common = BTreeMap::new();
    for (key, name, value) in flatten(document(text, &mut raw.warnings)?) {
        // YAML does not treat a no-break space as indentation, so the key would go unrecognized.
        if key.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
            return Err(format!(
                "has a no-break space in the key {:?}; replace it with an ordinary space",
                excerpt(&key)
            ));
        }
        if name == "client-cert-allowed-cn" && !value.is_null() && !plain(&value).is_empty() {
            return Err(format!(
                "restricts clients with {key}, which is not supported; use allowed-hostname, or \
                 enable auth with a user for each common name"
            ));
        }
        let flag = lookup(&name.to_ascii_lowercase()).filter(|flag| flag.mark != Mark::Removed);
        match (flag, value) {
            (_, Value::Null) => {}
            (Some(flag), Value::Object(_)) if flag.name != "log-rotation-config-json" => {
                return Err(format!(
                    "has nested keys under {key}; set it to a single value"
                ));
            }
            (Some(flag), value) => {
                let value = flag_value(flag, &value);
                if COMMON_NAMES.contains(&flag.name) {
                    common.insert(flag.name, (format!("{key:?}"), value));
                } else if !value.is_empty() || flag.name == "auth-token" {
                    raw.set(flag.name, &value);
                }
            }
            (None, _) if ignored.len() == NAMED_KEYS_MAX => {}
            (None, _) => ignored.push(match nearest(&name).filter(|near| *near != name) {
                Some(near) => format!("{:?} (did you mean {near}?)", excerpt(&key)),
                None => format!("{:?}", excerpt(&key)),
            }),
        }
    }
    ignored.extend(set_where_possible(called_as, common, &mut raw));
    if !ignored.is_empty() {
        let keys = ignored.join(", ");
        raw.warnings
            .push(format!("these keys of --config-file are ignored: {keys}"));
    }
    // etcd requires `advertise-client-urls` only on the command line, not in a config file.
    if raw.is_set("listen-client-urls") && !raw.is_set("advertise-client-urls") {
        let listened = raw.text("listen-client-urls").to_owned();
        raw.set("advertise-client-urls", &listened);
    }
    Ok(raw)
}

/// Parses the YAML. As in etcd, the last duplicate key wins, and only the first document is used.
fn document(text: &str, warnings: &mut Vec<String>) -> Result<Map<String, Value>, String> {
    let explain = |error: serde_saphyr::Error| {
        let line = error.location().map_or(1, |location| location.line());
        format!("line {line}: {}", yaml::explain(&error, text))
    };
    let documents: Vec<Value> = serde_saphyr::from_multiple(text).or_else(|error| {
        let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
        let documents = serde_saphyr::from_multiple_with_options(text, options).map_err(explain);
        warnings.push(format!(
            "--config-file {}. The last one is used",
            explain(error)
        ));
        documents.map_err(|why| format!("is not valid YAML at {why}"))
    })?;
    let mut documents = documents.into_iter().filter(|it| !it.is_null());
    let first = documents.next().unwrap_or_else(|| Map::new().into());
    if documents.next().is_some() {
        warnings.push("--config-file has several documents. Only the first is used".to_owned());
    }
    match first {
        Value::Object(fields) => Ok(fields),
        _ => Err("is not a YAML mapping; write one `flag: value` on each line".to_owned()),
    }
}

/// Returns each setting with its key as written and the name of its flag.
fn flatten(fields: Map<String, Value>) -> Vec<(String, String, Value)> {
    let mut settings = Vec::new();
    for (key, value) in fields {
        match value {
            Value::Object(fields) if nested_flag(&key, "").is_some() => {
                settings.extend(fields.into_iter().filter_map(|(field, value)| {
                    Some((format!("{key}.{field}"), nested_flag(&key, &field)?, value))
                }));
            }
            value => settings.push((key.clone(), key, value)),
        }
    }
    settings
}

fn nested_flag(section: &str, field: &str) -> Option<String> {
    Some(match (section, field) {
        ("client-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("client-cert-{field}")
        }
        ("peer-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{field}")
        }
        ("client-transport-security", _) => field.to_owned(),
        ("peer-transport-security", _) => format!("peer-{field}"),
        ("socket-options", _) => format!("socket-{field}"),
        ("discovery-config", _) => format!("discovery-{field}"),
        _ => return None,
    })
}

fn flag_value(flag: &Flag, value: &Value) -> String {
    // A duration flag is recognized by a default like `5s`. A plain YAML number is in nanoseconds.
    let is_duration = flag.kind == Kind::Text && flag.default.ends_with('s');
    match (flag.name, value) {
        // YAML reads `on` and `off` as booleans.
        ("console", Value::Bool(is_on)) => if *is_on { "on" } else { "off" }.to_owned(),
        (_, Value::Number(_)) if is_duration => format!("{}ns", plain(value)),
        _ => plain(value),
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.trim_end_matches('\n').to_owned(),
        Value::Array(items) => Vec::from_iter(items.iter().map(plain)).join(","),
        // Generators such as Helm write large integers as `8.589934592e+09`.
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or(0.0).to_string(),
        other => other.to_string(),
    }
}
