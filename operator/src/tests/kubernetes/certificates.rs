//! Tests of certificates on Kubernetes, with faults at every write. They must exist before the
//! first pod, rotate while the cluster runs, and be confirmed by every member.
//!
//! The model nodes use TLS with their mounted files, and panic if one would reject another.

use std::collections::BTreeMap;

use crate::certificates::{Authority, ClusterNames, Holder, Use, sec1_pem};
use crate::plan::Requeue;
use quorate_api::tls::{Certificate, files};
use serde_json::{Value, json};

use super::api::{FAULTS, Fault, Store, collection, make};
use super::clocks::clock_ahead;
use super::passes::{Operator, condition, message, names, serving, status};
use super::sets::{Around, apply_cluster_with, edit, now_s};

pub(super) fn managed() -> Value {
    json!({"peer": {"mode": "OperatorManaged"}, "client": {"mode": "OperatorManaged"}})
}

fn peers_only() -> Value {
    json!({"peer": {"mode": "OperatorManaged"}, "client": {"mode": "Disabled"}})
}

pub(super) fn entry(store: &Store, secret: &str, key: &str) -> Vec<u8> {
    let secrets = store.all("secrets");
    let value = secrets[secret]["data"][key].clone();
    let bytes: k8s_openapi::ByteString = serde_json::from_value(value).expect("base64");
    bytes.0
}

pub(super) fn leaf(around: &Around, secret: &str) -> Certificate {
    let chain = files::certificates("tls.crt", &entry(&around.api.store(), secret, "tls.crt"));
    Certificate::parse(&chain.expect("a chain")[0]).expect("a leaf")
}

fn request(around: &Around, text: &str) {
    let key = "quorate.dev/rotate-certificates";
    edit(around, &json!({"metadata": {"annotations": {key: text}}}));
}

fn ready(around: &Around) -> (String, String) {
    condition(around, "TLSReady")
}

fn yes(reason: &str) -> (String, String) {
    ("True".to_owned(), reason.to_owned())
}

fn no(reason: &str) -> (String, String) {
    ("False".to_owned(), reason.to_owned())
}

/// Creates a cluster with this TLS spec, and returns its operator once it has converged.
async fn serving_with<'a>(around: &'a Around, replicas: u32, tls: &Value) -> Operator<'a> {
    apply_cluster_with(around, replicas, tls);
    let mut operator = Operator::new(around);
    operator.converged().await;
    operator
}

/// Runs passes until `TLSReady` has the wanted status and reason.
async fn until(operator: &mut Operator<'_>, around: &Around, wanted: (String, String)) {
    for _ in 0..100 {
        operator.pass().await;
        if ready(around) == wanted {
            return;
        }
    }
    panic!("{wanted:?} never came: {:#?}", status(around).conditions);
}

#[tokio::test]
async fn certificates_exist_before_the_first_pod_starts() {
    let around = Around::new().await;
    apply_cluster_with(&around, 3, &managed());
    let mut operator = Operator::new(&around);
    while names(&around, "pods").is_empty() {
        operator.pass().await;
    }
    let secrets = names(&around, "secrets");
    assert_eq!(
        secrets,
        [
            "orders-client-ca",
            "orders-client-credentials",
            "orders-client-tls",
            "orders-peer-ca",
            "orders-peer-tls"
        ],
        "a pod began before its certificates"
    );
    operator.converged().await;
    assert_eq!(around.group().voters().len(), 3);
    until(&mut operator, &around, yes("Ready")).await;
    let seen = status(&around).certificates.expect("certificates");
    let peer = seen.peer.expect("peer");
    let client = seen.client.expect("client");
    assert_eq!(peer.serials, [leaf(&around, "orders-peer-tls").serial]);
    assert_eq!(client.serials, [leaf(&around, "orders-client-tls").serial]);
    assert!(peer.not_after < peer.ca_not_after);
    // The credentials of applications open the client port and nothing else.
    let theirs = leaf(&around, "orders-client-credentials");
    assert_eq!(theirs.issuer, leaf(&around, "orders-client-tls").issuer);
    assert_ne!(theirs.issuer, leaf(&around, "orders-peer-tls").issuer);
    // An idle cluster needs no writes, even from a newly started operator.
    let mut next = Operator::new(&around);
    for _ in 0..10 {
        operator.rests(1).await;
        next.rests(1).await;
    }
}

