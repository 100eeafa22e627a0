//! `kubectl quorate`: this binary acts as a kubectl plugin when it is named `kubectl-quorate`.
//!
//! The plugin runs kubectl for every request, so it supports every way to log in that kubectl does.
//! It writes only annotations, `spec.hibernate` and `spec.bootstrap.restore.follow`. The operator
//! makes all other changes to Kubernetes objects.

mod advice;
mod cluster;
mod console;
mod health;
mod keyspace;
mod options;
mod report;
mod requests;
mod status;
mod switch;
mod tunnel;
mod witness;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use self::cluster::{Cluster, Kubectl};
use self::tunnel::Tunnel;
use crate::args::{self, Cli, Command};
use crate::commands::shell;
use crate::failure::Failure;
use crate::signals::stop_signals;
use options::Options;

/// Inspect and operate KvClusters.
#[derive(Debug, Parser)]
#[command(
    name = "kubectl quorate",
    bin_name = "kubectl quorate",
    version,
    arg_required_else_help = true,
    max_term_width = 100,
    after_help = "\
Every client command of `quorate` also works, such as shell, ls, get, put, watch, member list and \
backup wait. The plugin forwards a port and uses the cluster's client certificate.

Examples:
  kubectl quorate status                  show the health and what to do
  kubectl quorate console -n data         open the web console
  kubectl quorate ls /registry/ -k demo   select one of several clusters
  kubectl quorate replace demo-1"
)]
struct Plugin {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    options: Options,
}

const OPTIONS: [&str; 8] = [
    "-n",
    "--namespace",
    "-k",
    "--kvcluster",
    "--keyspace",
    "--context",
    "--kubeconfig",
    "--secret",
];

#[derive(Args, Debug)]
struct Named {
    /// The KvCluster.
    #[arg(conflicts_with = "kvcluster")]
    name: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the cluster's health, its problems and their remedies.
    Status(status::Options),
    /// Serve the web console on this machine, until Ctrl-C.
    Console {
        #[command(flatten)]
        named: Named,
        /// The local port [default: any].
        #[arg(long)]
        port: Option<u16>,
    },
    /// Print the logs of all members, or of one pod.
    Logs {
        /// The KvCluster, or one of its pods.
        name: Option<String>,
        /// Stream new log lines.
        #[arg(long, short = 'f')]
        follow: bool,
        /// Print the logs of the previous container, after a crash.
        #[arg(long, short = 'p')]
        previous: bool,
        /// The number of lines per member.
        #[arg(long, default_value_t = 100)]
        tail: u32,
    },
    /// Restart all members one by one, the leader last.
    Restart(Named),
    /// Stop all members and keep their volumes.
    Hibernate(Named),
    /// Start the members of a hibernated cluster.
    Wake(Named),
    /// Replace a member with a new one on an empty volume.
    Replace {
        /// The member's pod.
        pod: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Make a member the leader.
    TransferLeader {
        /// The member's pod.
        pod: String,
    },
    /// Rebuild the cluster from one member after a majority is permanently lost.
    RecoverQuorum {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        recovery: requests::Recovery,
    },
    /// Turn a standby into a cluster that serves clients.
    Promote {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        promotion: requests::Promotion,
    },
    /// Observe or control a live switch from etcd.
    Switch(switch::Options),
    /// Write a support bundle: objects, events, logs and metrics, without values and secrets.
    Report {
        #[command(flatten)]
        named: Named,
        /// The file to create. It must not exist.
        #[arg(long, default_value = "quorate-report.json")]
        file: PathBuf,
    },
    #[command(external_subcommand)]
    Client(Vec<OsString>),
}

/// Moves the plugin's options to the front, because clap parses nothing after a client command.
/// Arguments after `--` stay in place.
fn reordered(words: &[OsString]) -> Vec<OsString> {
    let mut ours = vec![OsString::from("kubectl quorate")];
    let mut rest = Vec::new();
    let mut words = words.iter().cloned();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let name = text.split('=').next().unwrap_or_default();
        if OPTIONS.contains(&name) {
            ours.push(word);
            ours.extend(words.by_ref().take(usize::from(name == text)));
        } else {
            rest.push(word);
            if text == "--" {
                rest.extend(words.by_ref());
            }
        }
    }
    [ours, rest].concat()
}

