//! The gauges that report the current state.

use super::call::Service;
use super::maintenance::Standing;
use super::verdict::{Health, Resource, name_of};
use quorate_member::metrics::ServerMetrics;
use quorate_member::{MemberStatus, Role, Serving};

/// The metrics that are omitted until the state machine is open. A zero would look like data loss,
/// and the jump from zero like a burst of writes.
const STATE_METRICS: [&str; 16] = [
    "etcd_debugging_auth_revision",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_keys_total",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_server_is_learner",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "quorate_feature_level",
    "quorate_leases",
    "quorate_members",
    "quorate_memory_state_bytes",
    "quorate_raft_durable_index",
    "quorate_raft_last_index",
    "quorate_raft_term",
];

impl Service {
    /// Refreshes the state gauges and returns all metrics in the Prometheus text format.
    pub fn render_metrics(&self) -> String {
        // Serialize scrapes, so that one does not miss the series that another is resetting.
        let _rendering = self.rendering.lock();

        let standing = self.standing();
        update_member_gauges(self, &standing);
        update_membership_gauges(&self.metrics.server, &standing.member);
        update_volume_gauges(self);
        let backups = &self.config.backups;
        backups.archiver.iter().for_each(|it| it.update_metrics());
        backups.restorer.iter().for_each(|it| it.update_metrics());

        let of = &self.metrics.server;
        of.clock_skew.set(standing.clock_skew_ms / 1000);
        of.timestamp_lead
            .set(signed(standing.timestamp_lead_ms / 1000));
        for state in Serving::ALL {
            let gauge = of.serving.with_label_values(&[state.as_str()]);
            gauge.set((state == standing.member.serving).into());
        }
        of.disk_stalled.set(standing.has_stalled_disk().into());
        of.memory_limit_bytes
            .set(signed(standing.memory.limit_bytes));
        of.memory_state_limit_bytes
            .set(signed(self.memory_limit().state_bytes));

        // These are etcd's feature gates, with the values that match this member's behavior.
        let comparison = self.config.comparison;
        for (name, stage, is_on) in [
            ("InitialCorruptCheck", "ALPHA", comparison.at_start),
            ("CompactHashCheck", "ALPHA", comparison.every_ms.is_some()),
            ("LeaseCheckpoint", "ALPHA", true),
            ("LeaseCheckpointPersist", "ALPHA", true),
            ("StopGRPCServiceOnDefrag", "ALPHA", false),
        ] {
            of.features
                .with_label_values(&[name, stage])
                .set(is_on.into());
        }

        self.update_shortage();
        self.update_switch_metric();
        update_verdict_gauges(of, &standing);

        // Reset the gauge, so that the series of disarmed alarms disappear.
        of.alarms.reset();
        for alarm in self.alarms() {
            of.alarms
                .with_label_values(&[&*hex(alarm.member), alarm.kind.name()])
                .set(1);
        }

        if let Some(reader) = self.handle.reader_for_status() {
            of.auth_revision.set(signed(reader.auth().status.revision));
            of.memory_state_bytes.set(signed(reader.memory().bytes));
            of.leases.set(signed(reader.leases_total()));
            self.update_keyspace_metrics(&reader);
        }

        let gauges = [
            &of.watch_streams,
            &of.watchers,
            &of.slow_watchers,
            &of.pending_events,
        ];
        for (gauge, count) in gauges.into_iter().zip(self.hub.lock().counts()) {
            gauge.set(signed(count as u64));
        }

        let mut omitted = Vec::new();
        if standing.stored.is_none() || standing.member.applied == 0 {
            omitted.extend(STATE_METRICS);
        }
        if standing.verdict.failures_tolerated.is_none() {
            omitted.push("quorate_cluster_failures_tolerated");
        }
        self.metrics.render_without(&omitted)
    }

    fn update_shortage(&self) {
        let full = self.full_resource();
        for (resource, label) in [
            (Resource::Quota, "quota"),
            (Resource::Volume, "volume"),
            (Resource::Memory, "memory"),
        ] {
            let gauge = self.metrics.server.shortage.with_label_values(&[label]);
            gauge.set((full == Some(resource)).into());
        }
    }
}

