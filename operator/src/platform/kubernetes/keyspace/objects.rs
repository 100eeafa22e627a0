//! Compares the Services and Secrets of a keyspace with the rendered ones, and writes them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::Value;

use super::super::access::call;
use super::super::apply::delete;
use super::super::compare::read_objects;
use super::super::names::FIELD_MANAGER;
use super::super::objects::copies::COPIES;
use super::super::objects::{Object, keyspace as render};
use super::super::tls::TenantCredentials;
use super::super::{Error, drift};
use super::Keyspaces;
use super::home::Connected;
use crate::crd::{ClientSecretSpec, CredentialsStatus, KvKeyspace};
use crate::keyspace::{Home, Observed, client_name, credentials_name, placed, validate};

#[derive(Default)]
pub(super) struct Objects {
    rendered: Vec<Object>,
    /// The keyspace's Services and Secrets that exist, by object ID.
    live: BTreeMap<String, Value>,
    credentials: Option<CredentialsStatus>,
    lacks_signer: bool,
    /// Whether the garbage collector has orphaned the objects of a deleted keyspace.
    are_orphaned: bool,
}

impl Objects {
    /// Adds the state of the keyspace's Services and Secrets to `observed`.
    pub fn describe(&self, keyspace: &KvKeyspace, observed: &mut Observed) {
        let is_foreign = |(_, live): &(&String, &Value)| {
            let metadata = serde_json::from_value(live["metadata"].clone());
            !metadata.is_ok_and(|it| render::owns(keyspace, &it))
        };
        let foreign = self.live.iter().filter(is_foreign);
        observed.foreign_objects = foreign.map(|(id, _)| id.clone()).collect();
        observed.objects_due = self.due();
        observed.credentials.clone_from(&self.credentials);
        observed.lacks_signer = self.lacks_signer;
        observed.orphans =
            self.are_orphaned || keyspace.finalizers().iter().any(|it| it == "orphan");
    }

    fn due(&self) -> Vec<String> {
        let differs = |object: &&Object| match (&object.body, self.live.get(&object.id)) {
            (Some(body), Some(live)) => !drift::is_as_rendered(live, body, &object.digest),
            (wanted, live) => wanted.is_some() || live.is_some(),
        };
        let due = self.rendered.iter().filter(differs);
        due.map(|object| object.id.clone()).collect()
    }
}

impl Keyspaces {
    pub(super) async fn compare_objects(
        &self,
        keyspace: &KvKeyspace,
        observed: &Observed,
        clusters: &BTreeMap<String, Connected>,
    ) -> Result<Objects, Error> {
        let stored = self.read_secret(&credentials_name(keyspace)).await?;
        let mut objects = Objects {
            are_orphaned: (stored.iter())
                .any(|object| render::is_orphaned(keyspace, &object.metadata)),
            credentials: TenantCredentials::authorities(
                stored
                    .as_ref()
                    .filter(|it| render::owns(keyspace, &it.metadata)),
            ),
            ..Objects::default()
        };
        if keyspace.metadata.deletion_timestamp.is_some() || validate(keyspace).is_err() {
            return Ok(objects);
        }
        // A cluster without a shared client CA may have no authentication, so never use its CA.
        let pooled = |name| {
            clusters
                .get(name)
                .filter(|cluster| cluster.tls.client.authority_secret_name.is_some())
        };
        let places = placed(keyspace, observed);
        for (partition, place) in keyspace.spec.partitions.iter().zip(&places) {
            if let Some(cluster) = pooled(&place.cluster) {
                let service = render::service(keyspace, partition, cluster.selector.clone());
                objects.rendered.push(service.map_err(Error::Refused)?);
            }
        }
        let used = places
            .iter()
            .flat_map(|place| [&place.cluster].into_iter().chain(&place.moving_to));
        let pool = used.clone().filter_map(pooled);
        let pool = Vec::from_iter(pool.map(|pool| (&pool.authorities, &pool.tls)));
        // Skip the credentials while a cluster is unreadable, so that they keep its CA.
        let is_unreadable = |name| matches!(observed.homes.get(name), Some(Home::Unreadable(_)));
        if !pool.is_empty() && !{ used }.any(is_unreadable) {
            let stored = stored.filter(|it| render::owns(keyspace, &it.metadata));
            let holder = client_name(keyspace);
            let now_s = self.clock.now().0 / 1000;
            let wanted = TenantCredentials::wanted(&pool, &holder, stored.as_ref(), now_s);
            match wanted.map_err(|error| Error::Refused(error.to_string()))? {
                Some(wanted) => {
                    let secrets = self.secrets(keyspace, &wanted, stored.as_ref()).await?;
                    objects.rendered.extend(secrets);
                }
                None => objects.lacks_signer = true,
            }
        }
        objects.live = read_objects(&self.client, &self.namespace, &objects.rendered).await?;
        Ok(objects)
    }

    /// Renders the credentials Secret. Its copies follow once the stored Secret lists their names.
    async fn secrets(
        &self,
        keyspace: &KvKeyspace,
        wanted: &TenantCredentials,
        stored: Option<&Secret>,
    ) -> Result<Vec<Object>, Error> {
        let specs = keyspace.spec.client_secrets.iter();
        let copies = BTreeSet::from_iter(specs.flat_map(ClientSecretSpec::secret_names));
        let listed = stored.and_then(|it| it.annotations().get(COPIES));
        let listed = listed.iter().flat_map(|it| it.split_terminator(','));
        let listed = BTreeSet::from_iter(listed.map(str::to_owned));
        let mut surplus = BTreeSet::new();
        for name in listed.difference(&copies) {
            let live = self.read_secret(name).await?;
            let is_ours = live.is_some_and(|it| render::owns(keyspace, &it.metadata));
            if is_ours && *name != credentials_name(keyspace) {
                surplus.insert(name.clone());
            }
        }
        let own_uid = stored.and_then(|secret| secret.uid());
        let original = render::credentials(keyspace, wanted, &(&copies | &surplus), own_uid);
        let mut objects = vec![original.map_err(Error::Refused)?];
        if TenantCredentials::stored(stored).as_ref() == Some(wanted) && copies.is_subset(&listed) {
            objects.extend(render::copies(keyspace, wanted, surplus).map_err(Error::Refused)?);
        }
        Ok(objects)
    }

    pub(super) async fn read_secret(&self, name: &str) -> Result<Option<Secret>, Error> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let doing = format!("Secret {name} cannot be read");
        call(&doing, secrets.get_opt(name)).await
    }

    pub(super) async fn ensure_object(&self, objects: &Objects, id: &str) -> Result<(), Error> {
        let wanted = objects.rendered.iter().find(|object| object.id == id);
        let wanted = wanted.ok_or_else(|| Error::Conflict(format!("{id} was not rendered")))?;
        let live = objects.live.get(id).map(|it| &it["metadata"]);
        let api = wanted.api(&self.client, &self.namespace);
        let Some(body) = &wanted.body else {
            let uid = live.and_then(|it| it["uid"].as_str()).unwrap_or_default();
            return delete(&api, &wanted.name, uid, DeleteParams::background()).await;
        };
        let params = PatchParams::apply(FIELD_MANAGER).force();
        let params = params.validation_strict();
        let change = Patch::Apply(body);
        let write = api.patch(&wanted.name, &params, &change);
        call(&format!("{id} cannot be applied"), write).await?;
        Ok(())
    }
}