#[tokio::test]
async fn certificates_are_valid_for_as_long_as_the_spec_says() {
    let around = Around::new().await;
    let began_s = now_s();
    let tls = json!({"peer": {"duration": "1h"}, "client": {"duration": "2h"}});
    serving_with(&around, 1, &tls).await;
    for (secret, life_s) in [("orders-peer-tls", 3_600), ("orders-client-tls", 7_200)] {
        let ends_s = leaf(&around, secret).not_after_s;
        let expected = began_s + life_s..=now_s() + life_s;
        assert!(expected.contains(&ends_s), "{secret}: {ends_s}");
    }
}

#[tokio::test]
async fn client_secrets_track_credentials_and_are_deleted_when_unlisted() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &managed()).await;
    let own = names(&around, "secrets");
    let formats = ["Kamaji", "HyperShift", "VCluster", "ClusterAPI"];
    let entries = formats.map(|format| json!({"name": format.to_lowercase(), "format": format}));
    edit(&around, &json!({"spec": {"clientSecrets": entries}}));
    let are_copies = || {
        let store = around.api.store();
        let credentials = |key| entry(&store, "orders-client-credentials", key);
        for (secret, key, original) in [
            ("kamaji", "ca.crt", "ca.crt"),
            ("kamaji", "tls.key", "tls.key"),
            ("hypershift", "etcd-client-ca.crt", "ca.crt"),
            ("hypershift", "etcd-client.crt", "tls.crt"),
            ("hypershift", "etcd-client.key", "tls.key"),
            ("vcluster", "tls.crt", "tls.crt"),
            ("clusterapi-etcd", "tls.crt", "ca.crt"),
            ("clusterapi-apiserver-etcd-client", "tls.key", "tls.key"),
        ] {
            assert_eq!(
                entry(&store, secret, key),
                credentials(original),
                "{secret} {key}"
            );
        }
        let key = |secret| String::from_utf8(entry(&store, secret, "ca.key")).unwrap();
        assert_eq!(Some(key("kamaji")), sec1_pem(&key("orders-client-ca")));
    };
    operator.converged().await;
    are_copies();
    let before = leaf(&around, "vcluster").serial;
    request(&around, "leaf,token=1");
    operator.converged().await;
    until(&mut operator, &around, yes("Ready")).await;
    assert_ne!(leaf(&around, "vcluster").serial, before);
    are_copies();
    operator.rests(3).await;

    // A client Secret with this name would overwrite the peer CA, so the spec is rejected.
    let clash = json!([{"name": "orders-peer-ca", "format": "Kamaji"}]);
    edit(&around, &json!({"spec": {"clientSecrets": clash}}));
    operator.pass().await;
    assert!(message(&around, "Ready").contains("writes a Secret `orders-peer-ca`"));

    edit(&around, &json!({"spec": {"clientSecrets": []}}));
    Operator::new(&around).converged().await;
    assert_eq!(names(&around, "secrets"), own);
    assert_eq!(
        leaf(&around, "orders-client-credentials").issuer,
        leaf(&around, "orders-client-tls").issuer
    );
}

#[tokio::test]
async fn ca_keys_are_not_mounted_in_pods() {
    let around = Around::new().await;
    serving_with(&around, 1, &managed()).await;
    let set = around.api.store().all("statefulsets")["orders"].to_string();
    assert!(
        set.contains("orders-peer-tls") && set.contains("orders-client-tls"),
        "{set}"
    );
    for secret in [
        "orders-peer-ca",
        "orders-client-ca",
        "orders-client-credentials",
    ] {
        assert!(!set.contains(secret), "{secret} is mounted");
    }
    assert!(
        !set.contains("subPath"),
        "a file mounted alone never changes"
    );
}

#[tokio::test]
async fn requested_certificate_renewal_runs_once_and_reaches_every_member() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 3, &managed()).await;
    let before = leaf(&around, "orders-peer-tls");
    let pods = names(&around, "pods");
    let uids = |around: &Around| -> Vec<String> {
        let pods = around.api.store().all("pods").into_values();
        pods.map(|pod| pod["metadata"]["uid"].to_string()).collect()
    };
    let lives = uids(&around);
    request(&around, "leaf,token=1");
    operator.pass().await;
    until(&mut operator, &around, yes("Ready")).await;
    let after = leaf(&around, "orders-peer-tls");
    assert_ne!(after.serial, before.serial);
    assert_eq!(after.issuer, before.issuer);
    let serials = status(&around).certificates.and_then(|seen| seen.peer);
    let serials = serials.expect("peer").serials;
    assert_eq!(serials.concat(), after.serial);
    operator.passes(10).await;
    assert_eq!(
        leaf(&around, "orders-peer-tls"),
        after,
        "one token makes one leaf"
    );
    assert_eq!(
        (names(&around, "pods"), uids(&around)),
        (pods, lives),
        "a pod was restarted"
    );
}

