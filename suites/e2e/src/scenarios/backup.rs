//! Backup to an S3 server, restores after the loss of the namespace, and a standby.

use super::chart::create_namespace;
use super::cluster::{CONVERGED_MAX, Cluster, condition, has, plain};
use super::follow::text;
use super::lifecycle::QUICK;
use super::operator_faults::{Killer, without_lease};
use super::plugin::Plugin;
use super::{Kube, now, seconds_since};
use crate::topology::Node;
use anyhow::{Result, anyhow, ensure};
use quorate_support::{s3, shell, wait};
use serde_json::{Value, json};

const NAMESPACE: &str = "backup";

/// The test cluster, and an S3 server in its network namespace.
pub(super) struct Setup<'a> {
    kube: &'a Kube,
    pub server: s3::Server,
}

pub fn restore_and_promote(kube: &Kube) -> Result<()> {
    let setup = Setup::start(kube)?;
    let mut start = now();
    let mut report = |what: &str| {
        println!("  {what} in {:.0} s", seconds_since(start));
        start = now();
    };
    let cluster = setup.create(NAMESPACE, 3, &setup.backup())?;
    cluster.wait_converged(3)?;
    let second = write_around_a_second(&cluster)?;
    rotate_credentials(&setup, &cluster)?;
    verify(&cluster)?;
    report("backed up and verified");

    lose(cluster)?;
    let fields = setup.backup() + &setup.restore(&format!("at: '{second}'"));
    let cluster = setup.create(NAMESPACE, 3, &fields)?;
    cluster.wait_converged(3)?;
    expect_keys(&cluster, &["early"])?;
    put(&cluster, "restored")?;
    report(&format!("restored to {second}"));

    let standby = start_standby(&setup)?;
    // The standby can notice the new timeline before the restored cluster has converged.
    standby.expect_warnings()?;
    lose(cluster)?;
    let cluster = restore_while_the_operator_is_killed(&setup)?;
    expect_keys(&cluster, &["early", "restored"])?;
    report("restored to the end");

    choose_the_new_timeline(&standby, &cluster)?;
    promote_standby(&standby, cluster)?;
    report("promoted a standby");
    standby.clear()?;

    report_a_cluster_that_starts_empty(&setup)?;
    report("reported an unrelated cluster");
    Ok(())
}

impl<'a> Setup<'a> {
    pub fn start(kube: &'a Kube) -> Result<Self> {
        let address = Node::FIRST.address(kube.topology.primary());
        let directory = kube.run().join("tmp");
        // Install the S3 server first, because the test cluster's network cannot download it.
        s3::program()?;
        let server = kube.in_network(move || s3::Server::start_on(&directory, &address))?;
        let server = server
            .join()
            .map_err(|_| anyhow!("the S3 server's thread panicked"))??;
        Ok(Self { kube, server })
    }

    /// Returns the YAML fields that `spec.backup` and `spec.bootstrap.restore` share.
    fn archive(&self) -> String {
        format!(
            "url: 's3://{}/orders', endpoint: '{}', credentials: {{secretName: s3}}, \
             encryption: {{secretName: keys}}",
            s3::BUCKET,
            self.server.endpoint
        )
    }

    pub fn backup(&self) -> String {
        format!("  backup: {{{}, interval: 1s}}\n", self.archive())
    }

    pub fn restore(&self, more: &str) -> String {
        format!("  bootstrap: {{restore: {{{}, {more}}}}}\n", self.archive())
    }

    pub fn apply_secrets(&self, namespace: &str, key: &s3::Key) -> Result<()> {
        let secret = |name: &str, entries: String| {
            format!(
                "---\n{{apiVersion: v1, kind: Secret, metadata: {{name: {name}, namespace: \
                 {namespace}}}, stringData: {{{entries}}}}}\n"
            )
        };
        let id = &key.id;
        let password = &key.secret;
        let credentials = format!("AWS_ACCESS_KEY_ID: '{id}', AWS_SECRET_ACCESS_KEY: '{password}'");
        let keys = format!("keys: '{}'", self.server.keys[0].secret.repeat(2));
        self.kube
            .apply(&(secret("s3", credentials) + &secret("keys", keys)))
    }

