//! The argument tree: every command, and the groups in which `--help` lists them.
//!
//! Each command declares its own options in a file under `commands`, and the shared options are in
//! `options`. Commands do not import this file.

use std::ffi::{OsStr, OsString};
use std::process::ExitCode;

use clap::{Args, CommandFactory as _, Parser, Subcommand};

use crate::commands::{
    backup, cluster, completion, context, keys, keyspace, server, shell, transfer, version,
};
use crate::etcdctl;
use crate::options::Common;

/// A replicated, durable key-value store that serves the etcd v3 API.
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version = version::LONG,
    arg_required_else_help = true,
    subcommand_required = true,
    disable_help_subcommand = true,
    max_term_width = 100,
    after_help = EXAMPLES
)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
    /// Options that every command accepts.
    #[command(flatten)]
    pub common: Common,
}

const EXAMPLES: &str = "\
Examples:
  quorate up                    start a cluster on this machine
  quorate put greeting hello    write a key
  quorate get greeting          read the key
  quorate member list           list the members of the cluster
  quorate help put              show the options and examples of a command

Exit codes:
  0  Success.
  1  The request failed or was rejected.
  2  The arguments or the input are invalid.
  3  The outcome of a write is unknown.
  4  The data directory cannot be used.";

/// The sections of `--help`, with the commands in each.
const GROUPS: [(&str, &str); 9] = [
    ("Key-Value", "put get del list ls du edit txn watch"),
    ("History", "history diff blame revert compact"),
    ("Lease and Lock", "lease lock elect"),
    (
        "Backup and Migration",
        "backup snapshot export import sync migrate switch",
    ),
    ("Authentication", "auth user role keyspace"),
    (
        "Cluster Management",
        "member move-leader feature-level alarm defrag",
    ),
    (
        "Troubleshooting",
        "status endpoint-health hashkv top bench probe report wal",
    ),
    ("Server", "up node operator"),
    ("Other", "context shell completion version"),
];

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write the value of a key.
    #[command(alias = "set")]
    Put(keys::put::PutArgs),
    /// Read a key or a range of keys.
    Get(keys::get::GetArgs),
    /// Show when a key changed and who changed it.
    History(keys::history::HistoryArgs),
    /// Delete a key or a range of keys.
    #[command(aliases = ["rm", "delete", "remove"])]
    Del(keys::del::DelArgs),
    /// List all keys with a prefix.
    List(keys::list::ListArgs),
    /// List one level of the key hierarchy.
    Ls(keys::tree::LsArgs),
    /// Show disk usage by key prefix.
    Du(keys::tree::DuArgs),
    /// Edit a value in a text editor.
    Edit(keys::edit::EditArgs),
    /// Show who wrote each line of a value, and when.
    Blame(keys::blame::BlameArgs),
    /// Compare a key or a prefix between two revisions.
    Diff(keys::diff::DiffArgs),
    /// Restore the earlier values of a key or a prefix.
    Revert(keys::diff::RevertArgs),
    /// Export keys as JSON Lines.
    Export(transfer::export::ExportArgs),
    /// Import keys that were exported from Quorate, etcd or Consul.
    Import(transfer::import::ImportArgs),
    /// Synchronize a prefix with a directory or another prefix.
    Sync(transfer::sync::SyncArgs),
    /// Run a transaction.
    Txn(keys::txn::TxnArgs),
    /// Discard the history before a revision.
    #[command(alias = "compaction")]
    Compact(keys::compact::CompactArgs),
    /// Watch a key or a range of keys for changes.
    Watch(keys::watch::WatchArgs),
    /// Grant, renew, inspect and revoke leases.
    Lease(keys::lease::LeaseArgs),
    /// Acquire a lock, optionally for the duration of a command.
    Lock(keys::lock::LockArgs),
    /// Campaign in a leader election, or observe one.
    Elect(keys::lock::ElectArgs),
    /// Manage users.
    User(cluster::auth::UserArgs),
    /// Manage roles and their permissions.
    Role(cluster::auth::RoleArgs),
    /// Enable or disable authentication.
    Auth(cluster::auth::AuthArgs),
    /// Manage keyspaces, which give tenants separate stores.
    Keyspace(keyspace::KeyspaceArgs),
    /// List, add, promote, update and remove members.
    Member(cluster::member::MemberArgs),
    /// Transfer leadership to another voting member.
    MoveLeader(cluster::move_leader::MoveLeaderArgs),
    /// Show or raise the cluster's feature level.
    FeatureLevel(cluster::feature_level::FeatureLevelArgs),
    /// Show the status of each endpoint.
    Status(cluster::status::StatusArgs),
    /// Check that each endpoint serves a linearizable read.
    #[command(alias = "health")]
    EndpointHealth(cluster::endpoint_health::EndpointHealthArgs),
    /// Run status, endpoint-health or hashkv by its name in etcdctl.
    #[command(
        hide = true,
        subcommand,
        after_help = "Example:\n  quorate endpoint status --cluster"
    )]
    Endpoint(EndpointCommand),
    /// Show which clients and key prefixes cause the load.
    Top(keys::top::TopArgs),
    /// Write a support bundle that has no keys, values or secrets.
    Report(cluster::report::ReportArgs),
    /// Benchmark a disk, a network or a cluster.
    Bench(cluster::bench::BenchArgs),
    /// Compare the key-value hashes of the endpoints.
    Hashkv(cluster::maintenance::HashkvArgs),
    /// List and disarm alarms.
    Alarm(cluster::maintenance::AlarmArgs),
    /// Free the disk space of compacted data now.
    Defrag(cluster::maintenance::DefragArgs),
    /// Inspect, verify and restore backups.
    Backup(backup::BackupArgs),
    /// Save, inspect and restore snapshot files.
    Snapshot(backup::snapshot::SnapshotArgs),
    /// Copy a running etcd cluster into this cluster.
    Migrate(transfer::migrate::MigrateArgs),
    /// Take over the clients of a running etcd cluster.
    Switch(cluster::switch::SwitchArgs),
    /// Wait until an HTTP health endpoint reports success.
    Probe(cluster::probe::ProbeArgs),
    /// Run commands at an interactive prompt.
    Shell(shell::ShellArgs),
    /// Manage named connection settings for clusters.
    Context(context::ContextArgs),
    /// Run a local cluster from a KvCluster manifest.
    Up(server::up::UpArgs),
    /// Run one member, with etcd's flags and ETCD_* variables.
    #[command(
        disable_help_flag = true,
        after_help = "\
Examples:
  quorate node --id node1 --port 8001 --peers localhost:8002,localhost:8003
  quorate node --help    list all flags"
    )]
    Node(RawArgs),
    /// Run the Kubernetes operator, or validate a manifest.
    Operator(server::operator::OperatorArgs),
    /// Inspect the write-ahead log of a stopped member.
    Wal(server::wal::WalArgs),
    /// Print the version.
    #[command(after_help = "Examples:\n  quorate version\n  quorate version -o json")]
    Version,
    /// Print a shell completion script.
    Completion(completion::CompletionArgs),
}

