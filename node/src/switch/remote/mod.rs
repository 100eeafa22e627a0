//! The connection to a real etcd: its settings, and the thread that runs the switch.

mod calls;
mod login;
mod metrics;
mod rules;
mod tls;

use super::{Fault, Rules, Setup, Switcher};
use crate::RunError;
use crate::config::{InitialState, NodeConfig, Start};
use crate::service::Service;
use quorate_api::client::{Client, Endpoint, Options};
use quorate_api::tls::client::Pem;
use quorate_api::tls::{ClientTls, Material};
use quorate_backup::restore::Destination;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::spawn;
use quorate_base::env::{Clock, Disk, Rng};
use quorate_member::{Bootstrap, FeatureLevel, Handle, LifecycleError, RESTORE_DIR};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The timeout of a small call to etcd.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a page of keys, or of one piece of a snapshot.
const BULK_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a log entry. It also keeps the number of items in an entry within the limit.
const PART_BYTES: usize = 128 << 10;
const URLS_MAX: usize = 32;

/// The etcd cluster that a node takes over from. The files are read again after each failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SwitchFrom {
    /// The client URL of each etcd member, in the order of preference.
    pub urls: Vec<String>,
    /// The CA that etcd's clients trust. The default is the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// A client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A user with the role `root`, and the file with its password.
    pub login: Option<(String, PathBuf)>,
}

/// Checks etcd's URLs. Connections pass through unchanged, so both stores use TLS or neither does.
pub(crate) fn check_urls(urls: &[String], has_tls: bool) -> Result<(), String> {
    if !(1..=URLS_MAX).contains(&urls.len()) {
        return Err(format!("specify 1 to {URLS_MAX} URLs of etcd's members"));
    }
    for url in urls {
        let endpoint = Endpoint::parse(url).map_err(|why| format!("{url:?} is invalid: {why}"))?;
        if endpoint.is_secure() != Some(has_tls) {
            let scheme = if has_tls { "https" } else { "http" };
            return Err(format!(
                "{url:?} must start with {scheme}://, like this member's client port. Clients keep \
                 their TLS settings during a switch, so give this member TLS exactly if etcd has it"
            ));
        }
    }
    Ok(())
}

impl SwitchFrom {
    /// Rejects settings with which a switch could not finish. It opens no file.
    pub(crate) fn check(&self, config: &NodeConfig) -> Result<(), String> {
        check_urls(&self.urls, config.tls.client.is_some())?;
        if config.listen_admin.is_none() {
            return Err(
                "set --listen-admin, through which `quorate switch` reaches a member".into(),
            );
        }
        if config
            .max_feature_level
            .is_some_and(|max| max < FeatureLevel::LIVE_SWITCH.0)
        {
            return Err("a switch needs feature level 5. Remove --max-feature-level".into());
        }
        if let Some(own) = self
            .urls
            .iter()
            .find(|url| config.advertise_client_urls.contains(url))
        {
            return Err(format!("{own} is this member's own URL. Specify etcd's"));
        }
        match &config.start {
            Start::Static {
                initial_cluster,
                state: InitialState::New,
                ..
            } if initial_cluster
                .iter()
                .any(|member| member.name != config.name) =>
            {
                Err(
                    "a switch starts with one member, so --initial-cluster must list only that \
                     one. Add the others with `quorate member add --admin`, and start them with \
                     --initial-cluster-state=existing"
                        .into(),
                )
            }
            _ => Ok(()),
        }
    }

    /// Checks the settings and their files. If the node would create an empty cluster, it makes it
    /// wait instead, and returns the cluster to create from etcd's snapshot.
    fn prepare(
        &self,
        config: &mut NodeConfig,
        rng: &mut dyn Rng,
    ) -> Result<Option<Bootstrap>, String> {
        self.check(config)?;
        self.client(&self.urls[0])
            .map_err(|fault| fault.to_string())?;
        if !matches!(
            config.start,
            Start::Static {
                state: InitialState::New,
                ..
            }
        ) {
            return Ok(None);
        }
        config.start = Start::Managed;
        Ok(Some(Bootstrap {
            cluster_uuid: uuid::Uuid::from_u64_pair(rng.next_u64(), rng.next_u64()).into_bytes(),
            member_id: rng.next_u64().max(1),
            peer_urls: Vec::new(),
        }))
    }

