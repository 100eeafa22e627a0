//! Checks that a real API server accepts the published manifests, and that the image and volumes
//! that the other scenarios depend on work.

use super::{Kube, in_namespace};
use crate::image as image_of_this_tree;
use anyhow::{Context, Result, bail, ensure};
use quorate_support::shell;
use quorate_support::wait;
use std::time::Duration;

pub const CRD_NAME: &str = "kvclusters.quorate.dev";
pub const KEYSPACE_CRD_NAME: &str = "kvkeyspaces.quorate.dev";
/// How long a pod may take to start or a volume to change.
const SOON: Duration = Duration::from_secs(60);

/// Applies `deploy/crds.yaml` and waits until the resource is served.
pub fn install_crd(kube: &Kube) -> Result<()> {
    let path = shell::root().join("deploy/crds.yaml");
    let path = path.to_string_lossy();
    // Use server-side apply, because the CRD is too large for the last-applied annotation.
    let args = [
        "apply",
        "--server-side",
        "--force-conflicts",
        "--filename",
        &path,
    ];
    kube.kubectl(&args)?;
    // Poll, because `kubectl wait` fails on an object that has no conditions yet.
    let served = ["get", "--raw", "/apis/quorate.dev/v1alpha1"];
    wait::until("the resource is served", SOON, || {
        kube.kubectl(&served)
            .is_ok_and(|list| list.contains("\"name\":\"kvclusters\""))
    })
}

/// Checks that the CRD is accepted, and serves its status and scale subresources.
pub fn crd(kube: &Kube) -> Result<()> {
    install_crd(kube)?;
    let crd = kube.json(&["get", "crd", CRD_NAME])?;
    for condition in crd["status"]["conditions"].as_array().into_iter().flatten() {
        if condition["type"] == "NonStructuralSchema" && condition["status"] == "True" {
            bail!("the schema is not structural: {}", condition["message"]);
        }
    }
    let resources = kube.kubectl(&["get", "--raw", "/apis/quorate.dev/v1alpha1"])?;
    for name in ["kvclusters", "kvclusters/status", "kvclusters/scale"] {
        ensure!(
            resources.contains(&format!("\"name\":\"{name}\"")),
            "{name} is not served: {resources}"
        );
    }
    in_namespace(kube, "crd", |namespace| {
        let object = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\n\
                      metadata: {name: small}\nspec: {}\n";
        let args = ["create", "--namespace", namespace, "--filename=-"];
        let created = kube.try_kubectl(&args, object)?;
        ensure!(created.status.success(), "{created:?}");
        kube.kubectl(&[
            "scale",
            "--namespace",
            namespace,
            "kvc/small",
            "--replicas=5",
        ])?;
        let scaled = kube.json(&["get", "--namespace", namespace, "kvc", "small"])?;
        ensure!(
            scaled["spec"]["replicas"] == 5,
            "kubectl scale had no effect: {scaled}"
        );
        kube.kubectl(&["delete", "--namespace", namespace, "kvc", "small"])?;
        Ok(())
    })
}

/// Checks that the API server accepts every example manifest without a warning.
pub fn examples(kube: &Kube) -> Result<()> {
    install_crd(kube)?;
    let examples = shell::files("deploy/examples", ".yaml")?;
    ensure!(!examples.is_empty(), "deploy/examples has no YAML file");
    in_namespace(kube, "examples", |namespace| {
        for path in &examples {
            // Only the test namespace exists, so replace any namespace that the example names.
            let text = shell::read(path)?;
            let here = |line: &str| match line.strip_prefix("  namespace: ") {
                Some(_) => format!("  namespace: {namespace}\n"),
                None => format!("{line}\n"),
            };
            let text: String = text.lines().map(here).collect();
            let args = [
                "apply",
                "--namespace",
                namespace,
                "--dry-run=server",
                "--filename=-",
            ];
            let output = kube.try_kubectl(&args, &text)?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success() && said.is_empty(),
                "{}: {said}",
                shell::shown(path)
            );
        }
        println!("  {} files accepted", examples.len());
        Ok(())
    })
}

/// Makes a manifest use this tree's image, never a registry's.
fn with_image(manifest: &str) -> Result<String> {
    let image = format!(
        "docker.io/{}:{}",
        image_of_this_tree::REPOSITORY,
        image_of_this_tree::version()?
    );
    Ok(manifest.replace("{{IMAGE}}", &image))
}

