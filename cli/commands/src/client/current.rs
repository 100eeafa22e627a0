//! Checks that a running store is current, for every command that copies one.
//!
//! A linearizable read proves only that the store has its own writes. After a live switch, the old
//! etcd still serves such reads, and only its `CORRUPT` alarm shows that the clients have left it.

use quorate_api::etcdserverpb::{AlarmRequest, AlarmType};
use tonic::Code;

use super::{Client, boxed, rpc};
use crate::failure::Failure;

/// The reason why a store with the alarm is not current.
pub const FENCED: &str = "has a CORRUPT alarm. Its data is damaged, or a live switch has moved its \
                          clients to Quorate, and it lacks their later writes";
pub const USE_SUCCESSOR: &str = "After a switch, use Quorate's endpoints";

impl Client {
    /// Returns whether the store has a `CORRUPT` alarm.
    pub async fn is_fenced(&self, what: &str) -> Result<bool, Failure> {
        let list = rpc!(maintenance.alarm(AlarmRequest::default()));
        let error = match boxed::query(&self.api, list).await {
            Ok(listed) => {
                let mut kinds = listed.alarms.iter().map(|alarm| alarm.alarm());
                return Ok(kinds.any(|kind| kind == AlarmType::Corrupt));
            }
            Err(error) => error,
        };

        // etcd shows its alarms to every user, so a store that does not is of another kind.
        match error.status().map(tonic::Status::code) {
            Some(Code::Unimplemented | Code::PermissionDenied) => Ok(false),
            _ => Err(self.explain(what)(error)),
        }
    }

    /// Fails if the store has a `CORRUPT` alarm.
    pub async fn require_current(&self, what: &str) -> Result<(), Failure> {
        if !self.is_fenced(what).await? {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "{what}: {} {FENCED}.\n{USE_SUCCESSOR}. To copy this data anyway, run `quorate \
             snapshot save --allow-stale`.",
            self.endpoints()
        )))
    }
}
