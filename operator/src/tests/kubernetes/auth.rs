//! Checks that members receive the users and roles of `spec.auth`, with the passwords of its
//! Secrets.

use k8s_openapi::ByteString;
use quorate_api::admin::v1 as pb;
use serde_json::json;

use super::api::collection;
use super::passes::{Operator, condition, lose, names, serving};
use super::sets::{Around, apply_cluster, edit};
use crate::sim::api::make;

fn delete(around: &Around, secret: &str) {
    let path = format!("{}/{secret}", collection("secrets"));
    around.api.store().objects.remove(&path);
}

pub(super) fn set_password(around: &Around, secret: &str, password: &str) {
    delete(around, secret);
    let data = json!({"password": ByteString(password.into())});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret}, "data": data});
    make(&mut around.api.store(), "secrets", secret);
}

pub(super) fn enable(around: &Around) {
    let auth = json!({"enabled": true, "rootSecretName": "root"});
    edit(around, &json!({"spec": {"auth": auth}}));
}

fn root_password(around: &Around) -> Option<String> {
    around.group().auth.clone()?.root_password
}

#[tokio::test]
async fn declared_auth_reaches_members_before_they_receive_clients() {
    let around = Around::new().await;
    apply_cluster(&around, 3);
    enable(&around);
    let permissions = json!([{"access": "Read", "prefix": "a/"}, {"access": "Write", "key": "b"}]);
    let auth = json!({
        "users": [{"name": "ada", "secretName": "ada", "roles": ["app"]}, {"name": "robot"}],
        "roles": [{"name": "app", "permissions": permissions}],
    });
    edit(&around, &json!({"spec": {"auth": auth}}));
    set_password(&around, "root", "r");
    set_password(&around, "ada", "a");
    let mut operator = Operator::new(&around);
    for _ in 0..40 {
        operator.pass().await;
        let pods = around.api.store().all("pods");
        let mut roles = pods
            .values()
            .map(|pod| &pod["metadata"]["labels"]["quorate.dev/role"]);
        assert!(roles.all(|role| role != "voter") || around.group().auth.is_some());
    }
    operator.converged().await;
    let user = |name: &str, password: Option<&str>, roles: &[&str]| pb::DeclaredUser {
        name: name.to_owned(),
        password: password.map(str::to_owned),
        roles: roles.iter().map(ToString::to_string).collect(),
    };
    let permission = |key: &'static str, prefix, reads, writes| pb::DeclaredPermission {
        key: key.into(),
        prefix,
        reads,
        writes,
    };
    let app = pb::DeclaredRole {
        name: "app".to_owned(),
        permissions: vec![
            permission("a/", true, true, false),
            permission("b", false, false, true),
        ],
    };
    let all = vec![user("ada", Some("a"), &["app"]), user("robot", None, &[])];
    let expected = pb::DeclareAuthRequest {
        dry_run: false,
        enabled: true,
        root_password: Some("r".to_owned()),
        users: Some(pb::DeclaredUsers { all }),
        roles: Some(pb::DeclaredRoles { all: vec![app] }),
    };
    assert_eq!(around.group().auth, Some(expected));
    operator.rests(3).await;
}

#[tokio::test]
async fn cluster_does_not_start_without_valid_passwords() {
    let around = Around::new().await;
    apply_cluster(&around, 1);
    enable(&around);
    let mut operator = Operator::new(&around);
    for password in [None, Some(""), Some("r\n"), Some(&*"r".repeat(73))] {
        password.inspect(|password| set_password(&around, "root", password));
        operator.passes(20).await;
        assert_eq!(condition(&around, "Ready").1, "PasswordMissing");
        assert!(names(&around, "pods").is_empty(), "{password:?}");
    }
    set_password(&around, "root", "r");
    operator.converged().await;
    assert_eq!(root_password(&around).as_deref(), Some("r"));
}

#[tokio::test]
async fn password_tracks_its_secret_and_a_missing_secret_does_not_block_repair() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    assert_eq!(around.group().auth, None, "it is left to clients");
    enable(&around);
    for password in ["first", "second"] {
        set_password(&around, "root", password);
        operator.pass().await;
        assert_eq!(condition(&around, "Ready").1, "AuthPending");
        operator.converged().await;
        assert_eq!(root_password(&around).as_deref(), Some(password));
    }
    delete(&around, "root");
    let before = around.group().voters();
    lose(&around, &[2]);
    operator.passes(80).await;
    let after = around.group().voters();
    assert!(after.len() == 3 && after != before, "{before:?} {after:?}");
    assert_eq!(condition(&around, "Ready").1, "PasswordMissing");
    assert_eq!(root_password(&around).as_deref(), Some("second"));
}
