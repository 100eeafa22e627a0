//! Tests of manifest validation and its error messages.

use crate::crd::KvCluster;
use crate::manifest::{MANIFEST_BYTES_MAX, parse};
use crate::record::Record;
use crate::tests::settings::member_settings;
use crate::validate::{to_delete, validate};

const HEAD: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {name: a}\n";

/// Parses and validates a manifest, and returns all errors as one string.
fn check(text: &str) -> Result<KvCluster, String> {
    let cluster = parse("a.yaml", text).map_err(|error| error.to_string())?;
    validate(&cluster, &Record::default(), member_settings).map_err(|error| error.to_string())?;
    Ok(cluster)
}

#[test]
fn the_examples_of_the_readme_are_valid_and_warn_of_nothing() {
    let local = include_str!("../../../deploy/examples/kvcluster.yaml");
    assert_eq!(check(local).expect("valid").spec.replicas, 3);
    let cluster = check(include_str!("../../../deploy/examples/kubernetes.yaml")).expect("valid");
    let desired = validate(&cluster, &Record::default(), member_settings).expect("valid");
    assert_eq!((desired.replicas, desired.warnings), (3, Vec::new()));
}

#[test]
fn every_example_of_the_repository_is_valid() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples");
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).expect("examples") {
        let path = entry.expect("an entry").path();
        let text = std::fs::read_to_string(&path).expect("text");
        let shown = path.display().to_string();
        let cluster = parse(&shown, &text).unwrap_or_else(|error| panic!("{error}"));
        validate(&cluster, &Record::default(), member_settings)
            .unwrap_or_else(|error| panic!("{shown}: {error}"));
        names.push(path.file_name().map(std::ffi::OsStr::to_owned));
    }
    assert!(names.len() >= 2, "only {names:?}");
}

#[test]
fn defaults_that_the_first_release_stored_are_accepted_with_warnings() {
    let stored = "{backup: {onDelete: false, retention: {keep: 7}, suspend: false}, \
                  monitoring: {podMonitor: {enabled: true, interval: 30s}}}";
    let cluster = check(&format!("{HEAD}spec: {stored}\n")).expect("valid");
    let desired = validate(&cluster, &Record::default(), member_settings).expect("valid");
    let fields = desired
        .warnings
        .iter()
        .filter_map(|it| it.split(' ').next());
    assert_eq!(Vec::from_iter(fields), ["spec.backup", "spec.monitoring"]);
}

#[test]
fn deprecated_corrupt_member_is_accepted_with_a_warning() {
    let desired = |spec: &str| {
        let cluster = check(&format!("{HEAD}spec: {spec}\n")).expect("valid");
        validate(&cluster, &Record::default(), member_settings).expect("valid")
    };
    for action in ["Report", "Replace"] {
        let mut with = desired(&format!("{{repair: {{corruptMember: {action}}}}}"));
        let warning = with.warnings.pop().expect("a warning");
        assert!(
            warning.starts_with("spec.repair.corruptMember is deprecated"),
            "{warning}"
        );
        assert_eq!(with, desired("{}"));
    }
}

