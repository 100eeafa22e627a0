//! Runs real passes against the in-process API server, from creation to deletion, with faults at
//! every write.

use std::collections::BTreeMap;

use crate::crd::{ConditionStatus, KvClusterStatus};
use crate::plan::{Plan, Requeue, plan};
use crate::platform::kubernetes::{Clock, Kubernetes, LiveObjects};
use crate::reconcile::{Memory, Observation, Platform as _, reconcile};
use crate::tests::settings::member_settings;
use crate::validate::validate;
use serde_json::{Value, json};

use super::api::{FAULTS, Fault, collection};
use super::sets::{Around, CALL_FAULTS, CallFault, apply_cluster, edit};

/// The state that one reconcile pass observed.
pub(super) type Seen = Observation<LiveObjects>;

/// Observes and plans without applying. Returns `None` if the KvCluster is missing or invalid.
pub(super) async fn decide(platform: &mut Kubernetes) -> Option<(Seen, Plan)> {
    let cluster = platform.read().await.ok()??;
    let record = cluster.status.as_ref().map(KvClusterStatus::record);
    let desired = validate(&cluster, &record.unwrap_or_default(), member_settings).ok()?;
    let seen = platform.observe(cluster).await.ok()?;
    let decided = plan(&desired, &seen.observed, &[]);
    Some((seen, decided))
}

/// An operator process. It crashes at every fault, and restarts without any in-memory state.
pub(super) struct Operator<'a> {
    around: &'a Around,
    pub(super) platform: Kubernetes,
    memory: Memory,
    domain: Option<&'static str>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(around: &'a Around) -> Operator<'a> {
        Operator::with_domain(around, None)
    }

    /// Creates an operator with this value of `--cluster-domain`.
    pub(super) fn with_domain(around: &'a Around, domain: Option<&'static str>) -> Operator<'a> {
        let client = around.api.client();
        let flag = domain.map(str::to_owned);
        Operator {
            around,
            platform: Kubernetes::new(client, "data", "orders", flag, member_settings),
            memory: Memory::default(),
            domain,
        }
    }

    pub(super) fn by_clock(mut self, clock: Clock) -> Self {
        self.platform = self.platform.with_clock(clock);
        self
    }

    /// Runs one reconcile pass. Returns `None` if the KvCluster no longer exists.
    pub(super) async fn pass(&mut self) -> Option<Requeue> {
        self.around.settle();
        match Box::pin(reconcile(&mut self.platform, &mut self.memory)).await {
            Ok(Some(pass)) if pass.failure.is_none() => Some(pass.requeue()),
            Ok(None) => None,
            Ok(Some(_)) | Err(_) => {
                *self = Operator::with_domain(self.around, self.domain);
                Some(Requeue::Soon)
            }
        }
    }

    /// Runs one pass, but does not restart the operator if it fails.
    pub(super) async fn try_pass(&mut self) {
        self.around.settle();
        self.reconcile().await;
    }

    /// Like `try_pass`, but without running the controllers and the kubelet first.
    pub(super) async fn reconcile(&mut self) {
        // Ignore the result, because tests read the outcome from the status.
        let _ = reconcile(&mut self.platform, &mut self.memory).await;
    }

    /// Runs `count` passes and ignores their outcomes.
    pub(super) async fn passes(&mut self, count: u32) {
        for _ in 0..count {
            self.pass().await;
        }
    }

    /// Runs `count` passes and asserts that they write nothing.
    pub(super) async fn rests(&mut self, count: u32) {
        let before = self.around.api.store().writes;
        self.passes(count).await;
        let after = self.around.api.store().writes;
        assert_eq!(after, before, "a quiet cluster is written to");
    }

    /// Runs passes until the operator is idle. If it never is, the error lists the conditions.
    pub(super) async fn converge(&mut self) -> Result<(), String> {
        for _ in 0..400 {
            match self.pass().await {
                Some(Requeue::Idle) | None => return Ok(()),
                Some(Requeue::Now | Requeue::Soon | Requeue::Refused) => {}
            }
        }
        Err(format!(
            "not converged: {:#?}",
            status(self.around).conditions
        ))
    }

    pub(super) async fn converged(&mut self) {
        if let Err(why) = self.converge().await {
            panic!("{why}");
        }
    }
}

