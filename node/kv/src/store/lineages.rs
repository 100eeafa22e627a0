//! Stores the identities, the mod revisions and the tombstones of keyspaces.

use super::Store;
use crate::keyspace::{Keyspace, Keyspaces, Restoring, Row, Stage, TOMBSTONES_MAX, Tombstone};
use crate::types::Revision;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::MetaKind;
use std::sync::Arc;

impl Store {
    pub(super) fn save_identity(&mut self, keyspace: &mut Keyspace, identity: Option<u64>) {
        if std::mem::replace(&mut keyspace.lineage.identity, identity) != identity {
            self.save_row(
                MetaKind::Keyspace,
                &Row::Identity(keyspace.id),
                identity.as_ref(),
            );
        }
    }

    pub(super) fn save_restoring(&mut self, keyspace: &mut Keyspace, restoring: Option<Restoring>) {
        if keyspace.lineage.restoring != restoring {
            let row = Row::Restoring(keyspace.id);
            self.save_row(MetaKind::Keyspace, &row, restoring.as_ref());
            keyspace.lineage.restoring = restoring;
        }
    }

    /// Records the original mod revisions of copied keys, which are stored from revision `first`
    /// on.
    pub(super) fn save_origins(
        &mut self,
        keyspace: &mut Keyspace,
        first: Revision,
        page: Vec<Revision>,
    ) {
        self.save_row(
            MetaKind::Keyspace,
            &Row::Origins(keyspace.id, first),
            Some(&page),
        );
        keyspace.lineage.origins.add(first, Arc::new(page));
    }

    pub(super) fn forget_lineage(&mut self, keyspace: &mut Keyspace) {
        self.save_identity(keyspace, None);
        self.save_restoring(keyspace, None);
        for first in std::mem::take(&mut keyspace.lineage.origins).pages() {
            self.save_row(
                MetaKind::Keyspace,
                &Row::Origins(keyspace.id, first),
                None::<&u64>,
            );
        }
    }

    /// Updates the former-client tombstones when the keyspace `name` changes to `after`: adds one
    /// for each client that it loses, and removes those of the clients that it gains.
    pub(super) fn update_tombstones(
        &mut self,
        table: &mut Keyspaces,
        name: &str,
        after: Option<&Keyspace>,
    ) {
        if self.feature_level() < FeatureLevel::LINEAGES {
            return;
        }
        // A move's target keeps old tombstones until activation, in case the move is canceled.
        let is_filling = |keyspace: &Keyspace| matches!(keyspace.stage, Stage::Filling { .. });
        for client in after
            .iter()
            .filter(|it| !is_filling(it))
            .flat_map(|keyspace| &keyspace.settings.clients)
        {
            self.save_tombstone(table, client, None);
        }
        let Some(before) = table.get(name).cloned() else {
            return;
        };
        let stays =
            |client: &&Arc<str>| after.is_some_and(|it| it.settings.clients.contains(*client));
        for client in before.settings.clients.iter().filter(|it| !stays(it)) {
            // A copy that never served leaves the name as it was before it was bound.
            let keeps_access = self.feature_level() >= FeatureLevel::MOVED_CREDENTIALS;
            if is_filling(&before) && (keeps_access || table.tombstone(client).is_some()) {
                continue;
            }
            let tombstone = Tombstone {
                keyspace: Arc::clone(&before.name),
                generation: before.generation,
                moved: match &before.stage {
                    Stage::Moved { move_id, endpoints } => Some((*move_id, endpoints.clone())),
                    Stage::Active | Stage::Filling { .. } | Stage::Frozen { .. } => None,
                },
            };
            self.drop_oldest_tombstone(table);
            self.save_tombstone(table, client, Some(tombstone));
        }
    }

    /// Removes the tombstone for a new user, which is unrelated to the former client of that name.
    pub(super) fn lift_tombstone(&mut self, user: &str) {
        let table = self.shared.keyspaces.load_full();
        if table.tombstone(user).is_some() {
            let mut table = Keyspaces::clone(&table);
            self.save_tombstone(&mut table, &user.into(), None);
            self.shared.keyspaces.store(Arc::new(table));
        }
    }

    /// If the table is full, drops the oldest tombstone of a name that is not a user. Such a name
    /// has no roles, so its requests are still rejected.
    fn drop_oldest_tombstone(&mut self, table: &mut Keyspaces) {
        if table.tombstones.len() < TOMBSTONES_MAX {
            return;
        }
        let auth = self.shared.auth.load_full();
        let droppable = table
            .tombstones()
            .filter(|(client, _)| auth.user(client).is_err());
        let oldest = droppable.min_by_key(|(_, tombstone)| tombstone.generation);
        if let Some(client) = oldest.map(|(client, _)| Arc::clone(client)) {
            self.save_tombstone(table, &client, None);
        }
    }

    fn save_tombstone(
        &mut self,
        table: &mut Keyspaces,
        client: &Arc<str>,
        tombstone: Option<Tombstone>,
    ) {
        if table.tombstone(client) == tombstone.as_ref() {
            return;
        }
        self.save_row(
            MetaKind::Keyspace,
            &Row::Tombstone(Arc::clone(client)),
            tombstone.as_ref(),
        );
        let all = Arc::make_mut(&mut table.tombstones);
        match tombstone {
            Some(tombstone) => all.insert(Arc::clone(client), tombstone),
            None => all.remove(client),
        };
    }
}
