//! The rows of the fault matrix: hazard, fault, guard, test and planted bug. Values only.
//!
//! Compiled twice: into the tests, and into the example that prints the document.

/// Hazards of the catalogue.
pub const HAZARDS: u8 = 76;

/// One hazard.
pub struct Row {
    pub hazard: u8,
    /// What could happen.
    pub what: &'static str,
    /// What keeps it from happening.
    pub guard: &'static str,
    /// What is done to provoke it.
    pub faults: &'static [Fault],
    pub proofs: &'static [Proof],
}

/// A test, and the guard without which it fails.
pub struct Proof {
    pub test: Test,
    /// `None`: the guard is in another crate, or in the shape of the code.
    pub bug: Option<&'static str>,
}

/// Where a test is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Test {
    /// A script under `operator/tests/scripts`.
    Script(&'static str),
    /// A file from the root of the repository, and a function in it (or a script).
    In(&'static str, &'static str),
}

/// A seed of one of the two random tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seed {
    /// Of the planner's histories (`QUORATE_PLAN_SEED`).
    Plan(u64),
    /// Of the histories on Kubernetes (`QUORATE_PASS_SEED`).
    Pass(u64),
}

/// Kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    CrashAtEffect,
    ReplyLost,
    StaleRead,
    ReadFails,
    Conflict,
    TooMany,
    DoneAnd503,
    MemberUnreachable,
    MemberSlow,
    TwoOperators,
    SpecFlip,
    StatusLost,
    Wipe,
    ClaimLost,
    Kill,
    Evict,
    Partition,
    Unschedulable,
    NodeGone,
    SlowStop,
    LaggingLearner,
    Stranger,
    ForeignEdit,
    Recreated,
    LeaderMoves,
    BadTemplate,
    Rest,
    Rendered,
    StaleFiles,
    LocalDisk,
    SpecRefused,
    TransferRefused,
    Removed,
    Shuffled,
    BadSecret,
    Refused,
    ClocksDiffer,
}

impl Fault {
    /// In words.
    pub fn words(self) -> &'static str {
        match self {
            Fault::CrashAtEffect => "crash before or after an effect",
            Fault::ReplyLost => "reply lost",
            Fault::StaleRead => "stale reads",
            Fault::ReadFails => "a read fails",
            Fault::Conflict => "409",
            Fault::TooMany => "429",
            Fault::DoneAnd503 => "503 after it was done",
            Fault::MemberUnreachable => "member unreachable",
            Fault::MemberSlow => "member slow",
            Fault::TwoOperators => "two operators",
            Fault::SpecFlip => "spec edited",
            Fault::StatusLost => "status lost",
            Fault::Wipe => "data wiped",
            Fault::ClaimLost => "claim lost",
            Fault::Kill => "member killed",
            Fault::Evict => "pod deleted",
            Fault::Partition => "partition",
            Fault::Unschedulable => "no place for a pod",
            Fault::NodeGone => "machine gone",
            Fault::SlowStop => "a pod stops slowly",
            Fault::LaggingLearner => "learner lags",
            Fault::Stranger => "somebody else adds a member",
            Fault::ForeignEdit => "somebody else edits",
            Fault::Recreated => "deleted and made again",
            Fault::LeaderMoves => "leadership moves",
            Fault::BadTemplate => "bad template",
            Fault::Rest => "nothing happens",
            Fault::Rendered => "(as rendered)",
            Fault::StaleFiles => "a pod keeps old files",
            Fault::LocalDisk => "disk of a node",
            Fault::SpecRefused => "a spec that is refused",
            Fault::TransferRefused => "the leader cannot hand over",
            Fault::Removed => "somebody else removes a member",
            Fault::Shuffled => "answers in another order",
            Fault::BadSecret => "a Secret that is missing or wrong",
            Fault::Refused => "Kubernetes refuses an object",
            Fault::ClocksDiffer => "clocks differ",
        }
    }
}

const fn row(
    hazard: u8,
    what: &'static str,
    guard: &'static str,
    faults: &'static [Fault],
    proofs: &'static [Proof],
) -> Row {
    Row {
        hazard,
        what,
        guard,
        faults,
        proofs,
    }
}