/// Creates a cluster without TLS, and returns its operator once it has converged.
pub(super) async fn serving(around: &Around, replicas: u32) -> Operator<'_> {
    apply_cluster(around, replicas);
    let mut operator = Operator::new(around);
    operator.converged().await;
    operator
}

pub(super) fn status(around: &Around) -> KvClusterStatus {
    let objects = around.api.store().all("kvclusters");
    serde_json::from_value(objects["orders"]["status"].clone()).expect("a status")
}

/// Deletes the PVCs and pods with these ordinals.
pub(super) fn lose(around: &Around, slots: &[u8]) {
    let mut store = around.api.store();
    for slot in slots {
        for (resource, name) in [
            ("persistentvolumeclaims", format!("data-orders-{slot}")),
            ("pods", format!("orders-{slot}")),
        ] {
            let path = format!("{}/{name}", collection(resource));
            let live = store.objects[&path].clone();
            store.mark_deleted(&path, &live);
        }
    }
}

pub(super) fn replicas(count: u32) -> Value {
    json!({"spec": {"replicas": count}})
}

pub(super) fn names(around: &Around, resource: &str) -> Vec<String> {
    around.api.store().all(resource).into_keys().collect()
}

fn row(around: &Around, type_: &str) -> ConditionStatus {
    let mut rows = status(around).conditions.into_iter();
    rows.find(|row| row.type_ == type_)
        .expect("the condition is there")
}

pub(super) fn condition(around: &Around, type_: &str) -> (String, String) {
    let row = row(around, type_);
    (row.status, row.reason)
}

pub(super) fn message(around: &Around, type_: &str) -> String {
    row(around, type_).message
}

#[tokio::test]
async fn new_cluster_reaches_three_voters_and_is_then_left_alone() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let seen = status(&around);
    assert_eq!(around.group().voters().len(), 3);
    assert_eq!(seen.ready.as_deref(), Some("3/3"));
    assert_eq!(seen.phase.as_deref(), Some("Running"));
    assert_eq!(condition(&around, "Available").0, "True");
    assert_eq!(names(&around, "pods"), ["orders-0", "orders-1", "orders-2"]);
    for (name, pod) in around.api.store().all("pods") {
        assert_eq!(
            pod["metadata"]["labels"]["quorate.dev/role"], "voter",
            "{name}"
        );
    }
    // Every PVC is annotated with a member ID, which differs from the pod ordinal.
    for (name, claim) in around.api.store().all("persistentvolumeclaims") {
        let stamp = &claim["metadata"]["annotations"]["quorate.dev/member-id"];
        assert!(
            stamp.as_str().is_some_and(|id| id.len() == 16),
            "{name}: {stamp}"
        );
    }
    operator.rests(20).await;
    assert_eq!(operator.pass().await, Some(Requeue::Idle));
    // A newly started operator also has nothing to write.
    let mut next = Operator::new(&around);
    next.rests(2).await;
    assert_eq!(next.pass().await, Some(Requeue::Idle));
}

#[tokio::test]
async fn member_addresses_use_the_domain_of_the_spec() {
    let around = Around::new().await;
    apply_cluster(&around, 1);
    edit(&around, &json!({"spec": {"clusterDomain": "example.org"}}));
    let mut operator = Operator::new(&around);
    while names(&around, "statefulsets").is_empty() {
        operator.pass().await;
    }
    let set = around.api.store().all("statefulsets")["orders"].to_string();
    assert!(
        set.contains("$(POD_NAME).orders-peers.data.svc.example.org:2380"),
        "{set}"
    );
}

#[tokio::test]
async fn cluster_scales_to_any_size() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    for size in [5, 3, 1, 2, 4] {
        edit(&around, &replicas(size));
        operator.converged().await;
        let count = usize::try_from(size).expect("small");
        assert_eq!(around.group().voters().len(), count);
        assert_eq!(names(&around, "pods").len(), count);
        assert_eq!(
            names(&around, "persistentvolumeclaims").len(),
            count,
            "claims left behind"
        );
        let budget = around.api.store().all("poddisruptionbudgets")["orders"].clone();
        assert_eq!(budget["spec"]["minAvailable"], size / 2 + 1);
    }
}

