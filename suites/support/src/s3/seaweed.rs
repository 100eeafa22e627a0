//! Runs a real S3 server, SeaweedFS, for the end-to-end tests and the benchmarks.

use super::{BUCKET, Key};
use crate::process::Process;
use crate::{conda, http, shell, wait};
use anyhow::{Context, Result, bail};
use serde_json::json;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const VERSION: &str = "4.18";

/// A running server, which is killed when this is dropped.
pub struct Server {
    process: Process,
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
        .context("this command needs SeaweedFS from conda-forge. Install micromamba")
}

impl Server {
    /// Starts a server on loopback, with its data in `dir`.
    pub fn start(dir: &Path) -> Result<Self> {
        Self::start_on(dir, "127.0.0.1")
    }

    /// Starts a server whose S3 port is on `host`, an address of this network namespace.
    pub fn start_on(dir: &Path, host: &str) -> Result<Self> {
        // Retry once, because another process can take a chosen port before the server binds it.
        Self::try_start(dir, host).or_else(|_| Self::try_start(dir, host))
    }

    fn try_start(dir: &Path, host: &str) -> Result<Self> {
        let program = program()?;
        let keys = [Key::random()?, Key::random()?];
        let dir = dir.join(&keys[0].id);
        fs::create_dir_all(&dir)?;
        let credentials = keys
            .each_ref()
            .map(|key| json!({"accessKey": key.id, "secretKey": key.secret}));
        let identity = json!({"name": "test", "credentials": credentials, "actions": ["Admin"]});
        fs::write(
            dir.join("s3.json"),
            json!({"identities": [identity]}).to_string(),
        )?;
        let log = File::create(dir.join("weed.log"))?;
        let ports = free_ports()?;
        let mut command = command(&program, &dir, host, &ports);
        let plain = format!("http://{host}:{}", ports[0]);
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let mut server = Self {
            process: Process::spawn(&mut command)?,
            endpoint: plain.clone(),
            keys,
        };
        let agent = http::agent();
        let filer = format!("http://127.0.0.1:{}", ports[2]);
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
                    .is_ok_and(|response| response.status().is_success())
            };
            let bucket = format!("{filer}/buckets/{BUCKET}/");
            drop(agent.post(&bucket).send_empty());
            // Write an object too large to store inline, which succeeds only once a volume exists.
            let stored = agent.put(format!("{bucket}.ready")).send(&[0; 4096]);
            let has_volume = stored.is_ok_and(|it| it.status().is_success());
            Ok(has_volume && is_up(format!("{plain}/status")))
        })?;
        Ok(server)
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
    let listeners = (0..8).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    listeners
        .iter()
        .map(|it| Ok(it.local_addr()?.port()))
        .collect()
}
