//! The Secrets of `spec.clientSecrets`: client credentials in the formats that other tools expect.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Object, absent, present};
use crate::crd::{ClientSecretFormat, ClientSecretSpec, NO_KAMAJI};
use crate::platform::kubernetes::names::Names;

/// Annotation of the client credentials Secret: the names of its copies. The operator never lists
/// Secrets, so this is the only way to find a copy that was removed from the spec.
pub const COPIES: &str = "quorate.dev/copies";
const CLUSTER_API_LABEL: &str = "cluster.x-k8s.io/cluster-name";

/// The credentials to copy, all in PEM form.
pub struct Credentials<'a> {
    pub bundle: &'a [u8],
    pub leaf: &'a [u8],
    pub key: &'a [u8],
    /// The CA bundle with the signing CA first, and that CA's key. `None` for a keyspace.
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

/// Renders the `COPIES` annotation of the credentials Secret, which must be written before its
/// copies. Also marks the `surplus` copies for deletion.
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
