//! Compares the rendered objects byte for byte, because an accidental template change would restart
//! every cluster.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use crate::crd::KvCluster;
use crate::desired::Sizes;
use crate::ids::ObjectUid;
use crate::platform::kubernetes::Names;
use crate::platform::kubernetes::objects::{Inputs, render, set, verification};
use serde_json::{Value, json};

fn names() -> Names {
    Names {
        namespace: "data".to_owned(),
        cluster: "orders".to_owned(),
        uid: ObjectUid::from("11111111-2222-3333-4444-555555555555"),
        domain: None,
        certified_domains: [].into(),
    }
}

fn cluster(spec: &serde_json::Value) -> KvCluster {
    let body = json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "KvCluster",
        "metadata": {"name": "orders", "namespace": "data"},
        "spec": spec,
    });
    serde_json::from_value(body).expect("a KvCluster")
}

fn yaml(cluster: &KvCluster, voters: u32) -> String {
    let names = names();
    let inputs = Inputs {
        names: &names,
        spec: &cluster.spec,
        epoch: 1,
        voters,
        quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
        account: None,
        restarted_at: None,
        exists: true,
    };
    let mut text = String::new();
    let verifies = cluster.spec.verify_schedule().is_some();
    let verification = verification(&inputs, Some("20270115T080000Z"))
        .expect("rendered")
        .into_iter();
    let objects = render(&inputs).expect("rendered").into_iter();
    for object in objects.chain(verification.filter(|_| verifies)) {
        let _ = writeln!(text, "# {}", object.id);
        match object.body {
            Some(body) => {
                let shown = serde_saphyr::to_string(&body).expect("YAML");
                let _ = writeln!(text, "{shown}---");
            }
            None => text.push_str("must not exist\n---\n"),
        }
    }
    let set = set(&inputs).expect("rendered");
    let shown = serde_saphyr::to_string(&set.body).expect("YAML");
    let _ = write!(text, "# the set\n{shown}");
    text
}

/// Compares with the file, or writes it when `UPDATE_GOLDENFILES` is set.
fn check(name: &str, found: &str) {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kubernetes/golden");
    let path = Path::new(folder).join(name);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, found).expect("the golden file is written");
        return;
    }
    let expected = std::fs::read_to_string(&path).expect("the golden file");
    assert!(
        expected == found,
        "{name} differs from what is rendered. If that is meant, run the tests with \
         UPDATE_GOLDENFILES=1: every cluster will be rolled. Rendered:\n{found}"
    );
}

#[test]
fn default_cluster_objects_match_the_golden_file() {
    check("defaults.yaml", &yaml(&cluster(&json!({})), 3));
}

#[test]
fn objects_of_cluster_with_every_field_set_match_the_golden_file() {
    let spec = json!({
        "replicas": 5,
        "version": "0.3.1",
        "image": {"repository": "registry:5000/quorate", "digest": "sha256:abc",
                  "pullSecrets": [{"name": "pull"}]},
        "storage": {"size": "20Gi", "storageClassName": "fast", "accessMode": "ReadWriteOncePod"},
        "resources": {"requests": {"cpu": "500m"}, "limits": {"memory": "2Gi"}},
        "scheduling": {"nodeSelector": {"disk": "ssd"}, "priorityClassName": "database",
            "tolerations": [{"key": "db", "operator": "Exists"}],
            "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone",
                "whenUnsatisfiable": "DoNotSchedule"}]},
        "podMetadata": {"labels": {"team": "a"}, "annotations": {"team.example.com/owner": "b"}},
        "containerSecurityContext": {"readOnlyRootFilesystem": false},
        "env": [{"name": "TZ", "value": "UTC"}],
        "extraVolumes": [{"volume": {"name": "tmp", "emptyDir": {}}, "mountPath": "/tmp"}],
        "terminationGracePeriodSeconds": 90,
        "config": {"heartbeat-interval": "100", "election-timeout": "1000"},
        "quotaBackendBytes": 8_589_934_592_i64,
        "service": {"type": "LoadBalancer", "annotations": {"a": "b"},
            "externalTrafficPolicy": "Local"},
        "podDisruptionBudget": {"enabled": false},
        "networkPolicy": {"enabled": true, "clientFrom": [{"podSelector": {}}]},
        "clusterDomain": "example.org",
        "serviceAccountName": "own",
    });
    check("everything.yaml", &yaml(&cluster(&spec), 3));
}

