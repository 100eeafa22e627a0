//! Runs a real S3 server, SeaweedFS, for the tests and benchmarks of backup.

use crate::{conda, http, shell, wait};
use anyhow::{Context, Result, bail};
use serde_json::json;
use std::fs::{self, File};
use std::io::Read as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The bucket that every server has.
pub const BUCKET: &str = "backups";
const VERSION: &str = "4.18";

/// An access key that the server accepts.
#[derive(Clone, Debug)]
pub struct Key {
    /// The value of `AWS_ACCESS_KEY_ID`.
    pub id: String,
    /// The value of `AWS_SECRET_ACCESS_KEY`.
    pub secret: String,
}

impl Key {
    /// Generates a key.
    pub fn random() -> Result<Self> {
        let mut bytes = [0; 16];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        let secret = format!("{:032x}", u128::from_le_bytes(bytes));
        let id = format!("TEST{}", secret[..8].to_uppercase());
        Ok(Self { id, secret })
    }

    /// Returns the content of a file for `--backup-credentials`.
    pub fn file(&self) -> String {
        format!(
            "AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}\n",
            self.id, self.secret
        )
    }
}

/// A running server, which is killed when this is dropped.
pub struct Server {
    process: Child,
    /// The URL of the S3 API.
    pub endpoint: String,
    /// Two keys with all permissions, so that a test can rotate from one to the other.
    pub keys: [Key; 2],
}

/// Returns the server's program, which is installed into the cache once.
pub fn program() -> Result<PathBuf> {
    static INSTALLING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _only_one = INSTALLING.lock();
    conda::program("seaweedfs", VERSION, "weed")?
        .context("the backup tests need SeaweedFS from conda-forge. Install micromamba")
}

impl Server {
    /// Starts a server on loopback, with its data in `dir`.
    pub fn start(dir: &Path) -> Result<Self> {
        Self::start_on(dir, "127.0.0.1")
    }

    /// Starts a server whose S3 port is on `host`, an address of this network namespace.
    pub fn start_on(dir: &Path, host: &str) -> Result<Self> {
        Self::launch(dir, host, None)
    }

    /// Starts a server on loopback that serves HTTPS with this certificate and key, in PEM.
    pub fn start_tls(dir: &Path, pair: &[String; 2]) -> Result<Self> {
        Self::launch(dir, "127.0.0.1", Some(pair))
    }

    fn launch(dir: &Path, host: &str, tls: Option<&[String; 2]>) -> Result<Self> {
        // Another process can take a port between its choice and its use.
        Self::try_start(dir, host, tls).or_else(|_| Self::try_start(dir, host, tls))
    }

    fn try_start(dir: &Path, host: &str, tls: Option<&[String; 2]>) -> Result<Self> {
        let (program, keys) = (program()?, [Key::random()?, Key::random()?]);
        let dir = dir.join(&keys[0].id);
        fs::create_dir_all(&dir)?;
        let credentials = keys
            .each_ref()
            .map(|it| json!({"accessKey": it.id, "secretKey": it.secret}));
        let identity = json!({"name": "test", "credentials": credentials, "actions": ["Admin"]});
        fs::write(
            dir.join("s3.json"),
            json!({"identities": [identity]}).to_string(),
        )?;
        let (log, ports) = (File::create(dir.join("weed.log"))?, free_ports()?);
        let mut command = command(&program, &dir, host, &ports);
        let plain = format!("http://{host}:{}", ports[0]);
        if let Some([certificate, key]) = tls {
            fs::write(dir.join("tls.crt"), certificate)?;
            fs::write(dir.join("tls.key"), key)?;
            command.args(["-s3.cert.file=tls.crt", "-s3.key.file=tls.key"]);
            command.arg(format!("-s3.port.https={}", ports[8]));
        }
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let mut server = Self {
            process: command.spawn()?,
            endpoint: tls.map_or(plain.clone(), |_| format!("https://{host}:{}", ports[8])),
            keys,
        };
        let (agent, filer) = (http::agent(), format!("http://127.0.0.1:{}", ports[2]));
        wait::try_until("the S3 server", Duration::from_mins(1), || {
            if server.process.try_wait()?.is_some() {
                bail!(
                    "SeaweedFS has exited:\n{}",
                    shell::read(&dir.join("weed.log"))?
                );
            }
            let is_up = |url: String| {
                agent
                    .get(url)
                    .call()
                    .is_ok_and(|it| it.status().is_success())
            };
            let bucket = format!("{filer}/buckets/{BUCKET}/");
            drop(agent.post(&bucket).send_empty());
            // The first object that is too large for the metadata store waits for a volume.
            let stored = agent.put(format!("{bucket}.ready")).send(&[0; 4096]);
            let has_volume = stored.is_ok_and(|it| it.status().is_success());
            Ok(has_volume && is_up(format!("{plain}/status")))
        })?;
        Ok(server)
    }

    /// Sends a signal, such as `STOP` to make every request hang, or `CONT` to end that.
    pub fn signal(&self, name: &str) -> Result<()> {
        shell::output("kill", &["-s", name, &self.process.id().to_string()]).map(drop)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

fn command(program: &Path, dir: &Path, host: &str, ports: &[u16]) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(dir)
        .args(["server", "-s3", "-s3.config=s3.json", "-dir=."]);
    command.args([
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        &format!("-s3.ip.bind={host}"),
    ]);
    command.args([
        "-master.telemetry=false",
        "-master.peers=none",
        "-s3.port.iceberg=0",
    ]);
    command.args([
        "-master.volumeSizeLimitMB=1000",
        "-volume.max=100",
        "-volume.minFreeSpace=0",
    ]);
    command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    for (service, pair) in ["s3", "filer", "master", "volume"]
        .iter()
        .zip(ports.chunks(2))
    {
        command.arg(format!("-{service}.port={}", pair[0]));
        command.arg(format!("-{service}.port.grpc={}", pair[1]));
    }
    command
}

fn free_ports() -> Result<Vec<u16>> {
    let listeners = (0..9).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    listeners
        .iter()
        .map(|it| Ok(it.local_addr()?.port()))
        .collect()
}
