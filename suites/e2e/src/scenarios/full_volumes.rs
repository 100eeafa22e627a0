//! Fills the volumes completely. Members must reject only writes, still start, and accept writes
//! again once the volumes grow.

use super::cluster::{CONVERGED_MAX, Cluster, condition, plain};
use super::follow::text;
use super::writer::ask;
use super::{Kube, lifecycle, now};
use crate::poll;
use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The size of each written value. A few hundred of them fill a volume.
const VALUE_BYTES: usize = 200_000;
/// How long a request is repeated until a member answers it.
const PATIENCE: Duration = Duration::from_secs(60);

/// Fills small volumes, restarts every member on them, and then expands the volumes.
pub fn volumes(kube: &Kube) -> Result<()> {
    // The quota is far larger than the volumes, so the volumes are the limit.
    let manifest = plain("full", 3, "  quotaBackendBytes: 2147483648\n")
        .replace("size: 1Gi", "size: 64Mi, storageClassName: sized");
    let cluster = Cluster::create_faulty(kube, "full", &manifest)?;
    cluster.wait_converged(3)?;
    let address = cluster.client_address()?;
    let kept = in_network(kube, move || Client::new(address).fill())?;
    println!("  {kept} writes of {VALUE_BYTES} bytes were acknowledged before one was rejected");
    fill_with_files(kube, &cluster)?;
    let before = cluster.pods();
    cluster.kubectl(&["delete", "pod", "--all", "--wait=false"])?;
    cluster.wait_replaced(&before)?;
    cluster.wait_pods("all pods are Ready", CONVERGED_MAX, |pods| {
        pods.values().all(|pod| pod.up)
    })?;
    cluster.wait(
        "the volumes are reported as full",
        CONVERGED_MAX,
        |object| condition(object, "Ready")["reason"] == "NoSpace",
    )?;
    in_network(kube, move || Client::new(address).verify(kept))?;
    let none = in_network(kube, move || Client::new(address).fill())?;
    ensure!(none == 0, "{none} writes were accepted on a full disk");
    lifecycle::grow(&cluster, "256Mi")?;
    in_network(kube, move || {
        let mut client = Client::new(address);
        client.put_until_taken(kept)?;
        client.verify(kept + 1)
    })?;
    cluster.wait_converged(3)?;
    println!(
        "  all were readable on the full volumes, and another write succeeded after they grew"
    );
    cluster.clear()
}

/// Fills the remaining space of each volume with an unrelated file.
fn fill_with_files(kube: &Kube, cluster: &Cluster) -> Result<()> {
    let claims = cluster.json(&["get", "pvc"])?;
    let claims = claims["items"].as_array().context("a list of claims")?;
    for claim in claims {
        let volume = text(&claim["spec"]["volumeName"]);
        let folder = kube.inside(&kube.run().join("volumes").join(volume));
        let mut file = File::create(folder.join("somebody-elses"))?;
        let full = loop {
            if let Err(error) = file.write_all(&[0; 4096]) {
                break error;
            }
        };
        ensure!(full.kind() == ErrorKind::StorageFull, "{full}");
    }
    Ok(())
}

/// Runs `work` on a thread in the test cluster's network namespace, and waits for its result.
fn in_network<T: Send + 'static>(
    kube: &Kube,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = kube.in_network(work)?.join();
    done.map_err(|_| anyhow!("the thread of a client panicked"))?
}

struct Client {
    address: SocketAddr,
    connection: Option<BufReader<TcpStream>>,
}

impl Client {
    fn new(address: SocketAddr) -> Self {
        Self {
            address,
            connection: None,
        }
    }

    /// Repeats a request until `is_final` accepts the response.
    fn ask(
        &mut self,
        method: &str,
        number: usize,
        body: &str,
        is_final: impl Fn(u16, &str) -> bool,
    ) -> Result<(u16, String)> {
        let path = format!("/key/full-{number}");
        let deadline = now() + PATIENCE;
        loop {
            let answer = ask(&mut self.connection, self.address, method, &path, body);
            match answer {
                Ok((status, text)) if is_final(status, &text) => return Ok((status, text)),
                other if now() > deadline => bail!("{method} {path}: {other:?}"),
                _ => {
                    self.connection = None;
                    poll();
                }
            }
        }
    }

    /// Writes keys until one is rejected for lack of space. Returns the number acknowledged.
    fn fill(&mut self) -> Result<usize> {
        let is_final = |status, text: &str| status == 200 || text.contains("space exceeded");
        for number in 0.. {
            let (status, _) = self.ask("PUT", number, &body(number), is_final)?;
            if status != 200 {
                return Ok(number);
            }
        }
        bail!("the volumes never fill up")
    }

    fn put_until_taken(&mut self, number: usize) -> Result<()> {
        let taken = self.ask("PUT", number, &body(number), |status, _| status == 200);
        taken.map(drop)
    }

    /// Checks with linearizable reads that the first `count` keys are intact.
    fn verify(&mut self, count: usize) -> Result<()> {
        for number in 0..count {
            let is_final = |status, _: &str| status == 200 || status == 404;
            let (_, found) = self.ask("GET", number, "", is_final)?;
            let found: Value = serde_json::from_str(&found)?;
            ensure!(
                found["value"] == value(number),
                "LOST: write {number} of {count} was acknowledged"
            );
        }
        Ok(())
    }
}

fn value(number: usize) -> String {
    format!("{number:08}").repeat(VALUE_BYTES / 8)
}

fn body(number: usize) -> String {
    format!("{{\"value\":\"{}\"}}", value(number))
}
