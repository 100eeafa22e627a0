//! Forwards a local port to a member, and fetches the client certificate for it.
//!
//! `kubectl port-forward` exits when its pod restarts and after some connection resets. The plugin
//! therefore owns the local port, and restarts kubectl when it needs to.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Child;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Kubectl, not_run};
use crate::client::Client;
use crate::client::endpoints::Endpoints;
use crate::client::login::LoginArgs;
use crate::client::security::TlsArgs;
use crate::failure::Failure;
use crate::options::{Common, TIMEOUT_DEFAULT};

/// A port forward to one pod. Dropping it stops the forwarding and deletes the certificate files.
pub struct Tunnel {
    pub common: Common,
    _files: tempfile::TempDir,
    _forwarding: JoinSet<()>,
}

struct Forward {
    kubectl: Child,
    port: u16,
    pod_port: u16,
}

impl Tunnel {
    /// Forwards to the client port.
    pub async fn open(cluster: &Cluster, pod: &str) -> Result<Self, Failure> {
        let tls = async |folder: &Path| credentials(cluster, folder).await;
        Self::to_port(cluster, pod, 2379, tls).await
    }

    /// Forwards to any port. If that uses TLS, `tls` writes the certificates to a private folder.
    pub async fn to_port(
        cluster: &Cluster,
        pod: &str,
        port: u16,
        tls: impl AsyncFnOnce(&Path) -> Result<Option<TlsArgs>, Failure>,
    ) -> Result<Self, Failure> {
        let local = |why: io::Error| {
            Failure::refused(format!("cannot open a local port or temporary file: {why}"))
        };
        let files = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(local)?;
        let tls = tls(files.path()).await?;
        let mut forward = Forward::start(&cluster.kubectl, pod, port).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(local)?;
        let url = format!(
            "http{}://{}",
            if tls.is_some() { "s" } else { "" },
            listener.local_addr().map_err(local)?
        );
        let kubectl = cluster.kubectl.clone();
        let pod = pod.to_owned();
        let mut forwarding = JoinSet::new();
        forwarding.spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                if let Some(mut member) = forward.connect(&kubectl, &pod).await {
                    let _ = client.set_nodelay(true).and(member.set_nodelay(true));
                    tokio::spawn(async move {
                        tokio::io::copy_bidirectional(&mut client, &mut member).await
                    });
                }
            }
        });
        let common = Common {
            endpoints: Endpoints::parse(&url).map_err(Failure::usage)?,
            context: None,
            output: None,
            timeout: None,
            login: LoginArgs {
                login: std::env::var("QUORATE_USER").ok(),
            },
            tls: tls.unwrap_or_default(),
        };
        Ok(Self {
            common,
            _files: files,
            _forwarding: forwarding,
        })
    }
}

/// Reads the `/status` of a member, which needs no login. Returns `None` if that fails.
pub async fn status_of<T: DeserializeOwned>(cluster: &Cluster, pod: &str) -> Option<T> {
    let ask = async {
        let tunnel = Tunnel::open(cluster, pod).await.ok()?;
        Client::new(&tunnel.common).ok()?.status_page().await
    };
    tokio::time::timeout(3 * TIMEOUT_DEFAULT, ask).await.ok()?
}

impl Forward {
    async fn start(kubectl: &Kubectl, pod: &str, pod_port: u16) -> Result<Self, Failure> {
        let pod = format!("pod/{pod}");
        let ports = format!(":{pod_port}");
        let mut command = kubectl.command(&["port-forward", "--address=127.0.0.1", &pod, &ports]);
        // Use a separate process group, so that Ctrl-C at a prompt does not stop kubectl.
        command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().map_err(not_run)?;
        let mut said = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        // The first line looks like `Forwarding from 127.0.0.1:40001 -> 2379`.
        let first = said.next_line().await.ok().flatten().unwrap_or_default();
        let port = first
            .split_once("127.0.0.1:")
            .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        let Some(port) = port else {
            let _ = child.start_kill();
            let why = child.wait_with_output().await.map_err(not_run)?.stderr;
            return Err(Failure::refused(format!(
                "{pod}: {}",
                String::from_utf8_lossy(&why).trim()
            )));
        };
        // kubectl logs every connection. Drain its output, so that it never blocks on a full pipe.
        let mut errors = child.stderr.take().expect("it is piped");
        tokio::spawn(async move { tokio::io::copy(&mut errors, &mut tokio::io::sink()).await });
        tokio::spawn(async move { while let Ok(Some(_)) = said.next_line().await {} });
        Ok(Self {
            kubectl: child,
            port,
            pod_port,
        })
    }

    async fn connect(&mut self, kubectl: &Kubectl, pod: &str) -> Option<TcpStream> {
        if !matches!(self.kubectl.try_wait(), Ok(None)) {
            *self = Self::start(kubectl, pod, self.pod_port).await.ok()?;
        }
        TcpStream::connect(("127.0.0.1", self.port)).await.ok()
    }
}

/// Writes the client certificate that the operator issues for applications to `folder`. If the
/// operator issues none, only the CA is used, because the members' key is not meant for clients.
async fn credentials(cluster: &Cluster, folder: &Path) -> Result<Option<TlsArgs>, Failure> {
    let spec = &cluster.object["spec"]["tls"]["client"];
    let name = &cluster.name;
    if spec["mode"] == "Disabled" {
        return Ok(None);
    }
    let is_provided = spec["mode"] == "Secret" || spec["mode"] == "CertManager";
    let (secret, has_pair) = match (&cluster.kubectl.options.secret, is_provided) {
        (Some(secret), _) => (secret.clone(), true),
        (None, false) => (format!("{name}-client-credentials"), true),
        (None, true) => {
            let named = spec["caSecretName"]
                .as_str()
                .or(spec["secretName"].as_str());
            (
                named.map_or_else(|| format!("{name}-client-certificate"), str::to_owned),
                false,
            )
        }
    };
    let found = cluster.kubectl.get(&[&format!("secret/{secret}")]).await?;
    let file = |entry: &str| {
        let pem = STANDARD.decode(found["data"][entry].as_str()?).ok()?;
        let path = folder.join(entry);
        std::fs::write(&path, pem).ok().map(|()| path)
    };
    let [cert, key] = ["tls.crt", "tls.key"].map(|entry| has_pair.then_some(entry).and_then(file));
    let mut tls = TlsArgs::of_files(file("ca.crt"), cert, key);
    tls.server_name = Some(format!("{name}-client.{}.svc", cluster.namespace));
    Ok(Some(tls))
}
