//! The persistent state of a local cluster, in `state.json` next to the members' data.
//!
//! This file is the local equivalent of the object in the API server. It holds the last valid
//! manifest, the slot count, and the status with the operator's records. Every write is atomic, and
//! is durable before the effect that it announces.
//!
//! Must not know: what the records mean.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::crd::KvClusterStatus;
use crate::ids::ObjectUid;

use super::{Error, files};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct State {
    pub format: u32,
    /// The cluster's name; the directory belongs to it.
    pub name: String,
    /// Generated when the data directory is initialized.
    pub uid: ObjectUid,
    /// The first member's client port. Members address each other by port, so bootstrap fixes it.
    pub base_port: u16,
    /// Counts the accepted versions of the spec.
    pub generation: i64,
    /// The last manifest that was accepted, as text.
    pub manifest: String,
    /// The number of member processes that should run. `None` is like a missing StatefulSet.
    pub slots: Option<u32>,
    pub status: KvClusterStatus,
}

pub(super) const FORMAT: u32 = 1;

#[derive(Clone, Debug)]
pub(super) struct StateFile {
    path: PathBuf,
}

impl StateFile {
    pub fn of(dir: &Path) -> StateFile {
        StateFile {
            path: dir.join("state.json"),
        }
    }

    /// Returns the stored state, or `None` for a new directory.
    pub fn load(&self) -> Result<Option<State>, Error> {
        let state: Option<State> = files::read_json(&self.path)?;
        match state {
            Some(state) if state.format != FORMAT => Err(Error::Damaged {
                path: self.path.clone(),
                why: format!(
                    "it has format {}, but this version supports format {FORMAT}; use the \
                     version that wrote it",
                    state.format
                ),
            }),
            state => Ok(state),
        }
    }

    /// Writes the state. It is durable when this returns.
    pub fn save(&self, state: &State) -> Result<(), Error> {
        files::write_json(&self.path, state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> State {
        State {
            format: FORMAT,
            name: "demo".into(),
            uid: ObjectUid::from("u"),
            base_port: 2379,
            generation: 1,
            manifest: "kind: KvCluster\n".into(),
            slots: Some(3),
            status: KvClusterStatus::default(),
        }
    }

    #[test]
    fn state_survives_a_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        let file = StateFile::of(dir.path());
        assert_eq!(file.load().unwrap(), None);
        file.save(&state()).unwrap();
        assert_eq!(file.load().unwrap(), Some(state()));
    }

    #[test]
    fn state_of_a_newer_format_is_refused_and_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let file = StateFile::of(dir.path());
        file.save(&State {
            format: FORMAT + 1,
            ..state()
        })
        .unwrap();
        let text = file.load().unwrap_err().to_string();
        assert!(text.contains("use the version that wrote it"), "{text}");
    }
}