/// The API requests that the operator's RBAC role allows.
pub(super) const ALLOWED: &[(&str, &[&str])] = &[
    ("kvclusters", &["get", "list", "watch", "patch"]),
    ("kvclusters/status", &["get", "update", "patch"]),
    ("kvkeyspaces", &["get", "list", "watch", "patch"]),
    ("kvkeyspaces/status", &["get", "update", "patch"]),
    (
        "statefulsets",
        &["get", "list", "create", "patch", "delete"],
    ),
    ("pods", &["get", "list", "patch", "delete"]),
    ("pods/eviction", &["create"]),
    (
        "persistentvolumeclaims",
        &["get", "list", "create", "patch", "delete"],
    ),
    ("services", &["get", "list", "create", "patch", "delete"]),
    ("configmaps", &["get", "list", "create", "patch", "delete"]),
    (
        "serviceaccounts",
        &["get", "list", "create", "patch", "delete"],
    ),
    (
        "poddisruptionbudgets",
        &["get", "list", "create", "patch", "delete"],
    ),
    (
        "networkpolicies",
        &["get", "list", "create", "patch", "delete"],
    ),
    ("storageclasses", &["get"]),
    ("secrets", &["get", "create", "patch", "delete"]),
    ("certificates", &["get", "create", "patch", "delete"]),
    ("cronjobs", &["get", "create", "patch", "delete"]),
    ("events", &["list"]),
    ("persistentvolumes", &["get"]),
    ("nodes", &["get", "list"]),
];

#[tokio::test]
async fn operator_needs_only_the_permissions_of_its_rbac_role() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    edit(&around, &replicas(1));
    operator.converged().await;
    for backup in [json!({"url": "file:///backup"}), Value::Null] {
        edit(&around, &json!({"spec": {"backup": backup}}));
        operator.passes(30).await;
    }
    for (verb, resource) in &around.api.store().calls {
        let row = ALLOWED.iter().find(|(name, _)| name == resource);
        let allowed = row.is_some_and(|(_, verbs)| verbs.contains(&verb.as_str()));
        assert!(allowed, "{verb} {resource} is not in the role");
    }
}

#[tokio::test]
async fn changed_template_restarts_every_pod_leader_last() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let leader_slot = {
        let group = around.group();
        group.members[&group.leader].0
    };
    let uids = |around: &Around| -> BTreeMap<String, String> {
        let pods = around.api.store().all("pods").into_iter();
        pods.map(|(name, pod)| (name, pod["metadata"]["uid"].to_string()))
            .collect()
    };
    let before = uids(&around);
    edit(
        &around,
        &json!({"spec": {"config": {"election-timeout": "2000"}}}),
    );
    let mut order = Vec::new();
    let mut maps = 1;
    for _ in 0..400 {
        let idle = operator.pass().await == Some(Requeue::Idle);
        maps = maps.max(names(&around, "configmaps").len());
        let now = uids(&around);
        for (name, uid) in &before {
            let anew = now.get(name).is_some_and(|new| new != uid);
            if anew && !order.contains(name) {
                order.push(name.clone());
            }
        }
        assert!(
            around.group().has_quorum(),
            "the quorum was lost by an update"
        );
        if idle {
            break;
        }
    }
    assert_eq!(order.len(), 3, "not every pod began anew: {order:?}");
    assert_eq!(
        order.last(),
        Some(&format!("orders-{leader_slot}")),
        "{order:?}"
    );
    assert_eq!(condition(&around, "Ready").0, "True");
    assert_eq!(maps, 3, "the old settings stay for running pods");
    assert_eq!(names(&around, "configmaps").len(), 2, "and go with them");
}

