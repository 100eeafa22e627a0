//! Lists the keyspaces with their usage, and the tombstones of removed keyspaces.

use super::share::{SMALL_WRITE_BYTES, Share};
use crate::service::call::{Call, Service};
use crate::service::errors::Status;
use crate::service::permissions::Request;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::auth::Auth;
use quorate_kv::keyspace::{Keyspace, Stage, Tombstone, Usage};
use quorate_kv::{Reader, Revision};
use std::sync::Arc;

/// Keyspaces, and the state of their cluster.
pub struct Listing {
    /// The keyspaces, ordered by name.
    pub keyspaces: Vec<Listed>,
    pub tombstones: Vec<(Arc<str>, Tombstone)>,
    /// The users after the keyspaces were read, so they include every change before a seal.
    pub auth: Arc<Auth>,
    pub cluster_id: u64,
    pub feature_level: FeatureLevel,
    /// The store's revision after the keyspaces were read.
    pub revision: Revision,
    /// The IDs of the moves that are copying a keyspace into this cluster.
    pub inbound_moves: Vec<u64>,
}

pub struct Listed {
    pub keyspace: Arc<Keyspace>,
    pub usage: Usage,
    pub share: Share,
    /// Why a small write would be rejected, with the remedy.
    pub full_reason: Option<String>,
}

impl Call<'_> {
    /// Lists the keyspace with this name, or all keyspaces.
    pub async fn keyspaces(self, name: Option<&str>) -> Result<Listing, Status> {
        let _room = self.enter(Request::KeyspaceListing).await?;
        let reader = self.client.fresh_reader(Request::KeyspaceListing).await?;

        let name = name.map(str::to_owned);
        let service = Arc::clone(&self.client.service);
        let measure = move || loop {
            let listing = service.list(&reader, name.as_deref());

            // A move needs a frozen keyspace's exact usage, so measure again if it was unfrozen.
            let table = reader.keyspaces();
            let has_thawed = |Listed { keyspace, .. }: &Listed| {
                let now = table.get(&keyspace.name);
                matches!(keyspace.stage, Stage::Frozen { .. })
                    && now.is_none_or(|now| now.generation != keyspace.generation)
            };
            if !listing.keyspaces.iter().any(has_thawed) {
                return Ok(listing);
            }
        };
        self.client.offload(measure).await
    }
}

impl Service {
    /// Measures the keyspace with this name, or all keyspaces, and adds the cluster's state.
    fn list(&self, reader: &Reader, name: Option<&str>) -> Listing {
        let table = reader.keyspaces();
        let members = reader.members();
        let measured = |keyspace| self.measure(reader, keyspace);
        let keyspaces: Vec<Listed> = match name {
            None => table.all().map(measured).collect(),
            Some(name) => table.get(name).map(measured).into_iter().collect(),
        };

        // A request for one keyspace gets its tombstones only if the keyspace does not exist.
        let lists_tombstones = name.is_none() || keyspaces.is_empty();
        let tombstones = table.tombstones().take_while(|_| lists_tombstones);
        let tombstones = tombstones
            .filter(|(_, tombstone)| name.is_none_or(|name| name == &*tombstone.keyspace))
            .map(|(client, tombstone)| (Arc::clone(client), tombstone.clone()));

        let filling = table
            .moving()
            .filter(|keyspace| matches!(keyspace.stage, Stage::Filling { .. }));
        Listing {
            keyspaces,
            tombstones: tombstones.collect(),
            auth: reader.auth(),
            cluster_id: members.cluster.id,
            feature_level: members.feature_level,
            revision: reader.revision(),
            inbound_moves: filling.map(|keyspace| keyspace.arrived_by).collect(),
        }
    }

    /// Returns a keyspace's usage and share, and why it would reject a small write.
    fn measure(&self, reader: &Reader, keyspace: &Arc<Keyspace>) -> Listed {
        let usage = reader.usage(keyspace);
        let share = self.share(reader, keyspace);
        let quota_bytes = keyspace.settings.limits.quota_bytes;

        // A shortage or an alarm comes first, because raising the keyspace's quota cannot fix it.
        let full_reason = if let Some(shortage) = self.shortage_for(SMALL_WRITE_BYTES) {
            Some(
                shortage
                    .to_string()
                    .trim_start_matches("quorate: ")
                    .to_owned(),
            )
        } else if let Some(alarm) = reader.alarms().last() {
            Some(format!(
                "the cluster has the alarm {}: see `quorate alarm list`",
                alarm.kind.name()
            ))
        } else if quota_bytes > 0 && usage.bytes + SMALL_WRITE_BYTES > quota_bytes {
            Some("it has reached its quota: delete keys, or raise the quota".to_owned())
        } else {
            let why = "the cluster is nearly full, and this keyspace with its history exceeds its \
                       share: compact the cluster, enlarge it, or move a keyspace";
            (!share.allows(SMALL_WRITE_BYTES)).then(|| why.to_owned())
        };

        Listed {
            keyspace: Arc::clone(keyspace),
            usage,
            share,
            full_reason,
        }
    }
}