#[tokio::test]
async fn mistyped_rotation_request_is_reported_in_the_conditions() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &peers_only()).await;
    let before = leaf(&around, "orders-peer-tls");
    request(&around, "leaves");
    operator.pass().await;
    assert_eq!(ready(&around), yes("Ready"));
    let message = message(&around, "TLSReady");
    assert!(
        message.contains("`leaves` is ignored; use leaf,token=<any>"),
        "{message}"
    );
    assert_eq!(leaf(&around, "orders-peer-tls"), before);
}

/// Runs a complete rotation of both CAs. The model panics if members ever reject each other.
async fn change_authorities(operator: &mut Operator<'_>, around: &Around, token: u32) {
    let old = leaf(around, "orders-peer-tls").issuer;
    request(around, &format!("ca,token={token},grace=0s"));
    let done = |around: &Around| {
        let phase = status(around).certificates.and_then(|seen| seen.phase);
        phase.as_deref() == Some("Stable") && leaf(around, "orders-peer-tls").issuer != old
    };
    for _ in 0..150 {
        operator.pass().await;
        if done(around) && ready(around) == yes("Ready") {
            return;
        }
    }
    panic!("the authorities were not changed: {:#?}", status(around));
}

#[tokio::test]
async fn ca_rotation_has_three_phases_that_every_member_confirms() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 3, &managed()).await;
    let clients = leaf(&around, "orders-client-tls").issuer;
    change_authorities(&mut operator, &around, 1).await;
    // The client CA is rotated by the same request.
    until(&mut operator, &around, yes("Ready")).await;
    let port = leaf(&around, "orders-client-tls");
    let theirs = leaf(&around, "orders-client-credentials");
    assert_ne!(port.issuer, clients);
    assert_eq!(theirs.issuer, port.issuer);
    for secret in [
        "orders-peer-tls",
        "orders-client-tls",
        "orders-client-credentials",
    ] {
        let bundle = entry(&around.api.store(), secret, "ca.crt");
        let trusted = files::certificates("ca.crt", &bundle).expect("PEM");
        assert_eq!(trusted.len(), 1, "{secret} still trusts the old authority");
    }
    assert_eq!(around.group().voters().len(), 3);
}

#[tokio::test]
async fn member_that_ignores_new_certificates_blocks_rotation_and_is_reported() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 3, &peers_only()).await;
    around.group().stale.insert(1);
    request(&around, "ca,token=1");
    operator.passes(30).await;
    let next = operator.pass().await;
    assert_eq!(next, Some(Requeue::Soon), "nobody tells when it has them");
    assert_eq!(ready(&around), yes("WaitingForMember"));
    let seen = status(&around);
    assert_eq!(
        seen.certificates.and_then(|seen| seen.phase).as_deref(),
        Some("TrustBoth")
    );
    let message = message(&around, "TLSReady");
    assert!(
        message.contains("orders-1") && message.contains("TrustBoth"),
        "{message}"
    );
    around.group().stale.clear();
    until(&mut operator, &around, yes("Ready")).await;
}

#[tokio::test]
async fn applications_get_a_grace_period_in_a_ca_rotation() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &managed()).await;
    let before = leaf(&around, "orders-client-credentials").issuer;
    request(&around, "ca,token=1");
    operator.passes(60).await;
    // Both CAs are trusted, but the server certificate is still from the old one.
    let bundle = entry(&around.api.store(), "orders-client-credentials", "ca.crt");
    assert_eq!(
        files::certificates("ca.crt", &bundle).expect("PEM").len(),
        2
    );
    assert_eq!(leaf(&around, "orders-client-tls").issuer, before);
    assert_eq!(ready(&around), yes("WaitingForClients"));
    assert_eq!(operator.pass().await, Some(Requeue::Idle), "a day is long");
    // Backdate the rotation phase, so that the clients' grace period of one day has passed.
    let path = format!("{}/orders-client-ca", collection("secrets"));
    for _ in 0..2 {
        {
            let mut store = around.api.store();
            let mut secret = store.objects[&path].clone();
            let since = json!((now_s() - 90_000).to_string());
            secret["metadata"]["annotations"]["quorate.dev/ca-phase-since"] = since;
            store.put(&path, secret);
        }
        operator.passes(20).await;
    }
    until(&mut operator, &around, yes("Ready")).await;
    assert_ne!(leaf(&around, "orders-client-credentials").issuer, before);
}