const fn script(name: &'static str, bug: &'static str) -> Proof {
    Proof {
        test: Test::Script(name),
        bug: Some(bug),
    }
}

const fn test(file: &'static str, name: &'static str, bug: &'static str) -> Proof {
    Proof {
        test: Test::In(file, name),
        bug: Some(bug),
    }
}

const fn elsewhere(file: &'static str, name: &'static str) -> Proof {
    Proof {
        test: Test::In(file, name),
        bug: None,
    }
}

const PASSES: &str = "operator/src/tests/kubernetes/passes.rs";
const REQUESTS: &str = "operator/src/tests/kubernetes/requests.rs";
const REFUSED: &str = "operator/src/tests/kubernetes/refused.rs";
const SETTINGS: &str = "operator/src/tests/kubernetes/settings.rs";
const HAZARD: &str = "operator/src/tests/kubernetes/hazards.rs";
const CERTIFICATES: &str = "operator/src/tests/kubernetes/certificates.rs";
const MARKS: &str = "operator/src/tests/kubernetes/marks.rs";
const OBJECTS: &str = "operator/src/tests/kubernetes/objects.rs";
const CONVERGENCE: &str = "operator/src/tests/convergence.rs";
const ACCESS: &str = "operator/src/platform/kubernetes/access.rs";
const WATCH: &str = "operator/src/process/watch.rs";
const QUEUE: &str = "operator/src/process/queue.rs";
const REPLICA: &str = "node/member/src/tests/mod.rs";

const TWO_OPERATORS: &str = "two_concurrent_operators_create_one_cluster";
const LATE: &str = "outdated_decision_of_another_operator_is_refused";
const ANY_WRITE: &str = "cluster_survives_a_fault_at_any_write";
const ANY_CALL: &str = "cluster_survives_a_fault_at_any_call_to_a_member";
const MARKS_COME_BACK: &str = "h61_removed_labels_and_stamps_are_restored";
const READ_FAILS: &str = "failed_read_is_neither_an_absence_nor_a_success";

/// The first seed of the random tests that finds a planted bug. Whoever changes how a seed is drawn
/// makes these numbers mean other histories: `cargo xtask faults --seeds` finds them anew.
pub const SEEDS: &[(&str, Seed)] = &[
    ("SameIdOnNewDisk", Seed::Plan(1)),
    ("SlotsBeforeMembership", Seed::Plan(0)),
    ("EverybodyMustBeWell", Seed::Plan(1)),
];