fn update_verdict_gauges(metrics: &ServerMetrics, standing: &Standing) {
    let verdict = &standing.verdict;
    for health in Health::ALL {
        let gauge = metrics.cluster_health.with_label_values(&[health.as_str()]);
        gauge.set((health == verdict.health()).into());
    }

    let failures = verdict.failures_tolerated.unwrap_or(0);
    metrics.failures_tolerated.set(signed(failures));

    metrics.member_fault.reset();
    for (id, fault) in &verdict.faults {
        let name = name_of(&standing.member, *id);
        let labels = [name.as_str(), fault.as_str()];
        metrics.member_fault.with_label_values(&labels).set(1);
    }
}

fn update_volume_gauges(service: &Service) {
    let metrics = &service.metrics.server;
    let volume = service.handle.volume();
    let space = volume.space();
    let reserve_bytes = volume.reserve_bytes();
    metrics.volume_size_bytes.set(signed(space.total_bytes));
    metrics.volume_free_bytes.set(signed(space.free_bytes));
    metrics.volume_reserve_bytes.set(signed(reserve_bytes));
}

/// Sets the gauges for this member's Raft state, its load and its store.
fn update_member_gauges(service: &Service, standing: &Standing) {
    let metrics = &service.metrics.server;
    let member = &*standing.member;
    metrics
        .feature_level
        .set(member.versions.feature_level.0.into());
    metrics.has_leader.set(i64::from(member.leader != 0));
    let has_role = |role: Role| i64::from(member.role == role);
    metrics.is_leader.set(has_role(Role::Leader));
    metrics.is_learner.set(has_role(Role::Learner));
    metrics.proposals_committed.set(signed(member.commit));
    metrics.proposals_applied.set(signed(member.applied));
    metrics.raft_term.set(signed(member.term));
    metrics.raft_last_index.set(signed(member.last));
    metrics.raft_durable_index.set(signed(member.durable));
    metrics.incarnation.set(signed(member.incarnation));
    metrics
        .quota_bytes
        .set(standing.quota_bytes.map_or(-1, signed));

    let (requests, bytes) = service.admission.inflight();
    metrics.inflight_requests.set(signed(requests as u64));
    metrics.inflight_bytes.set(signed(bytes as u64));
    let unsent = service.admission.unsent.held();
    metrics.unsent_bytes.set(signed(unsent as u64));

    for role in [Role::Follower, Role::Candidate, Role::Leader, Role::Learner] {
        let gauge = metrics.raft_role.with_label_values(&[role.as_str()]);
        gauge.set(has_role(role));
    }

    if member.member_id != 0 {
        let id = hex(member.member_id);
        service.metrics.network.know(&id);
        metrics.server_id.with_label_values(&[&id]).set(1);
    }

    if let Some(stored) = &standing.stored {
        metrics.cluster_version.with_label_values(&["3.7"]).set(1);
        metrics.db_total_bytes.set(signed(stored.size_bytes));
        metrics.db_in_use_bytes.set(signed(stored.in_use_bytes));
        metrics.keys.set(signed(stored.keys));
        metrics.current_revision.set(stored.revision.0);
        metrics.compact_revision.set(stored.compact_revision.0);
    }
}

/// Sets the gauges for the peers' progress, and for the members' names and number.
fn update_membership_gauges(metrics: &ServerMetrics, member: &MemberStatus) {
    // Reset the gauge, so that the series of removed members disappear.
    metrics.raft_peer_matched.reset();
    for peer in &member.peers {
        if let Some(matched) = peer.matched {
            let id = hex(peer.id);
            metrics
                .raft_peer_matched
                .with_label_values(&[&id])
                .set(signed(matched));
        }
    }

    metrics.member_info.reset();
    for known in member.members.iter() {
        let id = hex(known.id);
        // A member has no name until its first start.
        let name = Some(&*known.name).filter(|name| !name.is_empty());
        let labels = [&*id, name.unwrap_or(&id)];
        metrics.member_info.with_label_values(&labels).set(1);
    }

    let learners = member.members.iter().filter(|member| member.learner);
    let learners = learners.count() as u64;
    let voters = member.members.len() as u64 - learners;
    for (role, count) in [("voter", voters), ("learner", learners)] {
        let gauge = metrics.members.with_label_values(&[role]);
        gauge.set(signed(count));
    }
}

fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Adds one to a gauge until it is dropped.
pub struct Open(prometheus::IntGauge);

impl Open {
    pub fn new(gauge: prometheus::IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.dec();
    }
}