#[tokio::test]
async fn secrets_of_another_cluster_are_neither_used_nor_touched() {
    let around = Around::new().await;
    apply_cluster_with(&around, 1, &peers_only());
    let foreign = json!({"metadata": {"name": "orders-peer-ca"}, "data": {"ca.crt": "eA=="}});
    make(&mut around.api.store(), "secrets", foreign);
    let mut operator = Operator::new(&around);
    operator.passes(20).await;
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    let secret = around.api.store().all("secrets")["orders-peer-ca"].clone();
    assert_eq!(secret["data"], json!({"ca.crt": "eA=="}));
    assert_eq!(ready(&around).0, "Unknown");
}

#[tokio::test]
async fn peer_tls_cannot_be_enabled_or_disabled_after_creation() {
    for (before, after) in [
        ("Disabled", "OperatorManaged"),
        ("OperatorManaged", "Disabled"),
    ] {
        let around = Around::new().await;
        let tls = |mode: &str| json!({"peer": {"mode": mode}, "client": {"mode": "Disabled"}});
        let mut operator = serving_with(&around, 1, &tls(before)).await;
        let set = around.api.store().all("statefulsets")["orders"].clone();
        edit(&around, &json!({"spec": {"tls": tls(after)}}));
        operator.passes(10).await;
        assert_eq!(
            around.api.store().all("statefulsets")["orders"],
            set,
            "{after}"
        );
        assert_eq!(
            condition(&around, "Ready"),
            ("False".to_owned(), "InvalidSpec".to_owned()),
            "{after}"
        );
        // A newly started operator, which knows no earlier valid spec, also changes nothing.
        let mut next = Operator::new(&around);
        next.passes(10).await;
        assert_eq!(
            around.api.store().all("statefulsets")["orders"],
            set,
            "{after}"
        );
        edit(&around, &json!({"spec": {"tls": tls(before)}}));
        next.converged().await;
        assert_eq!(condition(&around, "Ready").0, "True", "{after}");
    }
}

fn client_tls(mode: &str, plaintext: &str) -> Value {
    json!({"spec": {"tls": {"client": {"mode": mode, "plaintext": plaintext}}}})
}

/// Returns whether the message of any condition contains `text`.
fn is_said(around: &Around, text: &str) -> bool {
    let conditions = status(around).conditions;
    conditions.iter().any(|row| row.message.contains(text))
}

/// Runs passes until the operator is idle. Asserts that every member serves plaintext clients
/// throughout, and also TLS clients once `TLSReady` reports `Ready`.
async fn changed_over(operator: &mut Operator<'_>, around: &Around) {
    for _ in 0..400 {
        let idle = operator.pass().await == Some(Requeue::Idle);
        let is_ready = ready(around) == yes("Ready");
        let group = around.group();
        for (slot, files) in &group.files {
            let encrypts = files.contains_key("client");
            let serves_both = group.settings[slot].contains("client-plaintext=true\n");
            assert!(!encrypts || serves_both, "slot {slot} cuts clients off");
            assert!(encrypts || !is_ready, "slot {slot} is said to speak TLS");
        }
        if idle {
            return;
        }
    }
    panic!("not converged: {:#?}", status(around).conditions);
}

#[tokio::test]
async fn client_tls_can_be_switched_only_while_plaintext_is_allowed() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 3, &peers_only()).await;
    let template = || around.api.store().all("statefulsets")["orders"]["spec"]["template"].clone();
    let mut before = template();
    edit(&around, &client_tls("OperatorManaged", "Refused"));
    operator.passes(10).await;
    assert!(is_said(
        &around,
        "set plaintext to Allowed in the same change"
    ));
    assert_eq!(template(), before, "clients would be cut off");

    edit(&around, &client_tls("OperatorManaged", "Allowed"));
    changed_over(&mut operator, &around).await;
    until(&mut operator, &around, yes("Ready")).await;
    before = template();
    edit(&around, &client_tls("OperatorManaged", "Refused"));
    operator.converged().await;
    let settings = around.group().settings.clone();
    let refuses = |text: &String| !text.contains("client-plaintext");
    assert!(settings.values().all(refuses), "{settings:?}");
    assert_eq!(template(), before, "a setting restarts members");

    edit(&around, &client_tls("Disabled", "Refused"));
    operator.passes(10).await;
    assert!(is_said(&around, "set plaintext to Allowed first"));
    assert_eq!(template(), before, "clients would be cut off");
    edit(&around, &client_tls("OperatorManaged", "Allowed"));
    operator.converged().await;
    edit(&around, &client_tls("Disabled", "Refused"));
    let peers = "Peer and admin ports are encrypted, client ports are not";
    for _ in 0..400 {
        let idle = operator.pass().await == Some(Requeue::Idle);
        let settings = around.group().settings.clone();
        let serves = |text: &String| text.contains("client-plaintext=true\n");
        assert!(settings.values().all(serves), "{settings:?}");
        if idle {
            break;
        }
    }
    assert!(is_said(&around, peers));
    assert!(
        around
            .group()
            .files
            .values()
            .all(|files| !files.contains_key("client"))
    );
}

