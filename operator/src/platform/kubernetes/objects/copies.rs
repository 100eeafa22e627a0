//! The Secrets of `spec.clientSecrets`: client credentials in the formats that other tools expect.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Object, absent, present};
use crate::crd::{ClientSecretFormat, ClientSecretSpec, NO_KAMAJI};
use crate::platform::kubernetes::names::Names;

/// Annotation of the Secret that is copied: the names of its copies. Secrets are never listed, so
/// this is how one is found that the spec no longer has.
pub const COPIES: &str = "quorate.dev/copies";
const CLUSTER_API_LABEL: &str = "cluster.x-k8s.io/cluster-name";

/// Everything in PEM form.
pub struct Credentials<'a> {
    pub bundle: &'a [u8],
    pub leaf: &'a [u8],
    pub key: &'a [u8],
    /// The bundle with the authority that signs in first place, and its key. A tenant has none.
    pub signer: Option<(&'a [u8], &'a [u8])>,
}

pub fn copies(
    metadata: impl Fn(String) -> ObjectMeta,
    spec: &ClientSecretSpec,
    from: &Credentials,
) -> Result<Vec<Object>, String> {
    let pair = [("tls.crt", from.leaf), ("tls.key", from.key)];
    let contents = match spec.format {
        ClientSecretFormat::Kamaji => {
            let (bundle, key) = from.signer.ok_or(NO_KAMAJI)?;
            vec![[[("ca.crt", bundle), ("ca.key", key)], pair].concat()]
        }
        ClientSecretFormat::HyperShift => vec![vec![
            ("etcd-client-ca.crt", from.bundle),
            ("etcd-client.crt", from.leaf),
            ("etcd-client.key", from.key),
        ]],
        ClientSecretFormat::VCluster => vec![[&[("ca.crt", from.bundle)][..], &pair].concat()],
        ClientSecretFormat::ClusterAPI => vec![vec![("tls.crt", from.bundle)], pair.to_vec()],
    };
    let secret = |(name, entries): (String, Vec<(&str, &[u8])>)| {
        let entry = |(key, pem): (&str, &[u8])| (key.to_owned(), ByteString(pem.to_vec()));
        let mut secret = Secret {
            metadata: metadata(name.clone()),
            data: Some(entries.into_iter().map(entry).collect()),
            ..Secret::default()
        };
        if spec.format == ClientSecretFormat::ClusterAPI {
            let labels = secret.metadata.labels.get_or_insert_default();
            labels.insert(CLUSTER_API_LABEL.to_owned(), spec.name.clone());
        }
        present(&secret, name)
    };
    spec.secret_names()
        .into_iter()
        .zip(contents)
        .map(secret)
        .collect()
}

/// The note on the original, which comes before the copies, and the wish that the surplus is gone.
pub fn ledger(
    names: &Names,
    original: String,
    wanted: &BTreeSet<String>,
    surplus: &BTreeSet<String>,
) -> Result<Vec<Object>, String> {
    let all = Vec::from_iter(wanted.union(surplus).map(String::as_str)).join(",");
    let mut secret = Secret {
        metadata: names.metadata(original.clone()),
        ..Secret::default()
    };
    secret.metadata.annotations = Some(BTreeMap::from([(COPIES.to_owned(), all)]));
    let mut objects = vec![present(&secret, original)?];
    objects.extend(surplus.iter().cloned().map(absent::<Secret>));
    Ok(objects)
}
