//! Reads the Secrets of `spec.auth`, and has a member compare them with its users and roles.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::Secret;

use super::Error;
use super::platform::Kubernetes;
use crate::crd::KvClusterSpec;
use crate::observed::{AuthView, MembershipView, Seen};
use crate::platform::auth::declaration;

impl Kubernetes {
    pub(super) async fn read_auth(
        &mut self,
        spec: &KvClusterSpec,
        membership: &Seen<MembershipView>,
    ) -> AuthView {
        let Some(spec) = &spec.auth else {
            return AuthView::Undeclared;
        };
        let unknown = |why: String| AuthView::Differences(Seen::Unknown(why));
        let secrets = self.read_existing(spec.secret_names().collect()).await;
        match (secrets, &mut self.members) {
            (Ok(secrets), Some(members)) => {
                let declaration = declaration(spec, &secrets);
                members.compare_auth(membership, declaration).await
            }
            (Ok(_), None) => unknown("the pods could not be read".to_owned()),
            (Err(error), _) => AuthView::PasswordMissing(format!("{error}.")),
        }
    }

    /// Returns those of the Secrets that exist, by name.
    pub(super) async fn read_existing(
        &self,
        names: Vec<&String>,
    ) -> Result<BTreeMap<String, Secret>, Error> {
        let secrets = try_join_all(names.iter().map(|name| self.read_secret(name))).await?;
        let named = names.into_iter().cloned().zip(secrets);
        Ok(named.filter_map(|(name, it)| Some((name, it?))).collect())
    }
}
