//! Follows `docs/kubeadm.md`: replaces etcd in kubeadm's static pod with Quorate, either
//! live, or with an outage and back again, twice.
//!
//! The scenario uses a separate Kubernetes cluster, whose API server is a process and not a pod.
//! The guide's commands that stop and start the API server are adapted to that.

use super::quota::restart;
use super::{Kube, now, seconds_since};
use crate::image::{self, archive};
use crate::topology::{Family, Node};
use crate::traces::processes_of;
use crate::{up, versions};
use anyhow::{Context, Result, ensure};
use quorate_support::{conda, etcd, shell, transcript, wait};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

const GUIDE: &str = "docs/kubeadm.md";
const STEP_MAX: Duration = Duration::from_secs(300);
const KINDS: &str = "namespaces,nodes,secrets,configmaps,serviceaccounts,deployments,replicasets,\
    services,clusterroles";

/// Moves etcd into the static pod that kubeadm generates. The host's `/etc` is not changed.
const SETUP: &str = r#"
mkdir -p /run/etc/upper /run/etc/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work overlay /etc
rm -rf /etc/kubernetes /var/lib/etcd /var/lib/quorate /var/backups/etcd
mkdir /etc/kubernetes
ln -s "$STATIC_PODS" $MANIFESTS
for name in etcd-ca etcd-server etcd-peer etcd-healthcheck-client apiserver-etcd-client; do
  kubeadm init phase certs $name --config=kubeadm.json
done
printf -- '--etcd-%s\n' servers=https://127.0.0.1:2379 cafile=$PKI/ca.crt \
  certfile=$PKI/../apiserver-etcd-client.crt keyfile=$PKI/../apiserver-etcd-client.key > "$API_ARGS"
mv $MANIFESTS/kube-apiserver.yaml .
touch "$ETCD_STOPPED"
wait_closed 6443
wait_closed 2379
cp -a "$ETCD_DATA" /var/lib/etcd
kubeadm init phase etcd local --config=kubeadm.json
until quorate endpoint health $CLIENT; do sleep 1; done
mv kube-apiserver.yaml $MANIFESTS
until kubectl label node --all node-role.kubernetes.io/control-plane=; do sleep 1; done
kubectl create secret generic kept --from-literal=a=b
kubectl create deployment idle --image=localhost/pause:1
openssl x509 -noout -serial -in $PKI/server.crt > serial
"#;

/// Checks that the renewed certificate is served, and that the backup job works.
const BACKUP: &str = r#"
test -f /var/lib/etcd/member
served() {
  openssl s_client -connect 127.0.0.1:2379 -cert $PKI/peer.crt -key $PKI/peer.key </dev/null |
    openssl x509 -noout -serial
}
renewed=$(openssl x509 -noout -serial -in $PKI/server.crt)
test "$renewed" != "$(cat serial)"
until [ "$(served)" = "$renewed" ]; do sleep 1; done
echo "$renewed" > serial
kubectl -n kube-system create job now-$ATTEMPT --from=cronjob/etcd-backup
kubectl -n kube-system wait --for=condition=Complete job/now-$ATTEMPT --timeout=120s
etcdutl snapshot status /var/backups/etcd/etcd.db
kubectl create secret generic written-to-quorate-$ATTEMPT --from-literal=c=d
"#;

/// Checks that the member does not start an empty cluster after it has lost its data.
const WIPE: &str = r"
mv $MANIFESTS/etcd.yaml .
wait_closed 2379
mv -T /var/lib/etcd /var/lib/etcd.wiped
mv etcd.yaml $MANIFESTS
until [ -d /var/lib/etcd ]; do sleep 1; done
for attempt in 1 2 3; do
  sleep 3
  if quorate endpoint health $CLIENT; then exit 1; fi
done
rm -r /var/lib/etcd.wiped
";

pub fn there_and_back(outer: &Kube) -> Result<()> {
    on_own_cluster(outer, move_twice)
}

pub fn live(outer: &Kube) -> Result<()> {
    on_own_cluster(outer, switch_during_rollout)
}

fn on_own_cluster(outer: &Kube, follow: fn(&Kube) -> Result<()>) -> Result<()> {
    let etcd_image = outer.run().join("tmp").join("etcd.tar");
    let program = archive::File::program("usr/local/bin/etcd", fs::read(etcd::oracle()?.etcd)?);
    let image = archive::Image {
        name: format!("localhost/etcd:{}", etcd::VERSION),
        config: image::Config {
            env: vec![image::PATH_VARIABLE.to_owned()],
            ..image::Config::default()
        },
        files: vec![program],
    };
    archive::write(&image, &etcd_image)?;
    let started = up::start(&up::Options {
        images: vec![etcd_image, image::default_archive()?],
        ..up::Options::default()
    })?;
    let result = follow(&started.kube);
    if result.is_err() {
        super::keep_logs(&started.kube);
    }
    result.and(started.end())
}

