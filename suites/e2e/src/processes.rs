//! Builds the command lines of the test cluster's processes, and starts and restarts them.

use crate::run::{Options, Run};
use crate::topology::{Family, Node};
use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Loopback port on which the API is served without TLS and credentials, inside the namespace only.
pub const PLAIN_API_PORT: u16 = 8001;

/// Names and client ports of the members, when the store is Quorate. Peers use the next port.
pub const MEMBERS: [(&str, u16); 3] = [("store-0", 2379), ("store-1", 2389), ("store-2", 2399)];

struct Spec {
    name: String,
    /// The Kubernetes node that the process belongs to, or `None` for the control plane.
    node: Option<Node>,
    program: PathBuf,
    args: Vec<String>,
    /// An argument that is added when the process is restarted.
    again: Option<&'static str>,
}

/// The running processes. Each is restarted when it exits.
pub struct Processes {
    run: Run,
    running: Vec<(Spec, Child)>,
}

impl Processes {
    pub fn new(run: &Run) -> Self {
        Self {
            run: run.clone(),
            running: Vec::new(),
        }
    }

    /// Starts the store, the API server and the container runtimes.
    pub fn start_api(&mut self, options: &Options) -> Result<()> {
        if options.on_quorate {
            for (name, port) in MEMBERS {
                self.start(quorate(&self.run, name, port))?;
            }
        } else if options.etcd_servers.is_empty() {
            self.start(etcd(&self.run, options))?;
        }
        self.start(api_server(&self.run, options))?;
        let mut nodes = options.topology.nodes();
        nodes.try_for_each(|node| self.start(containerd(&self.run, node)))
    }

    /// Starts the rest of the control plane. The API server must already be serving.
    pub fn start_rest(&mut self, options: &Options) -> Result<()> {
        for make in [controller_manager, scheduler, coredns, plain_api] {
            self.start(make(&self.run, options))?;
        }
        Ok(())
    }

    pub fn start_node(&mut self, options: &Options, node: Node) -> Result<()> {
        self.start(kubelet(&self.run, options, node))?;
        self.start(kube_proxy(&self.run, options, node))
    }

    /// Fails if any process has exited, which must not happen during startup.
    pub fn all_run(&mut self) -> Result<()> {
        for (spec, child) in &mut self.running {
            if let Some(status) = child.try_wait()? {
                bail!("{} exited with {status}", spec.name);
            }
        }
        Ok(())
    }

