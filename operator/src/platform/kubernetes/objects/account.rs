//! The members' ServiceAccount. It has no permissions, and no token for the API server is mounted.

use k8s_openapi::api::core::v1::ServiceAccount;

use super::super::names::Names;
use super::{Inputs, Object, present};
use crate::crd::KvClusterSpec;

/// Returns the name of the members' ServiceAccount, which may be one of the user's.
pub fn name<'a>(names: &'a Names, spec: &'a KvClusterSpec) -> &'a String {
    spec.service_account_name.as_ref().unwrap_or(&names.cluster)
}

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let account = ServiceAccount {
        metadata: names.metadata(names.cluster.clone()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    };
    present(&account, names.cluster.clone())
}
