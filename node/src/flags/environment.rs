//! The `ETCD_*` variables.

use super::CalledAs;
use super::common_names::{COMMON_NAMES, set_where_possible};
use super::error::UsageError;
use super::read::Raw;
use super::table::{Mark, lookup};
use std::collections::BTreeMap;

/// Variables of etcd that are not flags.
const NOT_FLAGS: [&str; 2] = ["ETCD_VERSION", "ETCD_UNSUPPORTED_ARCH"];

/// Returns the names of the `ETCD_*` variables that have a value.
pub(super) fn names(env: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    let given = env
        .iter()
        .filter(|(_, value)| !value.trim_end_matches('\r').is_empty());
    let names = given.map(|(name, _)| name.as_str());
    names.filter(|name| name.starts_with("ETCD_") && !NOT_FLAGS.contains(name))
}

/// Adds the `ETCD_*` variables to the flags in `raw`. One warning lists all ignored variables.
pub(super) fn read(
    called_as: CalledAs,
    env: &BTreeMap<String, String>,
    raw: &mut Raw,
) -> Result<(), UsageError> {
    let mut ignored = Vec::new();
    let mut common = BTreeMap::new();
    let mut variables = Vec::from_iter(env);
    variables.sort_by_key(|(variable, _)| variable.starts_with("ETCD_EXPERIMENTAL_"));
    for (variable, value) in variables {
        // An environment file with CRLF line ends leaves a CR in each value.
        let value = value.trim_end_matches('\r');
        let Some(rest) = variable.strip_prefix("ETCD_") else {
            continue;
        };
        if value.is_empty() || NOT_FLAGS.contains(&variable.as_str()) {
            continue;
        }
        let name = rest.to_ascii_lowercase().replace('_', "-");
        let flag = lookup(&name).filter(|flag| flag.mark != Mark::Removed);
        match flag.map(|flag| flag.name) {
            Some(flag) if COMMON_NAMES.contains(&flag) => {
                common.insert(flag, (variable.clone(), value.to_owned()));
            }
            Some(flag) if !raw.is_set(flag) => raw.set(flag, value),
            Some(flag) if flag == name && raw.text(flag) != value => {
                return Err(UsageError::invalid(format!(
                    "--{flag} and the variable {variable} are both set; remove one of them"
                )));
            }
            Some(_) | None => ignored.push(variable.clone()),
        }
    }
    ignored.extend(set_where_possible(called_as, common, raw));
    if !ignored.is_empty() {
        let names = ignored.join(", ");
        raw.warnings
            .push(format!("these variables are ignored: {names}"));
    }
    Ok(())
}
