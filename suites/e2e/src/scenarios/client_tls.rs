//! Switches client TLS on and off under a write load.
//!
//! Plaintext clients write for as long as plaintext is allowed, and a TLS client starts as soon as
//! `TLSReady` is true. Member restarts must be the only disruption for either kind of client.

use super::Kube;
use super::cluster::{Cluster, plain};
use super::load::{Allowed, UnderLoad};
use super::tls::{Client, Writer, address, wait_ready};
use super::writer::ask;
use anyhow::{Context, Result, anyhow, ensure};
use std::net::SocketAddr;

const REPLICAS: usize = 3;

/// Enables TLS, rejects plaintext clients, allows them again, and disables TLS.
pub fn on_and_off(kube: &Kube) -> Result<()> {
    let manifest = plain("changing", REPLICAS, "");
    let mut load = UnderLoad::create(kube, "switched", &manifest, REPLICAS)?;
    let folder = kube.run().join("tmp").join("switch");
    std::fs::create_dir_all(&folder)?;
    let client = Client::new()?;
    let mut encrypted = None;
    let on = |cluster: &Cluster| -> Result<()> {
        set(cluster, "OperatorManaged", "Allowed")?;
        wait_ready(cluster, |_| true)?;
        encrypted = Some(Writer::start(kube, cluster, client, &folder)?);
        Ok(())
    };
    load.step("client TLS switched on", REPLICAS, Allowed::ONE_DOWN, on)?;
    let encrypted = encrypted.context("no TLS client has started")?;

    load.pause();
    set(&load.cluster, "OperatorManaged", "Refused")?;
    load.cluster.wait_converged(REPLICAS)?;
    for slot in 0..REPLICAS {
        refuses_plaintext(kube, &load.cluster, slot)?;
    }
    println!("  every member rejects clients without TLS, without a restart");
    set(&load.cluster, "OperatorManaged", "Allowed")?;
    load.cluster.wait_converged(REPLICAS)?;
    load.resume()?;

    encrypted.wait_for_a_write()?;
    let (acknowledged, failed) = encrypted.figures();
    println!("  with TLS: acknowledged {acknowledged}, failed {failed}");
    ensure!(
        failed == 0,
        "writes with TLS failed: {}",
        encrypted.trouble()
    );
    encrypted.end(&load.cluster)?;
    let off = |cluster: &Cluster| set(cluster, "Disabled", "Refused");
    load.step("client TLS switched off", REPLICAS, Allowed::ONE_DOWN, off)?;
    load.clear()
}

fn set(cluster: &Cluster, mode: &str, plaintext: &str) -> Result<()> {
    let client = format!(r#"{{"mode":"{mode}","plaintext":"{plaintext}"}}"#);
    cluster.patch(&format!(r#"{{"spec":{{"tls":{{"client":{client}}}}}}}"#))
}

fn refuses_plaintext(kube: &Kube, cluster: &Cluster, slot: usize) -> Result<()> {
    let to = SocketAddr::new(address(cluster, slot)?, 2379);
    let asked = kube.in_network(move || ask(&mut None, to, "GET", "/key/a", ""))?;
    let (status, text) = asked.join().map_err(|_| anyhow!("the caller panicked"))??;
    ensure!(
        status == 400 && text.contains("TLS only"),
        "{} answered a client without TLS: {status} {text}",
        cluster.pod(slot)
    );
    Ok(())
}
