//! The rows of the fault matrix: hazard, fault, guard, test and injected bug. Values only.
//!
//! Compiled twice: into the tests, and into the example that prints the document.

/// The number of hazards in the catalog.
pub const HAZARDS: u8 = 87;

/// One row of the fault matrix: a hazard, the guard against it, and the tests of that guard.
pub struct Row {
    pub hazard: u8,
    /// A description of the failure that could occur.
    pub what: &'static str,
    /// The mechanism that prevents the hazard.
    pub guard: &'static str,
    /// The faults that trigger the hazard.
    pub faults: &'static [Fault],
    pub proofs: &'static [Proof],
}

/// A test, and the injected bug that makes it fail.
pub struct Proof {
    pub test: Test,
    /// The injected bug that disables the guard. `None` if it is structural or in another crate.
    pub bug: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Test {
    /// A script under `operator/tests/scripts`.
    Script(&'static str),
    /// A file's path from the repository root, and the name of a test function or script in it.
    In(&'static str, &'static str),
}

/// A seed of one of the two random tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seed {
    /// A seed of the planner's random test (`QUORATE_PLAN_SEED`).
    Plan(u64),
    /// A seed of the random test on Kubernetes (`QUORATE_PASS_SEED`).
    Pass(u64),
}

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
    BucketFails,
}

