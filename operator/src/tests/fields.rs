//! Checks that every spec field either has an effect or is rejected by name.
//!
//! Each leaf of the schema is set to two different values. Either the validated spec or a rendered
//! object must differ between the two, or the error must name the field. The few fields that act
//! elsewhere are listed in a table with the test that covers them.
//!
//! Must not know: what a field means.

use crate::crd::{KvCluster, schema};
use crate::desired::{Desired, Sizes};
use crate::ids::ObjectUid;
use crate::platform::kubernetes::Names;
use crate::platform::kubernetes::objects::{Inputs, Object, render, set, verification};
use crate::record::Record;
use crate::tests::settings::member_settings;
use crate::validate::{Invalid, validate};
use serde_json::{Value, json};

/// Fields that this version always rejects.
const REFUSED: &[&str] = &["backup.onDelete", "backup.schedule"];

const BUCKET: &str = r#"{"backup": {"url": "s3://a/b", "credentials": {"ambient": true}}}"#;
const DIRECTORY: &str = r#"{"backup": {"url": "file:///a"}}"#;

/// Fields that are rejected unless another one is set, each with a spec that sets it.
const NEEDS: &[(&str, &str)] = &[
    ("backup.caSecretName", BUCKET),
    (
        "backup.credentials.secretName",
        r#"{"backup": {"url": "s3://a/b"}}"#,
    ),
    ("backup.encryption", DIRECTORY),
    ("backup.endpoint", BUCKET),
    ("backup.interval", DIRECTORY),
    ("backup.region", BUCKET),
    ("backup.verifySchedule", DIRECTORY),
    (
        "service.loadBalancerSourceRanges",
        r#"{"service": {"type": "LoadBalancer"}}"#,
    ),
    ("service.nodePort", r#"{"service": {"type": "NodePort"}}"#),
    (
        "extraVolumes[0].readOnly",
        r#"{"extraVolumes": [{"mountPath": "/a"}]}"#,
    ),
    (
        "service.externalTrafficPolicy",
        r#"{"service": {"type": "NodePort"}}"#,
    ),
    (
        "service.loadBalancerClass",
        r#"{"service": {"type": "LoadBalancer"}}"#,
    ),
    (
        "tls.client.caSecretName",
        r#"{"tls": {"client": {"mode": "Secret", "secretName": "a"}}}"#,
    ),
    (
        "tls.client.issuerRef",
        r#"{"tls": {"client": {"mode": "CertManager"}}}"#,
    ),
    (
        "tls.client.secretName",
        r#"{"tls": {"client": {"mode": "Secret"}}}"#,
    ),
    (
        "tls.peer.caSecretName",
        r#"{"tls": {"peer": {"mode": "Secret", "secretName": "a"}}}"#,
    ),
    (
        "tls.peer.issuerRef",
        r#"{"tls": {"peer": {"mode": "CertManager"}}}"#,
    ),
    (
        "tls.peer.secretName",
        r#"{"tls": {"peer": {"mode": "Secret"}}}"#,
    ),
];

/// Fields that affect neither `Desired` nor a rendered object, each with the test that covers it.
const ELSEWHERE: &[(&str, &str, &str)] = &[
    (
        "auth.",
        "kubernetes/auth.rs",
        "declared_auth_reaches_members_before_they_receive_clients",
    ),
    (
        "backup.credentials.ambient",
        "kubernetes/objects.rs",
        "objects_of_cluster_with_backup_match_the_golden_file",
    ),
    (
        "backup.destination",
        "manifests.rs",
        "backup_and_restore_errors_name_the_field_and_the_remedy",
    ),
    (
        "backup.retention",
        "kubernetes/objects.rs",
        "objects_of_cluster_with_backup_match_the_golden_file",
    ),
    (
        "backup.suspend",
        "manifests.rs",
        "backup_and_restore_errors_name_the_field_and_the_remedy",
    ),
    (
        "bootstrap.restore.",
        "kubernetes/restore.rs",
        "node_receives_every_field_and_secret_of_the_restore",
    ),
    (
        "bootstrap.new",
        "fields.rs",
        "bootstrap_creates_a_new_cluster_unless_the_spec_requests_adoption",
    ),
    (
        "bootstrap.switch.",
        "fields.rs",
        "every_field_of_a_switch_has_an_effect",
    ),
    (
        "clientSecrets",
        "kubernetes/certificates.rs",
        "client_secrets_track_credentials_and_are_deleted_when_unlisted",
    ),
    (
        "clusterDomain",
        "kubernetes/passes.rs",
        "member_addresses_use_the_domain_of_the_spec",
    ),
    (
        "monitoring",
        "manifests.rs",
        "defaults_that_the_first_release_stored_are_accepted_with_warnings",
    ),
    (
        "repair.corruptMember",
        "manifests.rs",
        "deprecated_corrupt_member_is_accepted_with_a_warning",
    ),
    (
        "storage.annotations",
        "kubernetes/storage.rs",
        "pvc_metadata_follows_the_spec_and_keeps_foreign_keys",
    ),
    (
        "storage.labels",
        "kubernetes/storage.rs",
        "pvc_metadata_follows_the_spec_and_keeps_foreign_keys",
    ),
    (
        "tls.client.authoritySecretName",
        "kubernetes/keyspaces.rs",
        "keyspace_stays_ready_while_cluster_adopts_and_rotates_a_shared_ca",
    ),
    (
        "tls.client.extraNames",
        "kubernetes/certificates.rs",
        "extra_names_are_added_to_the_server_certificate_and_removed",
    ),
    (
        "tls.client.duration",
        "kubernetes/certificates.rs",
        "certificates_are_valid_for_as_long_as_the_spec_says",
    ),
    (
        "tls.peer.duration",
        "kubernetes/certificates.rs",
        "certificates_are_valid_for_as_long_as_the_spec_says",
    ),
    (
        "update.adoptOperatorChanges",
        "kubernetes/hazards.rs",
        "new_operator_version_restarts_no_cluster",
    ),
];

/// Two valid values for each string field that does not accept arbitrary text.
const TEXTS: &[(&str, [&str; 2])] = &[
    (
        "bootstrap.adopt.clusterUUID",
        [
            "01234567-89ab-cdef-0123-456789abcdef",
            "11234567-89ab-cdef-0123-456789abcdef",
        ],
    ),
    (
        "service.loadBalancerSourceRanges[0]",
        ["10.0.0.0/8", "10.0.0.0/9"],
    ),
    ("backup.endpoint", ["https://a", "https://b"]),
    ("backup.interval", ["1s", "2s"]),
    ("backup.url", ["file:///a", "file:///b"]),
    ("backup.verifySchedule", ["@daily", "@hourly"]),
    ("storage.size", ["1Gi", "2Gi"]),
    ("version", ["0.1.0", "0.1.1"]),
];

/// A leaf of the schema, and two specs that differ in it alone.
struct Leaf {
    path: String,
    specs: [Value; 2],
}

/// The desired state, the rendered objects and the StatefulSet spec that a spec produces.
type Outcome = (Desired, Vec<Object>, Value);

#[derive(Debug, PartialEq)]
enum Verdict {
    HasEffect,
    HasNone,
    RefusedByName,
    RefusedOtherwise(String),
}

#[test]
fn every_field_of_the_spec_has_an_effect_or_is_refused_by_name() {
    let schema = schema().expect("schema");
    let leaves = leaves(&schema["properties"]["spec"], "");
    let mut wrong = Vec::new();
    for leaf in &leaves {
        if ELSEWHERE
            .iter()
            .any(|(path, _, _)| leaf.path.starts_with(path))
        {
            continue;
        }
        let needs = NEEDS.iter().find(|(path, _)| leaf.path.starts_with(path));
        let refused = needs.is_some() || REFUSED.contains(&leaf.path.as_str());
        let expected = match refused {
            true => Verdict::RefusedByName,
            false => Verdict::HasEffect,
        };
        let mut verdicts = vec![(leaf.verdict(None), expected)];
        if let Some((_, other)) = needs {
            let other = serde_json::from_str(other).expect("JSON");
            verdicts.push((leaf.verdict(Some(&other)), Verdict::HasEffect));
        }
        for (found, expected) in verdicts {
            if found != expected {
                wrong.push(format!("spec.{}: {found:?}, not {expected:?}", leaf.path));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let tables = REFUSED.iter().chain(NEEDS.iter().map(|(path, _)| path));
    for path in tables.chain(ELSEWHERE.iter().map(|(path, _, _)| path)) {
        let is_there = leaves.iter().any(|leaf| leaf.path.starts_with(path));
        assert!(is_there, "spec.{path} is in a table and not in the schema");
    }
}

#[test]
fn every_test_named_in_the_spec_field_coverage_table_exists() {
    for (path, file, test) in ELSEWHERE {
        let file = format!("{}/src/tests/{file}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(&file).expect(&file);
        assert!(text.contains(&format!("fn {test}(")), "spec.{path}: {test}");
    }
}

#[test]
fn bootstrap_creates_a_new_cluster_unless_the_spec_requests_adoption() {
    let said = outcome(&json!({"bootstrap": {"new": {}}})).expect("valid");
    assert!(said == outcome(&json!({})).expect("valid"));
    let adopted = json!({"bootstrap": {"adopt": {"clusterUUID": TEXTS[0].1[0]}}});
    assert!(said != outcome(&adopted).expect("valid"));
}

#[test]
fn every_field_of_a_switch_has_an_effect() {
    let with = |change: Value| {
        let mut switch = json!({"endpoints": ["https://a:1"], "secretName": "a"});
        merge(&mut switch, &change);
        let client = json!({"mode": "Secret", "secretName": "server", "clientAuth": "Required"});
        outcome(&json!({"tls": {"client": client}, "bootstrap": {"switch": switch}})).unwrap()
    };
    let plain = with(json!({}));
    assert!(
        plain
            .2
            .to_string()
            .contains("--switch-key=/etc/quorate/switch/tls.key")
    );
    let others = json!({
        "endpoints": ["https://a:2"], "secretName": "b", "user": "root",
        "deadline": "500ms", "ignoreDirectClients": true, "finish": "1",
    });
    let schema = schema().unwrap();
    let switch = &schema["properties"]["spec"]["properties"]["bootstrap"]["properties"]["switch"];
    for name in switch["properties"].as_object().unwrap().keys() {
        assert!(with(json!({name: others[name]})) != plain, "{name}");
    }
}

impl Leaf {
    /// Compares the outcomes of the two specs, after merging `more` into both.
    fn verdict(&self, more: Option<&Value>) -> Verdict {
        let [one, other] = self.specs.clone().map(|mut spec| {
            if let Some(more) = more {
                merge(&mut spec, more);
            }
            outcome(&spec)
        });
        match (one, other) {
            (_, Err(invalid)) => {
                let field = format!("spec.{}", self.path);
                let by_name = invalid.0.iter().all(|error| field.starts_with(&error.path));
                match by_name {
                    true => Verdict::RefusedByName,
                    false => Verdict::RefusedOtherwise(invalid.to_string()),
                }
            }
            (Err(invalid), _) => Verdict::RefusedOtherwise(invalid.to_string()),
            (Ok(one), Ok(other)) if one == other => Verdict::HasNone,
            (Ok(_), Ok(_)) => Verdict::HasEffect,
        }
    }
}

fn outcome(spec: &Value) -> Result<Outcome, Invalid> {
    let body = json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "KvCluster",
        "metadata": {"name": "orders", "namespace": "data"},
        "spec": spec,
    });
    let cluster: KvCluster =
        serde_json::from_value(body).unwrap_or_else(|error| panic!("{spec}: {error}"));
    let mut desired = validate(&cluster, &Record::default(), member_settings)?;
    // A warning about a field does not count as an effect.
    desired.warnings.clear();
    let names = Names {
        namespace: "data".to_owned(),
        cluster: "orders".to_owned(),
        uid: ObjectUid::from("uid"),
        domain: None,
        certified_domains: [].into(),
    };
    let inputs = Inputs {
        names: &names,
        spec: &cluster.spec,
        epoch: 1,
        voters: 3,
        quota_bytes: Sizes::of(&cluster.spec).wanted_quota([]),
        account: None,
        restarted_at: None,
        exists: true,
    };
    // Compare only `spec`, because the annotations hold a digest that changes with any field.
    let set = set(&inputs).expect("rendered").body["spec"].clone();
    let mut objects = render(&inputs).expect("rendered");
    objects.extend(verification(&inputs, None).expect("rendered"));
    Ok((desired, objects, set))
}

/// Returns the leaves below a schema node. Their `specs` are values for that node.
fn leaves(schema: &Value, path: &str) -> Vec<Leaf> {
    let below = |schema: &Value, path: String, wrap: &dyn Fn(Value) -> Value| -> Vec<Leaf> {
        let leaves = leaves(schema, &path).into_iter();
        let wrapped = leaves.map(|leaf| Leaf {
            path: leaf.path,
            specs: leaf.specs.map(wrap),
        });
        wrapped.collect()
    };
    if let Some(fields) = schema["properties"].as_object() {
        let fields = fields.iter().flat_map(|(name, field)| {
            let path = format!("{path}.{name}").trim_start_matches('.').to_owned();
            below(field, path, &|value| {
                let mut node = least(schema);
                node[name] = value;
                node
            })
        });
        return fields.collect();
    }
    if schema["items"].is_object() {
        return below(&schema["items"], format!("{path}[0]"), &|value| {
            json!([value])
        });
    }
    let free = &schema["additionalProperties"];
    if free.is_object() {
        return below(free, format!("{path}.key"), &|value| json!({"key": value}));
    }
    vec![Leaf {
        path: path.to_owned(),
        specs: values(schema, path),
    }]
}

/// Returns the smallest valid value for a schema node.
fn least(schema: &Value) -> Value {
    match schema["type"].as_str() {
        Some("object") => {
            let required = schema["required"].as_array().into_iter().flatten();
            let names = required.filter_map(Value::as_str);
            let fields = names.map(|name| (name.to_owned(), least(&schema["properties"][name])));
            Value::Object(fields.collect())
        }
        Some("array") => json!([]),
        _ => values(schema, "")[0].clone(),
    }
}

/// Returns two different valid values for a schema leaf.
fn values(schema: &Value, path: &str) -> [Value; 2] {
    if let Some(choices) = schema["enum"].as_array() {
        let texts = || choices.iter().filter(|choice| choice.is_string());
        let first = texts().next().expect("a choice");
        let default = schema.get("default").unwrap_or(first);
        let other = texts().rfind(|choice| *choice != default);
        return [default.clone(), other.expect("another choice").clone()];
    }
    match schema["type"].as_str() {
        Some("boolean") => [json!(false), json!(true)],
        // A quota below 1 MiB is rejected.
        Some("integer") if path == "quotaBackendBytes" => [json!(1 << 20), json!(1 << 21)],
        Some("integer") => {
            let first = schema["minimum"].as_f64().unwrap_or(1.0) as i64;
            [json!(first), json!(first + 1)]
        }
        Some("object") => [json!({"a": 1}), json!({"a": 2})],
        Some("string") => texts(schema, path).map(Value::from),
        // The field accepts a number or a string, like a Kubernetes quantity.
        _ => [json!("1"), json!("2")],
    }
}

fn texts(schema: &Value, path: &str) -> [&'static str; 2] {
    if let Some((_, texts)) = TEXTS.iter().find(|(field, _)| *field == path) {
        return *texts;
    }
    match schema["pattern"].as_str() {
        Some(duration) if duration.contains("[smhdw]") => return ["1h", "2h"],
        Some(path) if path.starts_with("^(/") => return ["/a", "/b"],
        _ => {}
    }
    match schema["format"].as_str() {
        Some("date-time") => ["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"],
        _ => ["a", "b"],
    }
}

fn merge(into: &mut Value, more: &Value) {
    match more {
        Value::Object(fields) => {
            for (name, value) in fields {
                merge(&mut into[name], value);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                merge(&mut into[index], item);
            }
        }
        value => *into = value.clone(),
    }
}