#[tokio::test]
async fn member_with_a_deleted_pvc_is_replaced() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = around.group().voters();
    lose(&around, &[1]);
    operator.converged().await;
    let after = around.group().voters();
    assert_eq!(after.len(), 3);
    let kept = after.iter().filter(|id| before.contains(id)).count();
    assert_eq!(kept, 2, "a lost disk is a new member: {before:?} {after:?}");
    assert_eq!(status(&around).ready.as_deref(), Some("3/3"));
}

#[tokio::test]
async fn h03_losing_two_of_three_disks_is_reported_and_not_repaired_automatically() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let members = || {
        let group = around.group();
        (group.config_index, group.voters())
    };
    let before = members();
    lose(&around, &[1, 2]);
    operator.passes(10).await;
    let lost = ("False".to_owned(), "QuorumLost".to_owned());
    assert_eq!(condition(&around, "QuorumHealthy"), lost);
    let none = ("False".to_owned(), "NoQuorum".to_owned());
    assert_eq!(condition(&around, "Available"), none);
    let seen = status(&around);
    assert_eq!(
        seen.quorum.map(|quorum| quorum.state).as_deref(),
        Some("False")
    );
    let message = message(&around, "QuorumHealthy");
    for evidence in [
        "1 of 3 voters can participate and 2 are needed",
        "(orders-0): it is running and has its data",
        "(orders-1): its data directory is empty",
        "(orders-2): its data directory is empty",
    ] {
        assert!(message.contains(evidence), "no `{evidence}` in: {message}");
    }
    // A newly started operator also sees the lost quorum, and writes nothing.
    let writes = around.api.store().writes;
    let mut operator = Operator::new(&around);
    operator.passes(20).await;
    assert_eq!(
        around.api.store().writes,
        writes,
        "something was done about it"
    );
    assert_eq!(members(), before);
}

#[tokio::test]
async fn unresponsive_members_make_quorum_health_unknown_not_lost() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    around.group().mute.extend([0, 1, 2]);
    operator.passes(10).await;
    let unknown = ("Unknown".to_owned(), "Unreachable".to_owned());
    assert_eq!(condition(&around, "QuorumHealthy"), unknown);
}

#[tokio::test]
async fn unused_config_maps_are_deleted_and_used_ones_stay() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    // Count only the startup ConfigMaps. The one with reloadable settings always stays.
    let maps = || {
        let mut maps = names(&around, "configmaps");
        maps.retain(|name| name != "orders-settings");
        maps
    };
    let first = maps();
    assert_eq!(first.len(), 1);
    // With manual updates, the pods keep using their old ConfigMap until a user restarts them.
    edit(
        &around,
        &json!({"spec": {"update": {"strategy": "Manual"}, "config": {"election-timeout": "2000"}}}),
    );
    operator.passes(30).await;
    assert_eq!(maps().len(), 2, "{:?}", maps());
    // A ConfigMap with a matching name and selector labels but no owner must not be deleted.
    let foreign = json!({"metadata": {"name": "orders-config-mine", "namespace": "data",
        "labels": {"app.kubernetes.io/name": "quorate", "app.kubernetes.io/instance": "orders",
                   "app.kubernetes.io/component": "node"}}});
    super::api::make(&mut around.api.store(), "configmaps", foreign);
    edit(
        &around,
        &json!({"spec": {"update": {"strategy": "RollingLeaderLast"}}}),
    );
    operator.converged().await;
    let left = maps();
    assert_eq!(left.len(), 2, "{left:?}");
    assert!(!left.contains(&first[0]), "{left:?}");
    assert!(left.contains(&"orders-config-mine".to_owned()), "{left:?}");
}

#[tokio::test]
async fn manual_edits_of_managed_objects_are_reverted() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let path = format!("{}/orders", collection("statefulsets"));
    let template = around.api.store().objects[&path]["spec"]["template"].clone();
    around.api.store().edited = true;
    for change in [
        json!({"spec": {"replicas": 0}}),
        json!({"spec": {"replicas": 1}}),
        json!({"spec": {"template": {"metadata": {"labels": {"foreign": "yes"}},
            "spec": {"terminationGracePeriodSeconds": 1}}}}),
    ] {
        {
            let mut store = around.api.store();
            let mut set = store.objects[&path].clone();
            super::api::merge(&mut set, &change);
            store.put(&path, set);
        }
        operator.converged().await;
        let set = around.api.store().objects[&path].clone();
        assert_eq!(set["spec"]["replicas"], 3, "{change}");
        assert_eq!(set["spec"]["template"], template, "{change}");
        assert_eq!(around.group().voters().len(), 3);
    }
}

