//! Quorate flags whose names other software uses for variables and configuration keys.
//!
//! For example, Kubernetes sets `ETCD_PORT=tcp://…` in every pod if the namespace has a Service
//! named `etcd`. etcd ignores these names, so they take effect only where the flag could work.

use super::read::{Raw, parse_bool};
use super::{CalledAs, short};
use quorate_api::host::is_host;
use std::collections::BTreeMap;

pub(super) const COMMON_NAMES: [&str; 7] =
    ["id", "port", "peers", "host", "managed", "epoch", "console"];

/// Sets the flags in `common` that can take effect, and returns the names that are ignored.
/// `common` maps a flag to the variable or key that set it, and to its value.
pub(super) fn set_where_possible(
    called_as: CalledAs,
    common: BTreeMap<&'static str, (String, String)>,
    raw: &mut Raw,
) -> Vec<String> {
    let given = |flag: &str| match raw.is_set(flag) {
        true => Some(raw.text(flag)),
        false => common.get(flag).map(|(_, value)| value.as_str()),
    };
    let is_short_form = given("id").is_some()
        && given("port").is_some_and(|port| port.parse::<u16>().is_ok())
        && short::contradicting_flag(raw).is_none();
    let is_etcd = called_as == CalledAs::Etcd;
    let has_admin = raw.is_set("listen-admin");
    let mut ignored = Vec::new();
    for (flag, (name, value)) in common {
        let value = value.as_str();
        let can_work = match flag {
            "managed" => !is_etcd || has_admin && parse_bool(value).is_some(),
            "epoch" => !is_etcd || has_admin && value.parse::<u64>().is_ok(),
            "console" => !is_etcd || matches!(value, "off" | "read-only" | "on"),
            "peers" => is_short_form && !value.contains('='),
            "host" => is_short_form && is_host(value),
            _ => is_short_form,
        };
        if can_work && !raw.is_set(flag) {
            raw.set(flag, value);
        } else {
            ignored.push(name);
        }
    }
    ignored
}
