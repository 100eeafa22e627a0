//! The objects of a keyspace: a Service for each partition, its credentials, and their copies.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Secret, Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource as _, ResourceExt as _};

use super::super::names::{ANNOTATION_OWN_UID, FIELD_MANAGER, PORT_CLIENT};
use super::super::tls::{BUNDLE, KEY, LEAF, TenantCredentials};
use super::copies::{COPIES, Credentials};
use super::{Object, absent, present, services};
use crate::crd::{KvKeyspace, PartitionSpec};
use crate::keyspace::{credentials_name, service_name};

/// Label of every object of a keyspace: the keyspace's name.
pub const LABEL_KEYSPACE: &str = "quorate.dev/keyspace";

fn metadata(keyspace: &KvKeyspace, name: String) -> ObjectMeta {
    let instance = keyspace.name_any();
    let labels = [
        ("app.kubernetes.io/name", "quorate-keyspace"),
        ("app.kubernetes.io/instance", &instance),
        ("app.kubernetes.io/part-of", "quorate"),
        ("app.kubernetes.io/managed-by", FIELD_MANAGER),
        (LABEL_KEYSPACE, &instance),
    ];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let owner = keyspace
        .controller_owner_ref(&())
        .map(|owner| OwnerReference {
            block_owner_deletion: Some(true),
            ..owner
        });
    ObjectMeta {
        name: Some(name),
        namespace: keyspace.namespace(),
        labels: Some(labels.into()),
        owner_references: Some(Vec::from_iter(owner)),
        ..ObjectMeta::default()
    }
}

/// Whether the object was made for a keyspace of this name, and has no owner now.
pub(in super::super) fn is_orphaned(keyspace: &KvKeyspace, object: &ObjectMeta) -> bool {
    let label = object.labels.as_ref().and_then(|it| it.get(LABEL_KEYSPACE));
    has_no_owner(object) && label.is_some() && label == keyspace.metadata.name.as_ref()
}

pub(in super::super) fn has_no_owner(object: &ObjectMeta) -> bool {
    object.owner_references.as_ref().is_none_or(Vec::is_empty)
}

pub(in super::super) fn owns(keyspace: &KvKeyspace, object: &ObjectMeta) -> bool {
    let mut owners = object.owner_references.iter().flatten();
    owners.any(|owner| Some(&owner.uid) == keyspace.metadata.uid.as_ref())
        || is_orphaned(keyspace, object)
}

/// Renders a partition's Service. `selector` selects the pods of the cluster that serves it.
pub(in super::super) fn service(
    keyspace: &KvKeyspace,
    partition: &PartitionSpec,
    selector: BTreeMap<String, String>,
) -> Result<Object, String> {
    let name = service_name(keyspace, partition);
    let service = Service {
        metadata: metadata(keyspace, name.clone()),
        spec: Some(ServiceSpec {
            selector: Some(selector),
            ports: Some(vec![services::port("client", PORT_CLIENT)]),
            ..ServiceSpec::default()
        }),
        status: None,
    };
    present(&service, name)
}

/// The credentials Secret, which lists the names of its copies, and its own UID once it has one.
pub(in super::super) fn credentials(
    keyspace: &KvKeyspace,
    content: &TenantCredentials,
    copies: &BTreeSet<String>,
    own_uid: Option<String>,
) -> Result<Object, String> {
    let name = credentials_name(keyspace);
    let entries = [
        (BUNDLE, &content.bundle),
        (LEAF, &content.leaf),
        (KEY, &content.key),
    ];
    let data = entries.map(|(key, pem)| (key.to_owned(), ByteString(pem.clone())));
    let copies = Vec::from_iter(copies.iter().map(String::as_str)).join(",");
    let mut annotations = BTreeMap::from([(COPIES.to_owned(), copies)]);
    annotations.extend(own_uid.map(|uid| (ANNOTATION_OWN_UID.to_owned(), uid)));
    let secret = Secret {
        metadata: ObjectMeta {
            annotations: Some(annotations),
            ..metadata(keyspace, name.clone())
        },
        data: Some(data.into()),
        ..Secret::default()
    };
    present(&secret, name)
}

/// Renders the Secrets of `spec.clientSecrets`, and marks the `surplus` ones as absent.
pub(in super::super) fn copies(
    keyspace: &KvKeyspace,
    content: &TenantCredentials,
    surplus: BTreeSet<String>,
) -> Result<Vec<Object>, String> {
    let from = Credentials {
        bundle: &content.bundle,
        leaf: &content.leaf,
        key: &content.key,
        signer: None,
    };
    let mut objects = Vec::from_iter(surplus.into_iter().map(absent::<Secret>));
    for spec in &keyspace.spec.client_secrets {
        let metadata = |name| metadata(keyspace, name);
        objects.extend(super::copies::copies(metadata, spec, &from)?);
    }
    Ok(objects)
}