#[tokio::test]
async fn unresponsive_member_is_not_reported_as_using_tls() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 3, &peers_only()).await;
    edit(
        &around,
        &json!({"spec": {"update": {"strategy": "Manual"}}}),
    );
    edit(&around, &client_tls("OperatorManaged", "Allowed"));
    operator.passes(20).await;
    for slot in [0, 1] {
        {
            let mut store = around.api.store();
            let path = format!("{}/orders-{slot}", collection("pods"));
            let live = store.objects[&path].clone();
            store.mark_deleted(&path, &live);
        }
        operator.passes(10).await;
    }
    around.group().mute.insert(2);
    operator.passes(3).await;
    assert_eq!(ready(&around), no("WaitingForMember"));
    let message = message(&around, "TLSReady");
    assert!(message.ends_with(": orders-2."), "{message}");
}

#[tokio::test]
async fn certificates_tolerate_clocks_that_differ() {
    let around = Around::new().await;
    around.group().ahead_s = BTreeMap::from([(0, -20 * 60), (1, -11 * 3_600), (2, 11 * 3_600)]);
    let mut operator = serving_with(&around, 3, &managed()).await;
    until(&mut operator, &around, yes("Ready")).await;
    change_authorities(&mut operator, &around, 1).await;
}

#[tokio::test]
async fn tls_condition_explains_why_no_member_is_reachable() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &managed()).await;
    around.group().mute.insert(0);
    operator.passes(3).await;
    assert_eq!(ready(&around).0, "Unknown");
    let message = message(&around, "TLSReady");
    assert!(message.contains("orders-0: busy"), "{message}");
}

#[tokio::test]
async fn lost_client_ca_is_reported_for_a_day() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &managed()).await;
    let path = format!("{}/orders-client-ca", collection("secrets"));
    around.api.store().objects.remove(&path);
    until(&mut operator, &around, yes("AuthorityReplaced")).await;
    operator.passes(20).await;
    assert_eq!(ready(&around), yes("AuthorityReplaced"));
    let said = message(&around, "TLSReady");
    assert!(
        said.contains("certificates in Secret orders-client-credentials"),
        "{said}"
    );
    // Backdate the replacement of the CA by more than a day.
    {
        let mut store = around.api.store();
        let mut secret = store.objects[&path].clone();
        let lost = json!((now_s() - 90_000).to_string());
        secret["metadata"]["annotations"]["quorate.dev/ca-replaced"] = lost;
        store.put(&path, secret);
    }
    until(&mut operator, &around, yes("Ready")).await;
}

/// Returns a user-provided Secret that is signed by an external CA.
fn provided(name: &str, cluster: &str, life_s: i64, with_authority: bool) -> Value {
    let mut secret = signed(name, &their_authority(cluster), cluster, life_s);
    if !with_authority {
        secret["data"]
            .as_object_mut()
            .expect("an object")
            .remove("ca.crt");
    }
    secret
}

fn their_names(cluster: &str) -> ClusterNames {
    ClusterNames {
        cluster: cluster.to_owned(),
        namespace: "data".to_owned(),
        domain: None,
        peer_service: format!("{cluster}-peers"),
        client_services: vec![format!("{cluster}-client")],
    }
}

fn their_authority(cluster: &str) -> Authority {
    let began_s = now_s() - 1000;
    Authority::create(&their_names(cluster), Use::Peer, began_s, 100_000).expect("an authority")
}

fn data(text: &str) -> Value {
    json!(k8s_openapi::ByteString(text.as_bytes().to_vec()))
}