fn start_member(kube: &Kube, namespace: &str, volume: &str) -> Result<()> {
    let pod = with_image(include_str!("../assets/member.yaml"))?;
    start_pod(
        kube,
        namespace,
        "member",
        &pod.replace("{{VOLUME}}", volume),
    )
}

fn start_pod(kube: &Kube, namespace: &str, name: &str, manifest: &str) -> Result<()> {
    let object = format!("pod/{name}");
    let args = ["apply", "--namespace", namespace, "--filename=-"];
    let output = kube.try_kubectl(&args, manifest)?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && said.is_empty(),
        "the pod: {said}"
    );
    let wait = [
        "wait",
        "--namespace",
        namespace,
        "--for=condition=Ready",
        &object,
        "--timeout=60s",
    ];
    kube.kubectl(&wait).map(drop).or_else(|error| {
        let pod = kube.kubectl(&["describe", "--namespace", namespace, &object])?;
        let logs = kube.kubectl(&["logs", "--namespace", namespace, name, "--all-containers"]);
        Err(error.context(format!("{pod}\n{}", logs.unwrap_or_default())))
    })
}

fn in_member(kube: &Kube, namespace: &str, command: &[&str]) -> Result<String> {
    let args = ["exec", "--namespace", namespace, "member", "--", "quorate"];
    kube.kubectl(&[&args, command].concat())
}

/// Checks that the image runs under restricted pod security, stores a key, and reports its version.
pub fn image(kube: &Kube) -> Result<()> {
    in_namespace(kube, "image", |namespace| {
        start_member(kube, namespace, "emptyDir: {}")?;
        in_member(kube, namespace, &["put", "a", "b"])?;
        let got = in_member(kube, namespace, &["get", "a"])?;
        ensure!(got.lines().any(|line| line == "b"), "get a printed {got:?}");
        let version = in_member(kube, namespace, &["version"])?;
        let wanted = image_of_this_tree::version()?;
        ensure!(version.contains(&wanted), "version printed {version:?}");
        start_like_etcd(kube, namespace)
    })
}

/// Starts the image with the command of etcd's container guide, and with no command at all. Neither
/// container has a volume, so the image's own directories must be writable.
fn start_like_etcd(kube: &Kube, namespace: &str) -> Result<()> {
    let pod = with_image(include_str!("../assets/like-etcd.yaml"))?;
    start_pod(kube, namespace, "like-etcd", &pod)?;
    for endpoint in ["localhost:2379", "localhost:12379"] {
        let exec = [
            "exec",
            "--namespace",
            namespace,
            "like-etcd",
            "-c",
            "guide",
            "--",
        ];
        let put = ["quorate", "put", "a", "b", "--endpoints", endpoint];
        kube.kubectl(&[&exec[..], &put].concat())?;
    }
    Ok(())
}

/// Checks that a PVC is bound, writable without root, expanded online, and deleted with its data.
pub fn volumes(kube: &Kube) -> Result<()> {
    in_namespace(kube, "volumes", |namespace| {
        let claim = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\n\
                     spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}}\n";
        let args = ["apply", "--namespace", namespace, "--filename=-"];
        let output = kube.try_kubectl(&args, claim)?;
        ensure!(output.status.success(), "{output:?}");
        start_member(kube, namespace, "persistentVolumeClaim: {claimName: data}")?;
        in_member(kube, namespace, &["put", "a", "b"])?;
        let get = ["get", "--namespace", namespace, "pvc", "data"];
        let volume = kube.json(&get)?["spec"]["volumeName"]
            .as_str()
            .context("the PVC names no volume")?
            .to_owned();
        let folder = kube.run().join("volumes").join(&volume);
        ensure!(folder.exists(), "{} is missing", folder.display());

        let grow = r#"--patch={"spec":{"resources":{"requests":{"storage":"2Gi"}}}}"#;
        kube.kubectl(&["patch", "--namespace", namespace, "pvc", "data", grow])?;
        wait::until("the PVC has grown", SOON, || {
            kube.json(&get)
                .is_ok_and(|claim| claim["status"]["capacity"]["storage"] == "2Gi")
        })?;
        in_member(kube, namespace, &["put", "a", "c"])?;

        kube.kubectl(&["delete", "--namespace", namespace, "pod/member", "pvc/data"])?;
        wait::until("the volume is gone", SOON, || {
            let found = kube.kubectl(&["get", "pv", "--ignore-not-found", &volume]);
            found.is_ok_and(|text| text.is_empty()) && !folder.exists()
        })
    })
}
