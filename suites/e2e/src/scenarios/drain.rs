//! Moves 30 keyspaces off a cluster at once, while each tenant writes through its Service.
//!
//! A tenant's pause is its longest time without an acknowledged write. Three other keyspaces are
//! moved first, one at a time and under the same load, to measure the pause of a single move.

use super::cluster::Cluster;
use super::follow::text;
use super::keyspaces::{Tenant, create_pool, wait_for};
use super::load::gaps_judged;
use super::tls::Files;
use super::writer::exchange;
use super::{Kube, now};
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;
use std::io::BufReader;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const NAMESPACE: &str = "drain";
const SINGLE_MOVES: usize = 3;
const MOVES_AT_ONCE: usize = 30;
const PAUSE_RATIO_MAX: u64 = 3;
/// The time between a response and the tenant's next write.
const PACE: Duration = Duration::from_millis(100);
const RESPONSE_MAX: Duration = Duration::from_secs(5);
const MOVED_MAX: Duration = Duration::from_secs(600);

pub fn thirty_tenants(kube: &Kube) -> Result<()> {
    let pool = create_pool(kube, NAMESPACE)?;
    let names = Vec::from_iter((0..SINGLE_MOVES + MOVES_AT_ONCE).map(|index| format!("t{index}")));
    pool.apply(&manifests(&names, "pool-a"))?;
    let mut writers = Vec::new();
    for name in &names {
        wait_for(&pool, name, "Ready")?;
        writers.push(Writer::start(&pool, name)?);
    }
    let mut single = Vec::new();
    for index in 0..SINGLE_MOVES {
        single.extend(pauses_ms(
            &pool,
            &names[index..=index],
            &writers[index..=index],
        )?);
    }
    single.sort_unstable();
    let together = pauses_ms(&pool, &names[SINGLE_MOVES..], &writers[SINGLE_MOVES..])?;
    println!("  pauses in ms: single moves {single:?}, moves at once {together:?}");
    writers.into_iter().try_for_each(Writer::verify)?;
    let median = single[SINGLE_MOVES / 2];
    let longest = together.into_iter().max().unwrap_or_default();
    ensure!(
        longest <= PAUSE_RATIO_MAX * median || !gaps_judged(),
        "a tenant paused for {longest} ms, and a single move pauses for {median} ms"
    );
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=300s"])
        .map(drop)
}

fn manifests(names: &[String], cluster: &str) -> String {
    let manifest = |name| {
        format!(
            "---\napiVersion: quorate.dev/v1alpha1\nkind: KvKeyspace\nmetadata: {{name: {name}}}\n\
             spec: {{partitions: [{{name: main, cluster: {cluster}}}]}}\n"
        )
    };
    names.iter().map(manifest).collect()
}

/// Moves the keyspaces to another cluster together, and returns each tenant's longest write outage.
fn pauses_ms(pool: &Cluster, names: &[String], writers: &[Writer]) -> Result<Vec<u64>> {
    writers.iter().try_for_each(Writer::wait_for_writes)?;
    for writer in writers {
        writer.shared.pause_ms.store(0, Ordering::Relaxed);
    }
    pool.apply(&manifests(names, "pool-b"))?;
    // Polling with kubectl would take CPU time from the moves.
    let moved = "--for=jsonpath={.status.clusters}=pool-b";
    let timeout = format!("--timeout={}s", MOVED_MAX.as_secs());
    for name in names {
        pool.kubectl(&["wait", "kvk", name, moved, &timeout])?;
    }
    writers.iter().try_for_each(Writer::wait_for_writes)?;
    let pause = |writer: &Writer| writer.shared.pause_ms.load(Ordering::Relaxed);
    Ok(writers.iter().map(pause).collect())
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    acknowledged: AtomicU64,
    pause_ms: AtomicU64,
}

/// A tenant that writes numbered keys, and repeats each write until it is acknowledged.
struct Writer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Writer {
    fn start(pool: &Cluster, name: &str) -> Result<Self> {
        let service = pool.json(&["get", "service", &format!("{name}-main")])?;
        let client = Client {
            address: SocketAddr::new(text(&service["spec"]["clusterIP"]).parse()?, 2379),
            host: ServerName::try_from(format!("{name}-main.{NAMESPACE}.svc"))?,
            config: Arc::new(tls_config(&Tenant::of(pool, name)?.files)?),
            connection: None,
        };
        let shared = Arc::<Shared>::default();
        let theirs = shared.clone();
        let thread = Some(pool.kube().in_network(move || write(client, &theirs))?);
        Ok(Self { shared, thread })
    }

    /// Waits until a write that was sent after this call is acknowledged.
    fn wait_for_writes(&self) -> Result<()> {
        let count = || self.shared.acknowledged.load(Ordering::Relaxed);
        let before = count();
        wait::until("the tenant writes", MOVED_MAX, || count() > before + 1)
    }

    /// Stops writing, and fails if an acknowledged key is missing.
    fn verify(mut self) -> Result<()> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let ended = self.thread.take().and_then(|thread| thread.join().ok());
        ended.context("a writer panicked")?
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

fn write(mut client: Client, shared: &Shared) -> Result<()> {
    let mut count = 0;
    let mut last = now();
    while !shared.is_stopped.load(Ordering::Relaxed) {
        let put = client.ask("PUT", &format!("/key/k{count:06}"), r#"{"value":"v"}"#);
        if put.is_ok() {
            let pause_ms = u64::try_from((now() - last).as_millis())?;
            count += 1;
            last = now();
            shared.pause_ms.fetch_max(pause_ms, Ordering::Relaxed);
            shared.acknowledged.store(count, Ordering::Relaxed);
        }
        std::thread::sleep(PACE);
    }
    let page: Value = serde_json::from_str(&client.ask("GET", "/key?prefix=k&limit=10000", "")?)?;
    for (index, number) in (0..count).enumerate() {
        let key = format!("k{number:06}");
        ensure!(
            page["kvs"][index]["key"] == key,
            "LOST: {key} of {:?}",
            client.host
        );
    }
    Ok(())
}

struct Client {
    address: SocketAddr,
    host: ServerName<'static>,
    config: Arc<ClientConfig>,
    connection: Option<BufReader<StreamOwned<ClientConnection, TcpStream>>>,
}

impl Client {
    /// Returns the body of a successful response. After a failure, the next call connects again.
    fn ask(&mut self, method: &str, path: &str, body: &str) -> Result<String> {
        let mut stream = match self.connection.take() {
            Some(stream) => stream,
            None => {
                let socket = TcpStream::connect_timeout(&self.address, RESPONSE_MAX)?;
                socket.set_nodelay(true)?;
                socket.set_read_timeout(Some(RESPONSE_MAX))?;
                let session = ClientConnection::new(self.config.clone(), self.host.clone())?;
                BufReader::new(StreamOwned::new(session, socket))
            }
        };
        let (status, text) = exchange(&mut stream, self.address, method, path, body)?;
        ensure!(status == 200, "{status}: {text}");
        self.connection = Some(stream);
        Ok(text)
    }
}

fn tls_config(files: &Files) -> Result<ClientConfig> {
    let (certificate, key) = files.identity.as_ref().context("no client certificate")?;
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_file_iter(&files.trusted)? {
        roots.add(authority?)?;
    }
    let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
    #[expect(
        deprecated,
        reason = "docs/internals/dependencies.md says why we use ring"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    Ok(config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key)?)?)
}