    /// Creates the backup Secrets, and a KvCluster with the extra spec `fields`.
    fn create(&self, namespace: &str, replicas: usize, fields: &str) -> Result<Cluster> {
        create_namespace(self.kube, namespace)?;
        self.apply_secrets(namespace, &self.server.keys[0])?;
        let manifest = plain("demo", replicas, &format!("{QUICK}{fields}"));
        Cluster::create(self.kube, namespace, &manifest)
    }
}

/// Writes a key, and waits until it is in the archive.
fn put(cluster: &Cluster, key: &str) -> Result<()> {
    cluster.quorate("demo-0", &["put", key, "value"])?;
    Plugin::new(cluster)?
        .says("backup wait", true, "")
        .map(drop)
}

fn expect_keys(cluster: &Cluster, expected: &[&str]) -> Result<()> {
    let keys = cluster.quorate("demo-0", &["get", "", "--prefix", "--keys-only"])?;
    ensure!(
        keys.split_whitespace().eq(expected.iter().copied()),
        "the cluster has the keys {keys:?}, not {expected:?}"
    );
    Ok(())
}

/// Writes the keys `early` and `late`, and returns a timestamp between the two writes.
fn write_around_a_second(cluster: &Cluster) -> Result<String> {
    let next_second = || {
        let date = || shell::output("date", &["--utc", "+%FT%TZ"]);
        let before = date()?;
        wait::try_until("the next second starts", CONVERGED_MAX, || {
            Ok(date()? != before)
        })?;
        date()
    };
    put(cluster, "early")?;
    let second = next_second()?;
    next_second()?;
    put(cluster, "late")?;
    Ok(second.trim().to_owned())
}

/// Waits until `holds` accepts the KvCluster. It keeps changing an annotation to trigger a
/// reconcile, because an idle cluster is otherwise reconciled only once a minute.
fn wait_for_status(cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
    let mut attempt = 0;
    let waited = wait::try_until(what, CONVERGED_MAX, || {
        attempt += 1;
        let annotation = format!("example.com/attempt={attempt}");
        cluster.kubectl(&["annotate", "--overwrite", "kvc/demo", &annotation])?;
        std::thread::sleep(std::time::Duration::from_secs(1)); // poll interval
        Ok(holds(&cluster.object()))
    });
    waited.map_err(|error| error.context(cluster.evidence()))
}

/// Supplies wrong S3 credentials and then new ones. Members must stay ready and not restart.
fn rotate_credentials(setup: &Setup, cluster: &Cluster) -> Result<()> {
    let pods = cluster.pods();
    cluster.expect_warnings()?;
    let unknown = s3::Key::random()?;
    let next = &setup.server.keys[1];
    for (key, reason) in [(&unknown, "Denied"), (next, "Ready")] {
        setup.apply_secrets(NAMESPACE, key)?;
        wait_for_status(cluster, &format!("BackupReady is {reason}"), |object| {
            // Wrong credentials are detected only when a member uploads to the bucket.
            let written = cluster.quorate("demo-0", &["put", "late", reason]);
            written.is_ok() && condition(object, "BackupReady")["reason"] == reason
        })?;
        ensure!(
            has(&cluster.object(), "Ready", "True"),
            "{}",
            cluster.evidence()
        );
    }
    ensure!(cluster.pods() == pods, "a pod was restarted");
    let plugin = Plugin::new(cluster)?;
    plugin.says("backup status", true, "/orders")?;
    plugin.says("backup keep before-the-loss", true, "kept/before-the-loss")?;
    print!(
        "{}",
        plugin.says("status", true, "Backup: restorable from")?
    );
    Ok(())
}

