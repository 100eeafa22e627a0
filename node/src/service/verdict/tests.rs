//! Tests the rules of the verdict, and the encoding of the reports.

use super::rules::{CommitWait, Contact, Seen, View, judge};
use super::types::{Backup, Fault, Health, MemberReport, Report, Resource, State};
use quorate_base::codec::encoded;
use quorate_member::Serving;

fn working() -> MemberReport {
    MemberReport {
        serving: Serving::Serving,
        has_stalled_disk: false,
        has_full_volume: false,
        is_damaged: false,
        shortage: None,
        has_backup: false,
        hears: vec![0, 1, 2, 3, 4],
    }
}

/// Returns the view of a leader with the ID 0, whose members all work.
fn view(voters: u64) -> View {
    let member = |id| Seen {
        id,
        is_voter: true,
        lacks_entries: false,
        contact: Contact::Reported(working()),
    };
    View {
        id: 0,
        has_quorum: true,
        is_commit_slow: false,
        has_corrupt_alarm: false,
        has_space_alarm: false,
        has_diverged_source: false,
        backup: Backup::Off,
        members: Vec::from_iter((0..voters).map(member)),
    }
}

fn reporting(change: impl Fn(&mut MemberReport)) -> Contact {
    let mut report = working();
    change(&mut report);
    Contact::Reported(report)
}

fn in_state(serving: Serving) -> Contact {
    reporting(|report| report.serving = serving)
}

#[test]
fn healthy_cluster_tolerates_the_failure_of_a_minority() {
    for (voters, failures) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2)] {
        let verdict = judge(&view(voters));
        assert_eq!(verdict.health(), Health::Healthy);
        assert_eq!(verdict.failures_tolerated, Some(failures));
    }
}

#[test]
fn diverged_source_of_a_switch_degrades_a_cluster_that_serves() {
    let verdict = judge(&View {
        has_diverged_source: true,
        ..view(3)
    });
    assert_eq!(verdict.state, State::SourceDiverged);
    assert_eq!(verdict.health(), Health::Degraded);
    assert_eq!(verdict.failures_tolerated, Some(1));
}

#[test]
fn voter_that_does_not_serve_is_named_and_does_not_count() {
    let full = reporting(|report| {
        report.serving = Serving::Out;
        report.has_full_volume = true;
        report.shortage = Some(Resource::Volume);
    });
    for (contact, fault) in [
        (Contact::Lost, Fault::Unreachable),
        (in_state(Serving::CutOff), Fault::CutOff),
        (in_state(Serving::NoQuorum), Fault::CutOff),
        (in_state(Serving::Behind), Fault::Behind),
        (in_state(Serving::Starting), Fault::Starting),
        (in_state(Serving::Leaving), Fault::Leaving),
        (in_state(Serving::Out), Fault::Out),
        (in_state(Serving::DiskStalled), Fault::DiskStalled),
        (full, Fault::VolumeFull),
    ] {
        let mut view = view(5);
        view.members[3].contact = contact;

        let verdict = judge(&view);
        assert_eq!(verdict.health(), Health::Degraded);
        assert_eq!(verdict.failures_tolerated, Some(1));
        assert_eq!(verdict.faults, [(3, fault)]);
    }
}

#[test]
fn follower_without_a_link_to_another_does_not_count() {
    for (voters, hears, failures) in [(3, vec![0], 0), (5, vec![0], 1), (5, vec![0, 3, 4], 1)] {
        let mut view = view(voters);
        view.members[2].contact = reporting(|report| report.hears.clone_from(&hears));

        let verdict = judge(&view);
        assert_eq!(verdict.faults, [(2, Fault::Partitioned)]);
        assert_eq!(verdict.failures_tolerated, Some(failures));
    }
}

#[test]
fn lost_learner_and_damaged_value_degrade_the_cluster_but_not_its_quorum() {
    let mut view = view(4);
    view.members[2].contact = reporting(|report| report.is_damaged = true);
    view.members[3].is_voter = false;
    view.members[3].contact = Contact::Lost;

    let verdict = judge(&view);
    assert_eq!(verdict.health(), Health::Degraded);
    assert_eq!(verdict.failures_tolerated, Some(1));
    assert_eq!(
        verdict.faults,
        [(2, Fault::Damaged), (3, Fault::Unreachable)]
    );
}