#[tokio::test]
async fn hibernated_cluster_wakes_with_the_same_members() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = around.group().voters();
    edit(&around, &json!({"spec": {"hibernate": true}}));
    operator.passes(100).await;
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    assert_eq!(names(&around, "persistentvolumeclaims").len(), 3);
    assert_eq!(
        condition(&around, "Available"),
        ("False".into(), "Hibernated".into())
    );
    edit(&around, &json!({"spec": {"hibernate": false}}));
    operator.converged().await;
    assert_eq!(around.group().voters(), before);
    assert_eq!(status(&around).ready.as_deref(), Some("3/3"));
}

fn size(of: &str) -> Value {
    json!({"spec": {"storage": {"size": of}}})
}

/// Returns the pod UIDs, the StatefulSet's UID, and the sizes of all PVCs and the PVC template.
fn grown(around: &Around) -> (Vec<Value>, Value, Vec<String>) {
    let store = around.api.store();
    let uid = |object: &Value| object["metadata"]["uid"].clone();
    let text = |object: &Value| object.as_str().unwrap_or_default().to_owned();
    let set = store.all("statefulsets")["orders"].clone();
    let claims = store.all("persistentvolumeclaims");
    let claims = claims
        .values()
        .map(|claim| &claim["status"]["capacity"]["storage"]);
    let mut sizes: Vec<String> = claims.map(text).collect();
    let template = &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"];
    sizes.push(text(&template["storage"]));
    (
        store.all("pods").values().map(uid).collect(),
        uid(&set),
        sizes,
    )
}

#[tokio::test]
async fn h35_expansion_recreates_the_statefulset_and_keeps_its_pods() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let (pods, set, sizes) = grown(&around);
    assert_eq!(sizes, ["8Gi"; 4]);
    edit(&around, &size("10Gi"));
    operator.converged().await;
    let (after, anew, sizes) = grown(&around);
    assert_eq!(sizes, ["10Gi"; 4]);
    assert_eq!(
        after, pods,
        "a pod was begun anew for a volume that grows in use"
    );
    assert_ne!(
        anew, set,
        "the set names another size only if it is another set"
    );
    assert_eq!(condition(&around, "StorageReady").0, "True");
    operator.rests(3).await;
}

#[tokio::test]
async fn volumes_that_cannot_grow_are_reported_and_block_nothing() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    around.api.store().full = true;
    edit(&around, &size("10Gi"));
    operator.passes(30).await;
    let failed = ("False".to_owned(), "ResizeFailed".to_owned());
    assert_eq!(condition(&around, "StorageReady"), failed);
    assert_eq!(condition(&around, "Available").0, "True");
    // The failed resize does not block scaling, and the size can be set back.
    edit(&around, &replicas(2));
    operator.passes(60).await;
    assert_eq!(around.group().voters().len(), 2);
    edit(&around, &size("8Gi"));
    operator.converged().await;
    assert_eq!(condition(&around, "StorageReady").0, "True");
    // The operator checks that the StorageClass allows expansion before it writes anything.
    around.api.store().full = false;
    let class = "/apis/storage.k8s.io/v1/storageclasses/standard";
    around.api.store().objects.remove(class);
    edit(&around, &size("20Gi"));
    operator.passes(10).await;
    let refused = ("False".to_owned(), "NotExpandable".to_owned());
    assert_eq!(condition(&around, "StorageReady"), refused);
    edit(&around, &size("4Gi"));
    operator.passes(10).await;
    let refused = ("False".to_owned(), "ShrinkRefused".to_owned());
    assert_eq!(condition(&around, "StorageReady"), refused);
}

