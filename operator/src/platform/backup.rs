//! Reads the entries of a Secret, such as the credentials of an archive.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;

/// Returns the entries of a Secret. `stringData` takes precedence, as it does in the API server.
pub(super) fn entries(secret: &Secret) -> BTreeMap<&str, &[u8]> {
    let stored = secret.data.iter().flatten();
    let typed = secret.string_data.iter().flatten();
    let stored = stored.map(|(name, value)| (name.as_str(), value.0.as_slice()));
    let typed = typed.map(|(name, value)| (name.as_str(), value.as_bytes()));
    stored.chain(typed).collect()
}
