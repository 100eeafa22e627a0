//! Keeps a migration from filling its target with the history of the source's changes.
//!
//! No client reads that history, and `--finish` discards it anyway.

use quorate_api::client as api;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use tonic::{Code, Response};

use super::store::Store;
use crate::client::rpc;
use crate::failure::Failure;
use crate::output::size;

/// The target is compacted after this much was written, or after a part of a small quota.
const HISTORY_BYTES_MAX: i64 = 64 << 20;
const QUOTA_PARTS: i64 = 8;

/// Returns the bytes to write between two compactions. Warns if the source may not fit.
pub async fn history_bytes_max(source: &Store, target: &Store) -> usize {
    // A user without the root role may be denied the status.
    let status = async |store: &Store| {
        let status = store
            .call(rpc!(maintenance.status(pb::StatusRequest {})))
            .await;
        status.unwrap_or_default()
    };
    let used_bytes = status(source).await.db_size_in_use;
    let quota_bytes = Some(status(target).await.db_size_quota).filter(|quota| *quota > 0);
    let quota_bytes = quota_bytes.unwrap_or(i64::MAX);
    if used_bytes > quota_bytes - quota_bytes / QUOTA_PARTS {
        eprintln!(
            "Warning: the source uses {} with its history, and the target's quota is {}. Raise that \
             quota if the current keys take nearly as much.",
            size(used_bytes),
            size(quota_bytes)
        );
    }
    HISTORY_BYTES_MAX.min(quota_bytes / QUOTA_PARTS) as usize
}

/// Compacts the target, and waits until the space is free. Returns false if that is not permitted.
pub async fn compact(target: &Store, revision: i64) -> Result<bool, Failure> {
    let compact = async |channel| {
        let request = pb::CompactionRequest {
            revision,
            physical: true,
        };
        match api::kv(channel).compact(request).await {
            Err(status) if status.code() == Code::PermissionDenied => Ok(Response::new(false)),
            // An earlier attempt has already compacted this revision.
            Err(status) if status.code() == Code::OutOfRange => Ok(Response::new(true)),
            compacted => compacted.map(|_| Response::new(true)),
        }
    };
    target.call(compact).await
}

/// Makes an unfinished copy writable again if it has raised the `NOSPACE` alarm.
pub async fn recover(target: &Store, revision: i64) -> Result<(), Failure> {
    let list = rpc!(maintenance.alarm(pb::AlarmRequest::default()));
    // If the alarms cannot be read, the next write reports the one that matters.
    let mut alarms = target.call(list).await.unwrap_or_default().alarms;
    alarms.retain(|alarm| alarm.alarm() == pb::AlarmType::Nospace);
    if alarms.is_empty() || !compact(target, revision).await? {
        return Ok(());
    }
    eprintln!("quorate migrate: the target was full. Compacted it, and clearing its alarm.");
    for alarm in alarms {
        let request = pb::AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        target.call(rpc!(maintenance.alarm(request))).await?;
    }
    Ok(())
}
