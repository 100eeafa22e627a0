//! Decides the cluster's health from one member's view of it, in one pure function.

use super::types::{Backup, Fault, MemberReport, Resource, State, Verdict};
use quorate_member::Serving;
use std::collections::BTreeMap;

/// What a member knows about its cluster. Only the leader's view can show that it serves.
#[derive(Clone, Debug)]
pub struct View {
    /// The member that has this view.
    pub id: u64,
    /// Whether the member leads, and a quorum confirms that.
    pub has_quorum: bool,
    /// Whether entries wait so long for their commit that clients give up.
    pub is_commit_slow: bool,
    pub has_corrupt_alarm: bool,
    pub has_space_alarm: bool,
    pub has_diverged_source: bool,
    pub backup: Backup,
    pub members: Vec<Seen>,
}

/// One member in a [`View`].
#[derive(Clone, Debug)]
pub struct Seen {
    pub id: u64,
    pub is_voter: bool,
    /// Whether it lacks some of the leader's entries.
    pub lacks_entries: bool,
    pub contact: Contact,
}

#[derive(Clone, Debug)]
pub enum Contact {
    Lost,
    /// It responds, but has sent no report. Versions before 0.4.0 send none.
    Unreported,
    Reported(MemberReport),
}

impl Seen {
    const fn report(&self) -> Option<&MemberReport> {
        match &self.contact {
            Contact::Reported(report) => Some(report),
            Contact::Lost | Contact::Unreported => None,
        }
    }
}

/// Returns the verdict for a view.
pub fn judge(view: &View) -> Verdict {
    let fault_of = |member: &Seen| Some((member.id, fault(view, member)?));
    let mut faults = BTreeMap::from_iter(view.members.iter().filter_map(fault_of));
    faults.extend(
        partitioned(view)
            .into_iter()
            .map(|id| (id, Fault::Partitioned)),
    );
    let backup = backup(view);

    let is_at_risk = !faults.is_empty() || matches!(backup, Backup::Failing | Backup::OffOnLeader);
    let state = state(view, is_at_risk);

    // A voter with a fault counts as already failed, unless only its data is damaged.
    let counts_for_quorum = |member: &&Seen| {
        faults
            .get(&member.id)
            .is_none_or(|fault| fault.counts_for_quorum())
    };
    let spare_voters = voters(view)
        .filter(counts_for_quorum)
        .count()
        .saturating_sub(quorum(view));
    let has_quorum = matches!(
        state,
        State::Healthy | State::Degraded | State::SourceDiverged | State::NoSpace(_)
    );

    Verdict {
        state,
        failures_tolerated: has_quorum.then_some(spare_voters as u64),
        faults: Vec::from_iter(faults),
        backup,
    }
}

/// The first matching rule wins.
fn state(view: &View, is_at_risk: bool) -> State {
    let responds = |member: &&Seen| !matches!(member.contact, Contact::Lost);
    let is_unreported = |member: &Seen| matches!(member.contact, Contact::Unreported);

    let reports = view
        .members
        .iter()
        .filter(|member| member.is_voter)
        .filter_map(Seen::report);
    let serving = Vec::from_iter(reports.filter(|report| report.serves()));
    let shortage = serving.iter().find_map(|report| report.shortage);
    let alarm = view.has_space_alarm.then_some(Resource::Alarm);

    if !view.has_quorum || voters(view).filter(responds).count() < quorum(view) {
        State::NoQuorum
    } else if view.has_corrupt_alarm {
        State::Corrupt
    } else if view.is_commit_slow {
        State::Stalled
    } else if let Some(resource) = alarm.or(shortage) {
        State::NoSpace(resource)
    } else if view.members.iter().any(is_unreported) {
        State::Unreported
    } else if serving.is_empty() {
        State::NobodyServes
    } else if view.has_diverged_source {
        State::SourceDiverged
    } else if is_at_risk {
        State::Degraded
    } else {
        State::Healthy
    }
}

