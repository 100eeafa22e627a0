//! The replicated state of a live switch from etcd, and the commands that change it.
//!
//! `stages` has the record and its transitions. `docs/internals/live-switch.md` explains the
//! design.

mod stages;

pub use stages::{Plan, Stage, Step, Switch, Takeover};

use crate::auth::{AuthStatus, Permission, User};
use crate::rebuild::decode_row;
use crate::types::{KeyValue, LeaseId, Revision};
use bytes::Bytes;
use quorate_base::checksum::crc32c;
use quorate_base::codec::{DecodeError, codec, encoded};
use std::collections::BTreeMap;

/// The key of the [`Switch`] record. Followed by a number, it is the key of a staged part.
pub(crate) const SWITCH_ROW: &[u8] = b"switch";
/// The size of the largest command, whose parts every member holds in memory.
pub const COMMAND_BYTES_MAX: usize = 64 << 20;

/// A command of a switch. It needs feature level 5, at which every switch starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwitchOp {
    /// Changes the record, if `attempt` is still the current one.
    Step {
        /// The attempt that the proposer has read.
        attempt: u64,
        /// The transition.
        step: Step,
    },
    /// Adds consecutive revisions of etcd.
    Mirror {
        /// The revision that the store must have.
        after: Revision,
        /// The events of whole revisions, in order. A deletion has the version 0.
        changes: Vec<KeyValue>,
    },
    /// Adds what remains of revisions that etcd has compacted.
    Repair {
        /// The revision that the store must have.
        after: Revision,
        /// As in `Mirror`, but revisions can be missing.
        changes: Vec<KeyValue>,
        /// The revision at which the copy is complete again, and is compacted.
        end: Option<Revision>,
    },
    /// Compacts the copy.
    Compact(Revision),
    /// Replaces all users and roles.
    Access(AccessRules),
    /// Carries a part of a command that is too large for one log entry.
    Part {
        /// The position of this part. Part 0 discards the parts of any earlier command.
        index: u32,
        /// The bytes of the encoded command.
        bytes: Bytes,
        /// In the last part, the checksum of the entire command.
        checksum: Option<u32>,
    },
}

/// All users and roles of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRules {
    /// Whether auth is enabled, and its revision.
    pub status: AuthStatus,
    /// The users, by name.
    pub users: BTreeMap<String, User>,
    /// The permissions of each role.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// Why a switch rejects a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchError {
    /// The command is a client's, and this store does not serve clients now.
    #[error("etcd serves the clients of this store")]
    Closed,
    /// The record or the revision has changed since the proposer read it.
    #[error("the state of the switch has changed in the meantime")]
    Outdated,
    /// A member has not reported in this stage.
    #[error("member {0:x} has not responded. Start it with --switch-from, or stop and remove it")]
    Unreported(u64),
    /// A revision is missing, or deletes a key that the copy lacks.
    #[error("etcd's revision {0} does not fit the copy")]
    Differs(Revision),
    /// The users and roles are not the ones that etcd has now.
    #[error("etcd's users or roles have just changed. Try again")]
    AuthChanged,
    /// A key would be attached to a lease that does not exist.
    #[error(
        "keys are attached to the lease {:x}, which etcd does not have. Delete or rewrite them",
        .0.0
    )]
    MissingLease(LeaseId),
    /// etcd cannot confine the clients of keyspaces.
    #[error("this cluster has keyspaces, which etcd does not support. Remove them")]
    HasKeyspaces,
}

codec! {
    enum SwitchOp {
        0 = Step { attempt, step },
        1 = Mirror { after, changes },
        2 = Repair { after, changes, end },
        3 = Compact(revision),
        4 = Access(rules),
        5 = Part { index, bytes, checksum },
    }

    struct AccessRules { status, users, roles }
    struct KeyValue { key, create_revision, mod_revision, version, value, lease }
}

impl SwitchOp {
    /// Returns the commands to propose for this one, in order. Each has about `part_bytes` at most.
    /// Returns `None` if it exceeds [`COMMAND_BYTES_MAX`].
    pub fn split(self, part_bytes: usize) -> Option<Vec<Self>> {
        let whole = Bytes::from(encoded(&self));
        if whole.len() <= part_bytes {
            return Some(vec![self]);
        }
        let last = (whole.len() - 1) / part_bytes;
        let part = |(index, bytes): (u32, &[u8])| Self::Part {
            index,
            bytes: whole.slice_ref(bytes),
            checksum: (index as usize == last).then(|| crc32c(&whole)),
        };
        let parts = (0..).zip(whole.chunks(part_bytes)).map(part);
        (whole.len() <= COMMAND_BYTES_MAX).then(|| parts.collect())
    }
}

/// The records of a switch that were found at startup.
#[derive(Default)]
pub(crate) struct Rows {
    pub switch: Option<Switch>,
    pub parts: BTreeMap<u32, Bytes>,
}

impl Rows {
    /// Adds a record whose key starts with [`SWITCH_ROW`].
    pub fn add(&mut self, key: &[u8], bytes: &[u8]) -> Result<(), DecodeError> {
        match (&key[SWITCH_ROW.len()..], bytes) {
            ([], []) => self.switch = None,
            ([], _) => self.switch = Some(Switch::decode(bytes)?),
            (index, []) => _ = self.parts.remove(&decode_row(index)?),
            (index, _) => _ = self.parts.insert(decode_row(index)?, bytes.to_vec().into()),
        }
        Ok(())
    }
}
