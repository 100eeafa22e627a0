//! The version and the source of each program in the test cluster.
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
}

#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// The conda-forge package that has the binary.
    Package(&'static str),
    /// Our own Go source. It depends on `module`, or only on the standard library if that is empty.
    Ours {
        module: &'static str,
        /// The text of `main.go`.
        text: &'static str,
    },
}

const fn kubernetes(name: &'static str, package: &'static str) -> Program {
    Program {
        name,
        version: KUBERNETES,
        source: Source::Package(package),
    }
}

/// Every binary in the order of first use, except etcd, which `quorate_support::etcd` builds.
pub const PROGRAMS: &[Program] = &[
    kubernetes("kube-apiserver", "kubernetes-server"),
    kubernetes("kube-controller-manager", "kubernetes-server"),
    kubernetes("kube-scheduler", "kubernetes-server"),
    kubernetes("kubelet", "kubernetes-node"),
    kubernetes("kube-proxy", "kubernetes-node"),
    kubernetes("kubectl", "kubernetes-client"),
    Program {
        name: "coredns",
        version: COREDNS,
        source: Source::Ours {
            module: "github.com/coredns/coredns",
            text: include_str!("assets/coredns.go"),
        },
    },
    Program {
        name: "helm",
        version: HELM,
        source: Source::Package("kubernetes-helm"),
    },
    Program {
        name: "pause",
        version: PAUSE,
        source: Source::Ours {
            module: "",
            text: include_str!("assets/pause.go"),
        },
    },
];