/// Expands a cluster's volumes, with a fault at the given write. Returns the number of writes.
async fn growth(fault: Option<(usize, Fault)>) -> usize {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    let (pods, _, _) = grown(&around);
    let begun = around.api.store().writes;
    around.api.store().fault = fault.map(|(number, fault)| (begun + number, fault));
    edit(&around, &size("10Gi"));
    if let Err(why) = operator.converge().await {
        panic!("{fault:?}: {why}");
    }
    let (after, _, sizes) = grown(&around);
    assert_eq!(sizes, ["10Gi"; 2], "{fault:?}");
    assert_eq!(after, pods, "{fault:?}");
    around.api.store().writes - begun
}

#[tokio::test]
async fn h35_expansion_survives_a_fault_at_any_write() {
    let writes = growth(None).await;
    assert!(
        writes >= 6,
        "only {writes} writes: the faults below reach nothing"
    );
    for number in (0..writes).step_by(quorate_support::effort::choose(4, 1)) {
        for fault in FAULTS {
            growth(Some((number, fault))).await;
        }
    }
}

#[tokio::test]
async fn h35_deleting_a_cluster_whose_statefulset_is_missing_removes_its_pods() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    edit(&around, &size("10Gi"));
    while !names(&around, "statefulsets").is_empty() {
        operator.pass().await;
        around.settle();
    }
    assert_eq!(names(&around, "pods").len(), 3);
    delete(&around);
    operator.converged().await;
    around.settle();
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
}

#[tokio::test]
async fn h33_pod_of_a_new_voter_returns_although_no_status_has_listed_it() {
    for passes_after_promotion in 0..4 {
        let around = Around::new().await;
        let mut operator = serving(&around, 1).await;
        let members = json!({"status": {"members": status(&around).members}});
        edit(&around, &replicas(2));
        let mut passes_left = passes_after_promotion + 1;
        while passes_left > 0 {
            operator.pass().await;
            // Undo the pass's report, as if that write had failed.
            edit(&around, &members);
            passes_left -= usize::from(around.group().voters().len() == 2);
        }
        let one_pod = json!({"spec": {"replicas": 1}});
        around.api.store().edited = true;
        around.api.store().edit("statefulsets", "orders", &one_pod);
        operator.converged().await;
        assert_eq!(names(&around, "pods"), ["orders-0", "orders-1"]);
        assert_eq!(condition(&around, "Available").0, "True");
    }
}

pub(super) fn delete(around: &Around) {
    let mut store = around.api.store();
    let path = format!("{}/orders", collection("kvclusters"));
    let live = store.objects[&path].clone();
    store.mark_deleted(&path, &live);
}

#[tokio::test]
async fn retained_pvcs_are_not_touched_by_a_new_cluster_of_the_same_name() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    delete(&around);
    operator.converged().await;
    around.settle();
    around.settle();
    assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    assert_eq!(names(&around, "services"), Vec::<String>::new());
    let claims = around.api.store().all("persistentvolumeclaims");
    assert_eq!(claims.len(), 3);
    apply_cluster(&around, 3);
    let mut operator = Operator::new(&around);
    operator.passes(30).await;
    let after = around.api.store().all("persistentvolumeclaims");
    assert_eq!(after, claims, "the claims of another cluster were touched");
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    let refused = ("False".to_owned(), "AdoptionRequired".to_owned());
    assert_eq!(condition(&around, "Ready"), refused);
    assert_eq!(condition(&around, "StorageReady"), refused);
}

#[tokio::test]
async fn slow_members_are_neither_replaced_nor_reported_as_a_lost_quorum() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = (around.group().config_index, names(&around, "pods"));
    // Make one member unresponsive, which leaves a quorum, and then a second one.
    for slot in [1, 2] {
        around.group().mute.insert(slot);
        operator.passes(10).await;
        let after = (around.group().config_index, names(&around, "pods"));
        assert_eq!(after, before, "H8: silence was taken for absence");
    }
    assert_eq!(condition(&around, "QuorumHealthy").0, "True");
    assert_eq!(condition(&around, "Ready").0, "False");
    let after = (around.group().config_index, names(&around, "pods"));
    assert_eq!(after, before, "H8: silence was taken for absence");
    around.group().mute.clear();
    operator.converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn deleted_cluster_with_policy_delete_leaves_nothing_behind() {
    let around = Around::new().await;
    apply_cluster(&around, 3);
    edit(
        &around,
        &json!({"spec": {"storage": {"whenDeleted": "Delete"}}}),
    );
    let mut operator = Operator::new(&around);
    operator.converged().await;
    delete(&around);
    operator.converged().await;
    around.settle();
    around.settle();
    let in_namespace = |path: &&String| path.contains("/namespaces/data/");
    let left: Vec<String> = around
        .api
        .store()
        .objects
        .keys()
        .filter(in_namespace)
        .cloned()
        .collect();
    assert_eq!(left, Vec::<String>::new());
}

