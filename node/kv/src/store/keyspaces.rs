//! Applies keyspace commands to the store.

use super::Store;
use crate::command::{Command, Response};
use crate::error::Error;
use crate::keyspace::{
    self, KEYSPACES_MAX, Keyspace, KeyspaceError, KeyspaceOp, Keyspaces, Row, Settings,
};
use crate::types::{DeleteRange, Interval, Revision};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::MetaKind;
use std::sync::Arc;

impl Store {
    pub(super) fn execute_keyspace(
        &mut self,
        op: &KeyspaceOp,
        command: &Command,
    ) -> Result<Response, Error> {
        if self.feature_level() < FeatureLevel::KEYSPACES {
            return Err(KeyspaceError::Level(self.feature_level()).into());
        }
        op.validate()?;
        let table = self.shared.keyspaces.load_full();
        match op {
            KeyspaceOp::Set {
                name,
                generation,
                settings,
            } => {
                let keyspace = Arc::new(self.with_settings(&table, name, *generation, settings)?);
                self.save_keyspace(name, Some(Arc::clone(&keyspace)));
                Ok(Response::Keyspace(keyspace))
            }
            KeyspaceOp::Remove {
                name,
                generation,
                deletes_keys,
            } => {
                let keyspace = table.expect(name, *generation)?;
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
        }
    }

    /// Returns the keyspace that results from a [`KeyspaceOp::Set`].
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
        table.check_clients(name, settings)?;
        Ok(Keyspace {
            generation,
            settings: settings.clone(),
            ..before
        })
    }

    fn new_keyspace(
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
        })
    }

    fn has_keys(&self, name: &str) -> bool {
        let all = Interval::prefix(keyspace::prefix(name));
        self.shared.state.read().index.count(&all) > 0
    }

    /// Deletes the keys in one revision. A keyspace's leases have no keys outside its prefix.
    fn remove_keyspace(&mut self, keyspace: &Keyspace, command: &Command) {
        self.save_keyspace(&keyspace.name, None);
        let delete = DeleteRange {
            interval: Interval::prefix(keyspace.prefix()),
            prev_kv: false,
        };
        let made = self.made(command);
        let mut change = self.change(made);
        change.delete(&delete, false);
        change.publish();
        let leases = Vec::from_iter(self.shared.state.read().leases.owned(keyspace.id));
        for id in leases {
            self.save_lease(id, None);
        }
    }

    fn save_keyspace(&mut self, name: &Arc<str>, keyspace: Option<Arc<Keyspace>>) {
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
        table.set(name, keyspace);
        self.shared.keyspaces.store(Arc::new(table));
    }
}