fn switch_during_rollout(kube: &Kube) -> Result<()> {
    const LEADERS: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];
    let follow_in = |attempt, heading| {
        let commands = [section("Switch live")?, section(heading)?].join("\n");
        run(kube, attempt, &commands).context(heading)
    };
    prepare(kube)?;
    run(kube, 1, SETUP)?;
    let stored = objects(kube)?;

    for heading in [
        "Start the first member",
        "Point the API servers at Quorate",
        "Take over",
        "Stop etcd",
        "Switch back",
    ] {
        follow_in(1, heading)?;
    }
    scale(kube, 2)?;
    println!("  the first attempt has switched back");

    let follow = |heading| follow_in(2, heading);
    follow("Start the first member")?;
    follow("Point the API servers at Quorate")?;
    for name in LEADERS {
        restart(kube, name, "--leader-elect=true")?;
    }
    scale(kube, 4)?;
    // A process that loses its lease exits, and its successor has another identity.
    let holders = || {
        let args = [
            "--namespace=kube-system",
            "--output=jsonpath={..holderIdentity}",
        ];
        kube.kubectl(&[&["get", "lease"], &LEADERS[..], &args].concat())
    };
    let elected = holders()?;
    let slowly = r#"--patch={"spec":{"minReadySeconds":15}}"#;
    kube.kubectl(&["patch", "deployment/idle", slowly])?;
    kube.kubectl(&["rollout", "restart", "deployment/idle"])?;
    follow("Take over")?;
    let rollout = |flag| kube.kubectl(&["rollout", "status", "deployment/idle", flag]);
    ensure!(
        rollout("--watch=false")?.contains("Waiting"),
        "the rollout has ended before the switch"
    );
    rollout("--timeout=200s")?;
    scale(kube, 5)?;
    ensure!(holders()? == elected, "the leaders are no longer {elected}");
    println!("  the rollout has completed, and both leaders have kept their leases");

    follow("Stop etcd")?;
    follow("Take etcd's place")?;
    run(kube, 2, "test -f /var/lib/etcd/member")?;
    scale(kube, 1)?;
    let lost = &stored - &objects(kube)?;
    ensure!(
        lost.iter().all(|object| object.starts_with("Pod ")),
        "lost {lost:?}"
    );
    run(kube, 2, WIPE)
}

fn move_twice(kube: &Kube) -> Result<()> {
    prepare(kube)?;
    run(kube, 1, SETUP)?;
    scale(kube, 2)?;
    let others = |name| processes_of(&format!("{name}={}", kube.run().shown()));
    let clients = || anyhow::Ok([others("--root-ca-file")?, others("--root-dir")?].concat());
    let before = clients()?;
    ensure!(before.len() == 2, "the clients are {before:?}");
    let after_move = [
        &section("Back it up")?,
        &section("Upgrade and add nodes")?,
        BACKUP,
    ]
    .join("\n");
    let steps = [
        ("Move with an outage", after_move.as_str(), 3),
        ("Move back to etcd", "test -d /var/lib/etcd/member", 1),
    ];
    let mut seen = 0;
    let attempts = [1, 2].map(|attempt| steps.map(|step| (attempt, step)));
    for (attempt, (heading, then, replicas)) in attempts.concat() {
        let stored = objects(kube)?;
        let began = now();
        run(kube, attempt, &section(heading)?).context(heading)?;
        let seconds = seconds_since(began);
        let lost = Vec::from_iter(stored.difference(&objects(kube)?).cloned());
        ensure!(lost.is_empty(), "{heading}: lost {lost:?}");
        println!("  {heading}: {} objects in {seconds:.0} s", stored.len());
        run(kube, attempt, then)?;
        scale(kube, replicas)?;
        let version = "--output=jsonpath={.metadata.resourceVersion}";
        let revision: i64 = kube
            .kubectl(&["get", "deployment", "idle", version])?
            .parse()?;
        ensure!(
            (seen + 1..100_000_000_000_000).contains(&revision),
            "{heading}: the revision went from {seen} to {revision}"
        );
        seen = revision;
    }
    ensure!(
        clients()? == before,
        "the controller manager or the kubelet has restarted"
    );
    Ok(())
}