/// Returns a member's fault, apart from [`Fault::Partitioned`]. The first matching rule wins.
fn fault(view: &View, member: &Seen) -> Option<Fault> {
    let report = match &member.contact {
        Contact::Lost => return Some(Fault::Unreachable),
        Contact::Unreported => return None,
        Contact::Reported(report) => report,
    };

    match report.serving {
        _ if report.has_stalled_disk => Some(Fault::DiskStalled),
        Serving::DiskStalled => Some(Fault::DiskStalled),
        Serving::Out if report.has_full_volume => Some(Fault::VolumeFull),
        Serving::Out => Some(Fault::Out),
        Serving::Starting => Some(Fault::Starting),
        Serving::Leaving => Some(Fault::Leaving),
        Serving::Behind => Some(Fault::Behind),
        Serving::CutOff => Some(Fault::CutOff),
        Serving::NoQuorum if view.has_quorum => Some(Fault::CutOff),
        // A follower that delays every commit has all committed entries, so it sees no lag.
        _ if view.is_commit_slow && member.lacks_entries => Some(Fault::Behind),
        Serving::Serving | Serving::NoQuorum | Serving::Stalled => {
            report.is_damaged.then_some(Fault::Damaged)
        }
    }
}

/// Returns followers without which all the others hear each other, the worst connected first. The
/// cluster needs the links between its followers only once it has lost its leader.
fn partitioned(view: &View) -> Vec<u64> {
    let is_working_follower = |member: &&Seen| {
        member.id != view.id && fault(view, member).is_none_or(Fault::counts_for_quorum)
    };
    let followers = voters(view).filter(is_working_follower);
    let mut hears = BTreeMap::from_iter(
        followers.filter_map(|member| Some((member.id, &member.report()?.hears))),
    );

    // Remove the follower with the most broken links, until no link is broken.
    let mut partitioned = Vec::new();
    loop {
        let broken_links = |id: &u64| {
            let is_linked = |other: &u64| hears[id].contains(other) && hears[other].contains(id);
            hears
                .keys()
                .filter(|other| *other != id && !is_linked(other))
                .count()
        };
        let Some((1.., worst)) = hears.keys().map(|id| (broken_links(id), *id)).max() else {
            return partitioned;
        };

        hears.remove(&worst);
        partitioned.push(worst);
    }
}

/// Only the leader uploads, so the backup fails if only other members have its settings.
fn backup(view: &View) -> Backup {
    let mut reports = view.members.iter().filter_map(Seen::report);
    match view.backup {
        Backup::Off if reports.any(|report| report.has_backup) => Backup::OffOnLeader,
        own => own,
    }
}

fn voters(view: &View) -> impl Iterator<Item = &Seen> {
    view.members.iter().filter(|member| member.is_voter)
}

fn quorum(view: &View) -> usize {
    voters(view).count() / 2 + 1
}

/// Measures how long the leader's entries wait for their commit, one entry at a time.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitWait {
    /// The entry that is being measured, and when it was first seen.
    entry: (u64, u64),
    /// How long the entry before it has waited.
    previous_ms: u64,
}

impl CommitWait {
    /// Takes the commit index and the last index at `now_ms`.
    pub const fn observe(&mut self, commit: u64, last: u64, now_ms: u64) {
        let (index, since_ms) = self.entry;
        if commit >= last {
            self.previous_ms = 0;
            self.entry = (0, now_ms);
        } else if commit >= index {
            self.previous_ms = if index == 0 { 0 } else { now_ms - since_ms };
            self.entry = (last, now_ms);
        }
    }

    /// Returns the longer of the two waits, so that it does not drop with each commit.
    pub fn recent_ms(self, now_ms: u64) -> u64 {
        let (index, since_ms) = self.entry;
        let current_ms = if index == 0 {
            0
        } else {
            now_ms.saturating_sub(since_ms)
        };
        self.previous_ms.max(current_ms)
    }
}
