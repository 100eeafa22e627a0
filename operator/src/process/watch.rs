//! Watches on our resources and their objects, which trigger passes.
//!
//! The content of a watch event is never used for a decision (H50). Only metadata is requested, so
//! an object that cannot be decoded blocks no other (H53).
//!
//! Must not know: what a pass does.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, BoxStream, SelectAll, StreamExt as _};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::core::{ObjectMeta, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use super::queue::Key;
use crate::crd::{KvCluster, KvKeyspace};
use crate::platform::kubernetes::{LABEL_CLUSTER, LABEL_KEYSPACE};

#[derive(Debug)]
pub enum Trigger {
    /// A KvCluster or KvKeyspace was found, or has changed.
    Changed(Key),
    /// A Kubernetes object that belongs to this cluster has changed.
    Part(Key),
    /// A Kubernetes object that belongs to this keyspace has changed.
    Owned(Key),
    /// A KvCluster has changed. Only the watches for keyspaces send this.
    Cluster(Key),
    /// A resource was deleted, or no longer matches the selector.
    Left(Key),
    /// A watch has completed its initial list, so the API server responds and serves the resource.
    Listed,
    /// A watch has failed and is being restarted.
    Failed(String),
}

/// The merged stream of all watches, across the managed namespaces.
pub type Triggers = SelectAll<BoxStream<'static, Trigger>>;

/// Starts the watches for clusters. `selector` filters only the KvClusters, so the caller must
/// ignore the objects of other clusters.
pub fn triggers(client: &Client, namespaces: &[String], selector: Option<&str>) -> Triggers {
    let mut triggers = SelectAll::new();
    for scope in scopes(namespaces) {
        triggers.push(resources::<KvCluster>(scoped(client, scope), selector));
        let sets = scoped::<StatefulSet>(client, scope);
        triggers.push(parts(sets, LABEL_CLUSTER, Trigger::Part));
        let pods = scoped::<Pod>(client, scope);
        triggers.push(parts(pods, LABEL_CLUSTER, Trigger::Part));
        let claims = scoped::<PersistentVolumeClaim>(client, scope);
        triggers.push(parts(claims, LABEL_CLUSTER, Trigger::Part));
        let services = scoped::<Service>(client, scope);
        triggers.push(parts(services, LABEL_CLUSTER, Trigger::Part));
    }
    triggers
}

/// The watches for keyspaces. The Services of a cluster change when it is created, recovered or
/// deleted, and its keyspaces must follow.
pub fn keyspace_triggers(
    client: &Client,
    namespaces: &[String],
    selector: Option<&str>,
) -> Triggers {
    let mut triggers = SelectAll::new();
    for scope in scopes(namespaces) {
        triggers.push(resources::<KvKeyspace>(scoped(client, scope), selector));
        let services = || scoped::<Service>(client, scope);
        triggers.push(parts(services(), LABEL_CLUSTER, Trigger::Part));
        triggers.push(parts(services(), LABEL_KEYSPACE, Trigger::Owned));
        let clusters = resources::<KvCluster>(scoped(client, scope), selector);
        let changes = clusters.filter_map(|trigger| {
            std::future::ready(match trigger {
                Trigger::Changed(key) => Some(Trigger::Cluster(key)),
                _ => None,
            })
        });
        triggers.push(changes.boxed());
    }
    triggers
}

/// Returns the namespaces to watch. `None` stands for all namespaces.
fn scopes(namespaces: &[String]) -> Vec<Option<&str>> {
    match namespaces.is_empty() {
        true => vec![None],
        false => namespaces.iter().map(|name| Some(name.as_str())).collect(),
    }
}

fn scoped<K>(client: &Client, namespace: Option<&str>) -> Api<PartialObjectMeta<K>>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
{
    let client = client.clone();
    match namespace {
        Some(namespace) => Api::namespaced(client, namespace),
        None => Api::all(client),
    }
}

/// Any change to a resource triggers a pass, except for a change to only its status.
fn resources<K>(
    api: Api<PartialObjectMeta<K>>,
    selector: Option<&str>,
) -> BoxStream<'static, Trigger>
where
    K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + Send + Sync + DeserializeOwned,
    K: 'static,
{
    let mut config = watcher::Config::default();
    if let Some(selector) = selector {
        config = config.labels(selector);
    }
    let mut known = Known::default();
    let events = watcher(api, config).default_backoff();
    let triggers = events.flat_map(move |event| {
        stream::iter(match event {
            Ok(event) => known.triggers(&event),
            Err(error) => vec![failed(&K::kind(&()), &error)],
        })
    });
    triggers.boxed()
}

/// The resources that one watch has seen.
#[derive(Default)]
struct Known {
    fingerprints: BTreeMap<Key, String>,
    /// The resources that the list in progress has not shown yet.
    unlisted: BTreeSet<Key>,
}