#[test]
fn objects_of_cluster_with_backup_match_the_golden_file() {
    let spec = json!({
        "tls": {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}},
        "version": "0.3.1",
        "extraVolumes": [{"volume": {"name": "token", "emptyDir": {}}, "mountPath": "/token"}],
        "backup": {"url": "s3://backups/orders", "endpoint": "https://s3.example.com:9000",
            "region": "north", "caSecretName": "ca", "credentials": {"ambient": true},
            "encryption": {"secretName": "keys"}, "interval": "2s", "retention": 0},
    });
    check("backup.yaml", &yaml(&cluster(&spec), 3));
}

#[test]
fn fields_that_do_not_concern_pods_leave_the_template_alone() {
    let names = names();
    let template = |spec: &serde_json::Value, voters| {
        let cluster = cluster(spec);
        let inputs = Inputs {
            names: &names,
            spec: &cluster.spec,
            epoch: 1,
            voters,
            quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
            account: None,
            restarted_at: None,
            exists: true,
        };
        let set = set(&inputs).expect("rendered");
        (set.digest, set.inputs)
    };
    let before = template(&json!({}), 1);
    for same in [
        json!({"replicas": 7}),
        json!({"paused": true}),
        json!({"console": "Disabled"}),
        json!({"clientSecrets": [{"name": "copy", "format": "Kamaji"}]}),
        json!({"storage": {"size": "9Gi"}}),
        json!({"podDisruptionBudget": {"enabled": false}}),
        json!({"quotaBackendBytes": 1_000_000_000}),
        json!({"autoCompaction": {"mode": "Revision", "retention": "1000"}}),
        json!({"config": {"log-level": "debug"}}),
        json!({"bootstrap": {"restore": {"url": "file:///a", "encryption": {"secretName": "a"}}}}),
    ] {
        assert_eq!(template(&same, 7), before, "{same} rolls the cluster");
    }
    // The first release stored these backup defaults. Only `onDelete` may affect the digest.
    let stored = json!({"onDelete": false, "retention": {"count": 7}, "suspend": false});
    let stored = template(&json!({"backup": stored}), 1);
    assert_eq!(stored, template(&json!({"backup": {"onDelete": false}}), 1));
    assert_eq!(stored.0, before.0);
    for other in [
        json!({"config": {"election-timeout": "2000"}}),
        json!({"image": {"tag": "next"}}),
        json!({"resources": {"limits": {"memory": "3Gi"}}}),
    ] {
        assert_ne!(template(&other, 1), before, "{other} reaches no pod");
    }
}

#[test]
fn disruption_budget_is_the_quorum_of_the_voters() {
    let names = names();
    // Columns: current voters, desired voters, expected `minAvailable`.
    let table = [
        (1, 1, 1),
        (3, 3, 2),
        (5, 5, 3),
        (7, 7, 4),
        (3, 5, 2),
        (4, 5, 3),
        (5, 3, 3),
        (0, 3, 1),
        (2, 2, 2),
    ];
    for (voters, wanted, needed) in table {
        let cluster = cluster(&json!({"replicas": wanted}));
        let inputs = Inputs {
            names: &names,
            spec: &cluster.spec,
            epoch: 1,
            voters,
            quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
            account: None,
            restarted_at: None,
            exists: true,
        };
        let objects = render(&inputs).expect("rendered");
        let budget = objects
            .iter()
            .find(|object| object.id == "poddisruptionbudget/orders");
        let body = budget
            .and_then(|budget| budget.body.as_ref())
            .expect("a budget");
        assert_eq!(
            body["spec"]["minAvailable"], needed,
            "{voters} voters, {wanted} wanted"
        );
    }
}

#[test]
fn member_pod_meets_the_restricted_pod_security_standard() {
    let cluster = cluster(&json!({}));
    let names = names();
    let inputs = Inputs {
        names: &names,
        spec: &cluster.spec,
        epoch: 1,
        voters: 0,
        quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
        account: None,
        restarted_at: None,
        exists: true,
    };
    let set = set(&inputs).expect("rendered").body;
    let pod = &set["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(
        pod["securityContext"]["seccompProfile"]["type"],
        "RuntimeDefault"
    );
    assert_eq!(pod["automountServiceAccountToken"], false);
    let context = &pod["containers"][0]["securityContext"];
    assert_eq!(context["allowPrivilegeEscalation"], false);
    assert_eq!(context["capabilities"]["drop"], json!(["ALL"]));
    assert_eq!(context["readOnlyRootFilesystem"], true);
    assert_eq!(set["spec"]["updateStrategy"]["type"], "OnDelete");
    assert_eq!(set["spec"]["podManagementPolicy"], "Parallel");
    assert_eq!(
        set["spec"].get("replicas"),
        None,
        "a template carries no size"
    );
    let text = set.to_string();
    assert!(
        !text.contains("initial-cluster"),
        "H6: a list of members in the template"
    );
}

