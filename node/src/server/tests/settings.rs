//! Tests that the settings file is reloaded without a restart, and that its digest confirms this.

use super::Served;
use super::grpc::{channel, put};
use quorate_api::admin::v1 as admin;
use quorate_api::client;
use quorate_api::etcdserverpb::{StatusRequest, StatusResponse};
use quorate_api::settings::digest;
use quorate_member::testing::solo::Solo;
use quorate_support::wait;
use std::path::Path;
use tonic::Code;

/// Replaces the file by a rename, like an update of a mounted ConfigMap.
fn write(path: &Path, text: &str) {
    let new = path.with_extension("new");
    std::fs::write(&new, text).unwrap();
    std::fs::rename(&new, path).unwrap();
}

async fn identity(served: &Served) -> admin::IdentityResponse {
    let address = served.running.admin_addr.unwrap();
    let mut client = client::admin(channel(address).await);
    let answer = client.identity(admin::IdentityRequest {}).await;
    answer.unwrap().into_inner()
}

async fn standing(served: &Served) -> StatusResponse {
    let mut client = client::maintenance(channel(served.address()).await);
    let answer = client.status(StatusRequest::default()).await;
    answer.unwrap().into_inner()
}

#[tokio::test]
async fn new_quota_applies_once_the_settings_file_digest_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings");
    write(&file, "");
    let served = Served::with_settings(Solo::joined(), Some(file.clone()));
    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"a", "1")).await.unwrap();
    assert_eq!(identity(&served).await.config_hash, digest(b""));

    write(&file, "quota-backend-bytes=1\n");
    let told = identity(&served).await;
    assert_eq!(told.config_hash, digest(b"quota-backend-bytes=1\n"));
    let refused = kv.put(put(b"a", "2")).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let room = identity(&served).await.room.unwrap();
    assert_eq!((room.shortage(), room.quota), (admin::Shortage::Quota, 1));
    let status = standing(&served).await;
    assert!(
        status.errors[0].contains("or raise the quota"),
        "{status:?}"
    );

    write(&file, "quota-backend-bytes=plenty\n");
    let told = identity(&served).await;
    assert_eq!(told.config_hash, digest(b"quota-backend-bytes=1\n"));
    assert!(told.config_problem.contains("not a size"), "{told:?}");

    write(&file, "quota-backend-bytes=0\n");
    assert_eq!(identity(&served).await.config_problem, "");
    kv.put(put(b"a", "3")).await.unwrap();
    let room = identity(&served).await.room.unwrap();
    assert_eq!(room.shortage(), admin::Shortage::Unspecified);
    assert_eq!(standing(&served).await.errors, Vec::<String>::new());
}

/// A write that exceeds the remaining quota is rejected, while smaller writes succeed.
#[tokio::test]
async fn quota_shortage_is_reported_until_the_rejected_write_fits() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings");
    write(&file, "quota-backend-bytes=100000\n");
    let served = Served::with_settings(Solo::joined(), Some(file.clone()));
    let mut kv = client::kv(channel(served.address()).await);
    kv.put(put(b"small", "1")).await.unwrap();
    assert_eq!(standing(&served).await.errors, Vec::<String>::new());
    let large = "x".repeat(120_000);
    kv.put(put(b"large", large)).await.unwrap_err();
    kv.put(put(b"small", "2")).await.unwrap();
    let room = identity(&served).await.room.unwrap();
    assert_eq!(room.shortage(), admin::Shortage::Quota);
    write(&file, "quota-backend-bytes=1000000\n");
    let room = identity(&served).await.room.unwrap();
    assert_eq!(room.shortage(), admin::Shortage::Unspecified);
}

#[tokio::test]
async fn settings_file_is_reloaded_without_an_admin_call() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings");
    write(&file, "");
    let served = Served::with_settings(Solo::joined(), Some(file.clone()));
    let mut kv = client::kv(channel(served.address()).await);
    write(&file, "quota-backend-bytes=1\n");
    let timeout = std::time::Duration::from_secs(20);
    let rejected = async || kv.put(put(b"a", "1")).await.is_err();
    wait::until_async("the new quota", timeout, rejected)
        .await
        .unwrap();
}