#[test]
fn cluster_serves_while_a_lagging_member_completes_the_quorum() {
    let mut view = view(3);
    view.members[1].contact = Contact::Lost;
    view.members[2].contact = in_state(Serving::Behind);

    let verdict = judge(&view);
    assert_eq!(verdict.health(), Health::Degraded);
    assert_eq!(verdict.failures_tolerated, Some(0));
}

#[test]
fn each_outage_has_its_cause_and_tolerates_nothing() {
    let outage = |change: fn(&mut View)| {
        let mut view = view(3);
        change(&mut view);

        let verdict = judge(&view);
        assert_eq!(verdict.health(), Health::Unavailable);
        assert_eq!(verdict.failures_tolerated, None);
        verdict.state
    };

    assert_eq!(outage(|it| it.has_quorum = false), State::NoQuorum);
    assert_eq!(outage(|it| it.has_corrupt_alarm = true), State::Corrupt);
    assert_eq!(outage(|it| it.is_commit_slow = true), State::Stalled);
    let both_lost =
        |view: &mut View| (1..3).for_each(|at| view.members[at].contact = Contact::Lost);
    assert_eq!(outage(both_lost), State::NoQuorum);
    let quarantined = |view: &mut View| {
        for member in &mut view.members {
            member.contact = in_state(Serving::Starting);
        }
    };
    assert_eq!(outage(quarantined), State::NobodyServes);
}

#[test]
fn followers_that_delay_every_commit_are_behind() {
    let mut view = view(3);
    view.members[1].lacks_entries = true;
    view.members[2].lacks_entries = true;
    assert_eq!(judge(&view).faults, []);

    view.is_commit_slow = true;
    assert_eq!(
        judge(&view).faults,
        [(1, Fault::Behind), (2, Fault::Behind)]
    );
}

#[test]
fn shortage_of_any_serving_voter_or_the_alarm_means_no_space() {
    let mut view = view(3);
    view.members[2].contact = reporting(|report| report.shortage = Some(Resource::Quota));
    assert_eq!(judge(&view).state, State::NoSpace(Resource::Quota));

    view.has_space_alarm = true;
    let verdict = judge(&view);
    assert_eq!(verdict.state, State::NoSpace(Resource::Alarm));
    assert_eq!(verdict.failures_tolerated, Some(1));
}

#[test]
fn member_that_sends_no_report_is_not_taken_for_healthy() {
    let mut view = view(3);
    view.members[1].contact = Contact::Unreported;

    let verdict = judge(&view);
    assert_eq!(verdict.health(), Health::Unknown);
    assert_eq!((verdict.failures_tolerated, verdict.faults), (None, vec![]));
}

#[test]
fn backup_fails_if_the_leader_lacks_the_settings_of_its_followers() {
    let mut view = view(3);
    view.members[1].contact = reporting(|report| report.has_backup = true);

    let verdict = judge(&view);
    assert_eq!(verdict.backup.as_str(), "failing");
    assert_eq!(verdict.health(), Health::Degraded);
}

#[test]
fn commit_wait_grows_while_commits_trickle_and_ends_with_the_backlog() {
    let mut wait = CommitWait::default();
    // In each second, 100 entries are appended and 10 are committed.
    for second in 1..=30 {
        wait.observe(10 * second, 100 * second, 1000 * second);
        let is_slow = wait.recent_ms(1000 * second) >= 3000;
        assert_eq!(is_slow, second >= 4, "{second}");
    }

    wait.observe(3000, 3000, 31_000);
    assert_eq!(wait.recent_ms(99_000), 0);
}

#[test]
fn commit_wait_stays_short_under_a_load_that_the_cluster_sustains() {
    let mut wait = CommitWait::default();
    for step in 100..200 {
        wait.observe(100 * step - 5, 100 * step, 500 * step);
        assert!(wait.recent_ms(500 * step) <= 500);
    }
}

#[test]
fn encoding_of_a_report_does_not_change() {
    let mut view = view(3);
    view.has_space_alarm = true;
    view.members[2].contact = Contact::Lost;
    let report = Report {
        valid_ms: 100,
        member: working(),
        verdict: Some(judge(&view)),
    };

    assert_eq!(
        encoded(&report),
        [
            100, 1, 0, 0, 0, 0, 0, 5, 0, 1, 2, 3, 4, 1, 3, 4, 1, 0, 1, 2, 1, 1
        ]
    );
}