fn signed(name: &str, authority: &Authority, cluster: &str, life_s: i64) -> Value {
    let leaf = authority
        .issue(
            &their_names(cluster),
            Holder::Member,
            now_s() - 1000,
            life_s,
        )
        .expect("a leaf");
    json!({"metadata": {"name": name}, "data": {
        "tls.crt": data(&leaf.certificate_pem),
        "tls.key": data(&leaf.key_pem),
        "ca.crt": data(&authority.kept().certificate_pem),
    }})
}

fn from_secret(name: &str) -> Value {
    json!({"peer": {"mode": "Secret", "secretName": name}, "client": {"mode": "Disabled"}})
}

/// Returns the name of each pod's peer certificate Secret.
fn sources(around: &Around) -> Vec<String> {
    let pods = around.api.store().all("pods").into_values();
    let source = |pod: Value| {
        let volumes = pod["spec"]["volumes"].as_array().expect("volumes").clone();
        let peer = volumes.iter().find(|volume| volume["name"] == "tls-peer");
        let name = &peer.expect("files for peers")["secret"]["secretName"];
        name.as_str().expect("a name").to_owned()
    };
    pods.map(source).collect()
}

/// The model panics if members reject each other (`wire::check`).
#[tokio::test]
async fn members_switch_to_another_ca_once_all_trust_both() {
    let around = Around::new().await;
    let old = their_authority("orders");
    let new = their_authority("orders");
    let secrets = [("old", &old), ("new", &new)];
    for (name, authority) in secrets {
        let secret = signed(name, authority, "orders", 86_400);
        make(&mut around.api.store(), "secrets", secret);
    }
    let mut operator = serving_with(&around, 3, &from_secret("old")).await;
    edit(&around, &json!({"spec": {"tls": from_secret("new")}}));
    operator.passes(30).await;
    assert_eq!(sources(&around), ["old"; 3]);
    assert_eq!(ready(&around), no("PeerCANotShared"));
    let refused = ("False".to_owned(), "CertificatesRefused".to_owned());
    assert_eq!(condition(&around, "Ready"), refused);
    let said = message(&around, "Ready");
    assert!(
        said.contains("into ca.crt of Secret old and of Secret new"),
        "{said}"
    );
    // The blocked switch delays no other work, and new pods use the old Secret.
    edit(
        &around,
        &json!({"spec": {"replicas": 4, "config": {"election-timeout": "2000"}}}),
    );
    operator.passes(100).await;
    assert_eq!(sources(&around), ["old"; 4]);
    assert_eq!(around.group().voters().len(), 4);
    // The kubelet of one pod delays updating the mounted certificate files.
    around.group().stale.insert(1);
    let both = format!(
        "{}{}",
        old.kept().certificate_pem,
        new.kept().certificate_pem
    );
    for (name, _) in secrets {
        let path = format!("{}/{name}", collection("secrets"));
        let mut store = around.api.store();
        let mut secret = store.objects[&path].clone();
        secret["data"]["ca.crt"] = data(&both);
        store.put(&path, secret);
    }
    operator.passes(20).await;
    assert_eq!(sources(&around), ["old"; 4]);
    assert_eq!(ready(&around), yes("WaitingForMember"));
    let said = message(&around, "TLSReady");
    assert!(said.contains("orders-1 has not loaded it"), "{said}");
    around.group().stale.clear();
    operator.converged().await;
    assert_eq!(sources(&around), ["new"; 4]);
    until(&mut operator, &around, yes("Ready")).await;
}

#[tokio::test]
async fn switching_managed_and_provided_peer_tls_requires_hibernation() {
    let around = Around::new().await;
    let secret = provided("mine", "orders", 86_400, true);
    make(&mut around.api.store(), "secrets", secret);
    let mut operator = serving_with(&around, 3, &peers_only()).await;
    for (tls, before, after) in [
        (from_secret("mine"), "orders-peer-tls", "mine"),
        (peers_only(), "mine", "orders-peer-tls"),
    ] {
        // This is a merge patch, so `secretName` must be removed explicitly.
        let mut change = json!({"spec": {"tls": tls}});
        if after != "mine" {
            change["spec"]["tls"]["peer"]["secretName"] = Value::Null;
        }
        edit(&around, &change);
        operator.passes(30).await;
        assert_eq!(sources(&around), [before; 3]);
        assert_eq!(ready(&around), no("PeerCANotShared"));
        let said = message(&around, "Ready");
        assert!(said.contains("set spec.hibernate to true"), "{said}");
        edit(&around, &json!({"spec": {"hibernate": true}}));
        operator.converged().await;
        edit(&around, &json!({"spec": {"hibernate": false}}));
        operator.converged().await;
        assert_eq!(sources(&around), [after; 3]);
        until(&mut operator, &around, yes("Ready")).await;
    }
}

