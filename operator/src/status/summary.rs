//! One-line descriptions of the backup and of a standby, for `quorate up` and the kubectl plugin.

use crate::crd::{BackupStatus, KvClusterStatus, RestoreState};

impl KvClusterStatus {
    /// Describes the data of a standby, or the period to which the cluster can be restored.
    pub fn backup_summary(&self) -> Option<String> {
        self.standby_summary()
            .or_else(|| window(self.backup.as_ref()?))
    }

    /// Describes the data that a standby has, or returns `None` if this is not a standby.
    pub fn standby_summary(&self) -> Option<String> {
        let restore = self.restore.as_ref()?;
        let is_over = matches!(restore.state, RestoreState::Restored | RestoreState::Empty);
        let has_data = restore.point.revision.is_some();
        (has_data && !is_over).then(|| format!("Standby: has at least {}.", restore.point))
    }
}

fn window(backup: &BackupStatus) -> Option<String> {
    let first = backup.first_time?;
    // Say "at least", because `last_time` is refreshed once a minute, and never during hibernation.
    let last = backup.last_time.map(|time| format!(" to at least {time}"));
    let verified = backup.verification.as_ref();
    let verified = verified.and_then(|it| it.last_success_time);
    let verified = verified.map(|time| format!(", verified {time}"));
    Some(format!(
        "Backup: restorable from {first}{}{}.",
        last.unwrap_or_default(),
        verified.unwrap_or_default()
    ))
}