#[test]
fn omitted_fields_have_the_documented_defaults() {
    let spec = check(&format!("{HEAD}spec: {{}}\n")).expect("valid").spec;
    assert_eq!((spec.replicas, spec.storage.size.as_str()), (3, "8Gi"));
    assert_eq!(spec.repair.learner_deadline, "15m");
    assert_eq!(spec.termination_grace_period_seconds, 60);
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table, a row per mistake")]
fn manifest_errors_state_the_location_and_the_remedy() {
    for (body, expected) in [
        (
            "spec: {replica: 3}",
            "a.yaml:4:8: spec.replica: is not a field; did you mean `replicas`?",
        ),
        (
            "spec:\n  replicas: 8",
            "spec.replicas: 8 is out of range; use 1 to 7",
        ),
        (
            "spec:\n  replicas: three",
            "a.yaml:5:13: spec.replicas: `three` is a string; expected an integer",
        ),
        (
            "spec:\n  version: 0.3",
            "spec.version: YAML reads this value as a number; put it in quotes",
        ),
        (
            "spec: {version: latest}",
            "spec.version: `latest` is not a version; write it as in `0.1.0`",
        ),
        (
            "spec: {storage: {size: 1Mi}}",
            "spec.storage.size: 1Mi is too small; use at least 64Mi",
        ),
        (
            "spec: {storage: {size: big}}",
            "spec.storage.size: `big` is not a size",
        ),
        (
            "spec: {storage: {whenScaled: Keep}}",
            "`Keep` is not supported; use one of Retain, Delete",
        ),
        (
            "spec: {repair: {learnerDeadline: soon}}",
            "spec.repair.learnerDeadline: `soon` is no",
        ),
        (
            "spec: {config: {data-dir: /x}}",
            "spec.config.data-dir: is set by the operator",
        ),
        (
            "spec: {config: {experimental-data-dir: /x}}",
            "spec.config.experimental-data-dir: is set by the operator",
        ),
        (
            "spec: {config: {auto-compaction-retention: 1h}}",
            "has a dedicated field; use spec.autoCompaction.retention",
        ),
        (
            "spec: {config: {quota-backend-bytes: '1'}}",
            "spec.config.quota-backend-bytes: has a dedicated field; use spec.quotaBackendBytes",
        ),
        (
            "spec: {env: [{name: A, value: b}, {name: ETCD_DATA_DIR, value: /x}]}",
            "spec.env[1].name: `ETCD_DATA_DIR` is set by the operator; remove it",
        ),
        (
            "spec: {env: [{name: ETCD_LOG_FORMAT, value: text}]}",
            "spec.env[0].name: `ETCD_LOG_FORMAT` is set by the operator; remove it",
        ),
        (
            "spec: {env: [{name: ETCD_AUTO_COMPACTION_RETENTION, value: '24'}]}",
            "spec.env[0].name: `ETCD_AUTO_COMPACTION_RETENTION` has a dedicated field; use \
             spec.autoCompaction.retention",
        ),
        (
            "spec: {config: {a: '1', max-wals: refused}}",
            "spec.config.max-wals: --max-wals=refused is not allowed",
        ),
        (
            "spec: {autoCompaction: {retention: refused}}",
            "spec.autoCompaction.retention: --auto-compaction-retention=refused is not allowed",
        ),
        (
            "spec: {autoCompaction: {mode: periodic}}",
            "`periodic` is not supported; use one of Periodic, Revision",
        ),
        (
            "spec: {quotaBackendBytes: -1}",
            "spec.quotaBackendBytes: -1 is out of range",
        ),
        (
            "spec: {quotaBackendBytes: 1}",
            "spec.quotaBackendBytes: 1 is too small; use 1048576 or more",
        ),
        (
            "spec: {resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}}",
            "spec.resources.requests.memory: 2Gi exceeds the limit of 1Gi; raise",
        ),
        (
            "spec: {podMetadata: {labels: {team: team payments}}}",
            "spec.podMetadata.labels.team: `team payments` is not a valid label value; use",
        ),
        (
            "spec: {scheduling: {nodeSelector: {zone: -a}}}",
            "spec.scheduling.nodeSelector.zone: `-a` is not a valid label value",
        ),
        (
            "spec: {podMetadata: {annotations: {a b: c}}}",
            "spec.podMetadata.annotations: `a b` is not a valid key",
        ),
        (
            "spec: {bootstrap: {adopt: {clusterUUID: 01234567-89AB-CDEF-0123-456789ABCDEF}}}",
            "is not a lower-case UUID",
        ),
        (
            "spec: {auth: {enabled: true}}",
            "spec.auth.rootSecretName: is required when auth is enabled",
        ),
        (
            "spec: {auth: {enabled: false, users: [{name: root}]}}",
            "spec.auth.users[0].name: `root` is built in",
        ),
        (
            "spec: {auth: {enabled: false, roles: [{name: a}, {name: a}]}}",
            "spec.auth.roles[1].name: `a` appears twice",
        ),
        (
            "spec: {auth: {enabled: false, users: [{name: a, roles: [root, b]}]}}",
            "spec.auth.users[0].roles: `b` is not declared",
        ),
        (
            "spec: {auth: {enabled: false, roles: [{name: a, permissions: [{access: Read}]}]}}",
            "spec.auth.roles[0].permissions[0]: set exactly one of key, prefix",
        ),
        (
            "spec: {tls: {client: {secretName: mine}}}",
            "spec.tls.client.secretName: has no effect with mode OperatorManaged; set mode to",
        ),
        (
            "spec: {service: {loadBalancerClass: a}}",
            "spec.service.loadBalancerClass: needs spec.service.type LoadBalancer",
        ),
        (
            "spec: {service: {externalTrafficPolicy: Local}}",
            "spec.service.externalTrafficPolicy: Local needs spec.service.type NodePort or",
        ),
        (
            "spec: {env: [{name: POD_NAME, value: a}]}",
            "spec.env[0].name: `POD_NAME` is set by the operator; remove it",
        ),
        (
            "spec: {extraVolumes: [{mountPath: /var/lib/quorate/, volume: {name: a, emptyDir: {}}}]}",
            "spec.extraVolumes[0].mountPath: `/var/lib/quorate/` is not an absolute path without",
        ),
        (
            "spec: {extraVolumes: [{mountPath: /etc/quorate/tls, volume: {name: a, emptyDir: {}}}]}",
            "spec.extraVolumes[0].mountPath: `/etc/quorate/tls` must be a normalized path outside",
        ),
        (
            "spec: {tls: {peer: {mode: Secret}}}",
            "spec.tls.peer.secretName: is required",
        ),
        (
            "spec: {bootstrap: {switch: {endpoints: ['https://a:2379']}}}",
            "spec.tls.client.mode: clients keep their TLS settings during a switch",
        ),
        (
            "spec: {bootstrap: {switch: {endpoints: ['http://a:2379'], deadline: 1m}}}",
            "spec.bootstrap.switch.deadline: use a duration from",
        ),
        (
            "spec: {bootstrap: {switch: {endpoints: ['http://a:2379'], user: root}}}",
            "spec.bootstrap.switch.secretName: is required",
        ),
        (
            "spec: {bootstrap: {switch: {endpoints: ['http://a:2379'], finish: 'False'}}}",
            "spec.bootstrap.switch.finish: any value starts the takeover",
        ),
        (
            "spec: {bootstrap: {}}",
            "spec.bootstrap: set exactly one of new, adopt",
        ),
        (
            "spec: {replicas: 1, replicas: 2}",
            "the key \"replicas\" appears twice",
        ),
        ("spec: [1]", "spec: this is a list; expected an object"),
        ("spec: {", "a.yaml:"),
        ("", "spec: is missing"),
    ] {
        let error = check(&format!("{HEAD}{body}\n")).expect_err(body);
        assert!(
            error.contains(expected),
            "{body:?} was told\n  {error}\nnot\n  {expected}"
        );
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table, a row per mistake")]
fn backup_and_restore_errors_name_the_field_and_the_remedy() {
    let backup = [
        (
            "{schedule: '0 3 * * *'}",
            "spec.backup: schedule and onDelete are not supported",
        ),
        ("{region: north}", "spec.backup: url is required"),
        (
            "{url: 'https://a/b'}",
            "spec.backup.url: must be s3://BUCKET/PATH",
        ),
        (
            "{url: 's3://a/b'}",
            "spec.backup: a bucket needs exactly one of",
        ),
        (
            "{url: 'file:///a', region: north}",
            "have no effect with file://",
        ),
        ("{url: 'file:///a/../b'}", "must be s3://BUCKET/PATH"),
        ("{url: 'file:///a/kept/b'}", "must not end in kept/NAME"),
        (
            "{url: 'gs://a', credentials: {ambient: true}, region: north}",
            "region applies only to s3://",
        ),
        (
            "{url: 's3://a', credentials: {ambient: true}, region: refused}",
            "spec.backup: --backup-region=refused is not allowed",
        ),
        (
            "{url: 'file:///a', suspend: true}",
            "suspend cannot be combined with url",
        ),
        (
            "{url: 'file:///a', destination: {}}",
            "suspend cannot be combined with url",
        ),
        (
            "{url: 'file:///a', interval: 2h}",
            "interval: must be a duration from 1s to 1h",
        ),
        (
            "{url: 'file:///a', retention: 7}",
            "retention: must be 0, or whole hours",
        ),
        (
            "{url: 'file:///a', verifySchedule: daily}",
            "must be a cron schedule",
        ),
        (
            "{url: 'file:///a', encrypton: {}}",
            "did you mean `encryption`?",
        ),
        (
            "{url: 'file:///a'}, version: 0.1.0",
            "need a spec.version above 0.1.0",
        ),
    ];
    let restore = [
        ("{}", "spec.bootstrap.restore: url is required"),
        (
            "{url: 'file:///a', at: yesterday}",
            "must be a revision, or a time",
        ),
        (
            "{url: 'file:///a', at: 0}",
            "restore.at: must be a revision",
        ),
        (
            "{url: 'file:///a', at: 7, follow: true}",
            "remove at or follow",
        ),
        (
            "{url: 'file:///a', ifEmpty: New, follow: true}",
            "ifEmpty New cannot be combined",
        ),
        (
            "{url: 'file:///a', ifEmpty: New, minRevision: 7}",
            "ifEmpty New cannot be combined",
        ),
    ];
    let backup = backup.map(|(it, said)| (format!("backup: {it}"), said));
    let restore = restore.map(|(it, said)| (format!("bootstrap: {{restore: {it}}}"), said));
    for (field, expected) in backup.into_iter().chain(restore) {
        let error = check(&format!("{HEAD}spec: {{{field}}}\n")).expect_err(&field);
        assert!(error.contains(expected), "{field}: {error}");
    }
}

#[test]
fn backup_can_be_enabled_in_an_object_of_the_first_release() {
    let stored = "onDelete: false, retention: {count: 7}, suspend: false";
    let text = format!("{HEAD}spec: {{backup: {{{stored}, url: 'file:///a'}}}}\n");
    let cluster = check(&text).expect("valid");
    let desired = validate(&cluster, &Record::default(), member_settings).expect("valid");
    assert!(desired.warnings[0].contains("the default of 7d applies"));
    assert_eq!(cluster.spec.backup.expect("a backup").retention(), None);
}

#[test]
fn cluster_names_that_kubernetes_would_refuse_are_refused() {
    for (name, expected) in [
        (
            "1start",
            "`1start` cannot be the name of a Service; start with a letter",
        ),
        ("a.b", "`a.b` cannot be the name of a Service"),
        ("a-", "`a-` cannot be the name of a Service"),
        (&"a".repeat(46), "has 46 characters; at most 45 are allowed"),
    ] {
        let text = HEAD.replace("{name: a}", &format!("{{name: {name}}}")) + "spec: {}\n";
        let error = check(&text).expect_err(name);
        assert!(error.contains(expected), "{name} was told {error}");
    }
    let longest = HEAD.replace("{name: a}", &format!("{{name: {}}}", "a".repeat(45)));
    assert!(check(&(longest + "spec: {}\n")).is_ok());
    // A cluster whose name an earlier version accepted can still be deleted.
    let text = HEAD.replace("{name: a}", "{name: 1start}") + "spec: {}\n";
    let cluster = parse("a.yaml", &text).expect("the schema takes any name");
    assert_eq!(
        to_delete(&cluster).map(|desired| desired.name).as_deref(),
        Some("1start")
    );
}

#[test]
fn manifest_must_contain_exactly_one_cluster() {
    let one = format!("{HEAD}spec: {{}}\n");
    let secret = "apiVersion: v1\nkind: Secret\n";
    assert!(check(&format!("{secret}---\n{one}")).is_ok());
    for (text, expected) in [
        (
            format!("{one}---\n{one}"),
            "is the second KvCluster; the first is at line 1",
        ),
        (secret.to_owned(), "contains Secret; one KvCluster"),
        (String::new(), "is empty; one KvCluster"),
        (
            one.replace("v1alpha1", "v2"),
            "apiVersion: `quorate.dev/v2` is not supported",
        ),
        ("#".repeat(MANIFEST_BYTES_MAX + 1), "a manifest can have"),
    ] {
        let error = check(&text).expect_err(expected);
        assert!(
            error.contains(expected),
            "told\n  {error}\nnot\n  {expected}"
        );
    }
}

#[test]
fn manifest_secrets_are_selected_by_name_and_namespace() {
    let read = |secrets: &[(&str, &str)]| {
        let mut text = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\n\
            metadata: {name: a, namespace: prod}\nspec: {auth: {enabled: true, rootSecretName: r}}\n"
            .to_owned();
        for (metadata, password) in secrets {
            text += &format!(
                "---\napiVersion: v1\nkind: Secret\nmetadata: {{{metadata}}}\n\
                 stringData: {{password: {password}}}\n"
            );
        }
        let cluster = crate::manifest::parse("a.yaml", &text).unwrap();
        let secrets = crate::manifest::secrets(&text, &cluster, [&"r".to_owned()])?;
        Ok::<_, String>(secrets["r"].string_data.clone().unwrap()["password"].clone())
    };
    let ours = ("name: r", "ours");
    let other = ("name: r, namespace: dev", "theirs");
    let unreadable = ("name: unrelated", "5432");
    assert_eq!(read(&[ours, other, unreadable]).unwrap(), "ours");
    assert!(read(&[ours, ours]).unwrap_err().contains("keep one"));
    assert!(!read(&[("name: r", "5432")]).unwrap_err().contains("5432"));
}

fn keyspace(name: &str, partition: &str) -> String {
    format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvKeyspace\nmetadata: {{name: {name}}}\n\
         spec: {{partitions: [{{name: main, cluster: a}}, {{name: b, cluster: b, {partition}}}]}}\n---\n"
    )
}

fn checked(text: &str) -> Result<crate::Checked, String> {
    crate::check("a.yaml", text, member_settings)
}

#[test]
fn check_accepts_the_manifest_forms_that_kubectl_accepts() {
    let json = |namespace: &str| {
        let metadata = serde_json::json!({"name": "a", "namespace": namespace});
        let version = "quorate.dev/v1alpha1";
        let spec = serde_json::json!({});
        let cluster = serde_json::json!({
            "apiVersion": version, "kind": "KvCluster", "metadata": metadata, "spec": spec,
        });
        format!("{cluster:#}\n")
    };
    let clusters = |text: String| checked(&text).map(|it| it.clusters.len());
    assert_eq!(clusters(json("one") + &json("two")), Ok(2));
    let error = clusters(json("one") + &json("one")).unwrap_err();
    assert!(
        error.starts_with("a.yaml:10:") && error.contains("has this name"),
        "{error}"
    );
    let many = (0..1_100).map(|number| keyspace(&format!("k{number}"), "quota: 5368709120"));
    assert_eq!(
        checked(&String::from_iter(many)).unwrap().keyspaces.len(),
        1_100
    );
}

#[test]
fn check_warns_that_a_star_in_a_prefix_is_not_a_wildcard() {
    let warnings = |prefixes| checked(&keyspace("shop", prefixes)).unwrap().warnings;
    assert!(warnings("prefixes: [carts/*]")[0].contains("start with \"carts/\""));
    assert!(warnings("prefixes: [carts/]").is_empty());
}

#[test]
fn schedule_with_a_number_out_of_range_is_rejected() {
    let with = |it| {
        check(&format!(
            "{HEAD}spec: {{backup: {{url: 's3://a', credentials: {{ambient: true}}, verifySchedule: '{it}'}}}}"
        ))
    };
    assert!(
        with("3 30 * * *")
            .unwrap_err()
            .contains("has 30 as the hour; use 0 to 23")
    );
    assert!(with("0 0 1 1-13 *").is_err() && with("*/90 0-23 1,31 DEC 0").is_ok());
}