/// Creates the directory in which the guide runs, with its programs and kubeadm's configuration.
fn prepare(kube: &Kube) -> Result<()> {
    let dir = kube.run().join("guide");
    fs::create_dir(&dir)?;
    let kubeadm = conda::program("kubernetes-node", versions::KUBERNETES, "kubeadm")?;
    let links = [
        ("kubeadm", kubeadm.context("kubeadm is not available")?),
        ("quorate", image::program()?),
        ("etcdutl", etcd::etcdutl()?),
        ("deploy", shell::root().join("deploy")),
    ];
    for (name, target) in links {
        symlink(target, dir.join(name))?;
    }
    let version = "kubeadm.k8s.io/v1beta4";
    let address = Node::FIRST.address(Family::V4);
    let socket = format!("unix://{}", kube.run().containerd(Node::FIRST).display());
    let node = json!({
        "apiVersion": version, "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": address},
        "nodeRegistration": {"name": "cp1", "criSocket": socket},
    });
    let cluster = json!({
        "apiVersion": version, "kind": "ClusterConfiguration",
        "kubernetesVersion": versions::KUBERNETES,
        "etcd": {"local": {"imageRepository": "localhost", "imageTag": etcd::VERSION}},
    });
    let config = format!("{node}\n---\n{cluster}\n");
    Ok(fs::write(dir.join("kubeadm.json"), config)?)
}

/// Returns the commands between a heading of the guide and the next one.
fn section(heading: &str) -> Result<String> {
    let page = shell::read(&shell::root().join(GUIDE))?;
    let text = page
        .split("\n##")
        .find(|text| text.trim_start_matches(['#', ' ']).starts_with(heading));
    let steps = transcript::parse(text.with_context(|| format!("{GUIDE} has no {heading:?}"))?)?;
    Ok(Vec::from_iter(steps.into_iter().map(|step| step.command)).join("\n"))
}

/// Runs commands as root on the node, after the guide's preparation.
fn run(kube: &Kube, attempt: u32, commands: &str) -> Result<()> {
    let run = kube.run();
    let dir = kube.run().join("guide");
    let script = format!(
        "cd {dir:?}\nPATH=$PWD:$PATH\n{}\n{commands}",
        section("Prepare each node")?
    );
    let script = script
        .replace("ATTEMPT=1", &format!("ATTEMPT={attempt}"))
        .replace(
            "certs renew $name",
            "certs renew $name --config=kubeadm.json",
        )
        .replace("check-expiration", "check-expiration --config=kubeadm.json")
        .replace("10.0.0.1", &Node::FIRST.address(Family::V4))
        .replace("mv $MANIFESTS/kube-apiserver.yaml .", "touch $API_STOPPED")
        .replace("mv kube-apiserver.yaml $MANIFESTS", "rm $API_STOPPED")
        .replace("\" kube-apiserver.yaml", "\" $API_ARGS");
    let mounts = kube.inside("/".as_ref()).with_file_name("ns/mnt");
    let output = kube
        .command("nsenter")
        .arg(format!("--mount={}", mounts.display()))
        .args(["timeout", &STEP_MAX.as_secs().to_string()])
        .args(["sh", "-exc", &script])
        .envs([
            ("API_STOPPED", run.stopped("kube-apiserver")),
            ("API_ARGS", run.extra_args("kube-apiserver")),
            ("ETCD_STOPPED", run.stopped("etcd")),
            ("ETCD_DATA", run.join("etcd")),
            (
                "STATIC_PODS",
                run.node(Node::FIRST).join("kubelet/manifests"),
            ),
        ])
        .output()?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {log}", output.status);
    Ok(())
}

/// Returns the kind, name and UID of Kubernetes objects, to detect lost or recreated ones.
fn objects(kube: &Kube) -> Result<BTreeSet<String>> {
    let columns = "--output=custom-columns=K:.kind,N:.metadata.name,U:.metadata.uid";
    let all = kube.kubectl(&["get", KINDS, "--all-namespaces", columns])?;
    let pods = kube.kubectl(&["get", "pods", columns])?;
    let lines = all.lines().chain(pods.lines());
    Ok(lines
        .map(|line| Vec::from_iter(line.split_whitespace()).join(" "))
        .collect())
}

/// Scales a Deployment, which needs the watches of the controllers, the scheduler and the kubelet.
fn scale(kube: &Kube, replicas: usize) -> Result<()> {
    let count = format!("--replicas={replicas}");
    kube.kubectl(&["scale", "deployment", "idle", &count])?;
    wait::until(&format!("{replicas} pods run"), STEP_MAX, || {
        let phases = kube.kubectl(&["get", "pods", "--output=jsonpath={..status.phase}"]);
        phases.is_ok_and(|it| it == vec!["Running"; replicas].join(" "))
    })
}