impl Known {
    fn triggers<K: Resource>(&mut self, event: &watcher::Event<K>) -> Vec<Trigger> {
        let key_of = |object: &K| key(&object.namespace().unwrap_or_default(), &object.name_any());
        match event {
            watcher::Event::Apply(object) | watcher::Event::InitApply(object) => {
                let key = key_of(object);
                self.unlisted.remove(&key);
                let print = fingerprint(object.meta());
                let before = self.fingerprints.insert(key.clone(), print.clone());
                Vec::from_iter((before != Some(print)).then_some(Trigger::Changed(key)))
            }
            watcher::Event::Delete(object) => {
                self.fingerprints.remove(&key_of(object));
                vec![Trigger::Left(key_of(object))]
            }
            watcher::Event::Init => {
                self.unlisted = self.fingerprints.keys().cloned().collect();
                Vec::new()
            }
            // A new list, as after `410 Gone`, has no events for what has left in the meantime.
            watcher::Event::InitDone => {
                let left = std::mem::take(&mut self.unlisted);
                self.fingerprints.retain(|key, _| !left.contains(key));
                let left = left.into_iter().map(Trigger::Left);
                left.chain([Trigger::Listed]).collect()
            }
        }
    }
}

/// Returns a string of the metadata fields whose change triggers a pass.
fn fingerprint(meta: &ObjectMeta) -> String {
    format!(
        "{:?} {:?} {:?} {:?} {:?} {:?}",
        meta.uid,
        meta.generation,
        meta.deletion_timestamp,
        meta.finalizers,
        meta.annotations,
        meta.labels
    )
}

/// Watches the objects of clusters or keyspaces, which have their owner's name in `label`.
fn parts<K>(
    api: Api<PartialObjectMeta<K>>,
    label: &'static str,
    changed: fn(Key) -> Trigger,
) -> BoxStream<'static, Trigger>
where
    K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + Send + Sync + DeserializeOwned,
    K: 'static,
{
    let config = watcher::Config::default().labels(label);
    let events = watcher(api, config).default_backoff();
    let triggers = events.filter_map(move |event| {
        let trigger = match event {
            Ok(
                watcher::Event::Apply(object)
                | watcher::Event::InitApply(object)
                | watcher::Event::Delete(object),
            ) => {
                let owner = object.labels().get(label);
                let namespace = object.namespace().unwrap_or_default();
                owner.map(|owner| changed(key(&namespace, owner)))
            }
            Ok(watcher::Event::Init | watcher::Event::InitDone) => None,
            Err(error) => Some(failed(&K::kind(&()), &error)),
        };
        std::future::ready(trigger)
    });
    triggers.boxed()
}

fn failed(kind: &str, error: &watcher::Error) -> Trigger {
    Trigger::Failed(format!("the watch on {kind}s failed: {error}"))
}

fn key(namespace: &str, name: &str) -> Key {
    Key {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use serde_json::json;

    use super::*;

    /// Returns a client of a mock API server with a Service and two clusters, one of which cannot
    /// be decoded.
    fn client() -> Client {
        let service = tower::service_fn(|request: http::Request<kube::client::Body>| async move {
            let cluster = |name: &str, replicas| {
                json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "KvCluster",
                    "metadata": {"name": name, "namespace": "data", "uid": name},
                    "spec": {"replicas": replicas}})
            };
            let items = match request.uri().path().rsplit('/').next() {
                Some("services") => vec![json!({"metadata": {"name": "orders-client",
                    "namespace": "data", "labels": {LABEL_CLUSTER: "orders"}}})],
                Some("kvclusters") => vec![
                    cluster("broken", json!("many")),
                    cluster("orders", json!(3)),
                ],
                _ => Vec::new(),
            };
            let list = json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                "metadata": {"resourceVersion": "1"}, "items": items});
            let body = Full::new(bytes::Bytes::from(list.to_string()));
            Ok::<_, std::io::Error>(http::Response::new(body))
        });
        Client::new(service, "data")
    }

    #[test]
    fn cluster_that_a_new_list_lacks_has_left() {
        let mut known = Known::default();
        let mut list = |names: &[&str]| {
            let cluster = |name: &&str| KvCluster::new(name, serde_json::from_str("{}").unwrap());
            let found = names.iter().map(cluster).map(watcher::Event::InitApply);
            let events = [watcher::Event::Init].into_iter().chain(found);
            let events = events.chain([watcher::Event::InitDone]);
            let triggers = events.flat_map(|event| known.triggers(&event));
            Vec::from_iter(triggers.filter_map(|trigger| match trigger {
                Trigger::Left(key) => Some(key.name),
                _ => None,
            }))
        };
        assert!(list(&["a", "b"]).is_empty());
        assert_eq!(list(&["b"]), ["a"]);
        assert!(list(&["b"]).is_empty());
    }

    #[tokio::test]
    async fn service_of_a_cluster_triggers_its_pass() {
        let mut triggers = triggers(&client(), &["data".to_owned()], None).take(100);
        while let Some(trigger) = triggers.next().await {
            if let Trigger::Part(key) = trigger {
                return assert_eq!(key.name, "orders");
            }
        }
        panic!("no watch has reported the Service");
    }

    #[tokio::test]
    async fn watch_reports_other_clusters_despite_an_undecodable_one() {
        let mut triggers = triggers(&client(), &["data".to_owned()], None);
        let mut found = Vec::new();
        while found.len() < 2 {
            match triggers.next().await.unwrap() {
                Trigger::Changed(key) => found.push(key.name),
                Trigger::Failed(why) => panic!("H53: {why}"),
                Trigger::Part(_)
                | Trigger::Owned(_)
                | Trigger::Cluster(_)
                | Trigger::Left(_)
                | Trigger::Listed => {}
            }
        }
        assert_eq!(found, ["broken", "orders"]);
    }
}
