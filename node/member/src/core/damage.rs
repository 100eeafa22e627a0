//! Describes this member's damage: what is missing, what each peer has answered, and the remedy.
//!
//! Any client can read the report, so it names revisions. Only the member's log names keys.

use crate::core::{Core, RepairProgress};
use crate::types::Damage;
use quorate_raft::MemberId;
use std::collections::BTreeSet;

impl Core {
    /// Returns the report, given the damage that the scrubber has found in the WAL.
    pub fn damage(&self, in_wal: Option<String>) -> Option<Damage> {
        let in_history = self
            .healing
            .as_ref()
            .map(|healing| self.describe_history(&healing.damage, &healing.progress));
        let in_wal = in_wal.map(|damage| format!("{damage}. The member is replacing that file"));
        let parts = [
            self.describe_dispute(),
            self.describe_repair(),
            in_history,
            in_wal,
        ];
        let report = Vec::from_iter(parts.into_iter().flatten()).join(". Also, ");

        let is_out = self.is_repairing() || self.is_disputed();
        (!report.is_empty()).then(|| Damage {
            report,
            // Sending clients away is useless if every other voter is damaged too.
            fails_probes: is_out || self.is_healing() && !self.are_all_damaged(),
            is_diverged: self.is_disputed(),
        })
    }

    /// Describes what a member under repair lacks, and the remedy if that needs a leader and there
    /// is none.
    fn describe_repair(&self) -> Option<String> {
        self.repair.as_ref()?;
        let what = if self.raft.lacks_state() {
            "the revision log is unusable, so this member needs a snapshot from a leader".to_owned()
        } else if !self.raft.knows_log_end() {
            "the end of the write-ahead log is lost, so this member cannot vote until a leader has \
             repaired it"
                .to_owned()
        } else if let Some(missing) = self.raft.missing_entry()
            && self.raft.leader().is_none()
        {
            format!(
                "entry {} of term {} is damaged in the write-ahead log ({})",
                missing.entry.index,
                missing.entry.term,
                self.describe_responses(|id| missing.lacking.contains(&id))
            )
        } else {
            return Some("the write-ahead log is damaged, and is being repaired".to_owned());
        };

        Some(match self.raft.leader() {
            Some(_) => what,
            None if self.raft.lacks_state() => {
                format!(
                    "{what}. Start all members. If no leader is elected then, recover the cluster \
                     from an intact member, or restore a backup"
                )
            }
            None => format!(
                "{what}. Start all members. If no leader is elected then, recover the cluster from \
                 an intact member, or restore a backup or a member's data directory with `quorate \
                 snapshot restore`"
            ),
        })
    }

    /// Describes the damage to the revision log. If a snapshot is needed, it adds the remedy.
    fn describe_history(&self, damage: &str, progress: &RepairProgress) -> String {
        if !progress.needs_snapshot {
            return format!("{damage}. The member is repairing it");
        }
        if progress.values == 0 {
            return format!(
                "{damage}. The repair needs a snapshot from an intact member. If there is none, \
                 restore a backup. Without one, keep this member running: overwrite the keys that \
                 cannot be read, compact, and run `quorate snapshot export --format etcd`"
            );
        }

        let revisions = Vec::from_iter(progress.revisions.iter().map(u64::to_string)).join(", ");
        let what = match progress.values {
            1 => format!("The value of revision {revisions} is missing"),
            count => {
                format!("{count} values are missing, among them those of revisions {revisions}")
            }
        };
        let remedy = match self.waits_for_value() {
            true => "because a write needs such a value, and blocks all later ones",
            false => {
                "or accept the loss: this member's log names the keys. Overwrite or delete those \
                 that cannot be read, and then compact"
            }
        };
        format!(
            "{damage}. {what} ({}). Start all members. If none has a copy, restore a backup, \
             {remedy}",
            self.describe_responses(|id| progress.lacking.contains(&id))
        )
    }

    /// Lists the peers, each of which either `lacks` an intact copy or has not responded.
    fn describe_responses(&self, lacks: impl Fn(MemberId) -> bool) -> String {
        // The damage may hide the entries that added the connected peers.
        let mut peers = BTreeSet::from_iter(self.connected.keys().copied());
        peers.extend(self.raft.membership().members());
        peers.remove(&self.raft.id());

        let answers = Vec::from_iter(peers.into_iter().map(|id| match lacks(id) {
            true => format!("member {id} has no intact copy"),
            false => format!("member {id} has not responded"),
        }));
        match answers.is_empty() {
            true => "no other member is known".to_owned(),
            false => answers.join(", "),
        }
    }
}
