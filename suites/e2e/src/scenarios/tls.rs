//! Tests the default TLS configuration. No port accepts plaintext or an invalid certificate, every
//! rejection is logged with its reason, and no request fails while certificates and CAs rotate.
//!
//! The writer starts this tree's binary once per write. Every request is therefore a new handshake
//! with the current files, which it reads from the Secret as applications do.

use super::clients::{EtcdClients, Setup};
use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::follow::{lock, text};
use super::{Kube, now, seconds_since};
use crate::image;
use crate::poll;
use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_support::wait;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

const NAMESPACE: &str = "encrypted";
const NAME: &str = "safe";
/// How long a certificate rotation may take. Each phase waits for the kubelets, which refresh
/// mounted Secrets only periodically.
const CHANGED_MAX: Duration = Duration::from_secs(600);
/// How long the writer caches its certificates. It is shorter than the CA rotation's grace period.
const FILES_MAX: Duration = Duration::from_secs(5);
/// How long a rejection may take to appear in the log.
const LOGGED_MAX: Duration = Duration::from_secs(20);

/// A cluster with the default TLS settings.
const MANIFEST: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\n\
    metadata: {name: safe}\nspec:\n  replicas: 3\n  storage: {size: 1Gi}\n";

/// Checks the rejection of invalid clients, and then rotates leaf certificates and CAs under
/// writes.
pub fn encrypted(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, NAMESPACE, MANIFEST)?;
    cluster.wait_converged(3)?;
    wait_ready(&cluster, |_| true)?;
    let folder = kube.run().join("tmp").join("tls");
    std::fs::create_dir_all(&folder)?;
    refuses_plaintext(kube, &cluster)?;
    let client = Client::new()?;
    refuses_strangers(kube, &cluster, &client, &folder)?;
    let writer = Writer::start(kube, &cluster, client, &folder)?;
    let clients_of_etcd = etcd_clients(&cluster, &folder)?;
    let leaf = serials(&cluster);
    change(&cluster, &writer, "leaf,token=1", |object| {
        serials_of(object) != leaf
    })?;
    let authority = secret(&cluster, "safe-peer-ca", "ca.crt")?;
    let clients = secret(&cluster, "safe-client-ca", "ca.crt")?;
    change(&cluster, &writer, "ca,token=2,grace=20s", |_| {
        let changed =
            |name: &str, old: &str| secret(&cluster, name, "ca.crt").is_ok_and(|new| new != old);
        changed("safe-peer-ca", &authority) && changed("safe-client-ca", &clients)
    })?;
    cluster.wait_converged(3)?;
    clients_of_etcd.finish()?;
    println!("  etcd's clients lost no request, lease or event");
    writer.end(&cluster)?;
    cluster.clear()
}

/// Starts etcd's clients. They read the CA only once, so they depend on their first connections.
fn etcd_clients(cluster: &Cluster, folder: &Path) -> Result<EtcdClients> {
    let name = credentials(cluster);
    for (key, file) in [
        ("ca.crt", "ca.crt"),
        ("tls.crt", "client.crt"),
        ("tls.key", "client.key"),
    ] {
        put(folder, file, secret(cluster, &name, key)?.as_bytes())?;
    }
    EtcdClients::start(cluster, Setup::Defaults, Some(folder))
}

/// Waits until `TLSReady` is true, no rotation is in progress, and `holds` is true.
pub(super) fn wait_ready(cluster: &Cluster, holds: impl Fn(&Value) -> bool) -> Result<()> {
    cluster.wait("TLSReady is True/Ready", CHANGED_MAX, |object| {
        let tls = condition(object, "TLSReady");
        let stable = object["status"]["certificates"]["phase"] == "Stable";
        tls["status"] == "True" && tls["reason"] == "Ready" && stable && holds(object)
    })
}

fn serials_of(object: &Value) -> String {
    let seen = &object["status"]["certificates"];
    format!("{} {}", seen["peer"]["serials"], seen["client"]["serials"])
}

fn serials(cluster: &Cluster) -> String {
    serials_of(&cluster.object())
}

fn secret(cluster: &Cluster, name: &str, key: &str) -> Result<String> {
    let template = format!("--template={{{{index .data {key:?} | base64decode}}}}");
    cluster.kubectl(&["get", "secret", name, &template])
}

