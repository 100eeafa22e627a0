//! The client CA that several clusters share, through `spec.tls.client.authoritySecretName`.
//!
//! Each cluster keeps a copy in its own CA Secret. When the shared CA differs from that copy, the
//! cluster rotates to it in the usual phases. A cluster that is due to rotate first replaces the
//! shared CA, so the whole pool follows. The shared Secret has no owner and outlives the clusters.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;

use super::super::Error;
use super::super::access::call;
use super::super::apply::{merge, post};
use super::super::names::{FIELD_MANAGER, Names};
use super::super::platform::Kubernetes;
use super::store::{CURRENT, NEXT, annotation, entry, read_authority};
use super::{authority_name, cluster_names};
use crate::certificates::{Authority, ClusterNames, Issued, Use};
use crate::crd::TlsSpec;

/// Annotation of the shared Secret. A Secret without it is never used or overwritten.
const SHARED: &str = "quorate.dev/shared-ca";

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) name: String,
    pub(super) secret: Option<Secret>,
}

impl Shared {
    pub(super) fn holds(&self, authority: Option<&Authority>) -> bool {
        let secret = self.secret.as_ref();
        let is_stored = |authority: &Authority| {
            entry(secret, CURRENT.0) == Some(authority.kept().certificate_pem.as_bytes())
        };
        annotation(secret, SHARED).is_some() && authority.is_some_and(is_stored)
    }
}

/// Returns the names that cover every Service of the namespace, if the client CA is shared. A new
/// keyspace then needs no new certificate.
pub(super) fn service_wildcards(
    names: &Names,
    spec: &TlsSpec,
    domains: &BTreeSet<String>,
) -> Vec<String> {
    if spec.client.authority_secret_name.is_none() {
        return Vec::new();
    }

    let short = format!("*.{}.svc", names.namespace);
    let long = domains.iter().map(|domain| format!("{short}.{domain}"));
    long.chain([short.clone()]).collect()
}

impl Kubernetes {
    /// Returns whether the cluster trusts a client CA that is shared with other clusters.
    pub(in super::super) async fn has_shared_ca(&self, names: &Names) -> Result<bool, Error> {
        let secret = self
            .read_secret(&authority_name(names, Use::Client))
            .await?;
        for keys in [CURRENT, NEXT] {
            if let Some(authority) = read_authority(secret.as_ref(), keys)?
                && self.pool_of(names, &authority).await?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the name of the shared Secret that a CA came from, as its common name records it.
    pub(super) async fn pool_of(
        &self,
        names: &Names,
        authority: &Authority,
    ) -> Result<Option<String>, Error> {
        let common_name = authority.facts.common_name.as_deref();
        let first_word = common_name.and_then(|it| it.split(' ').next());
        let Some((name, _)) = first_word.and_then(|it| it.rsplit_once('.')) else {
            return Ok(None);
        };
        let secret = self.read_secret(name).await?;
        let name = name.to_owned();
        let is_other = name != names.cluster && annotation(secret.as_ref(), SHARED).is_some();
        let shared = Shared { name, secret };
        Ok((is_other || shared.holds(Some(authority))).then_some(shared.name))
    }

    /// Returns the shared CA, after generating a new one if it is missing or equals `current`.
    pub(super) async fn take_shared(
        &self,
        names: &Names,
        shared: &Shared,
        current: Option<&Authority>,
        now_s: i64,
        life_s: i64,
    ) -> Result<Issued, Error> {
        let name = &shared.name;
        let live = shared.secret.as_ref();
        if live.is_some() && annotation(live, SHARED).is_none() {
            return Err(Error::Refused(format!(
                "Secret {name} exists and is not a shared CA of the operator. Set \
                 spec.tls.client.authoritySecretName to another name"
            )));
        }
        if let Some(stored) = read_authority(live, CURRENT)?
            && !shared.holds(current)
        {
            return Ok(stored.kept().clone());
        }
        let subject = ClusterNames {
            cluster: name.clone(),
            ..cluster_names(names)
        };
        let made = Authority::create(&subject, Use::Client, now_s, life_s);
        let made = made.map_err(|error| Error::Refused(error.to_string()))?;
        self.write_shared(shared, made.kept()).await?;
        Ok(made.kept().clone())
    }

    /// Writes the shared CA. It is a conflict if the Secret has changed since it was read.
    async fn write_shared(&self, shared: &Shared, authority: &Issued) -> Result<(), Error> {
        let entries = [
            (CURRENT.0, &authority.certificate_pem),
            (CURRENT.1, &authority.key_pem),
        ];
        let data = entries.map(|(key, pem)| (key.to_owned(), ByteString(pem.clone().into_bytes())));
        let name = &shared.name;
        let data = BTreeMap::from(data);
        let secrets = self.secrets();
        let doing = format!("Secret {name} cannot be written");
        if let Some(live) = &shared.secret {
            let metadata = json!({
                "uid": live.metadata.uid,
                "resourceVersion": live.metadata.resource_version,
            });
            let change = json!({"metadata": metadata, "data": data});
            return merge(&secrets, name, &change, &doing).await.map(drop);
        }
        let one = |key: &str, value: &str| Some([(key.to_owned(), value.to_owned())].into());
        let secret = Secret {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                labels: one("app.kubernetes.io/managed-by", FIELD_MANAGER),
                annotations: one(SHARED, "true"),
                ..ObjectMeta::default()
            },
            data: Some(data),
            ..Secret::default()
        };
        call(&doing, secrets.create(&post(), &secret)).await?;
        Ok(())
    }
}