/// The matrix.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row(1, "Pods that start together found several clusters behind one Service",
        "one instruction to one slot, latched with the resourceVersion of the read; nodes wait for it",
        &[Fault::TwoOperators, Fault::CrashAtEffect, Fault::ReplyLost, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503], &[
        test(HAZARD, LATE, "RecordWithoutVersion"),
        elsewhere(PASSES, ANY_WRITE),
        elsewhere(REPLICA, "an_unjoined_node_serves_nothing_and_bootstraps_once"),
    ]),
    row(2, "A member that lost its disk founds a cluster of its own and takes writes",
        "the instruction names a volume and a directory; another one stops the plan for a human",
        &[Fault::Wipe, Fault::ClaimLost], &[
        script("bootstrap_h02_wiped_after_issued", "BootstrapAgain"),
        elsewhere("operator/tests/scripts/bootstrap_h03_volume_gone_after_issued.txt", ""),
        elsewhere("node/src/server/tests/http.rs", "an_unjoined_node_is_alive_not_ready_and_says_why_it_serves_nothing"),
    ]),
    row(3, "Two members without data outvote the third and replace the one good log",
        "nothing is changed without a quorum of members that have their data; peers compare identities",
        &[Fault::Wipe, Fault::MemberUnreachable], &[
        script("replace_no_quorum", "RemoveWithoutQuorum"),
        elsewhere(REPLICA, "c12_a_wiped_directory_under_an_old_identity_never_takes_part_again"),
    ]),
    row(4, "A voter that forgot its vote and its log answers again under its old ID",
        "a new disk is a new member ID; a directory that is an older copy of itself is refused",
        &[Fault::ClaimLost, Fault::LocalDisk], &[
        test(PASSES, "member_with_a_deleted_claim_is_replaced", "SameIdOnNewDisk"),
        elsewhere(REPLICA, "c12_a_rolled_back_directory_is_refused_by_its_peers"),
    ]),
    row(5, "A cluster made again under the same name mounts the claims of the old one",
        "claims carry cluster and owner; a foreign stamp stops the plan",
        &[Fault::Recreated], &[
        test(PASSES, "retained_claims_are_not_touched_by_the_next_cluster_of_that_name", "ForeignStampIsOurs"),
    ]),
    row(6, "A list of members in the template is old before a pod reads it",
        "no template, setting or flag names members or their number; `Join` carries seeds",
        &[Fault::Rendered], &[
        test(OBJECTS, "fields_that_do_not_concern_pods_leave_the_template_alone", "MembersInTemplate"),
    ]),
    row(7, "Half an answer about the membership is stored as truth",
        "only the exact membership, the first member alone, is latched",
        &[Fault::Stranger], &[
        script("h07_founded_with_a_stranger", "LatchAnyMembership"),
    ]),
    row(8, "A member that cannot be reached is taken for one that does not exist",
        "what was not read is `Unknown`, and no rule takes it for an absence",
        &[Fault::MemberUnreachable, Fault::MemberSlow], &[
        test(PASSES, "slow_members_are_neither_replaced_nor_reported_as_a_lost_quorum", "TimeoutIsAbsence"),
        script("h09_h59_timeout_is_no_evidence", "TimeoutIsAbsence"),
    ]),
    row(9, "The second voter never starts, and the first can commit nothing",
        "a learner first, always; it is promoted only once it has joined and caught up",
        &[Fault::Unschedulable, Fault::MemberUnreachable], &[
        script("h09_learner_that_never_starts", "PromoteUnasked"),
        test(HAZARD, "member_of_an_unschedulable_pod_is_never_promoted", "PromoteUnasked"),
    ]),
    row(10, "The operator dies around an addition: a member without a pod, or a second member",
        "the intent with the ID is written first; every pass goes on with that ID",
        &[Fault::CrashAtEffect, Fault::ReplyLost, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503], &[
        script("scale_up_g05_reply_to_member_add_lost", "FreshIdOnRetry"),
        elsewhere(PASSES, ANY_WRITE),
    ]),
    row(11, "The operator dies before the first status: nothing handles an object without one",
        "an empty status is a valid state; stamped claims without a record stop the plan",
        &[Fault::StatusLost, Fault::CrashAtEffect], &[
        elsewhere(HAZARD, "lost_status_is_restored_from_the_volumes"),
    ]),
    row(12, "An addition that timed out was made, and the repetition adds a ghost",
        "the caller chooses the ID and names the config index; the same request again is a success",
        &[Fault::ReplyLost, Fault::MemberSlow, Fault::MemberUnreachable], &[
        test(PASSES, ANY_CALL, "FreshIdOnRetry"),
        elsewhere(REPLICA, "a_learner_joins_is_promoted_and_a_removed_member_stays_out"),
    ]),
    row(13, "Several learners block each other",
        "one learner at a time, by the planner and by the leader; changes name the config index",
        &[Fault::Stranger], &[
        script("h13_second_learner", "TwoLearners"),
        elsewhere("raft/tests/scripts/c02_one_change_at_a_time.txt", ""),
    ]),
    row(14, "A learner that lags becomes a voter",
        "the leader compares its match with what is committed",
        &[Fault::LaggingLearner], &[
        script("h14_promotion_waits_for_match", "PromoteWithoutMatch"),
        elsewhere("raft/tests/scripts/c13_promotion_only_when_caught_up.txt", ""),
    ]),
    row(15, "A learner never catches up and the cluster is stuck for ever",
        "a deadline in the intent; then the learner is removed and a pause follows",
        &[Fault::MemberUnreachable], &[
        script("h15_learner_stuck", "LearnerForever"),
    ]),
    row(16, "A member cut off answers with a membership of the past",
        "only linearizable answers count, and none with a lower config index than one seen",
        &[Fault::StaleRead], &[
        script("h16_stale_membership", "TrustStaleMembership"),
    ]),
    row(17, "Members added at once, none of them started, stop the quorum",
        "an operation in flight keeps others from beginning",
        &[Fault::MemberUnreachable], &[
        script("h09_learner_that_never_starts", "TwoAtOnce"),
    ]),
    row(18, "A list ordered as text, or joined by position, names the wrong victim",
        "members are matched by ID, slots are numbers",
        &[Fault::SpecFlip], &[
        script("h18_ten_and_more", "SlotsAsText"),
    ]),
    row(19, "The set shrinks before the membership, and voters vanish",
        "the set is lowered only after a linearizable read without the member",
        &[Fault::SpecFlip], &[
        test(CONVERGENCE, "every_size_can_be_scaled_to_every_other", "SlotsBeforeMembership"),
    ]),
    row(20, "A removed member whose pod starts again adds itself",
        "nodes never add themselves; a slot does not run on the volume of a removed member",
        &[Fault::Removed, Fault::Kill], &[
        script("h20_removed_and_dead", "RemovedComesBack"),
        elsewhere("node/storage/src/identity.rs", "a_removed_member_stays_removed"),
    ]),
    row(21, "The spec changes its mind midway",
        "every pass reads the spec; before the removal an operation is given up, afterwards finished",
        &[Fault::SpecFlip, Fault::LeaderMoves], &[
        script("scale_down_revert_before_removal", "RevertIsIgnored"),
        script("request_repeated", "RequestsRepeat"),
        test(REQUESTS, "repeated_transfer_request_moves_leadership_once", "RequestsRepeat"),
        test(HAZARD, "spec_changed_at_any_moment_converges_to_the_last_one", "StoredSpec"),
    ]),
    row(22, "A healthy member is removed while another is down",
        "the quorum of the membership that results, among those who are well",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h22_healthy_member_not_removed", "OldMembershipOnly"),
    ]),
    row(23, "The sick member cannot be removed because it is sick",
        "gates ask for a quorum, never for everybody",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h23_sick_member_can_be_removed", "EverybodyMustBeWell"),
    ]),
    row(24, "One of the last two dies before the other has learned of the removal",
        "both are well and the survivor leads, or nothing is done",
        &[Fault::LeaderMoves, Fault::TransferRefused, Fault::MemberUnreachable], &[
        script("h24_survivor_must_lead", "SurvivorNeedNotLead"),
        script("h24_two_to_one_needs_both", "RemoveWithoutQuorum"),
    ]),
    row(25, "The removal of the leader stalls",
        "one attempt to hand over in a term, then the removal goes on",
        &[Fault::LeaderMoves, Fault::TransferRefused], &[
        script("h25_transfer_refused", "TransferForever"),
    ]),
    row(26, "A repetition finds its work done and fails",
        "absence is success for a removal, presence for an addition and a promotion",
        &[Fault::ReplyLost, Fault::TwoOperators], &[
        test(HAZARD, "repeated_change_of_the_membership_succeeds", "NotFoundIsAnError"),
    ]),
    row(27, "Deletion waits for a quorum that is gone",
        "deletion asks no member",
        &[Fault::MemberUnreachable, Fault::SpecRefused], &[
        script("h27_deletion_needs_no_quorum", "DeletionNeedsQuorum"),
        test(REFUSED, "h27_cluster_with_an_invalid_spec_can_be_deleted", "InvalidIsForever"),
    ]),
    row(28, "The alarm of a removed member remains",
        "applying a removal disarms the alarms of that member",
        &[Fault::Rest], &[
        elsewhere("node/tests/maintenance.rs", "h28_an_alarm_goes_with_its_member"),
    ]),
    row(29, "The claim of a removed member is used again as it is",
        "it is deleted, or its directory is displaced by name",
        &[Fault::SpecFlip], &[
        script("h29_kept_volume", "AnyVolumeOfOurs"),
    ]),
    row(30, "A claim is deleted while its pod runs",
        "shrinking waits for the pod to be gone",
        &[Fault::SlowStop, Fault::SpecFlip], &[
        test(HAZARD, "claim_outlives_its_pod_when_the_cluster_shrinks", "ClaimBeforePod"),
    ]),
    row(31, "Every drain costs a member because stopping removes it",
        "the membership never follows pods; a pod that stops only hands over",
        &[Fault::Evict], &[
        test(HAZARD, "deleted_pods_leave_the_membership_unchanged", "PodGoneIsMemberLost"),
        elsewhere(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum"),
    ]),
    row(32, "The deletion of a predecessor is replayed on the cluster of the same name",
        "every deletion names the UID it was decided on",
        &[Fault::Recreated, Fault::StaleRead, Fault::TwoOperators], &[
        test(HAZARD, "late_deletion_does_not_touch_the_next_cluster_of_that_name", "DeleteWhateverIsThere"),
    ]),
    row(33, "A stale size, or pods that are gone for a moment, shrink the set",
        "the set is raised to what the members need and lowered by the protocol only",
        &[Fault::ForeignEdit, Fault::MemberUnreachable], &[
        script("h33_lost_slots_are_raised", "SlotsAreNotRaised"),
    ]),
    row(34, "The machine of a local volume is gone and the pod waits for ever",
        "it is reported, and replaced only where the spec says so",
        &[Fault::NodeGone, Fault::MemberUnreachable], &[
        script("h34_machine_gone", "NodeGoneIsReplaced"),
    ]),
    row(35, "The set is gone in the middle of a change, and comes back too small",
        "it is made again for the members there are, never from the spec; its pods stay",
        &[Fault::ForeignEdit, Fault::SpecFlip], &[
        script("h35_set_deleted", "SlotsFromSpec"),
        script("expand_h35_smaller_while_the_set_is_away", "SlotsFromSpec"),
        test(PASSES, "h35_volumes_grow_and_the_set_is_recreated_around_its_pods", "SetTakesItsPods"),
    ]),
    row(36, "A healthy pod is restarted while another is down",
        "`OnDelete`, and a gate on live facts before each stop",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h36_one_is_down", "StopWithoutGate"),
        script("expand_r02_remount_keeps_quorum", "RemountWithoutGate"),
    ]),
    row(37, "The disruption budget follows the members that are left",
        "a whole number: the quorum of the larger of what is there and what is wanted",
        &[Fault::Rendered], &[
        test(OBJECTS, "budget_is_the_quorum_of_the_larger_of_current_and_wanted_size", "BudgetFollowsTheLiving"),
    ]),
    row(38, "The budget counts learners and removed members",
        "it selects by a label that follows the membership",
        &[Fault::SpecFlip, Fault::LeaderMoves], &[
        script("h38_label_of_a_removed_member", "RemovedKeepsItsLabel"),
    ]),
    row(39, "The budget keeps a broken pod on a machine that is drained",
        "`IfHealthyBudget`",
        &[Fault::Rendered], &[
        test(OBJECTS, "evictions_depend_on_voters_size_and_health", "BudgetBlocksTheBroken"),
    ]),
    row(40, "A lost quorum makes the kubelet kill every member",
        "liveness is the process, readiness the quorum",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "LivenessNeedsQuorum"),
        elsewhere("node/src/server/tests/http.rs", "an_unjoined_node_is_alive_not_ready_and_says_why_it_serves_nothing"),
    ]),
    row(41, "After an outage the first pod waits for peers that are never started",
        "`podManagementPolicy: Parallel`",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "OneAfterTheOther"),
    ]),
    row(42, "Another operator version rolls every cluster",
        "the set carries a digest of the spec it was made from; while that stays, so does the template",
        &[Fault::ForeignEdit, Fault::Rendered], &[
        test(HAZARD, "new_operator_version_restarts_no_cluster", "OperatorChangeRolls"),
        elsewhere(OBJECTS, "default_cluster_renders_as_committed"),
    ]),
    row(43, "Settings change under pods that run",
        "they lie in an immutable ConfigMap named by its content",
        &[Fault::SpecFlip, Fault::SpecRefused], &[
        test(PASSES, "changed_template_restarts_every_pod_leader_last", "ConfigInPlace"),
        test(REFUSED, "h43_invalid_spec_reaches_no_object", "RefusedSpecRendered"),
        test(SETTINGS, "settings_reach_every_member_without_a_restart", "HotSettingsInTemplate"),
        script("settings_pushed", "SettingsUnconfirmed"),
    ]),
    row(44, "A bad template is stuck because nobody is well",
        "outdated pods that do not serve are begun anew without a gate, those that run once the template has run elsewhere",
        &[Fault::BadTemplate], &[
        script("h44_bad_from_the_start", "BrokenMustBeWell"),
        script("h44_the_last_that_runs_stays", "BadTemplateForAll"),
    ]),
    row(45, "Leadership moves between the check and the stop",
        "the leader is read in the same pass and goes last; the leader is asked right before each stop",
        &[Fault::LeaderMoves, Fault::SpecFlip], &[
        script("h45_leader_moves", "LeaderLikeAnybody"),
        script("update_r05_followers_from_the_top", "StopWithoutAsking"),
    ]),
    row(46, "A node cannot resolve its own name before it is ready",
        "the headless Service publishes unready pods",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "HideUnready"),
    ]),
    row(47, "Encryption is asked for and not in force",
        "nothing starts without the certificates that were asked for, no authority is replaced before \
         every member trusts the next, no member is restarted with certificates that its peers refuse, and client TLS is switched while both kinds of clients are served",
        &[Fault::CrashAtEffect, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503, Fault::StaleFiles, Fault::BadSecret, Fault::SpecFlip, Fault::MemberSlow, Fault::ClocksDiffer], &[
        test(CERTIFICATES, "certificates_exist_before_the_first_pod_starts", "BeginWithoutCertificates"),
        test(CERTIFICATES, "provided_certificates_are_checked_before_members_use_them", "BroughtUnseen"),
        test(CERTIFICATES, "member_that_ignores_new_certificates_holds_the_phase_and_is_named", "LeafBeforeTrust"),
        test(CERTIFICATES, "client_tls_can_be_switched_only_while_plaintext_is_allowed", "SwitchCutsOff"),
        test(CERTIFICATES, "members_take_the_certificates_of_another_authority_once_all_trust_both", "PeersRefuseEachOther"),
        test(CERTIFICATES, "silent_member_is_not_reported_as_encrypted", "SilentIsEncrypted"),
        test(CERTIFICATES, "certificates_tolerate_clocks_that_differ", "ValidFromNow"),
        elsewhere(CERTIFICATES, "ca_rotation_has_three_phases_that_every_member_confirms"),
        elsewhere(CERTIFICATES, "rotation_survives_a_fault_at_any_write"),
        elsewhere("node/src/server/tests/tls.rs", "plaintext_is_refused_on_both_ports_and_told_why"),
    ]),
    row(48, "The cluster's domain is not cluster.local",
        "names end where every resolver completes them, or in the domain of the spec",
        &[Fault::Rendered], &[
        test(OBJECTS, "member_names_end_in_the_configured_domain", "DomainIsFixed"),
    ]),
    row(49, "Reads that lag behind one's own writes repeat them",
        "names are fixed, and every change names the version it was decided on",
        &[Fault::StaleRead, Fault::TwoOperators], &[
        test(HAZARD, LATE, "SizeWithoutVersion"),
        elsewhere(PASSES, "stale_reads_lead_to_the_same_cluster"),
    ]),
    row(50, "A list that is incomplete is taken for an absence",
        "watches only wake; every pass reads live, and a failed read is `Unknown`",
        &[Fault::ReadFails], &[
        test(HAZARD, READ_FAILS, "FailedListIsEmpty"),
    ]),
    row(51, "Two operators act at once",
        "every effect is bound to a UID or a version, every record to the version read",
        &[Fault::TwoOperators, Fault::Conflict], &[
        test(HAZARD, LATE, "RecordWithoutVersion"),
        test(HAZARD, LATE, "SizeWithoutVersion"),
        elsewhere(PASSES, TWO_OPERATORS),
    ]),
    row(52, "The client repeats a call that was done, or hangs in its own pauses",
        "a call is made once, with a time limit; what is there already is a success",
        &[Fault::TooMany, Fault::DoneAnd503, Fault::CrashAtEffect, Fault::Conflict], &[
        test(ACCESS, "throttled_call_is_not_retried_within_a_pass", "ClientRetries"),
        elsewhere(PASSES, ANY_WRITE),
    ]),
    row(53, "One object that cannot be decoded stops the watch on all",
        "watches carry metadata only; the object itself says what is wrong",
        &[Fault::ForeignEdit], &[
        test(HAZARD, "unreadable_object_reports_its_field_and_hides_no_other", "UnreadableIsIgnored"),
        elsewhere(WATCH, "undecodable_object_hides_no_other_from_the_watch"),
    ]),
    row(54, "One cluster that never becomes ready delays all others",
        "a pass never waits; a cluster has one pass at a time and no more than its share",
        &[Fault::MemberSlow], &[
        test(QUEUE, "endless_pass_delays_no_other_cluster_and_is_not_started_twice", "OneClusterAtATime"),
        elsewhere(HAZARD, "silent_nodes_delay_a_pass_only_briefly"),
    ]),
    row(55, "The operator's own writes wake it for ever",
        "the status is written when it says something new",
        &[Fault::Rest], &[
        test(PASSES, "new_cluster_reaches_three_voters_and_is_then_left_alone", "StatusOnEveryPass"),
    ]),
    row(56, "The status still says what was true before everything failed",
        "it is computed on every pass from what was read, `Unknown` otherwise",
        &[Fault::ReadFails], &[
        test(HAZARD, READ_FAILS, "StatusOnSuccessOnly"),
    ]),
    row(57, "Health is attached by position in a list",
        "maps are keyed by member ID",
        &[Fault::Shuffled], &[
        test(HAZARD, "order_of_members_in_an_answer_does_not_matter", "HealthByPosition"),
    ]),
    row(58, "The tag of an image is read where the port of its registry is",
        "an image is never taken apart; the version is a field of its own",
        &[Fault::Rendered], &[
        test(OBJECTS, "image_reference_is_not_parsed", "ImageTakenApart"),
    ]),
    row(59, "A partition that heals has cost data because recovery began by itself",
        "a human's word alone begins one, after a lasting outage; every life of the old epoch ends first",
        &[Fault::MemberUnreachable, Fault::Partition, Fault::Wipe, Fault::ClaimLost, Fault::SlowStop, Fault::ClocksDiffer], &[
        script("h09_h59_timeout_is_no_evidence", "TimeoutIsAbsence"),
        script("recover_h59_never_by_itself", "RecoverUnasked"),
        script("recover_waits_for_the_outage_to_last", "RecoverAtOnce"),
        elsewhere("operator/src/tests/kubernetes/clocks.rs", "outage_is_measured_by_the_clock_of_the_api_server"),
        script("recover_h59_one_may_still_serve", "RecoverBesideOthers"),
        elsewhere("node/member/src/tests/recover.rs", "p39_the_old_majority_that_comes_back_serves_nobody"),
    ]),
    row(60, "Somebody scales or edits the StatefulSet by hand",
        "the template is replaced as a whole, the size raised at once and lowered by the protocol",
        &[Fault::ForeignEdit], &[
        test(PASSES, "manual_edits_are_reverted", "ForeignTemplateStays"),
        script("h33_lost_slots_are_raised", "SlotsAreNotRaised"),
    ]),
    row(61, "A label or a stamp that somebody takes off makes a member look lost",
        "what has a known name is fetched by it; a member that answers from its volume has not lost it",
        &[Fault::ForeignEdit], &[
        script("h61_unstamped_and_silent", "MarksAboveMembers"),
        script("h61_marks_taken_off", "MarksStayOff"),
        test(MARKS, MARKS_COME_BACK, "UnlabelledIsAbsent"),
        test(MARKS, MARKS_COME_BACK, "MarksStayOff"),
        test(MARKS, "h61_removed_finalizer_is_restored", "MarksStayOff"),
    ]),
    row(62, "Claims that are being deleted look healthy until a restart takes everything",
        "it is said at once, and their members are replaced one by one while there is a quorum",
        &[Fault::ClaimLost], &[
        script("h62_volumes_going", "GoingIsWell"),
        test(MARKS, "h62_members_with_terminating_claims_are_replaced_one_by_one", "GoingIsWell"),
    ]),
    row(63, "Volumes of a deleted cluster cannot be taken back",
        "the identity is on record before pods begin, so that everything they need is there",
        &[Fault::Recreated], &[
        test(MARKS, "h63_volumes_of_a_deleted_cluster_are_adopted_with_one_change_of_the_spec", "AdoptLate"),
    ]),
    row(64, "Full volumes wait for a quorum before they grow, and the quorum for room",
        "claims ask for their size whatever else goes on",
        &[Fault::MemberUnreachable], &[
        script("h64_growth_needs_no_quorum", "GrowthNeedsQuorum"),
    ]),
    row(65, "One step that fails stops all repair and scaling",
        "a step that failed waits for its next try, and what does not need it goes on",
        &[Fault::Refused], &[
        script("h65_repair_beside_a_refused_object", "FailureStopsAll"),
        test(MARKS, "h65_refused_object_blocks_neither_repair_nor_scaling", "FailureStopsAll"),
    ]),
    row(66, "What the operator may not see is called a lost quorum",
        "only evidence makes a quorum lost; what was not seen is `Unknown` in status and metrics",
        &[Fault::ReadFails, Fault::MemberSlow], &[
        test(MARKS, "h66_unreadable_pods_are_not_reported_as_a_lost_quorum", "UnseenIsLost"),
    ]),
    row(67, "A drained node counts as deleted because its name differs from its hostname label",
        "nodes are found by the volume's selector, and an unreadable node counts as existing",
        &[Fault::NodeGone, Fault::ReadFails], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h67_node_of_a_volume_is_found_by_its_selector"),
    ]),
    row(68, "A routine step raises a warning that invites a harmful response",
        "a linearizable read proves the quorum, and expected states are not reported as failures",
        &[Fault::LeaderMoves, Fault::SpecFlip], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h68_routine_operations_raise_no_warning"),
        elsewhere("e2e/src/scenarios/promises.rs", "no_warnings"),
    ]),
    row(69, "A cluster without a quorum cannot be stopped",
        "hibernation needs no quorum",
        &[Fault::ClaimLost], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h69_cluster_without_a_quorum_names_the_cause_and_hibernates"),
    ]),
    row(70, "Argo CD prunes the PVCs",
        "every PVC has annotations that forbid pruning and deletion",
        &[Fault::ForeignEdit], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h70_argo_cd_may_not_prune_any_pvc"),
    ]),
    row(71, "Retained volumes cannot be used after their namespace is deleted",
        "adoption starts the members and asks a quorum of them for the identity",
        &[Fault::Recreated], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h71_unmarked_pvcs_are_adopted_by_asking_their_members"),
        elsewhere("e2e/src/scenarios/namespace.rs", "protect_and_recover"),
    ]),
    row(72, "Restarts over a pod's lifetime count as a crash loop",
        "only consecutive crashes are counted",
        &[Fault::Kill], &[
        elsewhere("operator/src/platform/kubernetes/crashes.rs", "h72_only_consecutive_crashes_are_counted"),
    ]),
    row(73, "A change of the StorageClass takes down several members",
        "members are replaced one at a time, and only while all voters are ready",
        &[Fault::SpecFlip, Fault::CrashAtEffect, Fault::Partition], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h73_members_move_to_another_storage_class_one_at_a_time"),
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h73_no_member_moves_unless_it_is_safe"),
    ]),
    row(74, "Ready is true before the spec is in effect",
        "Ready waits for every object, volume and certificate of the generation",
        &[Fault::SpecFlip], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h74_ready_waits_for_the_whole_generation"),
        elsewhere("e2e/src/scenarios/promises.rs", "watch_ready"),
    ]),
    row(75, "The kubelet applies `fsGroup`, and the member rejects its data directory",
        "the member removes the group's access at startup",
        &[Fault::SpecFlip], &[
        elsewhere("e2e/src/scenarios/nodes.rs", "three_nodes"),
    ]),
    row(76, "Deletion protection keeps the KvCluster but not its data",
        "admission policies also protect the PVCs and the namespace",
        &[Fault::ClaimLost], &[
        elsewhere("e2e/src/scenarios/namespace.rs", "protect_and_recover"),
    ]),
];
