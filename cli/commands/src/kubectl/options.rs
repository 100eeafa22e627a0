//! The options that select a KvCluster.

use clap::Args;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The namespace.
    #[arg(long, short = 'n', global = true)]
    pub namespace: Option<String>,
    /// The KvCluster [default: the only one in the namespace].
    #[arg(long, short = 'k', global = true, value_name = "NAME")]
    pub kvcluster: Option<String>,
    /// Select the cluster of a KvKeyspace's partition, and run client commands as that tenant.
    #[arg(
        long,
        global = true,
        value_name = "NAME[/PARTITION]",
        conflicts_with_all = ["kvcluster", "secret"]
    )]
    pub keyspace: Option<String>,
    /// The kubeconfig context.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// The kubeconfig file.
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// The Secret with ca.crt, tls.crt and tls.key [default: NAME-client-credentials].
    #[arg(long, global = true, value_name = "NAME")]
    pub secret: Option<String>,
}
