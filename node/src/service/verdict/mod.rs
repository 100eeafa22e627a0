//! The one verdict on the cluster's health, which the status, the metrics and the console show.
//!
//! Every member reports its own state to its peers with each ping. The leader judges these reports,
//! and adds its verdict to its own. A follower repeats that verdict while it is current.

mod rules;
mod summary;
#[cfg(test)]
mod tests;
mod types;

pub(crate) use summary::name_of;
pub(super) use types::Resource;
pub use types::{Health, Verdict};

use super::call::Service;
use quorate_backup::upload::Health as BackupHealth;
use quorate_base::codec::{Reader, encoded};
use quorate_kv::AlarmKind;
use quorate_member::{Member, MemberStatus, PeerView, Role, Serving};
use rules::{CommitWait, Contact, Seen, View, judge};
use std::sync::Arc;
use std::time::Duration;
use types::{Backup, MemberReport, Report};

/// A report is current for this many election timeouts, in which four are sent.
const REPORT_ELECTIONS: u64 = 2;
/// A commit is too slow after this many election timeouts, as for [`Serving::Stalled`].
const COMMIT_ELECTIONS: u64 = 3;
/// The most members that the lists of a report may name.
const ITEMS_MAX: usize = 1024;

/// What this member has measured with its pings.
#[derive(Clone, Copy, Default)]
pub(super) struct Pings {
    last_ms: u64,
    commit_wait: CommitWait,
}

impl Service {
    /// Returns the verdict on the cluster's health, without contacting any peer.
    pub fn verdict(&self, status: &MemberStatus) -> Verdict {
        // The status of a member whose event loop hangs still says that it leads.
        let age_ms = self.now_ms().saturating_sub(self.pings.lock().last_ms);
        if age_ms > self.report_age_ms_max() {
            return Verdict::UNKNOWN;
        }

        let leader_verdict = self
            .report_of(status.leader)
            .and_then(|report| report.verdict);
        match leader_verdict {
            Some(verdict) => verdict,
            // The leader judges for itself. Any other member can tell only that there is no quorum.
            None if status.role == Role::Leader || status.serving == Serving::NoQuorum => {
                judge(&self.view(status))
            }
            None => Verdict::UNKNOWN,
        }
    }

    /// Makes the member send this service's report with each ping.
    pub(super) fn register_health_report(self: &Arc<Self>) {
        let service = Arc::downgrade(self);
        let reporter = move || Some(encoded(&service.upgrade()?.report_for_peers()).into());
        self.handle.set_health_reporter(Arc::new(reporter));
    }

    /// Builds the report for a ping. It also records the ping's time, and samples the commit wait.
    fn report_for_peers(&self) -> Report {
        let status = self.member();
        let leads = status.role == Role::Leader;
        let now_ms = self.now_ms();

        let mut pings = self.pings.lock();
        pings.last_ms = now_ms;
        match leads {
            true => pings
                .commit_wait
                .observe(status.commit, status.last, now_ms),
            false => pings.commit_wait = CommitWait::default(),
        }
        drop(pings);

        Report {
            valid_ms: self.report_age_ms_max(),
            member: self.own_report(&status),
            verdict: leads.then(|| judge(&self.view(&status))),
        }
    }

    fn own_report(&self, status: &MemberStatus) -> MemberReport {
        let is_held_back = status.serving == Serving::Serving && self.lacks_switcher();
        let members = status.members.iter().map(|member| member.id);

        MemberReport {
            serving: if is_held_back {
                Serving::Out
            } else {
                status.serving
            },
            has_stalled_disk: status.resources.stalled.contains(&status.member_id),
            has_full_volume: status.resources.is_full,
            is_damaged: self.handle.damage().is_some(),
            shortage: self.full_resource(),
            has_backup: self.config.backups.archiver.is_some(),
            hears: Vec::from_iter(members.filter(|id| self.report_of(*id).is_some())),
        }
    }

    fn report_of(&self, id: u64) -> Option<Report> {
        let (age_ms, bytes) = self.handle.last_health_report(id)?;
        // Ignore trailing bytes, because a later version may append fields to the report.
        let report: Report = Reader::new(&bytes, ITEMS_MAX).read().ok()?;
        (age_ms <= report.valid_ms).then_some(report)
    }

    const fn report_age_ms_max(&self) -> u64 {
        REPORT_ELECTIONS * self.config.election_ms
    }

    /// Collects the facts from which [`judge`] decides.
    fn view(&self, status: &MemberStatus) -> View {
        let alarms = self.alarms();
        let has_alarm = |kind| alarms.iter().any(|alarm| alarm.kind == kind);
        let commit_wait = self.pings.lock().commit_wait;
        let is_confirmed = !matches!(status.serving, Serving::NoQuorum | Serving::CutOff);

        View {
            id: status.member_id,
            has_quorum: status.role == Role::Leader && is_confirmed,
            is_commit_slow: status.serving == Serving::Stalled
                || commit_wait.recent_ms(self.now_ms())
                    >= COMMIT_ELECTIONS * self.config.election_ms,
            has_corrupt_alarm: has_alarm(AlarmKind::Corrupt),
            has_space_alarm: has_alarm(AlarmKind::NoSpace),
            has_diverged_source: self.has_diverged_source(),
            backup: self.backup(),
            members: Vec::from_iter(
                status
                    .members
                    .iter()
                    .map(|member| self.seen(status, member)),
            ),
        }
    }

    fn seen(&self, status: &MemberStatus, member: &Member) -> Seen {
        let is_own = member.id == status.member_id;
        let peer = status.peers.iter().find(|peer| peer.id == member.id);
        let matched = peer.and_then(|peer| peer.matched);

        Seen {
            id: member.id,
            is_voter: !member.learner,
            lacks_entries: !is_own && matched.is_some_and(|index| index < status.last),
            contact: match peer {
                _ if is_own => Contact::Reported(self.own_report(status)),
                Some(peer) if peer.connected => self.contact(peer),
                Some(_) | None => Contact::Lost,
            },
        }
    }

    fn contact(&self, peer: &PeerView) -> Contact {
        let timeout = Duration::from_millis(self.config.election_ms);
        let responds = peer.last_contact.is_some_and(|age| age < timeout);

        match self.report_of(peer.id) {
            Some(report) => Contact::Reported(report.member),
            None if responds => Contact::Unreported,
            None => Contact::Lost,
        }
    }

    fn backup(&self) -> Backup {
        let archiver = self.config.backups.archiver.as_ref();
        match archiver.map(|archiver| archiver.report().health) {
            None => Backup::Off,
            Some(BackupHealth::Ok) => Backup::Ok,
            Some(BackupHealth::Unknown) => Backup::Unknown,
            Some(_) => Backup::Failing,
        }
    }
}