/// Scales a new cluster to 2 voters and then 1, with one fault. Returns the write and call counts.
async fn life(fault: Option<(usize, Fault)>, call: Option<(usize, CallFault)>) -> (usize, usize) {
    let around = Around::new().await;
    apply_cluster(&around, 2);
    around.api.store().fault = fault;
    around.group().call_fault = call;
    let mut operator = Operator::new(&around);
    for size in [2, 1] {
        edit(&around, &replicas(size));
        if let Err(why) = operator.converge().await {
            panic!("{fault:?} {call:?}: {why}");
        }
        let voters = u32::try_from(around.group().voters().len()).expect("small");
        assert_eq!(voters, size, "{fault:?} {call:?}");
    }
    assert_eq!(
        names(&around, "persistentvolumeclaims"),
        ["data-orders-0"],
        "{fault:?} {call:?}"
    );
    let calls = around.group().calls;
    (around.api.store().writes, calls)
}

#[tokio::test]
async fn cluster_survives_a_fault_at_any_write() {
    let (writes, _) = life(None, None).await;
    assert!(
        writes > 30,
        "only {writes} writes: the faults below reach nothing"
    );
    // Each tested write gets one kind of fault, and a short run tests every ninth write.
    // The release list gives every kind to every write.
    let all = std::env::var_os("QUORATE_ALL_FAULTS").is_some();
    for number in (0..writes).step_by(quorate_support::effort::choose(9, 1)) {
        for (kind, fault) in FAULTS.into_iter().enumerate() {
            if all || kind == number % FAULTS.len() {
                life(Some((number, fault)), None).await;
            }
        }
    }
}

#[tokio::test]
async fn cluster_survives_a_fault_at_any_call_to_a_member() {
    let (_, calls) = life(None, None).await;
    assert!(
        calls >= 5,
        "only {calls} calls: the faults below reach nothing"
    );
    for number in (0..calls).step_by(quorate_support::effort::choose(9, 1)) {
        for fault in CALL_FAULTS {
            life(None, Some((number, fault))).await;
        }
    }
}

#[tokio::test]
async fn cluster_converges_despite_stale_api_server_reads() {
    for lag in [1, 2, 5] {
        let around = Around::new().await;
        apply_cluster(&around, 3);
        let mut operator = Operator::new(&around);
        around.api.store().lag = lag;
        operator.passes(60).await;
        around.api.store().lag = 0;
        operator.converged().await;
        assert_eq!(around.group().voters().len(), 3, "lag {lag}");
        assert_eq!(
            names(&around, "persistentvolumeclaims").len(),
            3,
            "lag {lag}"
        );
    }
}

#[tokio::test]
async fn two_concurrent_operators_create_one_cluster() {
    let around = Around::new().await;
    apply_cluster(&around, 3);
    let mut other = Operator::new(&around);
    for _ in 0..60 {
        // One operator plans a step but applies it only after the other has run more passes.
        let mut late =
            Kubernetes::new(around.api.client(), "data", "orders", None, member_settings);
        around.settle();
        let (mut seen, decided) = decide(&mut late).await.expect("there");
        other.passes(3).await;
        if let Some(step) = decided.step {
            // The step must be rejected or harmless. The model asserts the invariants.
            let _ = late.apply(&mut seen, &step).await;
        }
    }
    other.converged().await;
    assert_eq!(around.group().voters().len(), 3);
    assert_eq!(names(&around, "pods").len(), 3);
}
