//! `quorate operator run`: runs the Kubernetes operator.
//!
//! This module handles the options, signals and logging. The controller is in the operator crate.

use std::net::SocketAddr;

use clap::{ArgAction, Args, ValueEnum};
use quorate_node::flags::{LogConfig, LogOutput};
use quorate_node::logging;
use quorate_operator::{LeaseName, Settings};

use crate::failure::Failure;
use crate::signals::stop_signals;

/// Options of `operator run`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate operator run    manage the KvClusters in all namespaces
  quorate operator run --watch-namespaces=shop,bank --leader-elect=false

The operator authenticates with the pod's service account, or with KUBECONFIG.")]
pub struct RunArgs {
    /// Comma-separated namespaces to watch [default: all namespaces].
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    watch_namespaces: Vec<String>,
    /// Manage only the KvClusters that match this label selector, such as team=shop.
    #[arg(long, value_name = "SELECTOR")]
    watch_selector: Option<String>,
    /// Use leader election, so that only one operator replica is active.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set)]
    leader_elect: bool,
    /// The name of the leader election Lease.
    #[arg(long, value_name = "NAME", default_value = "quorate-operator")]
    lease_name: String,
    /// The namespace of the leader election Lease.
    #[arg(
        long,
        value_name = "NAMESPACE",
        env = "POD_NAMESPACE",
        default_value = "default",
        hide_env_values = true
    )]
    lease_namespace: String,
    /// The name of this replica in the Lease and in events.
    #[arg(
        long,
        value_name = "NAME",
        env = "POD_NAME",
        default_value = "quorate-operator",
        hide_env_values = true
    )]
    identity: String,
    /// The address that serves /healthz, /readyz and /metrics.
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:8080")]
    listen: SocketAddr,
    /// The DNS domain of the Kubernetes cluster, if it is not cluster.local. Clusters keep it.
    #[arg(long, value_name = "DOMAIN")]
    cluster_domain: Option<String>,
    /// Maximum number of KvClusters to reconcile concurrently.
    #[arg(long, value_name = "N", default_value_t = 8)]
    max_concurrent_reconciles: u16,
    /// The log level.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = Level::Info)]
    log_level: Level,
    /// The log format.
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t = LogFormat::Json)]
    log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Level {
    Debug,
    Info,
    Warn,
    Error,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Plain text.
    Text,
}

/// Runs the operator until it receives a stop signal.
pub async fn run(args: RunArgs) -> Result<(), Failure> {
    let log = LogConfig {
        level: match args.log_level {
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Error => "error",
        },
        json: matches!(args.log_format, LogFormat::Json),
        outputs: vec![LogOutput::Stderr],
        rotation: None,
        warnings: Vec::new(),
    };
    logging::init(&log)
        .map_err(|error| Failure::refused(format!("cannot open the log: {error}")))?;
    let lease = args.leader_elect.then_some(LeaseName {
        namespace: args.lease_namespace,
        name: args.lease_name,
    });
    let settings = Settings {
        namespaces: args.watch_namespaces,
        selector: args.watch_selector,
        listen: args.listen,
        lease,
        // The PID keeps two processes with the same name from both acting as the Lease holder.
        identity: format!("{}_{}", args.identity, std::process::id()),
        concurrency: usize::from(args.max_concurrent_reconciles),
        cluster_domain: args.cluster_domain,
        check: crate::commands::member_settings,
    };
    let stop = stop_signals()?;
    quorate_operator::run(settings, Box::pin(stop))
        .await
        .map_err(Failure::refused)
}
