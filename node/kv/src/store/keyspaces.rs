//! Applies keyspace commands to the store.

use super::Store;
use crate::command::{Command, Response};
use crate::error::Error;
use crate::keyspace::{
    self, KEYSPACES_MAX, Keyspace, KeyspaceError, KeyspaceOp, Keyspaces, Lineage, RouteChange,
    Routing, Row, Settings, Span, Stage, Table, identity_of,
};
use crate::types::{Interval, Revision};
use crate::walk::{Direction, View, Walk};
use bytes::Bytes;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::MetaKind;
use std::iter::once;
use std::ops::ControlFlow;
use std::sync::Arc;

/// An error shows at most this much of a key.
const SHOWN_KEY_BYTES: usize = 100;

impl Store {
    pub(super) fn execute_keyspace(
        &mut self,
        op: &KeyspaceOp,
        command: &Command,
    ) -> Result<Response, Error> {
        op.check_level(self.feature_level())?;
        op.validate()?;
        let table = self.shared.keyspaces.load_full();
        match op {
            KeyspaceOp::Set {
                name,
                generation,
                settings,
                routes,
            } => {
                let mut keyspace = self.with_settings(&table, name, *generation, settings)?;
                if let Some(change) = routes {
                    keyspace.routing = Arc::new(self.rerouted(&keyspace, change)?);
                }
                if *generation == 0 && self.feature_level() >= FeatureLevel::LINEAGES {
                    let numbers = [command.stamp_ms, command.request.member, keyspace.id];
                    self.save_identity(&mut keyspace, Some(identity_of(&numbers)));
                }
                let keyspace = Arc::new(keyspace);
                self.save_keyspace(name, Some(Arc::clone(&keyspace)));
                Ok(Response::Keyspace(keyspace))
            }
            KeyspaceOp::Remove {
                name,
                generation,
                deletes_keys,
            } => {
                let keyspace = table.expect(name, *generation)?;
                if matches!(keyspace.stage, Stage::Frozen { .. }) {
                    return Err(KeyspaceError::InMove(Arc::clone(name)).into());
                }
                if !deletes_keys && self.has_keys(name) {
                    return Err(KeyspaceError::NotEmpty(Arc::clone(name)).into());
                }
                self.remove_keyspace(keyspace, command);
                Ok(Response::Keyspace(Arc::clone(keyspace)))
            }
            KeyspaceOp::Compact { name, revision } => {
                let missing = || KeyspaceError::NotFound(Arc::clone(name));
                let keyspace = table.get(name).ok_or_else(missing)?;
                self.check_compaction(*revision, Some(keyspace))?;
                let compacted = Keyspace {
                    compacted: *revision,
                    ..Keyspace::clone(keyspace)
                };
                self.save_keyspace(name, Some(Arc::new(compacted)));
                Ok(Response::Compact)
            }
            KeyspaceOp::Move {
                name,
                generation,
                move_id,
                step,
            } => {
                let keyspace = self.step_move(&table, name, *generation, *move_id, step, command);
                keyspace.map(Response::Keyspace)
            }
        }
    }

    fn with_settings(
        &self,
        table: &Keyspaces,
        name: &Arc<str>,
        expected: u64,
        settings: &Settings,
    ) -> Result<Keyspace, KeyspaceError> {
        let generation = table.generation + 1;
        let before = match expected {
            0 => self.new_keyspace(table, name, generation)?,
            _ => Keyspace::clone(table.expect(name, expected)?),
        };
        if matches!(before.stage, Stage::Frozen { .. } | Stage::Moved { .. }) {
            return Err(KeyspaceError::InMove(before.name));
        }
        table.check_clients(name, &settings.clients)?;
        self.check_unbound_clients(table, &before, &settings.clients)?;
        Ok(Keyspace {
            generation,
            settings: settings.clone(),
            ..before
        })
    }

