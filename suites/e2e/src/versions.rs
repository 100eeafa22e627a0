//! The version and the Go source of each program in the test cluster.
//!
//! To upgrade a program, edit only this file and run `cargo xtask kube build`.

/// The Kubernetes release of control plane, kubelet, kube-proxy and kubectl.
pub const KUBERNETES: &str = "1.34.3";
pub const HELM: &str = "4.2.0";
pub const STRACE: &str = "7.2";
pub const COREDNS: &str = "1.12.4";
/// The version of our pause container. Raise it when its source changes.
pub const PAUSE: &str = "1";

#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// The binary's file name in the build cache.
    pub name: &'static str,
    /// The program's version, without a leading `v`.
    pub version: &'static str,
    pub source: Source,
    /// The conda-forge package that has a prebuilt binary.
    pub packaged_in: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// A command of `k8s.io/kubernetes`, given by its Go constructor. `go install` cannot build it,
    /// because the module replaces its dependencies with local directories.
    Kubernetes {
        /// The Go import path of the package that constructs the command.
        package: &'static str,
        /// The Go expression that constructs the command. It refers to `package` as `app`.
        constructor: &'static str,
    },
    /// A main package of a published Go module.
    Published {
        module: &'static str,
        package: &'static str,
    },
    /// Our own Go source. It depends on `module`, or only on the standard library if that is empty.
    Ours {
        module: &'static str,
        /// The text of `main.go`.
        text: &'static str,
    },
}

const fn kubernetes(
    name: &'static str,
    packaged_in: &'static str,
    package: &'static str,
    constructor: &'static str,
) -> Program {
    Program {
        name,
        version: KUBERNETES,
        source: Source::Kubernetes {
            package,
            constructor,
        },
        packaged_in: Some(packaged_in),
    }
}

/// Every binary in the order of first use, except etcd, which `quorate_support::etcd` builds.
pub const PROGRAMS: &[Program] = &[
    kubernetes(
        "kube-apiserver",
        "kubernetes-server",
        "k8s.io/kubernetes/cmd/kube-apiserver/app",
        "app.NewAPIServerCommand()",
    ),
    kubernetes(
        "kube-controller-manager",
        "kubernetes-server",
        "k8s.io/kubernetes/cmd/kube-controller-manager/app",
        "app.NewControllerManagerCommand()",
    ),
    kubernetes(
        "kube-scheduler",
        "kubernetes-server",
        "k8s.io/kubernetes/cmd/kube-scheduler/app",
        "app.NewSchedulerCommand()",
    ),
    kubernetes(
        "kubelet",
        "kubernetes-node",
        "k8s.io/kubernetes/cmd/kubelet/app",
        "app.NewKubeletCommand(context.Background())",
    ),
    kubernetes(
        "kube-proxy",
        "kubernetes-node",
        "k8s.io/kubernetes/cmd/kube-proxy/app",
        "app.NewProxyCommand()",
    ),
    kubernetes(
        "kubectl",
        "kubernetes-client",
        "k8s.io/kubectl/pkg/cmd",
        "app.NewDefaultKubectlCommand()",
    ),
    Program {
        name: "coredns",
        version: COREDNS,
        source: Source::Ours {
            module: "github.com/coredns/coredns",
            text: include_str!("assets/coredns.go"),
        },
        packaged_in: None,
    },
    Program {
        name: "helm",
        version: HELM,
        source: Source::Published {
            module: "helm.sh/helm/v4",
            package: "helm.sh/helm/v4/cmd/helm",
        },
        packaged_in: Some("kubernetes-helm"),
    },
    Program {
        name: "pause",
        version: PAUSE,
        source: Source::Ours {
            module: "",
            text: include_str!("assets/pause.go"),
        },
        packaged_in: None,
    },
];
