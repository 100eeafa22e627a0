//! The members' ServiceAccount. It has no permissions, and its token is not mounted.

use k8s_openapi::api::core::v1::ServiceAccount;

use super::{Inputs, Object, present};

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let account = ServiceAccount {
        metadata: names.metadata(names.cluster.clone()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    };
    present(&account, names.cluster.clone())
}