    /// Restarts the processes that have exited, and kills those that must stay stopped.
    pub fn restart_ended(&mut self) -> Result<()> {
        for (spec, child) in &mut self.running {
            let is_off = |node| self.run.power_off(node).exists();
            if spec.node.is_some_and(is_off) || self.run.stopped(&spec.name).exists() {
                child.kill()?;
                child.wait()?;
            } else if let Some(status) = child.try_wait()? {
                eprintln!("{} exited with {status}: restarting it", spec.name);
                spec.args.extend(spec.again.take().map(str::to_owned));
                *child = spawn(&self.run, spec)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, spec: Spec) -> Result<()> {
        let child = spawn(&self.run, &spec)?;
        self.running.push((spec, child));
        Ok(())
    }
}

fn spawn(run: &Run, spec: &Spec) -> Result<Child> {
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(run.log(&spec.name))?;
    let mut command = Command::new(&spec.program);
    if let Some(namespace) = spec.node.and_then(Node::namespace) {
        command = Command::new("nsenter");
        command.arg(format!("--net={namespace}")).arg(&spec.program);
    }
    let extra = std::fs::read_to_string(run.extra_args(&spec.name)).unwrap_or_default();
    let is_replaced = |arg: &str| {
        let flag = arg.split_inclusive('=').next().unwrap_or(arg);
        extra.lines().any(|line| line.starts_with(flag))
    };
    command
        .args(spec.args.iter().filter(|arg| !is_replaced(arg)))
        .args(extra.lines())
        .env("HOME", run.path())
        .env("TMPDIR", run.join("tmp"))
        .current_dir(run.path())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("cannot start {}", spec.program.display()))
}

fn spec(name: &'static str, program: PathBuf, args: &[String]) -> Spec {
    Spec {
        name: name.to_owned(),
        node: None,
        program,
        args: args.to_vec(),
        again: None,
    }
}

fn on_node(node: Node, spec: Spec) -> Spec {
    Spec {
        name: format!("{}-{}", spec.name, node.name()),
        node: Some(node),
        ..spec
    }
}

fn etcd(run: &Run, options: &Options) -> Spec {
    let args = [
        format!("--data-dir={}/etcd", run.shown()),
        "--listen-client-urls=http://127.0.0.1:2379".to_owned(),
        "--advertise-client-urls=http://127.0.0.1:2379".to_owned(),
        "--listen-peer-urls=http://127.0.0.1:2380".to_owned(),
        "--log-level=warn".to_owned(),
    ];
    spec("etcd", options.bin.join("etcd"), &args)
}

fn quorate(run: &Run, name: &'static str, port: u16) -> Spec {
    let all = MEMBERS.map(|(name, port)| format!("{name}=http://127.0.0.1:{}", port + 1));
    let args = [
        "node".to_owned(),
        format!("--name={name}"),
        format!("--data-dir={}/{name}", run.shown()),
        format!("--listen-client-urls=http://127.0.0.1:{port}"),
        format!("--advertise-client-urls=http://127.0.0.1:{port}"),
        format!("--listen-peer-urls=http://127.0.0.1:{}", port + 1),
        format!(
            "--initial-advertise-peer-urls=http://127.0.0.1:{}",
            port + 1
        ),
        format!("--initial-cluster={}", all.join(",")),
        // Without progress notifications, watch caches of idle resources fall behind compaction.
        "--watch-progress-notify-interval=5s".to_owned(),
    ];
    Spec {
        // After losing its data directory, a member must join the cluster instead of bootstrapping.
        again: Some("--initial-cluster-state=existing"),
        ..spec(name, run.join("quorate"), &args)
    }
}

fn api_server(run: &Run, options: &Options) -> Spec {
    let store = if options.on_quorate {
        &MEMBERS
            .map(|(_, port)| format!("http://127.0.0.1:{port}"))
            .join(",")
    } else if options.etcd_servers.is_empty() {
        "http://127.0.0.1:2379"
    } else {
        &options.etcd_servers
    };
    let folder = run.shown();
    let topology = options.topology;
    let mut args = vec![
        format!("--etcd-servers={store}"),
        format!(
            "--advertise-address={}",
            Node::FIRST.address(topology.primary())
        ),
        "--bind-address=0.0.0.0".to_owned(),
        "--secure-port=6443".to_owned(),
        format!("--cert-dir={folder}/certs"),
        format!(
            "--service-cluster-ip-range={}",
            topology.each(Family::services)
        ),
        format!("--service-account-key-file={folder}/certs/service-accounts.key"),
        format!("--service-account-signing-key-file={folder}/certs/service-accounts.key"),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        format!("--token-auth-file={folder}/certs/tokens.csv"),
        "--authorization-mode=RBAC".to_owned(),
        "--allow-privileged=true".to_owned(),
        // Without this, `kubectl logs` and `exec` look up the node's name in the host's DNS.
        "--kubelet-preferred-address-types=InternalIP".to_owned(),
        "--shutdown-delay-duration=0s".to_owned(),
    ];
    if topology.assign_user_ids {
        args.push("--feature-gates=MutatingAdmissionPolicy=true".to_owned());
        args.push("--runtime-config=admissionregistration.k8s.io/v1beta1=true".to_owned());
    }
    if options.on_quorate {
        // Make the store compact during a scenario, and serve ConfigMap lists without the cache.
        args.push("--etcd-compaction-interval=20s".to_owned());
        args.push("--watch-cache-sizes=configmaps#0".to_owned());
    }
    spec("kube-apiserver", options.bin.join("kube-apiserver"), &args)
}

fn controller_manager(run: &Run, options: &Options) -> Spec {
    let folder = run.shown();
    let args = [
        format!("--kubeconfig={folder}/kubeconfig"),
        format!("--service-account-private-key-file={folder}/certs/service-accounts.key"),
        format!("--root-ca-file={folder}/certs/apiserver.crt"),
        format!("--cert-dir={folder}/certs"),
        // The controller manager creates this directory, by default under the host's `/usr`.
        format!("--flex-volume-plugin-dir={folder}/kubelet/plugins"),
        "--use-service-account-credentials=true".to_owned(),
        "--leader-elect=false".to_owned(),
    ];
    spec(
        "kube-controller-manager",
        options.bin.join("kube-controller-manager"),
        &args,
    )
}

fn scheduler(run: &Run, options: &Options) -> Spec {
    let args = [
        format!("--kubeconfig={}", run.kubeconfig().display()),
        "--leader-elect=false".to_owned(),
    ];
    spec("kube-scheduler", options.bin.join("kube-scheduler"), &args)
}

fn containerd(run: &Run, node: Node) -> Spec {
    let args = [format!(
        "--config={}/containerd/config.toml",
        run.node(node).display()
    )];
    on_node(node, spec("containerd", PathBuf::from("containerd"), &args))
}

fn kubelet(run: &Run, options: &Options, node: Node) -> Spec {
    let folder = run.node(node).display().to_string();
    let name = node.name();
    let mut labels = format!("kubernetes.io/hostname={}", Node::hostname(&name));
    if options.topology.extra_nodes > 0 {
        labels.push_str(&format!(",topology.kubernetes.io/zone=zone-of-{name}"));
    }
    let args = [
        format!("--config={folder}/kubelet/config.yaml"),
        format!("--kubeconfig={}", run.kubeconfig().display()),
        format!("--root-dir={folder}/kubelet/root"),
        format!("--cert-dir={folder}/kubelet/certs"),
        format!("--hostname-override={name}"),
        format!("--node-ip={}", options.topology.each(|it| node.address(it))),
        format!("--node-labels={labels}"),
    ];
    on_node(node, spec("kubelet", options.bin.join("kubelet"), &args))
}

fn kube_proxy(run: &Run, options: &Options, node: Node) -> Spec {
    let args = [
        format!("--kubeconfig={}", run.kubeconfig().display()),
        "--proxy-mode=iptables".to_owned(),
        format!("--hostname-override={}", node.name()),
        format!("--cluster-cidr={}", options.topology.each(Family::all_pods)),
        // These settings apply to the whole host, so kube-proxy must not change them.
        "--conntrack-max-per-core=0".to_owned(),
        "--conntrack-min=0".to_owned(),
        "--conntrack-tcp-timeout-established=0".to_owned(),
        "--conntrack-tcp-timeout-close-wait=0".to_owned(),
    ];
    on_node(
        node,
        spec("kube-proxy", options.bin.join("kube-proxy"), &args),
    )
}

fn coredns(run: &Run, options: &Options) -> Spec {
    let args = [format!("-conf={}/coredns/Corefile", run.shown())];
    spec("coredns", options.bin.join("coredns"), &args)
}

fn plain_api(run: &Run, options: &Options) -> Spec {
    let args = [
        format!("--kubeconfig={}", run.kubeconfig().display()),
        "proxy".to_owned(),
        format!("--port={PLAIN_API_PORT}"),
    ];
    spec("plain-api", options.bin.join("kubectl"), &args)
}
