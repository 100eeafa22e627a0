//! The command line of a member's pod, with the ports and paths that it names. Pure.
//!
//! The pod template and the validation of a spec both use it, so they cannot disagree.

pub mod backup;
pub mod switch;
pub mod tls;

use crate::certificates::ClusterNames;
use crate::crd::{KvClusterSpec, TlsMode};

pub const PORT_CLIENT: u16 = 2379;
pub const PORT_PEER: u16 = 2380;
pub const PORT_ADMIN: u16 = 2381;
/// The port for health checks and metrics, which never uses TLS.
pub const PORT_METRICS: u16 = 2382;

/// The mount path of the volume. The data directory is a subdirectory, because the root of a volume
/// may contain other entries, such as `lost+found`.
pub const MOUNT: &str = "/var/lib/quorate";
/// The directory and the name of the file with the settings that a member reloads.
pub const SETTINGS_FOLDER: &str = "/etc/quorate/settings";
pub const SETTINGS_FILE: &str = "settings";

/// Returns the arguments of a member's container. `domain` follows the name of a pod in DNS.
pub fn of_pod(spec: &KvClusterSpec, names: &ClusterNames, domain: &str, epoch: u64) -> Vec<String> {
    let me = format!("$(POD_NAME).{domain}");
    let scheme = |mode: TlsMode| match mode {
        TlsMode::Disabled => "http",
        TlsMode::OperatorManaged | TlsMode::Secret | TlsMode::CertManager => "https",
    };
    let tls = &spec.tls;
    let client = scheme(tls.client.mode);
    let peer = scheme(tls.peer.mode);
    let mut arguments = vec![
        "node".to_owned(),
        // The node waits for `Bootstrap` or `Join`, and never forms a cluster alone (H1, H2).
        "--managed".to_owned(),
        // A node whose data is from an earlier epoch fences itself.
        format!("--epoch={epoch}"),
        format!("--data-dir={MOUNT}/data"),
        "--name=$(POD_NAME)".to_owned(),
        format!("--listen-client-urls={client}://0.0.0.0:{PORT_CLIENT}"),
        format!("--advertise-client-urls={client}://{me}:{PORT_CLIENT}"),
        format!("--listen-peer-urls={peer}://0.0.0.0:{PORT_PEER}"),
        format!("--initial-advertise-peer-urls={peer}://{me}:{PORT_PEER}"),
        format!("--listen-admin=0.0.0.0:{PORT_ADMIN}"),
        // The kubelet has no client certificate, so probes and metrics use a separate plaintext
        // port that does not serve the keys.
        format!("--listen-metrics-urls=http://0.0.0.0:{PORT_METRICS}"),
        "--log-format=json".to_owned(),
        format!("--settings-file={SETTINGS_FOLDER}/{SETTINGS_FILE}"),
    ];
    arguments.extend(tls::arguments(spec, names));
    arguments.extend(backup::member_flags(spec, backup::ROOT));
    arguments.extend(switch::flags(spec));
    arguments
}

/// Returns the arguments of `quorate node` in a pod of this spec, with placeholders for the names.
pub fn of_any_pod(spec: &KvClusterSpec) -> Vec<String> {
    let names = ClusterNames {
        cluster: "cluster".to_owned(),
        namespace: "namespace".to_owned(),
        domain: None,
        peer_service: "cluster-peers".to_owned(),
        client_services: Vec::new(),
    };
    let arguments = of_pod(spec, &names, "cluster-peers.namespace.svc", 1);
    let expand = |argument: &String| argument.replace("$(POD_NAME)", "cluster-0");
    arguments.iter().skip(1).map(expand).collect()
}
