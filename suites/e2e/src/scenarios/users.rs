//! Tests the users that `deploy/examples/users.yaml` declares, as in `docs/security.md`.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::tls::{Client, Files};
use anyhow::{Result, ensure};
use quorate_support::shell;
use quorate_support::wait;

const NAMESPACE: &str = "users";

pub fn declared(kube: &Kube) -> Result<()> {
    let example = shell::read(&shell::root().join("deploy/examples/users.yaml"))?;
    let manifest = example.replace("shop.default.client", "shop.users.client");
    let cluster = Cluster::create(kube, NAMESPACE, &manifest)?;
    cluster.wait("its Secrets are missed", CONVERGED_MAX, |object| {
        condition(object, "Stalled")["reason"] == "PasswordMissing"
    })?;
    set_password(&cluster, "shop-root", "r")?;
    set_password(&cluster, "shop-reports", "first")?;
    cluster.wait_converged(3)?;

    let folder = kube.run().join("tmp").join(NAMESPACE);
    std::fs::create_dir_all(&folder)?;
    let files = Files::of(&cluster, &folder, "shop-client-credentials", "shop")?;
    let client = Client::new()?;
    let to = cluster.client_address()?;
    let ask = |line: &str| client.succeed(kube, &to, &files, &Vec::from_iter(line.split(' ')));
    let is_refused = |line: &str, why: &str| {
        let answer = ask(line).unwrap_or_else(|error| error.to_string());
        ensure!(answer.contains(why), "`quorate {line}`: {answer}");
        Ok(())
    };
    ask("put orders/1 new")?;
    is_refused("put other 1", "permission denied")?;
    ask("get orders/1 --user=reports:first")?;
    is_refused("del orders/1 --user=reports:first", "permission denied")?;

    set_password(&cluster, "shop-reports", "second")?;
    ask("user grant-role reports root --user=root:r")?;
    // Password and role changes do not trigger a reconcile, so patch the spec to cause one.
    cluster.patch(r#"{"spec":{"recovery":{"minOutage":"6m"}}}"#)?;
    cluster.wait_converged(3)?;
    is_refused("get orders/1 --user=reports:first", "authentication failed")?;
    is_refused("del orders/1 --user=reports:second", "permission denied")?;
    wait::until("an event tells of both", CONVERGED_MAX, || {
        let events = cluster.kubectl(&["get", "events", "--field-selector=reason=AuthChanged"]);
        let changes = ["set the password of reports", "revoke role root from"];
        events.is_ok_and(|events| changes.iter().all(|change| events.contains(change)))
    })?;
    cluster.clear()
}

pub(super) fn set_password(cluster: &Cluster, secret: &str, password: &str) -> Result<()> {
    cluster.apply(&format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: {secret}}}\n\
         stringData: {{password: {password}}}\n"
    ))
}
