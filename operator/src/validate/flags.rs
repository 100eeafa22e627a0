//! Validates the members' settings with the code of the binary that will receive them.
//!
//! Pure. Assumes that the binary applies the same checks at startup.
//!
//! Must not know: what a setting means, how it reaches a member.

use super::{Findings, SettingsCheck};
use crate::crd::{CONFIG_WITH_FIELD, GIVEN_FLAGS, KvClusterSpec, RESERVED_CONFIG};
use crate::settings::{Settings, auto_compaction, quota};
use std::collections::BTreeMap;

/// The error message for a flag that the operator sets.
const SET_BY_US: &str = "is set by the operator; remove it";

/// Rejects `ETCD_` variables for flags that the operator sets. A member does not start if a flag is
/// set both ways, and a dedicated spec field would override the variable.
pub(super) fn check_env(spec: &KvClusterSpec, found: &mut Findings) {
    for (index, variable) in spec.env.iter().enumerate() {
        let Some(flag) = variable.name.strip_prefix("ETCD_") else {
            continue;
        };
        let flag = flag.to_ascii_lowercase().replace('_', "-");
        let given = GIVEN_FLAGS
            .contains(&flag.as_str())
            .then(|| SET_BY_US.to_owned());
        if let Some(why) = not_in_config(&flag).or(given) {
            let path = format!("spec.env[{index}].name");
            found.refuse(path, format!("`{}` {why}", variable.name));
        }
    }
}

/// Validates the user's settings with the node's own check. Each field is checked separately first,
/// so that an error names the field, and then all are checked together.
pub(super) fn check(spec: &KvClusterSpec, settings: SettingsCheck, found: &mut Findings) {
    if spec.config.keys().any(|key| not_in_config(key).is_some()) {
        return;
    }
    let quota = match spec.quota_backend_bytes {
        // A negative quota has already been rejected with a more specific message.
        Some(..0) => Settings::new(),
        Some(_) | None => quota(spec),
    };
    let parts: [(&str, Settings); 3] = [
        ("spec.config", spec.config.clone()),
        ("spec.autoCompaction.retention", auto_compaction(spec)),
        ("spec.quotaBackendBytes", quota),
    ];
    let errors = found.errors.len();
    for (path, part) in &parts {
        if let Err(why) = settings(part) {
            found.refuse(culprit(path, part, &why, settings), why);
        }
    }
    if found.errors.len() > errors {
        return;
    }
    match settings(&parts.into_iter().flat_map(|(_, part)| part).collect()) {
        Ok(warnings) => {
            for warning in warnings {
                found.warn(format!("spec.config: {warning}"));
            }
        }
        Err(why) => found.refuse("spec", why),
    }
}

/// Returns the path of the `spec.config` key that causes the same error alone, or else `path`.
fn culprit(path: &str, part: &Settings, why: &str, settings: SettingsCheck) -> String {
    let alone = |(key, value): &(&String, &String)| {
        let one = BTreeMap::from([((*key).clone(), (*value).clone())]);
        settings(&one).is_err_and(|said| said == why)
    };
    match part.iter().find(alone) {
        Some((key, _)) if path == "spec.config" => format!("{path}.{key}"),
        _ => path.to_owned(),
    }
}

/// Returns why a flag is not allowed in `spec.config`, or `None` if it is allowed.
pub(super) fn not_in_config(key: &str) -> Option<String> {
    // Members also accept the `experimental-` names of older releases.
    let name = key.strip_prefix("experimental-").unwrap_or(key);
    if RESERVED_CONFIG.contains(&name) {
        return Some(SET_BY_US.to_owned());
    }
    let mut fields = CONFIG_WITH_FIELD.iter();
    let (_, field) = fields.find(|(with_field, _)| *with_field == name)?;
    Some(format!("has a dedicated field; use {field}"))
}