pub async fn run(words: &[OsString]) -> Result<ExitCode, Failure> {
    let Plugin { verb, options } = match Plugin::try_parse_from(reordered(words)) {
        Ok(plugin) => plugin,
        Err(error) => return Ok(args::explain(&error)),
    };
    let is_client = matches!(verb, Verb::Client(_));
    let kubectl = keyspace::select(Kubectl::new(options), is_client).await?;
    match verb {
        Verb::Client(words) => return client(kubectl, &words).await,
        Verb::Status(options) => return status::run(kubectl, options).await,
        Verb::Logs {
            name,
            follow,
            previous,
            tail,
        } => {
            let cluster = Cluster::find_by_either(kubectl, name.clone()).await?;
            let pod = name.filter(|name| *name != cluster.name);
            let flags = format!("--follow={follow} --previous={previous} --tail={tail}");
            return Err(cluster.logs(pod.as_deref(), &flags));
        }
        Verb::Console { named, port } => {
            let cluster = Cluster::find(kubectl, named.name).await?;
            let stop = stop_signals()?;
            tokio::select! {
                served = console::serve(&cluster, port.unwrap_or(0)) => served?,
                () = stop => {}
            }
        }
        Verb::Restart(named) => {
            requests::restart(&Cluster::find(kubectl, named.name).await?).await?
        }
        Verb::Hibernate(named) => {
            requests::hibernate(&Cluster::find(kubectl, named.name).await?).await?
        }
        Verb::Wake(named) => requests::wake(&Cluster::find(kubectl, named.name).await?).await?,
        Verb::Replace { pod, yes } => {
            requests::replace(&Cluster::of_pod(kubectl, &pod).await?, &pod, yes).await?
        }
        Verb::TransferLeader { pod } => {
            requests::transfer(&Cluster::of_pod(kubectl, &pod).await?, &pod).await?
        }
        Verb::RecoverQuorum { named, recovery } => {
            requests::recover(&Cluster::find(kubectl, named.name).await?, &recovery).await?
        }
        Verb::Promote { named, promotion } => {
            requests::promote(&Cluster::find(kubectl, named.name).await?, &promotion).await?
        }
        Verb::Switch(options) => switch::run(&Cluster::find(kubectl, None).await?, options).await?,
        Verb::Report { named, file } => {
            report::run(&Cluster::find(kubectl, named.name).await?, &file).await?
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a `quorate` command in a child process, while this process forwards its connections.
async fn client(kubectl: Kubectl, words: &[OsString]) -> Result<ExitCode, Failure> {
    let program = [OsString::from("kubectl quorate")];
    let typed = match Cli::try_parse_from(program.iter().chain(words)) {
        Ok(typed) if typed.command.is_client() => typed,
        Ok(_) => {
            return Err(Failure::usage(
                "this command does not use a cluster. Run it as `quorate`.",
            ));
        }
        Err(error) => return Ok(args::explain(&error)),
    };
    let cluster = Cluster::find(kubectl, None).await?;
    // Handle signals from here on, so that the key files and the port forward are always cleaned
    // up.
    let unheard = |why| Failure::refused(format!("cannot handle signals: {why}"));
    let [interrupt, terminate, hangup] = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ]
    .map(signal);
    let mut interrupt = interrupt.map_err(unheard)?;
    let mut terminate = terminate.map_err(unheard)?;
    let mut hangup = hangup.map_err(unheard)?;
    let verb = async {
        let tunnel = Tunnel::open(&cluster, cluster.best_pod()?).await?;
        let mut command = tokio::process::Command::from(shell::again(&tunnel.common)?);
        let command = command
            .args(shell::flags(&tunnel.common))
            .args(words)
            // Disable routing, because the port forward reaches only one partition's cluster.
            .env(crate::client::ROUTING_VARIABLE, "off")
            .kill_on_drop(true);
        command
            .status()
            .await
            .map_err(|why| Failure::refused(why.to_string()))
    };
    // These commands handle Ctrl-C themselves, and the port forward must stay open for them.
    let handles_interrupt = matches!(
        typed.command,
        Command::Shell(_) | Command::Lock(_) | Command::Elect(_)
    );
    let code = tokio::select! {
        status = verb => status?.code(),
        _ = interrupt.recv(), if !handles_interrupt => None,
        _ = terminate.recv() => None,
        _ = hangup.recv() => None,
    };
    Ok(ExitCode::from(
        code.and_then(|code| u8::try_from(code).ok()).unwrap_or(130),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugin_options_are_parsed_anywhere_before_a_double_dash() {
        let words = Vec::from_iter(
            "lock l -n data --context=c -- grep -n x"
                .split(' ')
                .map(OsString::from),
        );
        let Plugin { verb, options } = Plugin::try_parse_from(reordered(&words)).unwrap();
        assert_eq!(
            (options.namespace.unwrap(), options.context.unwrap()),
            ("data".into(), "c".into())
        );
        assert!(
            matches!(verb, Verb::Client(words) if words == ["lock", "l", "--", "grep", "-n", "x"])
        );
    }
}
