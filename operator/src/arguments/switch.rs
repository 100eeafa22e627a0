//! The flags with which a member reaches the etcd of a live switch. Pure.

use crate::crd::{ClientAuth, KvClusterSpec, TlsMode};

/// The volume of the Secret with the credentials, and its mount path.
pub const VOLUME: &str = "quorate-switch";
pub const FOLDER: &str = "/etc/quorate/switch";

pub(super) fn flags(spec: &KvClusterSpec) -> Vec<String> {
    let Some(switch) = spec.switch() else {
        return Vec::new();
    };
    let mut flags = vec![format!("--switch-from={}", switch.endpoints.join(","))];
    if spec.tls.client.mode != TlsMode::Disabled {
        flags.push(format!("--switch-cacert={FOLDER}/ca.crt"));
        if spec.tls.client.client_auth == ClientAuth::Required {
            flags.push(format!("--switch-cert={FOLDER}/tls.crt"));
            flags.push(format!("--switch-key={FOLDER}/tls.key"));
        }
    }
    if let Some(user) = &switch.user {
        // The kubelet would expand `$(NAME)`.
        flags.push(format!("--switch-user={}", user.replace('$', "$$")));
        flags.push(format!("--switch-password-file={FOLDER}/password"));
    }
    flags
}