/// Requests a rotation and waits until every member has the new certificates. No write may fail.
fn change(
    cluster: &Cluster,
    writer: &Writer,
    request: &str,
    holds: impl Fn(&Value) -> bool,
) -> Result<()> {
    let start = now();
    let before = writer.figures();
    let annotation = format!("quorate.dev/rotate-certificates={request}");
    cluster.kubectl(&["annotate", "--overwrite", "kvcluster", NAME, &annotation])?;
    wait_ready(cluster, holds)?;
    writer.wait_for_a_write()?;
    let after = writer.figures();
    println!(
        "  {request:<22} {:5.1} s  writes {:4}  failed {}",
        seconds_since(start),
        after.0 - before.0,
        after.1
    );
    ensure!(after.1 == 0, "writes failed: {}", writer.trouble());
    Ok(())
}

fn credentials(cluster: &Cluster) -> String {
    format!("{}-client-credentials", cluster.name())
}

pub(super) fn address(cluster: &Cluster, slot: usize) -> Result<IpAddr> {
    let pod = cluster.json(&["get", "pod", &cluster.pod(slot)])?;
    let address = text(&pod["status"]["podIP"]);
    address.parse().context("the pod has no address")
}

/// Sends plain HTTP to each port, and checks that it is rejected and logged.
fn refuses_plaintext(kube: &Kube, cluster: &Cluster) -> Result<()> {
    // Use a different member for each port, because a member logs each error kind once in 10 s.
    for (slot, port, number) in [(0, "client", 2379), (1, "peer", 2380), (2, "admin", 2381)] {
        let to = SocketAddr::new(address(cluster, slot)?, number);
        let asked = kube.in_network(move || {
            let mut stream = TcpStream::connect_timeout(&to, Duration::from_secs(5))?;
            stream.set_read_timeout(Some(Duration::from_secs(15)))?;
            stream.write_all(b"GET /key/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
            let mut answer = Vec::new();
            // A connection reset also counts as a rejection.
            let _ = stream.read_to_end(&mut answer);
            Ok(String::from_utf8_lossy(&answer).into_owned())
        })?;
        let answer = asked.join().map_err(|_| anyhow!("the caller panicked"))??;
        ensure!(
            !answer.contains("HTTP/1.1 2"),
            "the {port} port answered {answer}"
        );
        logged(cluster, slot, port, "plaintext")?;
    }
    println!("  plaintext is rejected on the client, peer and admin ports");
    Ok(())
}

/// Waits until a member logs a rejected handshake of this kind on this port.
fn logged(cluster: &Cluster, slot: usize, port: &str, kind: &str) -> Result<()> {
    let pod = cluster.pod(slot);
    let has = |line: &str, key: &str, value: &str| line.contains(&format!("\"{key}\":\"{value}\""));
    let mut log = String::new();
    wait::until("the rejection is logged", LOGGED_MAX, || {
        log = cluster
            .kubectl(&["logs", &pod, "--tail=200"])
            .unwrap_or_default();
        log.lines().any(|line| {
            line.contains("TLS handshake failed")
                && has(line, "port", port)
                && has(line, "kind", kind)
                && line.contains("\"reason\":\"")
        })
    })
    .with_context(|| format!("{pod}: {kind} on the {port} port is not in the log:\n{log}"))
}

/// Checks that members reject a missing certificate, one from another CA, an expired one, and one
/// that is valid only for another port.
fn refuses_strangers(kube: &Kube, cluster: &Cluster, client: &Client, folder: &Path) -> Result<()> {
    let genuine = Files::of(cluster, folder, &credentials(cluster), "genuine")?;
    let foreign_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut foreign = CertificateParams::default();
    foreign.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let foreign = Issuer::new(foreign, foreign_key);
    let foreign = genuine.with(folder, "foreign", &leaf(&foreign, 2035)?)?;
    let key = KeyPair::from_pem(&secret(cluster, "safe-client-ca", "ca.key")?)?;
    let ours = Issuer::from_ca_cert_pem(&secret(cluster, "safe-client-ca", "ca.crt")?, key)?;
    let expired = genuine.with(folder, "expired", &leaf(&ours, 2020)?)?;
    let nobody = Files {
        identity: None,
        ..genuine.clone()
    };
    // A member's certificate is from the right CA, but that alone must not open the admin port.
    let member = Files::of(cluster, folder, "safe-peer-tls", "member")?;
    let misused = Files {
        trusted: member.trusted.clone(),
        ..genuine.clone()
    };
    let cases = [
        (0, ("client", 2379), &foreign, "unknown_authority"),
        (1, ("client", 2379), &expired, "expired"),
        (2, ("client", 2379), &nobody, "no_certificate"),
        // The admin port does not trust the CA that issues client certificates.
        (0, ("admin", 2381), &misused, "unknown_authority"),
        (1, ("admin", 2381), &member, "not_allowed"),
    ];
    for (slot, (port, number), files, kind) in cases {
        let to = SocketAddr::new(address(cluster, slot)?, number);
        let output = client.run(kube, &to, files, &["get", "a"])?;
        ensure!(!output.status.success(), "the {port} port accepted {kind}");
        logged(cluster, slot, port, kind)?;
    }
    let to = SocketAddr::new(address(cluster, 0)?, 2379);
    client.succeed(kube, &to, &genuine, &["put", "a", "b"])?;
    println!(
        "  foreign, expired, absent and misused certificates are rejected, and the reason is \
         logged"
    );
    Ok(())
}

fn leaf(issuer: &Issuer<'_, KeyPair>, until_year: i32) -> Result<(String, String)> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "stranger");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.not_before = rcgen::date_time_ymd(2015, 1, 1);
    params.not_after = rcgen::date_time_ymd(until_year, 1, 1);
    let certificate = params.signed_by(&key, issuer)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

#[derive(Clone)]
pub(super) struct Files {
    pub trusted: PathBuf,
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl Files {
    /// Writes the current contents of an operator-managed Secret to files in `folder`.
    pub(super) fn of(cluster: &Cluster, folder: &Path, secret: &str, stem: &str) -> Result<Files> {
        let object = cluster.json(&["get", "secret", secret])?;
        Files::from(&object, folder, stem)
    }

    fn from(object: &Value, folder: &Path, stem: &str) -> Result<Files> {
        let mut texts = Vec::new();
        for key in ["ca.crt", "tls.crt", "tls.key"] {
            let content = text(&object["data"][key]);
            texts.push(put(folder, &format!("{stem}-{key}"), &decoded(&content)?)?);
        }
        let [trusted, certificate, key] = <[PathBuf; 3]>::try_from(texts)
            .map_err(|found| anyhow!("the credentials have {} parts", found.len()))?;
        Ok(Files {
            trusted,
            identity: Some((certificate, key)),
        })
    }

    /// Returns credentials that trust the same CA, but use the certificate and key in `pair`.
    fn with(&self, folder: &Path, stem: &str, pair: &(String, String)) -> Result<Files> {
        let certificate = put(folder, &format!("{stem}.crt"), pair.0.as_bytes())?;
        let key = put(folder, &format!("{stem}.key"), pair.1.as_bytes())?;
        Ok(Files {
            trusted: self.trusted.clone(),
            identity: Some((certificate, key)),
        })
    }
}

fn put(folder: &Path, name: &str, content: &[u8]) -> Result<PathBuf> {
    let path = folder.join(name);
    std::fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

fn decoded(text: &str) -> Result<Vec<u8>> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut bytes = Vec::new();
    let mut bits = 0u32;
    let mut count = 0;
    for letter in text.bytes().filter(|letter| *letter != b'=') {
        let value = ALPHABET.iter().position(|one| *one == letter);
        let value = value.context("a Secret that is not base64")?;
        bits = bits << 6 | u32::try_from(value)?;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push(u8::try_from(bits >> count & 0xff)?);
        }
    }
    Ok(bytes)
}

/// This tree's `quorate` binary, used as a client.
#[derive(Clone)]
pub(super) struct Client(String);

impl Client {
    pub(super) fn new() -> Result<Client> {
        let program = image::program()?;
        Ok(Client(program.to_string_lossy().into_owned()))
    }

    fn run(
        &self,
        kube: &Kube,
        to: &SocketAddr,
        files: &Files,
        args: &[&str],
    ) -> Result<std::process::Output> {
        let mut command = kube.command(&self.0);
        command
            .args(args)
            .args(["--endpoints", &format!("https://{to}")])
            .arg("--cacert")
            .arg(&files.trusted);
        if !args.iter().any(|it| it.starts_with("--tls-server-name")) {
            // The certificates of all ports are valid for `localhost`.
            command.args(["--tls-server-name", "localhost"]);
        }
        if let Some((certificate, key)) = &files.identity {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        command.output().context("cannot start the client")
    }

    /// Runs a command and returns its output. Fails if the command fails.
    pub(super) fn succeed(
        &self,
        kube: &Kube,
        to: &SocketAddr,
        files: &Files,
        args: &[&str],
    ) -> Result<String> {
        let output = self.run(kube, to, files, args)?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.success(),
            "`quorate {}`: {said}",
            args.join(" ")
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

#[derive(Default)]
struct Seen {
    acknowledged: u64,
    failed: u64,
    trouble: String,
}

/// A background client that writes sequential keys until it is stopped.
pub(super) struct Writer {
    stop: Arc<AtomicBool>,
    seen: Arc<Mutex<Seen>>,
    thread: JoinHandle<Result<()>>,
    client: Client,
    to: SocketAddr,
    folder: PathBuf,
    kube: Kube,
}

impl Writer {
    pub(super) fn start(
        kube: &Kube,
        cluster: &Cluster,
        client: Client,
        folder: &Path,
    ) -> Result<Writer> {
        let to = cluster.client_address()?;
        let (stop, seen): (Arc<AtomicBool>, Arc<Mutex<Seen>>) = Default::default();
        let stopped = stop.clone();
        let shared = seen.clone();
        let writing = client.clone();
        let inside = kube.clone();
        let mine = folder.to_owned();
        let namespace = cluster.namespace().to_owned();
        let secret = credentials(cluster);
        // Reads the current credentials from the Secret.
        let credentials = move |kube: &Kube| {
            let object = kube.json(&["get", "secret", "--namespace", &namespace, &secret])?;
            Files::from(&object, &mine, "writer")
        };
        let thread = std::thread::spawn(move || {
            let mut files = credentials(&inside)?;
            let mut read = now();
            while !stopped.load(Ordering::Relaxed) {
                if now() - read > FILES_MAX {
                    files = credentials(&inside)?;
                    read = now();
                }
                let number = lock(&shared).acknowledged;
                let key = format!("w-{number:06}");
                let output = writing.run(&inside, &to, &files, &["put", &key, "x"])?;
                let mut seen = lock(&shared);
                if output.status.success() {
                    seen.acknowledged += 1;
                } else {
                    seen.failed += 1;
                    seen.trouble = String::from_utf8_lossy(&output.stderr).into_owned();
                }
            }
            Ok(())
        });
        Ok(Writer {
            stop,
            seen,
            thread,
            client,
            to,
            folder: folder.to_owned(),
            kube: kube.clone(),
        })
    }

    /// Returns the numbers of acknowledged and failed writes.
    pub(super) fn figures(&self) -> (u64, u64) {
        let seen = lock(&self.seen);
        (seen.acknowledged, seen.failed)
    }

    pub(super) fn trouble(&self) -> String {
        lock(&self.seen).trouble.clone()
    }

    pub(super) fn wait_for_a_write(&self) -> Result<()> {
        let before = self.figures().0;
        let start = now();
        // Wait for two more acknowledgments, because one write may already have been in flight.
        while self.figures().0 < before + 2 {
            if now() - start > CONVERGED_MAX {
                bail!("no write was acknowledged: {}", self.trouble());
            }
            poll();
        }
        Ok(())
    }

    /// Stops writing, and checks that every acknowledged write can be read back.
    pub(super) fn end(self, cluster: &Cluster) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.join();
        ended.map_err(|_| anyhow!("the writer panicked"))??;
        let files = Files::of(cluster, &self.folder, &credentials(cluster), "last")?;
        let args = ["get", "w-", "--prefix", "--keys-only"];
        let found = self.client.succeed(&self.kube, &self.to, &files, &args)?;
        let found = found.lines().filter(|line| line.starts_with("w-")).count() as u64;
        let seen = lock(&self.seen);
        println!(
            "  of {} acknowledged writes {found} were found again",
            seen.acknowledged
        );
        ensure!(found == seen.acknowledged, "acknowledged writes were lost");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_secret_values_of_any_length_are_decoded() {
        for (text, wanted) in [("", ""), ("eA==", "x"), ("eHk=", "xy"), ("eHl6", "xyz")] {
            assert_eq!(decoded(text).unwrap(), wanted.as_bytes());
        }
        assert!(decoded("e*==").is_err());
    }
}
