//! Installs the programs that a case needs. Its namespaces have no route to a registry.

use anyhow::Result;
use quorate_support::{etcd, go, packages, shell};
use std::fs::File;
use std::path::PathBuf;

const REQUIREMENTS: &str = "suites/outages/requirements.txt";

/// The paths of the programs that are not on the PATH.
#[derive(clap::Args, Debug)]
pub struct Tools {
    #[arg(long)]
    pub etcd: PathBuf,
    #[arg(long)]
    pub etcdctl: PathBuf,
    /// `suites/go/outage`.
    #[arg(long)]
    pub client: PathBuf,
    /// `suites/go/delay`.
    #[arg(long)]
    pub delayer: PathBuf,
    /// A Python that has grpcio.
    #[arg(long)]
    pub python: PathBuf,
}

impl Tools {
    pub fn install() -> Result<Self> {
        packages::need("iptables-restore", "iptables")?;
        packages::need("tc", "iproute2")?;
        packages::need("openssl", "openssl")?;
        packages::need("haproxy", "haproxy")?;
        packages::need("nginx", "nginx")?;

        let oracle = etcd::oracle()?;
        Ok(Self {
            etcd: oracle.etcd,
            etcdctl: oracle.etcdctl,
            client: etcd::client("outage")?,
            delayer: etcd::client("delay")?,
            python: python()?,
        })
    }

    /// Returns the flags that pass these paths to another process.
    pub fn flags(&self) -> [String; 5] {
        let paths = [
            ("etcd", &self.etcd),
            ("etcdctl", &self.etcdctl),
            ("client", &self.client),
            ("delayer", &self.delayer),
            ("python", &self.python),
        ];
        paths.map(|(name, path)| format!("--{name}={}", path.display()))
    }
}

/// Creates a virtual environment in the cache unless it is current, and returns its Python.
fn python() -> Result<PathBuf> {
    let venv = go::cache()?.join("outages-python");
    let python = venv.join("bin/python");
    let installed = venv.join("requirements.txt");
    let wanted = shell::read(&shell::root().join(REQUIREMENTS))?;

    // Another run may be installing at the same time.
    let lock = File::create(venv.with_extension("lock"))?;
    lock.lock()?;
    if python.exists() && shell::read(&installed).is_ok_and(|it| it == wanted) {
        return Ok(python);
    }

    if shell::output("python3", &["-c", "import ensurepip"]).is_err() {
        packages::install("python3-venv")?;
    }
    let create = ["-m", "venv", "--clear", &venv.to_string_lossy()];
    shell::run("python3", &create)?;
    let install = ["-m", "pip", "install", "-qr", REQUIREMENTS];
    shell::run(&python.to_string_lossy(), &install)?;
    std::fs::write(installed, wanted)?;
    Ok(python)
}