    /// Returns the routing state after a change. Fails if a stored key would become unreachable.
    fn rerouted(
        &self,
        keyspace: &Keyspace,
        change: &RouteChange,
    ) -> Result<Routing, KeyspaceError> {
        if matches!(keyspace.stage, Stage::Filling { .. }) {
            return Ok(change.committed());
        }
        let mut before = Routing::clone(&keyspace.routing);
        if keyspace.generation == keyspace.id && change.table.owned().is_some() {
            // A new partition owns no keys yet, because another partition may still serve them.
            before.owned = Some(Vec::new());
        }
        let after = before.changed(change)?;
        // If the new table has no prefixes, no client is routed to this partition's keys.
        let own = before.table.as_ref().and_then(Table::own_partition);
        let is_abandoned =
            change.table.owned().is_none() && own.is_some_and(|it| !it.prefixes.is_empty());
        let reachable = if is_abandoned {
            Some(&[][..])
        } else {
            after.owned.as_deref()
        };
        match reachable.and_then(|it| self.first_key_outside(keyspace, it)) {
            Some(key) if !change.commits => Err(KeyspaceError::HoldsKeys(key)),
            _ => Ok(after),
        }
    }

    /// Returns the first bytes of a stored key outside `owned`, without the keyspace's prefix.
    fn first_key_outside(&self, keyspace: &Keyspace, owned: &[Span]) -> Option<Bytes> {
        let all = keyspace.keys();
        let starts = once(all.start().clone()).chain(owned.iter().map(|it| it.1.clone()));
        let ends = owned.iter().map(|it| it.0.clone()).chain(all.end());
        let gaps = starts
            .zip(ends)
            .map(|(start, end)| Interval::Between { start, end });
        let gap = { gaps }.find(|gap| self.shared.state.read().index.count(gap) > 0)?;
        let mut first = None;
        Walk::new(&gap, View::Own, Direction::Forward).run(&self.shared, |key, _| {
            let own = keyspace.strip(key).unwrap_or_default();
            first = Some(Bytes::copy_from_slice(
                &own[..own.len().min(SHOWN_KEY_BYTES)],
            ));
            ControlFlow::Break(())
        });
        first
    }

    pub(super) fn new_keyspace(
        &self,
        table: &Keyspaces,
        name: &Arc<str>,
        id: u64,
    ) -> Result<Keyspace, KeyspaceError> {
        let name = Arc::clone(name);
        if !self.shared.auth.load().status.enabled {
            return Err(KeyspaceError::AuthDisabled);
        }
        if table.get(&name).is_some() {
            return Err(KeyspaceError::Exists(name));
        }
        if table.all().len() >= KEYSPACES_MAX {
            return Err(KeyspaceError::TooMany);
        }
        if self.has_keys(&name) {
            return Err(KeyspaceError::PrefixInUse(name));
        }
        Ok(Keyspace {
            name,
            id,
            generation: id,
            settings: Settings::default(),
            created: Revision(self.revision()),
            compacted: Revision(-1),
            routing: Arc::default(),
            stage: Stage::Active,
            arrived_by: 0,
            lineage: Lineage::default(),
        })
    }

    fn has_keys(&self, name: &str) -> bool {
        let all = Interval::prefix(keyspace::prefix(name));
        self.shared.state.read().index.count(&all) > 0
    }

    pub(super) fn remove_keyspace(&mut self, keyspace: &Keyspace, command: &Command) {
        self.save_keyspace(&keyspace.name, None);
        let mut removed = keyspace.clone();
        self.save_credentials(&mut removed, None);
        self.empty_keyspace(&mut removed, command);
    }

    /// Deletes a keyspace's keys in one revision, along with its leases, identity and origins.
    pub(super) fn empty_keyspace(&mut self, keyspace: &mut Keyspace, command: &Command) {
        self.forget_lineage(keyspace);
        let made = self.made(command);
        let mut change = self.change(made);
        change.delete(&Interval::prefix(keyspace.prefix()));
        change.publish();
        let leases = Vec::from_iter(self.shared.state.read().leases.owned(keyspace.id));
        for id in leases {
            self.save_lease(id, None);
        }
    }

    pub(super) fn save_keyspace(&mut self, name: &Arc<str>, keyspace: Option<Arc<Keyspace>>) {
        let mut table = Keyspaces::clone(&self.shared.keyspaces.load());
        if let Some(changed) = keyspace
            .as_ref()
            .filter(|it| it.generation > table.generation)
        {
            table.generation = changed.generation;
            self.save_row(
                MetaKind::Keyspace,
                &Row::Generation,
                Some(&table.generation),
            );
        }
        let row = Row::Keyspace(Arc::clone(name));
        self.save_row(MetaKind::Keyspace, &row, keyspace.as_ref());
        self.update_tombstones(&mut table, name, keyspace.as_deref());
        table.set(name, keyspace);
        self.shared.keyspaces.store(Arc::new(table));
    }
}
