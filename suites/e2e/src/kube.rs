//! The Kubernetes cluster that a scenario runs on: commands in its network, kubectl, images.

use crate::inside;
use crate::run::{FirstProcess, Options, Run};
use crate::topology::Topology;
use anyhow::{Context, Result, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread::JoinHandle;

#[derive(Clone)]
pub struct Kube {
    /// `None` for a cluster that the caller provides, which is reachable only through its API.
    local: Option<(Run, FirstProcess)>,
    kubeconfig: PathBuf,
    path: String,
    pub topology: Topology,
}

impl Kube {
    /// Connects to a running test cluster.
    pub fn attach(run: &Run) -> Result<Self> {
        let first = run.first_process().filter(FirstProcess::is_alive);
        let first = first.with_context(|| format!("{} is not running", run.name()))?;
        let Options { bin, topology, .. } = run.options()?;
        let path = std::env::var("PATH").unwrap_or_default();
        Ok(Self {
            local: Some((run.clone(), first)),
            kubeconfig: run.kubeconfig(),
            path: format!("{}:{path}", bin.display()),
            topology,
        })
    }

    /// Uses the caller's cluster, with the kubectl and helm on the PATH.
    pub fn external(kubeconfig: &Path) -> Result<Self> {
        let kubeconfig = kubeconfig
            .canonicalize()
            .with_context(|| format!("cannot open the kubeconfig {}", kubeconfig.display()))?;
        Ok(Self {
            local: None,
            kubeconfig,
            path: std::env::var("PATH").unwrap_or_default(),
            topology: Topology::default(),
        })
    }

    fn local(&self) -> &(Run, FirstProcess) {
        let local = self.local.as_ref();
        local.expect("only portable scenarios run on an external cluster")
    }

    pub fn run(&self) -> &Run {
        &self.local().0
    }

    fn pid(&self) -> u32 {
        self.local().1.pid
    }

    /// Returns a host path to a file as the test cluster's processes see it, with their mounts.
    pub fn inside(&self, path: &Path) -> PathBuf {
        let mut inside = PathBuf::from(format!("/proc/{}/root", self.pid()));
        inside.extend(path.components().skip(1));
        inside
    }

    /// Returns the commands for using the test cluster from another shell.
    pub fn how_to_enter(&self) -> String {
        format!(
            "  export KUBECONFIG={}\n  nsenter --net=/proc/{}/ns/net kubectl get nodes\n  \
             cargo xtask kube exec --name {} kubectl get nodes",
            self.run().kubeconfig().display(),
            self.pid(),
            self.run().name()
        )
    }

    /// Returns a command in the test cluster's network namespace, with its credentials and its
    /// tools first on the `PATH`. The command sees the host's files and processes.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(if self.local.is_some() {
            "nsenter"
        } else {
            program
        });
        command
            .env("KUBECONFIG", &self.kubeconfig)
            .env("PATH", &self.path);
        let Some((run, first)) = &self.local else {
            return command;
        };
        command
            .arg(format!("--net=/proc/{}/ns/net", first.pid))
            .args(["--", program]);
        // Keep the tools' caches and settings in the cluster's directory, which is removed later.
        for variable in [
            "KUBECACHEDIR",
            "HELM_CACHE_HOME",
            "HELM_CONFIG_HOME",
            "HELM_DATA_HOME",
        ] {
            command.env(variable, run.join("tmp").join(variable));
        }
        command
    }

    /// Starts a thread whose sockets are in the test cluster's network namespace.
    pub fn in_network<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<JoinHandle<Result<T>>> {
        let network = File::open(format!("/proc/{}/ns/net", self.pid()));
        let network = network.context("the run's network no longer exists")?;
        Ok(std::thread::spawn(move || {
            // Entering a namespace moves only the current thread, which stays there until it exits.
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                .context("cannot enter the run's network")?;
            work()
        }))
    }

    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        let output = self.try_kubectl(args, "")?;
        if !output.status.success() {
            bail!(
                "`kubectl {}`: {}",
                args.join(" "),
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs kubectl with `--output=json` and returns the object.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let text = self.kubectl(&[args, &["--output=json"]].concat())?;
        serde_json::from_str(&text).context("kubectl printed something that is not JSON")
    }

    /// Runs kubectl with `input` on standard input. A nonzero exit status is not an error.
    pub fn try_kubectl(&self, args: &[&str], input: &str) -> Result<Output> {
        let mut child = self
            .command("kubectl")
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start kubectl")?;
        // This cannot deadlock: the input fits into the pipe, and kubectl reads it before writing.
        child
            .stdin
            .take()
            .context("a pipe to kubectl")?
            .write_all(input.as_bytes())?;
        Ok(child.wait_with_output()?)
    }

    pub fn apply(&self, manifest: &str) -> Result<()> {
        let output = self.try_kubectl(&["apply", "--filename=-"], manifest)?;
        if !output.status.success() {
            bail!(
                "refused: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(())
    }

    pub fn load(&self, archive: &Path) -> Result<()> {
        inside::import(self.run(), archive)
    }
}
