//! The flags that name a pod's certificate files.

use crate::certificates::{ClusterNames, Holder, Use};
use crate::crd::{ClientAuth, KvClusterSpec, TlsMode};

/// The directory that contains the certificate files of all ports.
pub const FOLDER: &str = "/etc/quorate/tls";
/// Secret key: the trusted CA certificates.
pub const BUNDLE: &str = "ca.crt";
/// Secret key: the leaf certificate, followed by any intermediate certificates.
pub const LEAF: &str = "tls.crt";
/// Secret key: the private key of the leaf certificate.
pub const KEY: &str = "tls.key";

/// Returns the ports that use TLS, each with its kind of certificate and its TLS mode.
pub fn ports(spec: &KvClusterSpec) -> Vec<(&'static str, Use, TlsMode)> {
    let tls = &spec.tls;
    let mut ports = Vec::new();
    if tls.peer.mode != TlsMode::Disabled {
        // The admin port never depends on user-provided certificates.
        ports.push(("admin", Use::Peer, TlsMode::OperatorManaged));
        ports.push(("peer", Use::Peer, tls.peer.mode));
    }
    if tls.client.mode != TlsMode::Disabled {
        ports.push(("client", Use::Client, tls.client.mode));
    }
    ports
}

/// Returns the flags for the certificate files and for client authentication.
pub(super) fn arguments(spec: &KvClusterSpec, names: &ClusterNames) -> Vec<String> {
    let mut flags = Vec::new();
    for (port, _, from) in ports(spec) {
        let prefix = match port {
            "client" => String::new(),
            port => format!("{port}-"),
        };
        flags.push(format!("--{prefix}cert-file={FOLDER}/{port}/{LEAF}"));
        flags.push(format!("--{prefix}key-file={FOLDER}/{port}/{KEY}"));
        let auth = spec.tls.client.client_auth;
        if port != "client" || auth != ClientAuth::None {
            flags.push(format!(
                "--{prefix}trusted-ca-file={FOLDER}/{port}/{BUNDLE}"
            ));
        }
        match (port, auth) {
            ("admin", _) => {
                let caller = names.common_name(Holder::Operator);
                flags.push(format!("--admin-cert-allowed-cn={caller}"));
            }
            // The common name is checked only in operator-managed certificates, because an external
            // CA chooses its own names.
            ("peer", _) if from == TlsMode::OperatorManaged => {
                let member = names.common_name(Holder::Member);
                flags.push(format!("--peer-cert-allowed-cn={member}"));
            }
            ("client", ClientAuth::Required) => flags.push("--client-cert-auth".to_owned()),
            ("client", ClientAuth::Optional) => flags.push("--client-cert-optional".to_owned()),
            _ => {}
        }
    }
    flags
}