/// Returns the StatefulSet, and the supporting objects by ID.
fn rendered(spec: &serde_json::Value, names: &Names) -> (Value, BTreeMap<String, Value>) {
    let cluster = cluster(spec);
    let inputs = Inputs {
        names,
        spec: &cluster.spec,
        epoch: 1,
        voters: cluster.spec.replicas.cast_unsigned(),
        quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
        account: None,
        restarted_at: None,
        exists: true,
    };
    let objects = render(&inputs).expect("rendered").into_iter();
    let objects = objects.filter_map(|object| Some((object.id, object.body?)));
    (set(&inputs).expect("rendered").body, objects.collect())
}

#[test]
fn pods_start_in_parallel_and_liveness_needs_no_quorum() {
    let (set, objects) = rendered(&json!({}), &names());
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let path = |probe: &str| container[probe]["httpGet"]["path"].clone();
    // `/readyz` is a linearizable read; `/livez` answers while the process runs (H40).
    assert_eq!(path("livenessProbe"), "/livez");
    assert_eq!(path("startupProbe"), "/livez");
    assert_eq!(path("readinessProbe"), "/readyz");
    assert_eq!(set["spec"]["podManagementPolicy"], "Parallel", "H41");
    let peers = &objects["service/orders-peers"]["spec"];
    assert_eq!(peers["publishNotReadyAddresses"], true, "H46");
    // The `preStop` hook only sleeps before the leader transfer, and calls no member (H31).
    let hook = &container["lifecycle"]["preStop"];
    assert_eq!(hook, &json!({"sleep": {"seconds": 2}}));
}

#[test]
fn allowed_evictions_depend_on_cluster_size_and_ready_voters() {
    // Columns: cluster size, ready voters, allowed evictions of ready pods.
    let table = [
        (1, 1, 0),
        (2, 2, 0),
        (3, 3, 1),
        (3, 2, 0),
        (4, 4, 1),
        (5, 5, 2),
        (5, 4, 1),
        (5, 3, 0),
        (7, 7, 3),
    ];
    for (size, ready, allowed) in table {
        let (_, objects) = rendered(&json!({"replicas": size}), &names());
        let budget = &objects["poddisruptionbudget/orders"]["spec"];
        let needed = size / 2 + 1;
        assert_eq!(budget["minAvailable"], needed, "{size}");
        assert_eq!(i64::max(ready - needed, 0), allowed, "{ready} of {size}");
        // An unready pod can be evicted while the others meet the budget, even if a ready pod
        // cannot (H39).
        assert_eq!(budget["unhealthyPodEvictionPolicy"], "IfHealthyBudget");
        let service = &objects["service/orders-client"]["spec"];
        assert_eq!(
            budget["selector"]["matchLabels"], service["selector"],
            "H38"
        );
    }
}

#[test]
fn member_names_end_in_the_configured_domain() {
    for (domain, end) in [
        (None, ".data.svc"),
        (Some("cluster.local"), ".data.svc.cluster.local"),
        (Some("k8s.example.org"), ".data.svc.k8s.example.org"),
    ] {
        let names = Names {
            domain: domain.map(str::to_owned),
            ..names()
        };
        assert!(
            names.peer_domain().ends_with(end),
            "{domain:?}: {}",
            names.peer_domain()
        );
        let (set, _) = rendered(&json!({}), &names);
        let arguments = set["spec"]["template"]["spec"]["containers"][0]["args"].to_string();
        let me = format!("$(POD_NAME).{}:2380", names.peer_domain());
        assert!(arguments.contains(&me), "{domain:?}: {arguments}");
    }
}

#[test]
fn image_repository_is_used_verbatim_in_the_image_reference() {
    let image = |image: Value| {
        let (set, _) = rendered(&json!({"version": "1.2.3", "image": image}), &names());
        set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
    };
    for (spec, wanted) in [
        (json!({"repository": "host:5000/x"}), "host:5000/x:1.2.3"),
        (
            json!({"repository": "host:5000/x", "tag": "t"}),
            "host:5000/x:t",
        ),
        (
            json!({"repository": "x", "digest": "sha256:ab"}),
            "x@sha256:ab",
        ),
        (
            json!({"repository": "host:5000/x", "tag": "t", "digest": "sha256:ab"}),
            "host:5000/x@sha256:ab",
        ),
    ] {
        assert_eq!(image(spec.clone()), wanted, "{spec}");
    }
}