fn verify(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["create", "job", "verify-now", "--from=cronjob/demo-verify"])?;
    let verified = wait_for_status(cluster, "the status shows the verification", |object| {
        !text(&object["status"]["backup"]["verification"]["lastSuccessTime"]).is_empty()
    });
    let log = || {
        cluster
            .kubectl(&["logs", "job/verify-now"])
            .unwrap_or_default()
    };
    verified.map_err(|error| error.context(log()))
}

fn lose(cluster: Cluster) -> Result<()> {
    cluster.check_promises()?;
    let args = ["delete", "namespace", cluster.namespace(), "--timeout=180s"];
    cluster.kube().kubectl(&args).map(drop)
}

fn restore_while_the_operator_is_killed(setup: &Setup) -> Result<Cluster> {
    without_lease(setup.kube, 1, || {
        let killer = Killer::start(setup.kube)?;
        let fields = setup.backup() + &setup.restore("ifEmpty: Fail");
        let created = setup.create(NAMESPACE, 1, &fields);
        let converged = created.and_then(|cluster| cluster.wait_converged(1).map(|()| cluster));
        let kills = killer.stop()?;
        println!("  the operator was killed {kills} times");
        ensure!(kills > 0, "the restore finished before the first kill");
        converged
    })
}

/// Creates an empty cluster with an earlier cluster's backup URL. Its status must report the older
/// history (timeline) in the archive, and its verification CronJob must check only the new one.
fn report_a_cluster_that_starts_empty(setup: &Setup) -> Result<()> {
    let cluster = setup.create("empty", 1, &setup.backup())?;
    cluster.expect_warnings()?;
    wait_for_status(&cluster, "BackupReady names the other timeline", |object| {
        text(&condition(object, "BackupReady")["message"]).contains("the archive also has timeline")
    })?;
    let own = format!(
        "--timeline={}",
        text(&cluster.object()["status"]["backup"]["timeline"])
    );
    wait_for_status(&cluster, "the CronJob names the timeline", |_| {
        let cron_job = cluster.json(&["get", "cronjob", "demo-verify"]);
        cron_job.is_ok_and(|it| it.to_string().contains(&own))
    })?;
    cluster.clear()
}

/// Checks that a standby follows its restored source cluster only after the spec selects it.
fn choose_the_new_timeline(standby: &Cluster, source: &Cluster) -> Result<()> {
    let wait_for_reason = |reason: &str| {
        wait_for_status(standby, &format!("the reason is {reason}"), |object| {
            condition(object, "Ready")["reason"] == reason
        })
    };
    wait_for_reason("StandbyBehind")?;
    let timeline = source.object()["status"]["backup"]["timeline"].take();
    let patch = json!({"spec": {"bootstrap": {"restore": {"timeline": timeline}}}});
    standby.kubectl(&[
        "patch",
        "kvc/demo",
        "--type=merge",
        "-p",
        &patch.to_string(),
    ])?;
    wait_for_status(standby, "the standby follows that timeline", |object| {
        has(object, "Ready", "True") && object["status"]["restore"]["timeline"] == timeline
    })
}

fn start_standby(setup: &Setup) -> Result<Cluster> {
    let standby = setup.create("standby", 3, &setup.restore("follow: true"))?;
    standby.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "kvc/demo",
        "--timeout=180s",
    ])?;
    Ok(standby)
}

/// Promotes the standby after the source cluster has backed up its last write. No key may be lost.
fn promote_standby(standby: &Cluster, source: Cluster) -> Result<()> {
    let plugin = Plugin::new(standby)?;
    print!(
        "{}",
        plugin.says("status", true, "Standby: has at least revision")?
    );
    plugin.says("get early", false, "is a standby")?;
    put(&source, "switched")?;
    source.clear()?;
    plugin.says("promote", true, "follow=false")?;
    standby.wait_converged(3)?;
    expect_keys(standby, &["early", "restored", "switched"])?;
    plugin.says("promote", false, "is not a standby").map(drop)
}
