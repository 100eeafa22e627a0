//! etcd's `--config-file`, read as the arguments that it stands for.

use super::error::UsageError;
use super::read::{self, Raw};
use super::table::{Kind, flags};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::io::Read;

const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) fn read(path: &str) -> Result<Raw, UsageError> {
    let refused = |why: String| UsageError::invalid(format!("--config-file {path:?}: {why}"));
    let text = std::fs::File::open(path)
        .and_then(|file| std::io::read_to_string(file.take(FILE_BYTES_MAX + 1)))
        .map_err(|error| refused(error.to_string()))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(refused(format!("it is longer than {FILE_BYTES_MAX} bytes")));
    }
    let fields: Map<String, Value> =
        serde_saphyr::from_str(&text).map_err(|error| refused(error.to_string()))?;
    let mut arguments = Vec::new();
    for (name, value) in &fields {
        match (name.strip_suffix("-transport-security"), value) {
            (Some(port @ ("client" | "peer")), Value::Object(fields)) => {
                let named = fields
                    .iter()
                    .map(|(name, value)| (tls_flag(port, name), value));
                arguments.extend(named.filter_map(|(flag, value)| argument(&flag, value)));
            }
            _ => arguments.extend(argument(name, value)),
        }
    }
    read::read(&arguments, &BTreeMap::new()).map_err(|error| refused(error.message))
}

fn tls_flag(port: &str, field: &str) -> String {
    match (port, field) {
        (_, "allowed-cn" | "allowed-hostname") => format!("{port}-cert-{field}"),
        ("client", _) => field.to_owned(),
        _ => format!("peer-{field}"),
    }
}

/// `None` for a field that is left empty.
fn argument(name: &str, value: &Value) -> Option<String> {
    let plain = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let text = match value {
        Value::Null => String::new(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(","),
        Value::Number(number) if is_duration(name) && *value == 0 => format!("{number}s"),
        Value::Number(number) if is_duration(name) => format!("{number}ns"),
        other => plain(other),
    };
    let is_given = !text.is_empty() || name == "auth-token" && value.is_string();
    is_given.then(|| format!("--{name}={text}"))
}

/// Such a flag has a default like `5s`. In the file it may be a number of nanoseconds.
fn is_duration(name: &str) -> bool {
    let name = name.trim_start_matches("experimental-");
    flags()
        .iter()
        .any(|flag| flag.name == name && flag.kind == Kind::Text && flag.default.ends_with('s'))
}