#[tokio::test]
async fn members_keep_their_certificates_while_the_new_ones_cannot_be_used() {
    let around = Around::new().await;
    make(
        &mut around.api.store(),
        "secrets",
        provided("old", "orders", 86_400, true),
    );
    let mut operator = serving_with(&around, 3, &from_secret("old")).await;
    edit(&around, &json!({"spec": {"tls": from_secret("new")}}));
    operator.passes(30).await;
    assert_eq!(sources(&around), ["old"; 3], "a pod waits for a Secret");
    assert_eq!(ready(&around), no("WaitingForIssuer"));
    edit(&around, &json!({"spec": {"tls": from_secret("old")}}));
    operator.converged().await;
    until(&mut operator, &around, yes("Ready")).await;
}

#[tokio::test]
async fn provided_certificates_are_checked_before_members_use_them() {
    let around = Around::new().await;
    let tls = json!({"peer": {"mode": "Secret", "secretName": "mine"},
        "client": {"mode": "Disabled"}});
    apply_cluster_with(&around, 1, &tls);
    let mut operator = Operator::new(&around);
    let day = 86_400;
    let cases = [
        (None, "WaitingForIssuer", "Secret mine does not exist"),
        (
            Some(provided("mine", "orders", day, false)),
            "PeerCANotShared",
            "no ca.crt",
        ),
        (
            Some(provided("mine", "other", day, true)),
            "NotInForce",
            "orders-0.orders-peers.data.svc",
        ),
        (
            Some(provided("mine", "orders", 500, true)),
            "NotInForce",
            "expired",
        ),
        (
            Some(json!({"metadata": {"name": "mine"}, "data": {"tls.crt": "eA=="}})),
            "NotInForce",
            "tls.crt",
        ),
    ];
    let path = format!("{}/mine", collection("secrets"));
    for (secret, reason, text) in cases {
        around.api.store().objects.remove(&path);
        if let Some(secret) = secret {
            make(&mut around.api.store(), "secrets", secret);
        }
        operator.passes(15).await;
        assert_eq!(ready(&around), no(reason), "{text}");
        let message = message(&around, "TLSReady");
        assert!(message.contains(text), "{text}: {message}");
        assert_eq!(names(&around, "pods"), Vec::<String>::new(), "{text}");
    }
    around.api.store().objects.remove(&path);
    make(
        &mut around.api.store(),
        "secrets",
        provided("mine", "orders", day, true),
    );
    operator.converged().await;
    until(&mut operator, &around, yes("Ready")).await;
    // The admin port uses the operator's certificates, not the provided ones.
    let set = around.api.store().all("statefulsets")["orders"].to_string();
    assert!(
        set.contains("--admin-cert-allowed-cn=orders.data.operator"),
        "{set}"
    );
    // A Secret that becomes unusable later is reported, but no pod is stopped.
    around.api.store().objects.remove(&path);
    operator.pass().await;
    assert_eq!(ready(&around), no("WaitingForIssuer"));
    assert_eq!(names(&around, "pods"), ["orders-0"]);
}

#[tokio::test]
async fn missing_secret_is_reported_in_every_pass_while_a_step_fails() {
    let around = Around::new().await;
    let tls = json!({"peer": {"mode": "Secret", "secretName": "mine"},
        "client": {"mode": "Disabled"}});
    apply_cluster_with(&around, 1, &tls);
    around.api.store().refused = Some("services");
    let mut operator = Operator::new(&around);
    for _ in 0..20 {
        operator.try_pass().await;
    }
    // The step is retried in the first pass of each minute, and postponed in the second.
    for minute in 1..=3 {
        operator = operator.by_clock(clock_ahead(60 * minute));
        for _ in 0..2 {
            operator.try_pass().await;
            let message = message(&around, "Ready");
            assert!(message.contains("service/orders"), "{message}");
            assert!(message.contains("Secret mine does not exist"), "{message}");
        }
    }
}

