//! A loaded cluster of three Quorate members, and the operations that the size trials measure.

use super::Shape;
use super::writes::{Timing, Writes};
use crate::bench::backup::program;
use crate::bench::control::{call, integer, leader};
use crate::bench::load::{QUORATE, Stage};
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_support::cluster::Cluster;
use quorate_support::{shell, wait};
use serde_json::{Value, json};
use std::time::Duration;

const FLAGS: &str = "--quota-backend-bytes=1000000000000 --max-txn-ops=1000";
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The obsolete bytes that compaction can leave: a 64 MiB file is rewritten once a third is stale.
pub const RESIDUE_BYTES: u64 = (64 << 20) / 3;

pub struct Store<'a> {
    stage: &'a Stage<'a>,
    shape: &'a Shape,
    keys: u32,
    /// Whether the disk can hold the archive in addition to all three members.
    archive_fits: bool,
    cluster: Cluster,
}

impl<'a> Store<'a> {
    /// Starts a cluster and writes the keys.
    pub fn load(stage: &'a Stage, shape: &'a Shape, keys: u32, archive_fits: bool) -> Result<Self> {
        let cluster = stage.start_with(QUORATE, FLAGS)?;
        let store = Self {
            stage,
            shape,
            keys,
            archive_fits,
            cluster,
        };
        let seconds = store.write(keys, 1)?;
        (0..3).try_for_each(|slot| store.verify(slot))?;
        let bytes = integer(&store.status(0)?["dbSize"]);
        println!(
            "  {:<12} {seconds:>8.2} s; {:.2} GB on each member",
            "load",
            bytes as f64 / 1e9
        );
        Ok(store)
    }

    /// Kills a follower, and measures the time until it has restarted and caught up.
    pub fn restart(&mut self) -> Result<Timing> {
        let [leader, other, follower] = self.roles()?;
        let writes = Writes::prepare(self.stage, "restart", &self.cluster, [leader, other])?;
        let timing = writes.during(|| {
            self.cluster.kill(follower);
            self.start(follower, &[])
        })?;
        self.verify(follower)?;
        Ok(timing)
    }

    /// Overwrites some keys, and measures a compaction until all members have freed the space.
    pub fn compact(&mut self) -> Result<Timing> {
        self.write(self.keys / self.shape.part, 2)?;
        let [leader, other, _] = self.roles()?;
        let writes = Writes::prepare(self.stage, "compaction", &self.cluster, [leader, other])?;
        let status = self.status(leader)?;
        let request = json!({"revision": status["header"]["revision"], "physical": true});
        let overwritten = self.keys / self.shape.part / 2 / self.shape.batch * self.shape.batch;
        let obsolete = u64::from(overwritten) * u64::from(self.shape.value_bytes);
        let in_use_max = integer(&status["dbSizeInUse"]) - obsolete / 2;
        // Poll the database size, because files shrink only after the compaction has responded.
        let is_reclaimed = |slot| {
            let status = self.status(slot)?;
            let [size, in_use] = ["dbSize", "dbSizeInUse"].map(|field| integer(&status[field]));
            // With little obsolete data, the concurrent puts can add more than is freed.
            let is_pruned = in_use <= in_use_max || obsolete <= RESIDUE_BYTES;
            Ok(is_pruned && size <= in_use + RESIDUE_BYTES)
        };
        let timing = writes.during(|| {
            call(&self.cluster, leader, "kv/compaction", &request)?;
            (0..3).try_for_each(|slot| {
                let what = format!("m{slot} to reclaim the compacted space");
                wait::try_until(&what, TIMEOUT, || is_reclaimed(slot))
            })
        })?;
        self.verify(leader)?;
        Ok(timing)
    }

    /// Replaces a follower with an empty learner, and measures the time until that is a voter.
    pub fn replace_member(&mut self) -> Result<Timing> {
        let [leader, other, follower] = self.roles()?;
        let old = json!({"ID": self.id(follower)?});
        self.reconfigure(leader, "remove", &old)?;
        self.delete(follower)?;
        let new = json!({"peerURLs": [self.cluster.peer_url(follower)], "isLearner": true});
        // Measure the baseline p99 before the new member is added, with the same two voters.
        let writes = Writes::prepare(self.stage, "catch-up", &self.cluster, [leader, other])?;
        let new = json!({"ID": self.reconfigure(leader, "add", &new)?["member"]["ID"]});
        let timing = writes.during(|| {
            let flags = ["--initial-cluster-state=existing".to_owned()];
            self.cluster.spawn(follower, &flags)?;
            wait::try_until("the learner to catch up", TIMEOUT, || {
                let exited = self.cluster.exit_status(follower);
                ensure!(
                    exited.is_none(),
                    "the learner exited:\n{}",
                    self.cluster.log_tail(follower)
                );
                Ok(call(&self.cluster, leader, "cluster/member/promote", &new).is_ok())
            })?;
            self.wait_current(follower)
        })?;
        self.verify(follower)?;
        Ok(timing)
    }

