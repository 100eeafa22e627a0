//! Validates the members' settings with the code of the binary that will receive them.
//!
//! Pure. Assumes that the binary applies the same checks at startup.
//!
//! Must not know: what a setting means.

use super::{Findings, SettingsCheck};
use crate::arguments;
use crate::crd::{CONFIG_WITH_FIELD, GIVEN_FLAGS, KvClusterSpec, RESERVED_CONFIG};
use crate::settings::{Settings, auto_compaction};
use k8s_openapi::api::core::v1::EnvVar;
use quorate_api::settings::known;
use std::collections::BTreeMap;

/// The error message for a flag that the operator sets.
const SET_BY_US: &str = "is set by the operator; remove it";

/// Rejects `ETCD_` variables for flags that the operator sets. A member does not start if a flag is
/// set both ways, and a dedicated spec field would override the variable.
pub(super) fn check_env(spec: &KvClusterSpec, found: &mut Findings) {
    for (index, variable) in spec.env.iter().enumerate() {
        let Some(flag) = flag_of(&variable.name) else {
            continue;
        };
        let given = GIVEN_FLAGS
            .contains(&flag.as_str())
            .then(|| SET_BY_US.to_owned());
        if let Some(why) = not_in_config(&flag).or(given) {
            let path = format!("spec.env[{index}].name");
            found.refuse(path, format!("`{}` {why}", variable.name));
        }
    }
}

/// Arguments and variables of a member.
#[derive(Clone)]
struct Command {
    args: Vec<String>,
    env: BTreeMap<String, String>,
}

impl Command {
    fn with(&self, part: &Command) -> Command {
        let mut both = self.clone();
        both.args.extend(part.args.iter().cloned());
        both.env.extend(part.env.clone());
        both
    }

    fn of_flags(settings: &Settings) -> Command {
        let args = settings.iter();
        let args = args.map(|(name, value)| format!("--{name}={value}"));
        Command {
            args: args.collect(),
            env: BTreeMap::new(),
        }
    }
}

fn flag_of(variable: &str) -> Option<String> {
    let flag = variable.strip_prefix("ETCD_")?;
    Some(flag.to_ascii_lowercase().replace('_', "-"))
}

/// Returns what `spec.config` and `spec.env` add to the command, by the path of each field.
fn parts(spec: &KvClusterSpec) -> Vec<(String, Command)> {
    let is_overridden = |key: &String| {
        let mut flags = spec.env.iter().filter_map(|it| flag_of(&it.name));
        // A reloadable setting goes into the settings file, which overrides the variable.
        known(key).is_none() && flags.any(|flag| flag == *key)
    };
    // A pod gets `spec.config` as variables. As flags, a misspelled name is an error.
    let config = spec.config.iter().filter(|(key, _)| !is_overridden(key));
    let mut parts = Vec::from_iter(config.map(|(key, value)| {
        let setting = Settings::from([(key.clone(), value.clone())]);
        (format!("spec.config.{key}"), Command::of_flags(&setting))
    }));
    for (index, variable) in spec.env.iter().enumerate() {
        if let Some(value) = literal(variable).filter(|_| flag_of(&variable.name).is_some()) {
            let env = BTreeMap::from([(variable.name.clone(), value.clone())]);
            let args = Vec::new();
            parts.push((format!("spec.env[{index}].value"), Command { args, env }));
        }
    }
    parts
}

/// Returns the value of a variable, unless only the kubelet knows it.
fn literal(variable: &EnvVar) -> Option<&String> {
    variable.value.as_ref().filter(|it| !it.contains("$("))
}

/// Validates the command that a pod would run, unless one of its fields was already rejected.
pub(super) fn check(spec: &KvClusterSpec, settings: SettingsCheck, found: &mut Findings) {
    for key in spec.config.keys() {
        if GIVEN_FLAGS.contains(&key.as_str()) {
            found.refuse(format!("spec.config.{key}"), SET_BY_US);
        }
    }
    let is_in_command = |path: &str| {
        let fields = [
            "spec.config",
            "spec.env",
            "spec.backup",
            "spec.tls",
            super::switch::PATH,
        ];
        fields.iter().any(|field| path.starts_with(field))
    };
    if found.errors.iter().any(|error| is_in_command(&error.path)) {
        return;
    }
    let run = |command: &Command| settings(&command.args, &command.env);
    let own = Command {
        args: arguments::of_any_pod(spec),
        env: BTreeMap::new(),
    };
    // Of the operator's own arguments, only the backup and the switch have the user's text.
    let own_warnings = match run(&own) {
        Ok(warnings) => warnings,
        Err(why) if why.starts_with("--switch-") => return found.refuse(super::switch::PATH, why),
        Err(why) => return found.refuse("spec.backup", why),
    };
    check_parts(spec, &own, &own_warnings, settings, found);
    if let Err(why) = run(&own.with(&Command::of_flags(&auto_compaction(spec)))) {
        found.refuse("spec.autoCompaction.retention", why);
    }
}

/// Validates `spec.config` and `spec.env` together, and names the one that causes an error alone.
fn check_parts(
    spec: &KvClusterSpec,
    own: &Command,
    own_warnings: &[String],
    settings: SettingsCheck,
    found: &mut Findings,
) {
    let run = |command: &Command| settings(&command.args, &command.env);
    let parts = parts(spec);
    let whole = parts
        .iter()
        .fold(own.clone(), |all, (_, part)| all.with(part));
    let why = match run(&whole) {
        Ok(warnings) => {
            for warning in warnings.iter().filter(|it| !own_warnings.contains(it)) {
                found.warn(format!("spec.config: {warning}"));
            }
            return;
        }
        Err(why) => why,
    };
    let mut culprits = parts.iter();
    let culprit = culprits.find(|(_, part)| run(&own.with(part)).is_err_and(|said| said == why));
    let path = culprit.map_or("spec.config", |(path, _)| path);
    let is_unknown =
        |variable: &EnvVar| flag_of(&variable.name).is_some() && literal(variable).is_none();
    match spec.env.iter().any(is_unknown) && why.matches("--").count() > 1 {
        // The error is about two flags, and a variable whose value is unknown may set one of them.
        true => found.warn(format!("{path}: {why}")),
        false => found.refuse(path, why),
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