#[tokio::test]
async fn cert_manager_certificate_is_requested_and_awaited() {
    let around = Around::new().await;
    let issuer = json!({"name": "corporate", "kind": "ClusterIssuer", "group": "cert-manager.io"});
    let tls = json!({"peer": {"mode": "CertManager", "issuerRef": issuer},
        "client": {"mode": "Disabled"}});
    apply_cluster_with(&around, 1, &tls);
    let mut operator = Operator::new(&around);
    operator.passes(25).await;
    let certificate = around.api.store().all("certificates")["orders-peer"].clone();
    assert_eq!(certificate["spec"]["issuerRef"], issuer);
    let names_wanted = certificate["spec"]["dnsNames"].as_array().expect("names");
    assert!(
        names_wanted.contains(&json!("*.orders-peers.data.svc")),
        "{names_wanted:?}"
    );
    assert_eq!(ready(&around), no("WaitingForIssuer"));
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    // Simulate cert-manager issuing the certificate.
    let secret = certificate["spec"]["secretName"]
        .as_str()
        .expect("a Secret")
        .to_owned();
    make(
        &mut around.api.store(),
        "secrets",
        provided(&secret, "orders", 86_400, true),
    );
    operator.converged().await;
    until(&mut operator, &around, yes("Ready")).await;
}

#[tokio::test]
async fn extra_names_are_added_to_the_server_certificate_and_removed() {
    let around = Around::new().await;
    let mut operator = serving_with(&around, 1, &managed()).await;
    let extra = ["kv.example.org", "192.0.2.7", "2001:db8::7"];
    for wanted in [&extra[..], &[]] {
        edit(
            &around,
            &json!({"spec": {"tls": {"client": {"extraNames": wanted}}}}),
        );
        operator.converged().await;
        let served = leaf(&around, "orders-client-tls");
        assert!(
            extra
                .iter()
                .all(|name| served.covers(name) == wanted.contains(name))
        );
        assert!(served.covers("orders-client.data.svc"));
        assert!(!leaf(&around, "orders-peer-tls").covers(extra[0]));
    }
}

#[tokio::test]
async fn cert_manager_certificate_has_extra_names_and_is_deleted_if_unused() {
    let around = Around::new().await;
    let client = json!({"mode": "CertManager", "issuerRef": {"name": "corporate"},
        "extraNames": ["kv.example.org", "192.0.2.7"]});
    apply_cluster_with(&around, 1, &json!({"client": client}));
    let mut operator = Operator::new(&around);
    operator.passes(25).await;
    let spec = around.api.store().all("certificates")["orders-client"]["spec"].clone();
    let has = |field: &str, name: &str| spec[field].as_array().unwrap().contains(&json!(name));
    assert!(
        has("dnsNames", "kv.example.org") && has("ipAddresses", "192.0.2.7"),
        "{spec}"
    );
    let client = json!({"mode": "OperatorManaged", "issuerRef": null});
    edit(&around, &json!({"spec": {"tls": {"client": client}}}));
    operator.converged().await;
    assert_eq!(names(&around, "certificates"), Vec::<String>::new());
}

/// Bootstraps a TLS cluster and rotates its CAs, with one fault. Returns the number of writes.
async fn life(fault: Option<(usize, Fault)>) -> usize {
    let around = Around::new().await;
    apply_cluster_with(&around, 1, &managed());
    around.api.store().fault = fault;
    let mut operator = Operator::new(&around);
    if let Err(why) = operator.converge().await {
        panic!("{fault:?}: {why}");
    }
    change_authorities(&mut operator, &around, 1).await;
    assert_eq!(names(&around, "secrets").len(), 5, "{fault:?}");
    assert_eq!(around.group().voters().len(), 1, "{fault:?}");
    around.api.store().writes
}

#[tokio::test]
async fn rotation_survives_a_fault_at_any_write() {
    let writes = life(None).await;
    assert!(
        writes > 40,
        "only {writes} writes: the faults below reach nothing"
    );
    // Each rotation takes seconds, so only the release list injects a fault at every write.
    let stride = std::env::var_os("QUORATE_ALL_FAULTS")
        .map_or(quorate_support::effort::choose(21, 3), |_| 1);
    for number in (0..writes).step_by(stride) {
        life(Some((number, FAULTS[number % FAULTS.len()]))).await;
    }
}

#[tokio::test]
async fn cluster_without_tls_has_no_secrets() {
    let around = Around::new().await;
    serving(&around, 1).await;
    assert_eq!(names(&around, "secrets"), Vec::<String>::new());
    assert_eq!(ready(&around), yes("Disabled"));
}