/// The subcommands of `etcdctl endpoint`.
#[derive(Debug, Subcommand)]
pub enum EndpointCommand {
    /// The same as `quorate status`.
    Status(cluster::status::StatusArgs),
    /// The same as `quorate endpoint-health`.
    Health(cluster::endpoint_health::EndpointHealthArgs),
    /// The same as `quorate hashkv`.
    Hashkv(cluster::maintenance::HashkvArgs),
}

/// Returns the argument tree. Its help lists the commands in [`GROUPS`], which clap cannot do.
pub fn tree() -> clap::Command {
    let tree = Cli::command();
    let header = tree.get_styles().get_header();
    let literal = tree.get_styles().get_literal();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (group, names) in GROUPS {
        template += &format!("\n{header}{group} Commands:{header:#}\n");
        for name in names.split(' ') {
            let about = tree.find_subcommand(name).and_then(|it| it.get_about());
            let about = about.map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{name:<16}{literal:#} {about}\n");
        }
    }
    template += &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    tree.help_template(template)
}

/// Returns whether an argument is a flag that only `quorate node` has.
pub fn is_flag_of_node(argument: &OsStr) -> bool {
    let Some(flag) = argument.to_str().and_then(|it| it.strip_prefix("--")) else {
        return false;
    };
    let name = flag.split('=').next().unwrap_or(flag);
    let is_named = |global: &clap::Arg| {
        global.get_long() == Some(name)
            || global
                .get_all_aliases()
                .is_some_and(|it| it.contains(&name))
    };
    !["help", "version"].contains(&name)
        && quorate_node::flags::exists(name)
        && !Cli::command().get_arguments().any(is_named)
}

impl Command {
    /// Returns whether the command connects to a cluster, which a context can select.
    pub fn is_client(&self) -> bool {
        !matches!(
            self,
            Self::Context(_)
                | Self::Probe(_)
                | Self::Up(_)
                | Self::Node(_)
                | Self::Operator(_)
                | Self::Wal(_)
                | Self::Version
                | Self::Completion(_)
        )
    }
}

/// Arguments that are passed on unchanged.
#[derive(Args, Debug)]
pub struct RawArgs {
    /// The member's flags. See `quorate node --help`.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "FLAGS"
    )]
    pub args: Vec<OsString>,
}

/// Prints help (exit code 0) or a usage error (exit code 2).
pub fn explain(error: &clap::Error) -> ExitCode {
    match etcdctl::hint(error) {
        Some(hint) => eprintln!("{hint}"),
        None => _ = error.print(),
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_passes_its_debug_assertions() {
        Cli::command().debug_assert();
    }

    #[test]
    fn other_names_select_the_same_command() {
        let parsed = |line: &str| {
            let words = ["quorate"].into_iter().chain(line.split(' '));
            format!("{:?}", Cli::try_parse_from(words).unwrap().command)
        };

        for noun in ["user", "role", "member", "context", "keyspace"] {
            assert_eq!(
                parsed(&format!("{noun} remove a")),
                parsed(&format!("{noun} delete a"))
            );
        }
        assert_eq!(parsed("remove a"), parsed("delete a"));
        assert_eq!(
            parsed("revert a --prefix --at 7"),
            parsed("revert a --prefix --to 7")
        );
    }

    #[test]
    fn every_command_has_a_description_and_examples_that_fit_80_columns() {
        let mut commands = Vec::from_iter(Cli::command().get_subcommands().cloned());
        for command in &commands {
            let help = command.clone().render_long_help().to_string();
            assert!(help.contains("Example"), "{help}");
        }
        while let Some(command) = commands.pop() {
            assert!(command.get_about().is_some(), "{command}");
            let after = command.get_after_help().map(ToString::to_string);
            for line in after.unwrap_or_default().lines() {
                assert!(!line.starts_with("  ") || line.len() <= 80, "{line}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn help_lists_every_command_once_within_80_columns() {
        let help = tree().render_help().to_string();
        let (listing, _) = help.split_once("Global options:").unwrap();
        assert!(listing.lines().all(|line| line.len() <= 80), "{listing}");
        let listed = listing
            .lines()
            .filter_map(|it| it.strip_prefix("  ")?.split(' ').next());
        let tree = tree();
        let visible = tree.get_subcommands().filter(|it| !it.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(clap::Command::get_name));
        let mut listed = Vec::from_iter(listed);
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }
}
