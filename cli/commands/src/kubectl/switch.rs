//! `kubectl quorate switch`: runs `quorate switch` against the admin ports of a `KvCluster`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_operator::{Authority, ClusterNames, Holder, Issued};
use std::error::Error;
use std::path::Path;

use super::cluster::Cluster;
use super::tunnel::Tunnel;
use crate::client::Client;
use crate::client::security::TlsArgs;
use crate::commands::cluster::switch::{SwitchCommand, execute};
use crate::failure::Failure;
use crate::options::Format;
use crate::signals::stop_signals;

const ADMIN_PORT: u16 = 2381;
const CERTIFICATE_LIFE_S: i64 = 3600;

#[derive(clap::Args, Debug)]
pub struct Options {
    #[command(subcommand)]
    command: SwitchCommand,
    /// The member to ask. Each knows only its own clients [default: the leader].
    #[arg(long, global = true)]
    pod: Option<String>,
    /// The output format.
    #[arg(long, short = 'o', global = true, value_name = "FORMAT")]
    output: Option<Format>,
}

pub async fn run(cluster: &Cluster, options: Options) -> Result<(), Failure> {
    if cluster.status.switch.is_none() {
        return Err(Failure::refused(format!(
            "KvCluster {} has no spec.bootstrap.switch.",
            cluster.name
        )));
    }
    // While the first pod imports etcd's snapshot, the cluster has no member.
    let first = format!("{}-0", cluster.name);
    let pod = options
        .pod
        .as_deref()
        .or(cluster.best_pod().ok())
        .unwrap_or(&first);
    let stop = stop_signals()?;
    let tls = async |folder: &Path| credentials(cluster, pod, folder).await;
    let mut tunnel = Tunnel::to_port(cluster, pod, ADMIN_PORT, tls).await?;
    tunnel.common.output = options.output;
    let client = Client::for_admin(&tunnel.common, tunnel.common.endpoints.clone())?;
    tokio::select! {
        result = execute(options.command, &client, &tunnel.common) => result,
        () = stop => Err(Failure::OutcomeUnknown("interrupted. The cluster continues on its own.".to_owned())),
    }
}

/// The admin port accepts only the operator, so this issues its certificate from the members' CA.
async fn credentials(
    cluster: &Cluster,
    pod: &str,
    folder: &Path,
) -> Result<Option<TlsArgs>, Failure> {
    if cluster.object["spec"]["tls"]["peer"]["mode"] == "Disabled" {
        return Ok(None);
    }
    let name = format!("secret/{}-peer-ca", cluster.name);
    let secret = cluster.kubectl.get(&[&name]).await?;
    let entry = |key: &str| {
        let bytes = STANDARD.decode(secret["data"][key].as_str().unwrap_or_default());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    };
    let file = |name: &str, pem: String| {
        let path = folder.join(name);
        std::fs::write(&path, pem).map(|()| Some(path))
    };
    let names = ClusterNames {
        cluster: cluster.name.clone(),
        namespace: cluster.namespace.clone(),
        domain: None,
        peer_service: format!("{}-peers", cluster.name),
        client_services: Vec::new(),
    };
    let issue = || -> Result<TlsArgs, Box<dyn Error>> {
        let ca = Authority::read(Issued {
            certificate_pem: entry("ca.crt"),
            key_pem: entry("ca.key"),
        })?;
        let now_s = (crate::commands::backup::archive::now_ms() / 1000).cast_signed();
        let issued = ca.issue(&names, Holder::Operator, now_s, CERTIFICATE_LIFE_S)?;
        Ok(TlsArgs::of_files(
            file("ca.crt", entry("ca.crt") + &entry("next-ca.crt"))?,
            file("tls.crt", issued.certificate_pem)?,
            file("tls.key", issued.key_pem)?,
        ))
    };
    let mut tls = issue().map_err(|why| Failure::refused(format!("{name}: {why}")))?;
    tls.server_name = Some(format!(
        "{pod}.{}.{}.svc",
        names.peer_service, names.namespace
    ));
    Ok(Some(tls))
}