    fn material(&self) -> Result<Material, Fault> {
        let read = |path: &PathBuf| Pem::read(path).map_err(Fault::other);
        Ok(Material {
            trusted_ca: self.ca_file.as_ref().map(read).transpose()?,
            identity: match &self.identity {
                Some((cert, key)) => Some((read(cert)?, read(key)?)),
                None => None,
            },
            ..Material::default()
        })
    }

    fn client(&self, url: &str) -> Result<Client, Fault> {
        let options = Options {
            endpoints: vec![url.to_owned()],
            tls: tls_for(url, &self.material()?)?,
            request_timeout: BULK_TIMEOUT,
            ..Options::default()
        };
        let client = Client::new(&options)
            .map_err(Fault::other)?
            .without_retries();
        Ok(match self.password()? {
            Some((user, password)) => client.with_login(user, &password),
            None => client,
        })
    }
}

fn tls_for(url: &str, material: &Material) -> Result<Option<ClientTls>, Fault> {
    let tls = url
        .starts_with("https://")
        .then(|| ClientTls::new(material));
    tls.transpose().map_err(Fault::other)
}

/// A client of a real etcd.
struct Remote {
    settings: SwitchFrom,
    /// Holds a snapshot while it is read.
    data_dir: PathBuf,
    own_tls: Option<Arc<quorate_member::tls::Port>>,
    own_rules: Rules,
    clients: Mutex<BTreeMap<String, Client>>,
}

/// A switch whose settings are checked, and that waits for its member to start.
pub(crate) struct Prepared {
    remote: Remote,
    bootstrap: Option<Bootstrap>,
    /// Makes the segment nonces of the imported data unique.
    identity: u64,
    shares_urls: bool,
    part_bytes: usize,
}

impl Prepared {
    pub(crate) fn open(
        settings: Option<SwitchFrom>,
        config: &mut NodeConfig,
        tls: &quorate_member::tls::Ports,
        rng: &mut dyn Rng,
    ) -> Result<Option<Self>, RunError> {
        let Some(settings) = settings else {
            return Ok(None);
        };
        let rejected =
            |why| LifecycleError::Failed(format!("cannot use the --switch-* flags: {why}"));
        // The operator gives all members the same flags.
        let shares_urls = config.start == Start::Managed;
        let rules = Rules {
            txn_ops: config.max_txn_ops.min(rules::TXN_OPS_MAX),
            ..Rules::of(config)
        };
        Ok(Some(Self {
            shares_urls,
            bootstrap: settings.prepare(config, rng).map_err(rejected)?,
            identity: rng.next_u64(),
            part_bytes: (config.max_request_bytes / 2).clamp(1, PART_BYTES),
            remote: Remote {
                settings,
                data_dir: config.data_dir.clone(),
                own_tls: tls.client.clone(),
                own_rules: rules,
                clients: Mutex::default(),
            },
        }))
    }

    pub(crate) fn attach(
        self,
        handle: &Handle,
        clock: &Arc<dyn Clock>,
        disk: Arc<dyn Disk>,
    ) -> Arc<Switcher> {
        let switcher = Switcher::new(Setup {
            urls: self.remote.settings.urls.clone(),
            rules: self.remote.own_rules,
            etcd: Box::new(self.remote),
            handle: handle.clone(),
            shares_urls: self.shares_urls,
            clock: Arc::clone(clock),
            seed: Destination::new(disk, RESTORE_DIR, self.identity),
            part_bytes: self.part_bytes,
        });
        if let Some(bootstrap) = self.bootstrap {
            switcher.request_seed(bootstrap);
        }
        switcher
    }
}

/// Spawns the thread that runs the node's switch, if it has one, until `shutdown`.
pub(crate) fn start(service: &Arc<Service>, shutdown: &CancellationToken) -> std::io::Result<()> {
    if service.switcher().is_none() {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let service = Arc::clone(service);
    let shutdown = shutdown.clone();
    let run = move || {
        runtime.block_on(shutdown.run_until_cancelled(service.run_switch()));
        runtime.shutdown_background();
    };
    spawn("switch", run).map(drop)
}