impl Fault {
    /// Returns the fault's description for the generated document.
    pub fn words(self) -> &'static str {
        match self {
            Fault::CrashAtEffect => "crash before or after an effect",
            Fault::ReplyLost => "reply lost",
            Fault::StaleRead => "stale reads",
            Fault::ReadFails => "a read fails",
            Fault::Conflict => "409",
            Fault::TooMany => "429",
            Fault::DoneAnd503 => "503 after the write succeeded",
            Fault::MemberUnreachable => "member unreachable",
            Fault::MemberSlow => "member slow",
            Fault::TwoOperators => "two operators",
            Fault::SpecFlip => "spec edited",
            Fault::StatusLost => "status lost",
            Fault::Wipe => "data wiped",
            Fault::ClaimLost => "PVC lost",
            Fault::Kill => "member killed",
            Fault::Evict => "pod deleted",
            Fault::Partition => "partition",
            Fault::Unschedulable => "pod unschedulable",
            Fault::NodeGone => "node lost",
            Fault::SlowStop => "a pod stops slowly",
            Fault::LaggingLearner => "learner lags",
            Fault::Stranger => "member added externally",
            Fault::ForeignEdit => "external edit",
            Fault::Recreated => "deleted and recreated",
            Fault::LeaderMoves => "leadership moves",
            Fault::BadTemplate => "bad template",
            Fault::Rest => "nothing happens",
            Fault::Rendered => "(as rendered)",
            Fault::StaleFiles => "a pod keeps old files",
            Fault::LocalDisk => "local disk fault",
            Fault::SpecRefused => "spec rejected",
            Fault::TransferRefused => "leadership transfer fails",
            Fault::Removed => "member removed externally",
            Fault::Shuffled => "responses reordered",
            Fault::BadSecret => "a Secret that is missing or wrong",
            Fault::Refused => "Kubernetes rejects an object",
            Fault::ClocksDiffer => "clock skew",
            Fault::BucketFails => "bucket empty or unavailable",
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
const MOVES: &str = "operator/src/tests/keyspace_crashes.rs";
const TENANTS: &str = "operator/src/tests/kubernetes/keyspaces.rs";
const BACKUP: &str = "operator/src/tests/kubernetes/backup.rs";
const RESTORE: &str = "operator/src/tests/kubernetes/restore.rs";
const CONVERGENCE: &str = "operator/src/tests/convergence.rs";
const ACCESS: &str = "operator/src/platform/kubernetes/access.rs";
const WATCH: &str = "operator/src/process/watch.rs";
const QUEUE: &str = "operator/src/process/queue.rs";
const REPLICA: &str = "node/member/src/tests/mod.rs";

const TWO_OPERATORS: &str = "two_concurrent_operators_create_one_cluster";
const LATE: &str = "step_planned_on_stale_state_by_a_second_operator_is_rejected";
const ANY_WRITE: &str = "cluster_survives_a_fault_at_any_write";
const ANY_CALL: &str = "cluster_survives_a_fault_at_any_call_to_a_member";
const MARKS_COME_BACK: &str = "h61_removed_labels_and_pvc_ownership_annotations_are_restored";
const READ_FAILS: &str = "failed_read_changes_nothing_and_makes_conditions_unknown";

/// The first seed of the random tests that finds each injected bug. Any change to the tests' random
/// draws invalidates these numbers. `cargo xtask faults --seeds` finds new ones.
pub const SEEDS: &[(&str, Seed)] = &[
    ("SameIdOnNewDisk", Seed::Plan(1)),
    ("SlotsBeforeMembership", Seed::Plan(0)),
    ("EverybodyMustBeWell", Seed::Plan(1)),
];

/// The fault matrix, with one row per hazard.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row(1, "Pods that start together bootstrap separate clusters behind one Service",
        "nodes wait for one bootstrap request to one pod, which is recorded with a resourceVersion precondition",
        &[Fault::TwoOperators, Fault::CrashAtEffect, Fault::ReplyLost, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503], &[
        test(HAZARD, LATE, "RecordWithoutVersion"),
        elsewhere(PASSES, ANY_WRITE),
        elsewhere(REPLICA, "an_unjoined_node_serves_nothing_and_bootstraps_once"),
    ]),
    row(2, "A member that lost its disk bootstraps a new cluster and accepts writes",
        "the bootstrap request names a volume and a data directory; a different one halts the plan",
        &[Fault::Wipe, Fault::ClaimLost], &[
        script("bootstrap_h02_wiped_after_issued", "BootstrapAgain"),
        elsewhere("operator/tests/scripts/bootstrap_h03_volume_gone_after_issued.txt", ""),
        elsewhere("node/src/server/tests/http.rs", "unjoined_node_is_live_but_not_ready_and_reports_why"),
    ]),
    row(3, "Two members without data outvote the third and replace the only intact log",
        "changes require a quorum of members that have their data; peers compare identities",
        &[Fault::Wipe, Fault::MemberUnreachable], &[
        script("replace_no_quorum", "RemoveWithoutQuorum"),
        elsewhere(REPLICA, "c12_wiped_member_that_reuses_its_id_is_permanently_rejected"),
    ]),
    row(4, "A voter that lost its vote and its log returns under its old ID",
        "a new disk gets a new member ID; an old copy of a data directory is rejected",
        &[Fault::ClaimLost, Fault::LocalDisk], &[
        test(PASSES, "member_with_a_deleted_pvc_is_replaced", "SameIdOnNewDisk"),
        elsewhere(REPLICA, "c12_a_rolled_back_directory_is_refused_by_its_peers"),
    ]),
    row(5, "A cluster that is recreated with the same name mounts the old cluster's PVCs",
        "PVCs are annotated with their cluster and owner; a foreign PVC halts the plan",
        &[Fault::Recreated], &[
        test(PASSES, "retained_pvcs_are_not_touched_by_a_new_cluster_of_the_same_name", "ForeignStampIsOurs"),
    ]),
    row(6, "A member list in the pod template is outdated before a pod reads it",
        "no template, setting or flag lists members or their number; `Join` carries seeds",
        &[Fault::Rendered], &[
        test(OBJECTS, "fields_that_do_not_concern_pods_leave_the_template_alone", "MembersInTemplate"),
    ]),
    row(7, "An incomplete membership response is recorded as correct",
        "bootstrap completes only if the membership is exactly the first member",
        &[Fault::Stranger], &[
        script("h07_founded_with_a_stranger", "LatchAnyMembership"),
    ]),
    row(8, "An unreachable member is treated as missing",
        "a failed read is `Unknown`, and no rule treats that as missing",
        &[Fault::MemberUnreachable, Fault::MemberSlow], &[
        test(PASSES, "slow_members_are_neither_replaced_nor_reported_as_a_lost_quorum", "TimeoutIsAbsence"),
        script("h09_h59_timeout_is_no_evidence", "TimeoutIsAbsence"),
    ]),
    row(9, "The second voter never starts, so the first cannot commit",
        "a member always starts as a learner, and is promoted only after it has joined and caught up",
        &[Fault::Unschedulable, Fault::MemberUnreachable], &[
        script("h09_learner_that_never_starts", "PromoteUnasked"),
        test(HAZARD, "member_of_an_unschedulable_pod_is_never_promoted", "PromoteUnasked"),
    ]),
    row(10, "The operator crashes while adding a member, leaving a member without a pod or a duplicate",
        "the intent and the member ID are recorded first; every pass continues with that ID",
        &[Fault::CrashAtEffect, Fault::ReplyLost, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503], &[
        script("scale_up_g05_reply_to_member_add_lost", "FreshIdOnRetry"),
        elsewhere(PASSES, ANY_WRITE),
    ]),
    row(11, "The operator crashes before the first status write and cannot handle the empty status",
        "an empty status is valid; annotated PVCs without a record halt the plan",
        &[Fault::StatusLost, Fault::CrashAtEffect], &[
        elsewhere(HAZARD, "lost_cluster_status_is_rebuilt_from_pvc_annotations"),
    ]),
    row(12, "An add request times out but succeeds, and the retry adds an extra member",
        "the caller chooses the ID and specifies the config index; repeating the request succeeds",
        &[Fault::ReplyLost, Fault::MemberSlow, Fault::MemberUnreachable], &[
        test(PASSES, ANY_CALL, "FreshIdOnRetry"),
        elsewhere(REPLICA, "learner_joins_and_is_promoted_and_a_removed_member_cannot_return"),
    ]),
    row(13, "Several learners block each other",
        "the planner and the leader allow one learner at a time; changes specify the config index",
        &[Fault::Stranger], &[
        script("h13_second_learner", "TwoLearners"),
        elsewhere("raft/tests/scripts/c02_one_change_at_a_time.txt", ""),
    ]),
    row(14, "A lagging learner is promoted",
        "the leader compares the learner's match index with the commit index",
        &[Fault::LaggingLearner], &[
        script("h14_promotion_waits_for_match", "PromoteWithoutMatch"),
        elsewhere("raft/tests/scripts/c13_promotion_only_when_caught_up.txt", ""),
    ]),
    row(15, "A learner never catches up and blocks the cluster forever",
        "the intent has a deadline, after which the learner is removed and the operator backs off",
        &[Fault::MemberUnreachable], &[
        script("h15_learner_stuck", "LearnerForever"),
    ]),
    row(16, "A partitioned member reports an outdated membership",
        "only linearizable responses count, and none with a lower config index than already seen",
        &[Fault::StaleRead], &[
        script("h16_stale_membership", "TrustStaleMembership"),
    ]),
    row(17, "Several members are added together and none starts, so the quorum is lost",
        "only one operation runs at a time",
        &[Fault::MemberUnreachable], &[
        script("h09_learner_that_never_starts", "TwoAtOnce"),
    ]),
    row(18, "A list that is sorted as text or joined by position selects the wrong member",
        "members are matched by ID, and ordinals are numbers",
        &[Fault::SpecFlip], &[
        script("h18_ten_and_more", "SlotsAsText"),
    ]),
    row(19, "The StatefulSet shrinks before the membership does, which stops voters",
        "the StatefulSet is scaled down only after a linearizable read shows that the member is removed",
        &[Fault::SpecFlip], &[
        test(CONVERGENCE, "cluster_scales_between_any_two_replica_counts", "SlotsBeforeMembership"),
    ]),
    row(20, "A removed member adds itself again when its pod restarts",
        "nodes never add themselves; no process is restarted on the volume of a removed member",
        &[Fault::Removed, Fault::Kill], &[
        script("h20_removed_and_dead", "RemovedComesBack"),
        elsewhere("node/storage/src/identity.rs", "a_removed_member_stays_removed"),
    ]),
    row(21, "The spec changes during an operation",
        "every pass reads the spec; an operation is aborted before the removal and completed after it",
        &[Fault::SpecFlip, Fault::LeaderMoves], &[
        script("scale_down_revert_before_removal", "RevertIsIgnored"),
        script("request_repeated", "RequestsRepeat"),
        test(REQUESTS, "repeated_transfer_request_moves_leadership_once", "RequestsRepeat"),
        test(HAZARD, "spec_changed_at_any_moment_converges_to_the_last_one", "StoredSpec"),
    ]),
    row(22, "A healthy member is removed while another is down",
        "the healthy members must form a quorum of the resulting membership",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h22_healthy_member_not_removed", "OldMembershipOnly"),
    ]),
    row(23, "An unhealthy member cannot be removed because it is unhealthy",
        "gates require a quorum, never all members",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h23_sick_member_can_be_removed", "EverybodyMustBeWell"),
    ]),
    row(24, "One of the last two members fails before the other learns of the removal",
        "both must be healthy, and the remaining member must be the leader",
        &[Fault::LeaderMoves, Fault::TransferRefused, Fault::MemberUnreachable], &[
        script("h24_survivor_must_lead", "SurvivorNeedNotLead"),
        script("h24_two_to_one_needs_both", "RemoveWithoutQuorum"),
    ]),
    row(25, "The removal of the leader stalls",
        "leadership transfer is tried once per term, and then the removal proceeds",
        &[Fault::LeaderMoves, Fault::TransferRefused], &[
        script("h25_transfer_refused", "TransferForever"),
    ]),
    row(26, "A retry fails because the first attempt succeeded",
        "a removal succeeds if the member is absent; an addition or promotion succeeds if it is already done",
        &[Fault::ReplyLost, Fault::TwoOperators], &[
        test(HAZARD, "membership_change_applied_twice_succeeds", "NotFoundIsAnError"),
    ]),
    row(27, "Deletion waits for a lost quorum",
        "deletion contacts no member",
        &[Fault::MemberUnreachable, Fault::SpecRefused], &[
        script("h27_deletion_needs_no_quorum", "DeletionNeedsQuorum"),
        test(REFUSED, "h27_cluster_with_an_invalid_spec_can_be_deleted", "InvalidIsForever"),
    ]),
    row(28, "The alarm of a removed member remains",
        "applying a removal disarms the alarms of that member",
        &[Fault::Rest], &[
        elsewhere("node/tests/maintenance.rs", "h28_removing_a_member_clears_its_alarm"),
    ]),
    row(29, "The PVC of a removed member is reused with its old data",
        "the PVC is deleted, or that specific data directory is displaced",
        &[Fault::SpecFlip], &[
        script("h29_kept_volume", "AnyVolumeOfOurs"),
    ]),
    row(30, "A PVC is deleted while its pod runs",
        "scale-down waits until the pod is deleted",
        &[Fault::SlowStop, Fault::SpecFlip], &[
        test(HAZARD, "scale_down_deletes_the_pvc_only_after_its_pod", "ClaimBeforePod"),
    ]),
    row(31, "Every drain loses a member, because stopping a pod removes it",
        "the membership never follows pods; a stopping pod only transfers leadership",
        &[Fault::Evict], &[
        test(HAZARD, "deleted_pods_leave_the_membership_unchanged", "PodGoneIsMemberLost"),
        elsewhere(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum"),
    ]),
    row(32, "A delayed deletion hits a newer cluster with the same name",
        "every deletion carries the UID that was observed",
        &[Fault::Recreated, Fault::StaleRead, Fault::TwoOperators], &[
        test(HAZARD, "late_deletion_does_not_touch_the_next_cluster_of_that_name", "DeleteWhateverIsThere"),
    ]),
    row(33, "A stale size or briefly missing pods shrink the StatefulSet",
        "the StatefulSet is scaled up to fit the members, and scaled down only by the removal protocol",
        &[Fault::ForeignEdit, Fault::MemberUnreachable], &[
        script("h33_lost_slots_are_raised", "SlotsAreNotRaised"),
    ]),
    row(34, "The node of a local volume is lost, and the pod stays pending forever",
        "the loss is reported, and the member is replaced only if the spec allows it",
        &[Fault::NodeGone, Fault::MemberUnreachable], &[
        script("h34_machine_gone", "NodeGoneIsReplaced"),
    ]),
    row(35, "The StatefulSet is deleted during a change and recreated too small",
        "it is recreated for the current members, never from the spec; its pods keep running",
        &[Fault::ForeignEdit, Fault::SpecFlip], &[
        script("h35_set_deleted", "SlotsFromSpec"),
        script("expand_h35_smaller_while_the_set_is_away", "SlotsFromSpec"),
        test(PASSES, "h35_expansion_recreates_the_statefulset_and_keeps_its_pods", "SetTakesItsPods"),
    ]),
    row(36, "A healthy pod is restarted while another is down",
        "`OnDelete`, and a gate on live facts before each stop",
        &[Fault::MemberUnreachable, Fault::SpecFlip], &[
        script("h36_one_is_down", "StopWithoutGate"),
        script("expand_r02_remount_keeps_quorum", "RemountWithoutGate"),
    ]),
    row(37, "The disruption budget shrinks as members fail",
        "the budget is an integer: the quorum of the voters, including a learner that is about to be promoted",
        &[Fault::Rendered], &[
        test(OBJECTS, "disruption_budget_is_the_quorum_of_the_voters", "BudgetFollowsTheLiving"),
    ]),
    row(38, "The budget counts learners and removed members",
        "only a voter becomes ready, and a pod is withdrawn before its member is removed",
        &[Fault::SpecFlip, Fault::LeaderMoves], &[
        script("h38_label_of_a_removed_member", "RemovedKeepsItsLabel"),
        script("h62_the_leader_hands_over", "NeverWithdrawn"),
    ]),
    row(39, "The budget keeps a broken pod on a node that is being drained",
        "`IfHealthyBudget`",
        &[Fault::Rendered], &[
        test(OBJECTS, "allowed_evictions_depend_on_cluster_size_and_ready_voters", "BudgetBlocksTheBroken"),
    ]),
    row(40, "A lost quorum makes the kubelet kill every member",
        "liveness checks the process, and readiness checks the quorum",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "LivenessNeedsQuorum"),
        elsewhere("node/src/server/tests/http.rs", "unjoined_node_is_live_but_not_ready_and_reports_why"),
    ]),
    row(41, "After an outage the first pod waits for peers that are never started",
        "`podManagementPolicy: Parallel`",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "OneAfterTheOther"),
    ]),
    row(42, "A new operator version restarts every cluster",
        "the StatefulSet carries a digest of its spec; the template changes only when that digest does",
        &[Fault::ForeignEdit, Fault::Rendered], &[
        test(HAZARD, "new_operator_version_restarts_no_cluster", "OperatorChangeRolls"),
        elsewhere(OBJECTS, "default_cluster_objects_match_the_golden_file"),
    ]),
    row(43, "Settings change under running pods",
        "startup settings are in an immutable ConfigMap that is named after its content",
        &[Fault::SpecFlip, Fault::SpecRefused], &[
        test(PASSES, "changed_template_restarts_every_pod_leader_last", "ConfigInPlace"),
        test(REFUSED, "h43_invalid_spec_changes_no_kubernetes_object", "RefusedSpecRendered"),
        test(SETTINGS, "settings_reach_every_member_without_a_restart", "HotSettingsInTemplate"),
        script("settings_pushed", "SettingsUnconfirmed"),
    ]),
    row(44, "A bad template cannot be replaced because no member is healthy",
        "outdated pods that are not serving restart without a gate; running ones restart one at a time, and wait until the template has run elsewhere",
        &[Fault::BadTemplate], &[
        script("h44_bad_from_the_start", "BrokenMustBeWell"),
        script("h44_the_last_that_runs_stays", "BadTemplateForAll"),
        script("h44_running_members_stop_one_at_a_time", "StopsBackToBack"),
    ]),
    row(45, "Leadership moves between the check and the stop",
        "the leader is read in the same pass and restarts last; it is consulted just before each stop",
        &[Fault::LeaderMoves, Fault::SpecFlip], &[
        script("h45_leader_moves", "LeaderLikeAnybody"),
        script("update_r05_followers_from_the_top", "StopWithoutAsking"),
    ]),
    row(46, "A node cannot resolve its own name before it is ready",
        "the headless Service publishes unready pods",
        &[Fault::Rendered], &[
        test(OBJECTS, "pods_start_in_parallel_and_liveness_needs_no_quorum", "HideUnready"),
    ]),
    row(47, "TLS is requested but not in effect",
        "nothing starts without its certificates, a CA is replaced only after every member trusts the next, no member restarts with certificates that its peers reject, and client TLS is switched while both kinds of clients are served",
        &[Fault::CrashAtEffect, Fault::Conflict, Fault::TooMany, Fault::DoneAnd503, Fault::StaleFiles, Fault::BadSecret, Fault::SpecFlip, Fault::MemberSlow, Fault::ClocksDiffer], &[
        test(CERTIFICATES, "certificates_exist_before_the_first_pod_starts", "BeginWithoutCertificates"),
        test(CERTIFICATES, "provided_certificates_are_checked_before_members_use_them", "BroughtUnseen"),
        test(CERTIFICATES, "member_that_ignores_new_certificates_blocks_rotation_and_is_reported", "LeafBeforeTrust"),
        test(CERTIFICATES, "client_tls_can_be_switched_only_while_plaintext_is_allowed", "SwitchCutsOff"),
        test(CERTIFICATES, "members_switch_to_another_ca_once_all_trust_both", "PeersRefuseEachOther"),
        test(CERTIFICATES, "unresponsive_member_is_not_reported_as_using_tls", "SilentIsEncrypted"),
        test(CERTIFICATES, "certificates_tolerate_clocks_that_differ", "ValidFromNow"),
        elsewhere(CERTIFICATES, "ca_rotation_has_three_phases_that_every_member_confirms"),
        elsewhere(CERTIFICATES, "rotation_survives_a_fault_at_any_write"),
        elsewhere("node/src/server/tests/tls.rs", "plaintext_is_rejected_with_a_reason_on_client_and_admin_tls_ports"),
    ]),
    row(48, "The cluster's domain is not cluster.local",
        "names end in a suffix that every resolver completes, or in the domain that the cluster was created with",
        &[Fault::Rendered], &[
        test(OBJECTS, "member_names_end_in_the_configured_domain", "DomainIsFixed"),
    ]),
    row(49, "Stale reads make the operator repeat its own writes",
        "names are deterministic, and every change carries the version that was observed",
        &[Fault::StaleRead, Fault::TwoOperators], &[
        test(HAZARD, LATE, "SizeWithoutVersion"),
        elsewhere(PASSES, "cluster_converges_despite_stale_api_server_reads"),
    ]),
    row(50, "An incomplete list makes objects appear missing",
        "watches only trigger passes; every pass reads live, and a failed read is `Unknown`",
        &[Fault::ReadFails], &[
        test(HAZARD, READ_FAILS, "FailedListIsEmpty"),
    ]),
    row(51, "Two operators act concurrently",
        "every effect has a UID or version precondition, and every record has the version that was read",
        &[Fault::TwoOperators, Fault::Conflict], &[
        test(HAZARD, LATE, "RecordWithoutVersion"),
        test(HAZARD, LATE, "SizeWithoutVersion"),
        elsewhere(PASSES, TWO_OPERATORS),
    ]),
    row(52, "The client retries a request that succeeded, or hangs in its backoff",
        "each request is sent once, with a timeout; an object that already exists counts as success",
        &[Fault::TooMany, Fault::DoneAnd503, Fault::CrashAtEffect, Fault::Conflict], &[
        test(ACCESS, "throttled_api_request_is_not_retried_by_the_client", "ClientRetries"),
        elsewhere(PASSES, ANY_WRITE),
    ]),
    row(53, "One object that cannot be decoded stops the watch for all",
        "watches carry only metadata; the error is reported on that object",
        &[Fault::ForeignEdit], &[
        test(HAZARD, "undecodable_kvcluster_is_marked_invalid_and_blocks_no_other_cluster", "UnreadableIsIgnored"),
        elsewhere(WATCH, "watch_reports_other_clusters_despite_an_undecodable_one"),
    ]),
    row(54, "One cluster that never becomes ready delays all others",
        "a pass never waits; each cluster runs one pass at a time and gets a bounded share",
        &[Fault::MemberSlow], &[
        test(QUEUE, "stuck_reconcile_delays_no_other_cluster_and_is_not_started_twice", "OneClusterAtATime"),
        elsewhere(HAZARD, "unresponsive_nodes_delay_a_reconcile_only_briefly"),
    ]),
    row(55, "The operator's own writes trigger passes forever",
        "the status is written only when it changes",
        &[Fault::Rest], &[
        test(PASSES, "new_cluster_reaches_three_voters_and_is_then_left_alone", "StatusOnEveryPass"),
    ]),
    row(56, "The status still looks healthy after everything has failed",
        "every pass computes it from live reads, and reports `Unknown` if they fail",
        &[Fault::ReadFails], &[
        test(HAZARD, READ_FAILS, "StatusOnSuccessOnly"),
    ]),
    row(57, "Health is matched to members by list position",
        "maps are keyed by member ID",
        &[Fault::Shuffled], &[
        test(HAZARD, "order_of_members_in_a_membership_response_does_not_matter", "HealthByPosition"),
    ]),
    row(58, "A registry port is mistaken for an image tag",
        "image references are never parsed; the version is a separate field",
        &[Fault::Rendered], &[
        test(OBJECTS, "image_repository_is_used_verbatim_in_the_image_reference", "ImageTakenApart"),
    ]),
    row(59, "Automatic recovery during a temporary partition loses data",
        "recovery starts only on request and after a sustained outage; every pod of the old epoch stops first",
        &[Fault::MemberUnreachable, Fault::Partition, Fault::Wipe, Fault::ClaimLost, Fault::SlowStop, Fault::ClocksDiffer], &[
        script("h09_h59_timeout_is_no_evidence", "TimeoutIsAbsence"),
        script("recover_h59_never_by_itself", "RecoverUnasked"),
        script("recover_waits_for_the_outage_to_last", "RecoverAtOnce"),
        elsewhere("operator/src/tests/kubernetes/clocks.rs", "outage_is_measured_by_the_clock_of_the_api_server"),
        script("recover_h59_one_may_still_serve", "RecoverBesideOthers"),
        elsewhere("node/member/src/tests/recover.rs", "p39_returning_old_majority_is_fenced_and_serves_no_requests"),
    ]),
    row(60, "A user scales or edits the StatefulSet manually",
        "the template is replaced entirely; the size is raised immediately and lowered only by the removal protocol",
        &[Fault::ForeignEdit], &[
        test(PASSES, "manual_edits_of_managed_objects_are_reverted", "ForeignTemplateStays"),
        script("h33_lost_slots_are_raised", "SlotsAreNotRaised"),
    ]),
    row(61, "A removed label or annotation makes a member look lost",
        "objects with known names are fetched by name; a member that responds from its volume has not lost it",
        &[Fault::ForeignEdit], &[
        script("h61_unstamped_and_silent", "MarksAboveMembers"),
        script("h61_marks_taken_off", "MarksStayOff"),
        test(MARKS, MARKS_COME_BACK, "UnlabelledIsAbsent"),
        test(MARKS, MARKS_COME_BACK, "MarksStayOff"),
        test(MARKS, "h61_removed_finalizer_is_restored", "MarksStayOff"),
    ]),
    row(62, "Terminating PVCs look healthy until a restart loses all data",
        "they are reported immediately, and their members are replaced one at a time while there is a quorum",
        &[Fault::ClaimLost], &[
        script("h62_volumes_going", "GoingIsWell"),
        test(MARKS, "h62_members_with_terminating_pvcs_are_replaced_one_by_one", "GoingIsWell"),
    ]),
    row(63, "The volumes of a deleted cluster cannot be adopted",
        "the identity is recorded before pods start, so that everything they need exists",
        &[Fault::Recreated], &[
        test(MARKS, "h63_retained_volumes_are_adopted_with_one_spec_change", "AdoptLate"),
    ]),
    row(64, "Full volumes need a quorum to grow, and the quorum needs free space",
        "PVCs are resized regardless of the quorum and of other operations",
        &[Fault::MemberUnreachable], &[
        script("h64_growth_needs_no_quorum", "GrowthNeedsQuorum"),
    ]),
    row(65, "One failing step blocks all repair and scaling",
        "a failed step waits for its retry, and independent steps continue",
        &[Fault::Refused], &[
        script("h65_repair_beside_a_refused_object", "FailureStopsAll"),
        test(MARKS, "h65_object_rejected_by_api_server_blocks_neither_repair_nor_scaling", "FailureStopsAll"),
    ]),
    row(66, "A failed read is reported as a lost quorum",
        "a quorum is reported lost only on evidence; otherwise the status and metrics show `Unknown`",
        &[Fault::ReadFails, Fault::MemberSlow], &[
        test(MARKS, "h66_unreadable_pods_are_not_reported_as_a_lost_quorum", "UnseenIsLost"),
    ]),
    row(67, "A drained node counts as deleted because its name differs from its hostname label",
        "nodes are found by the volume's selector, and an unreadable node counts as existing",
        &[Fault::NodeGone, Fault::ReadFails], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h67_node_of_a_local_volume_is_found_by_its_node_affinity"),
    ]),
    row(68, "A routine step raises a warning that invites a harmful response",
        "a linearizable read proves the quorum, and expected states are not reported as failures",
        &[Fault::LeaderMoves, Fault::SpecFlip], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h68_routine_operations_raise_no_warning"),
        elsewhere("suites/e2e/src/scenarios/promises.rs", "no_warnings"),
    ]),
    row(69, "A cluster without a quorum cannot be stopped",
        "hibernation needs no quorum",
        &[Fault::ClaimLost], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h69_cluster_without_quorum_reports_the_cause_and_can_hibernate"),
    ]),
    row(70, "Argo CD prunes the PVCs",
        "every PVC has annotations that forbid pruning and deletion",
        &[Fault::ForeignEdit], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h70_argo_cd_may_not_prune_any_pvc"),
    ]),
    row(71, "Retained volumes cannot be used after their namespace is deleted",
        "adoption starts the members and asks a quorum of them for the identity",
        &[Fault::Recreated], &[
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h71_unannotated_pvcs_are_adopted_by_querying_their_members"),
        elsewhere("suites/e2e/src/scenarios/namespace.rs", "protect_and_recover"),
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
        elsewhere("operator/src/tests/kubernetes/storage.rs", "h73_storage_class_change_replaces_no_member_unless_it_is_safe"),
    ]),
    row(74, "Ready is true before the spec is in effect",
        "Ready waits for every object, volume and certificate of the generation",
        &[Fault::SpecFlip], &[
        elsewhere("operator/src/tests/kubernetes/status.rs", "h74_ready_condition_waits_until_every_spec_change_is_in_effect"),
        elsewhere("suites/e2e/src/scenarios/promises.rs", "watch_ready"),
    ]),
    row(75, "The kubelet applies `fsGroup`, and the member rejects its data directory",
        "the member removes the group's access at startup",
        &[Fault::SpecFlip], &[
        elsewhere("suites/e2e/src/scenarios/nodes.rs", "three_nodes"),
    ]),
    row(76, "Deletion protection keeps the KvCluster but not its data",
        "admission policies also protect the PVCs and the namespace",
        &[Fault::ClaimLost], &[
        elsewhere("suites/e2e/src/scenarios/namespace.rs", "protect_and_recover"),
    ]),
    row(77, "A restore ends in an empty cluster",
        "the source is latched with the identity, and only `ifEmpty: New` accepts an empty archive",
        &[Fault::SpecFlip, Fault::BucketFails], &[
        script("h77_restore_removed", "RemovedRestoreIsNew"),
        elsewhere(RESTORE, "h77_empty_archive_creates_a_cluster_only_if_the_spec_allows_it"),
    ]),
    row(78, "A cluster starts with other data than the restore requests",
        "the node's token must match the request, and the bootstrap names the restored position",
        &[Fault::SpecFlip, Fault::Kill, Fault::CrashAtEffect, Fault::ReplyLost], &[
        script("h78_restore_changed_when_complete", "AnyRestoreToken"),
        elsewhere(RESTORE, "h78_restore_survives_a_fault_at_any_write_or_call"),
        elsewhere("suites/e2e/src/scenarios/backup.rs", "restore_while_the_operator_is_killed"),
    ]),
    row(79, "A standby stops following after it loses its volume",
        "until the bootstrap is latched, a new volume only starts the restore over",
        &[Fault::ClaimLost, Fault::Wipe], &[
        script("h79_restore_volume_lost", "RestoreKeepsLostVolume"),
        elsewhere(RESTORE, "h79_standby_survives_updates_hibernation_and_a_lost_volume"),
    ]),
    row(80, "A failing backup makes the cluster unready or blocks a repair",
        "backup Secrets are optional volumes, and Ready waits only for the first base",
        &[Fault::BucketFails, Fault::BadSecret], &[
        test(BACKUP, "h80_ready_condition_waits_only_for_the_first_full_backup", "ReadyFollowsBackup"),
    ]),
    row(81, "BackupReady changes with every election",
        "the last report stays until the new leader has read the archive",
        &[Fault::LeaderMoves], &[
        test(BACKUP, "h81_elections_and_client_writes_do_not_rewrite_the_backup_status", "BackupForgotten"),
    ]),
    row(82, "An operator that cannot manage CronJobs stops managing clusters",
        "only clusters with a backup read a CronJob, and it is applied last",
        &[Fault::Refused, Fault::ReadFails], &[
        elsewhere(BACKUP, "h82_cluster_without_backup_needs_no_permission_for_cron_jobs"),
        elsewhere(BACKUP, "h82_rejected_or_unreadable_cron_job_delays_no_update"),
    ]),
    row(83, "A crash during a move leaves a copy that no status names, or clients without a Service",
        "the status names the target first, and the Service follows in the pass that activates it",
        &[Fault::CrashAtEffect, Fault::SpecFlip], &[
        test(MOVES, "h83_keyspace_move_reaches_its_target_despite_a_crash_at_any_write", "MoveUnrecorded"),
        test(MOVES, "h83_keyspace_move_reaches_its_target_despite_a_crash_at_any_write", "ServiceWaits"),
    ]),
    row(84, "A partition switches to a restored copy while its cluster still accepts writes",
        "the old cluster must be deleted, hibernated, or known not to serve the partition",
        &[Fault::ReadFails], &[
        test("operator/src/tests/keyspaces.rs", "h84_partition_switches_to_a_restored_cluster_only_after_the_old_one_stops", "SwitchesWhileUnreachable"),
    ]),
    row(85, "A restore gives a deleted tenant its access back",
        "certificates that no KvKeyspace has are revoked in every cluster of a pool",
        &[Fault::Wipe], &[
        test(TENANTS, "h85_tenant_certificate_revived_by_a_restore_is_revoked", "StraysKept"),
    ]),
    row(86, "A cluster drops a CA that a tenant still uses",
        "each phase of a rotation waits for the CAs that the keyspaces report",
        &[Fault::SpecFlip], &[
        test(TENANTS, "h86_a_rotation_keeps_the_old_ca_while_a_tenant_depends_on_it", "CaDroppedUnderTenant"),
    ]),
    row(87, "A cluster leaves its pool, and cuts off its tenants or reveals the pool's key",
        "the spec is invalid while the cluster has partitions, and a shared key is never copied",
        &[Fault::SpecFlip], &[
        test(TENANTS, "h87_cluster_leaving_a_shared_ca_keeps_tenants_and_never_exports_the_ca_key", "PoolLeftWithTenants"),
    ]),
];
