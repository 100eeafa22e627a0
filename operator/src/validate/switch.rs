//! Validates `spec.bootstrap.switch`. The member's own code checks the endpoints.

use super::Findings;
use crate::arguments::switch::VOLUME;
use crate::crd::{KvCluster, KvClusterSpec, SWITCH_UNFINISHED, SwitchSpec, TlsMode};
use crate::desired::Switch;
use crate::quantity::duration_ms;
use crate::record::Record;
use quorate_api::client::Endpoint;

pub(super) const PATH: &str = "spec.bootstrap.switch";

pub(super) fn check(resource: &KvCluster, record: &Record, found: &mut Findings) -> Option<Switch> {
    let status = resource
        .status
        .as_ref()
        .and_then(|status| status.switch.as_ref());
    let has_taken_over = status.is_some_and(|status| status.has_taken_over());
    let Some(switch) = resource.spec.switch() else {
        if status.is_some() && !has_taken_over && record.cluster_uuid.is_some() {
            found.refuse("spec.bootstrap", SWITCH_UNFINISHED);
        }
        return None;
    };
    if status.is_none() && record.is_bootstrapped() {
        found.refuse(
            PATH,
            "cannot be added once the cluster exists; create another KvCluster",
        );
    }
    if status.is_some() && !has_taken_over {
        found.warn(format!(
            "{PATH}: etcd serves the clients; see status.switch"
        ));
    }
    let finish = switch.finish.as_deref().map(str::to_ascii_lowercase);
    if matches!(finish.as_deref(), Some("false" | "no" | "off")) {
        found.refuse(
            format!("{PATH}.finish"),
            "any value starts the takeover; to wait, remove the field",
        );
    }
    check_access(&resource.spec, switch, found);
    let deadline_ms = duration_ms(&switch.deadline).filter(|ms| (100..=15_000).contains(ms));
    if deadline_ms.is_none() {
        found.refuse(
            format!("{PATH}.deadline"),
            "use a duration from `100ms` to `15s`",
        );
    }
    Some(Switch {
        finish: switch.finish.clone(),
        deadline_ms: deadline_ms?.cast_unsigned(),
        ignores_direct_clients: switch.ignore_direct_clients,
    })
}

fn check_access(spec: &KvClusterSpec, switch: &SwitchSpec, found: &mut Findings) {
    let has_tls = spec.tls.client.mode != TlsMode::Disabled;
    if spec.tls.client.mode == TlsMode::OperatorManaged {
        found.refuse(
            "spec.tls.client.mode",
            "clients keep their TLS settings during a switch; use Secret or CertManager with \
             etcd's CA, or Disabled if etcd has no TLS",
        );
    }
    if switch.endpoints.is_empty() {
        found.refuse(format!("{PATH}.endpoints"), "is empty; list etcd's members");
    }
    for (index, url) in switch.endpoints.iter().enumerate() {
        if url.contains([',', '$']) || Endpoint::parse(url).is_err() {
            found.refuse(
                format!("{PATH}.endpoints[{index}]"),
                "must be one URL, as in `https://etcd-0.etcd:2379`",
            );
        }
    }
    let path = format!("{PATH}.secretName");
    match (&switch.secret_name, has_tls || switch.user.is_some()) {
        (None, true) => found.refuse(path, "is required with TLS, and with `user`"),
        (Some(_), false) => found.refuse(path, "has no effect without TLS and `user`; remove it"),
        _ => {}
    }
    if spec
        .extra_volumes
        .iter()
        .any(|extra| extra.volume.name == VOLUME)
    {
        found.refuse(
            "spec.extraVolumes",
            format!("{PATH} reserves the name `{VOLUME}`; choose another one"),
        );
    }
}