    /// Measures the upload of the first full backup to an archive in a directory.
    ///
    /// Only the leader uploads. The followers restart with the archive's URL, and the upload starts
    /// when one of them becomes the leader.
    pub fn back_up(&mut self) -> Result<Timing> {
        let [old, new, other] = self.roles()?;
        let archive = self.stage.dir.join("archive");
        std::fs::create_dir_all(&archive)?;
        let flags = [
            format!("--backup-url=file://{}", archive.display()),
            "--backup-interval=1s".to_owned(),
        ];
        for slot in [new, other] {
            self.cluster.stop(slot)?;
            self.start(slot, &flags)?;
        }
        let writes = Writes::prepare(self.stage, "backup", &self.cluster, [new, other])?;
        let target = json!({"targetID": self.id(new)?});
        call(
            &self.cluster,
            old,
            "maintenance/transfer-leadership",
            &target,
        )?;
        if !self.archive_fits {
            self.delete(old)?;
        }
        let quorate = program(self.stage);
        let endpoint = self.cluster.endpoint(new);
        let timeout = format!("--timeout={}", TIMEOUT.as_secs());
        let backup = |command| {
            shell::output(
                &quorate,
                &["backup", command, "--endpoints", &endpoint, &timeout],
            )
        };
        let timing = writes.during(|| backup("wait").map(drop))?;
        backup("status").context("the archive is not restorable")?;
        self.cluster.kill_all();
        std::fs::remove_dir_all(archive)?;
        Ok(timing)
    }

    /// Writes every `stride`-th of the first `keys` keys, and returns the seconds that this took.
    fn write(&self, keys: u32, stride: u32) -> Result<f64> {
        let Shape {
            value_bytes, batch, ..
        } = self.shape;
        let args = format!(
            "--clients=6 --keys={keys} --stride={stride} --value-bytes={value_bytes} \
             --batch={batch} fill"
        );
        Ok(self.stage.load(&self.cluster, &args)?.seconds)
    }

    /// Fails unless a member has all keys.
    fn verify(&self, slot: usize) -> Result<()> {
        let [key, end] = ["k/", "k0"].map(|key| BASE64_STANDARD.encode(key));
        let request = json!({"key": key, "range_end": end, "count_only": true});
        let count = integer(&call(&self.cluster, slot, "kv/range", &request)?["count"]);
        ensure!(
            count == u64::from(self.keys),
            "m{slot} has {count} of {} keys",
            self.keys
        );
        Ok(())
    }

    /// Returns the member indexes of the leader and the two followers.
    fn roles(&self) -> Result<[usize; 3]> {
        let leader = leader(&self.stage.tools.etcdctl, &self.cluster)?;
        Ok([0, 1, 2].map(|offset| (leader + offset) % 3))
    }

    fn status(&self, slot: usize) -> Result<Value> {
        call(&self.cluster, slot, "maintenance/status", &json!({}))
    }

    fn id(&self, slot: usize) -> Result<Value> {
        Ok(self.status(slot)?["header"]["member_id"].clone())
    }

    /// Changes the membership. It retries, because a leader rejects changes soon after a restart.
    fn reconfigure(&self, leader: usize, change: &str, request: &Value) -> Result<Value> {
        let send = || {
            call(
                &self.cluster,
                leader,
                &format!("cluster/member/{change}"),
                request,
            )
        };
        let mut response = send();
        // After a timeout, the last response has the more useful error.
        let _ = wait::until("the membership change", Duration::from_secs(30), || {
            if response.is_err() {
                response = send();
            }
            response.is_ok()
        });
        response
    }

    fn start(&mut self, slot: usize, flags: &[String]) -> Result<()> {
        self.cluster.spawn(slot, flags)?;
        self.wait_current(slot)
    }

    /// Waits until a member serves a linearizable read, for which it must have caught up.
    fn wait_current(&mut self, slot: usize) -> Result<()> {
        self.cluster.wait_for(slot, TIMEOUT)?;
        let request = json!({"key": BASE64_STANDARD.encode("k/")});
        wait::until(&format!("m{slot} to serve reads"), TIMEOUT, || {
            call(&self.cluster, slot, "kv/range", &request).is_ok()
        })
    }

    fn delete(&mut self, slot: usize) -> Result<()> {
        self.cluster.kill(slot);
        Ok(std::fs::remove_dir_all(self.cluster.data(slot))?)
    }
}
