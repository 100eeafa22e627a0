//! Determines which copies of the client credentials must exist and which must be deleted.
//!
//! This module only reads.
//!
//! Must not know: the format of a copy.

use std::collections::BTreeSet;

use super::super::names::Names;
use super::super::objects::copies::{COPIES, Credentials, copies, ledger};
use super::super::objects::{Object, RENDERED};
use super::super::platform::Kubernetes;
use super::store::{Secrets, annotation, entry};
use super::{BUNDLE, KEY, LEAF, credentials_name};
use crate::certificates::{Use, sec1_pem};
use crate::crd::{ClientSecretFormat, ClientSecretSpec};

impl Kubernetes {
    /// Renders the Secrets of `spec.clientSecrets`, once this cluster owns the credentials to copy.
    pub(in super::super) async fn client_secrets(
        &self,
        names: &Names,
        specs: &[ClientSecretSpec],
        secrets: Option<&Secrets>,
    ) -> Result<Vec<Object>, String> {
        let Some(kept) = secrets.and_then(|all| all.managed.get(&Use::Client)) else {
            return Ok(Vec::new());
        };
        let original = kept.credentials_secret.as_ref();
        let original = original.filter(|it| !names.are_left_on(&it.metadata));
        let listed = annotation(original, COPIES).unwrap_or_default();
        let entries = [BUNDLE, LEAF, KEY].map(|key| entry(original, key));
        let ([Some(bundle), Some(leaf), Some(key)], Some(signer)) = (entries, kept.signer()) else {
            return Ok(Vec::new());
        };
        if specs.is_empty() && listed.is_empty() {
            return Ok(Vec::new());
        }
        let wanted = BTreeSet::from_iter(specs.iter().flat_map(ClientSecretSpec::secret_names));
        let mut surplus = BTreeSet::new();
        for name in listed
            .split_terminator(',')
            .filter(|name| !wanted.contains(*name))
        {
            let there = self
                .read_secret(name)
                .await
                .map_err(|error| error.to_string())?;
            // Only copies have the `RENDERED` annotation, so a CA or leaf Secret is never deleted.
            let is_copy =
                annotation(there.as_ref(), RENDERED).is_some() && name != credentials_name(names);
            if is_copy && there.is_some_and(|it| names.own(&it.metadata)) {
                surplus.insert(name.to_owned());
            }
        }
        let is_kamaji = |spec: &ClientSecretSpec| spec.format == ClientSecretFormat::Kamaji;
        if specs.iter().any(is_kamaji)
            && let Some(pool) = self
                .pool_of(names, signer)
                .await
                .map_err(|error| error.to_string())?
        {
            return Err(format!(
                "the format Kamaji would reveal the key of the shared CA in Secret {pool}. Rotate \
                 this cluster's client CA first, and remove that Secret from spec.clientSecrets until then"
            ));
        }
        let signer = signer.kept();
        let others = String::from_utf8_lossy(bundle).replace(&signer.certificate_pem, "");
        let signer_first = signer.certificate_pem.clone() + &others;
        let signer_key = sec1_pem(&signer.key_pem).unwrap_or_else(|| signer.key_pem.clone());
        let signer = Some((signer_first.as_bytes(), signer_key.as_bytes()));
        let from = Credentials {
            bundle,
            leaf,
            key,
            signer,
        };
        let mut objects = ledger(names, credentials_name(names), &wanted, &surplus)?;
        for spec in specs {
            objects.extend(copies(|name| names.metadata(name), spec, &from)?);
        }
        Ok(objects)
    }
}
