//! The argument tree: every command and the options that it accepts.
//!
//! Each command declares its own options in `commands/<command>.rs`, and the shared ones are in
//! `options`. Commands do not import this file.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use crate::commands;
use crate::options::Common;

/// A replicated, durable key-value store that speaks the etcd v3 API.
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version = commands::version::LONG,
    arg_required_else_help = true,
    subcommand_required = true,
    disable_help_subcommand = true,
    max_term_width = 100,
    after_help = EXAMPLES
)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
    /// Options that every command accepts.
    #[command(flatten)]
    pub common: Common,
}

const EXAMPLES: &str = "\
Examples:
  quorate up                                     run a cluster on this machine
  quorate put greeting hello                     write a key
  quorate get greeting                           read it back
  quorate ls                                     what is there
  quorate member list                            who is in the cluster

Exit codes: 0 done; 1 refused or failed; 2 wrong usage; 3 outcome of a write unknown;
4 data directory refused.";

/// The verbs.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write the value of a key.
    Put(commands::put::PutArgs),
    /// Read one key or a range of keys.
    Get(commands::get::GetArgs),
    /// Show when a key was changed, and by whom.
    History(commands::history::HistoryArgs),
    /// Delete one key or a range of keys.
    Del(commands::del::DelArgs),
    /// List the keys under a prefix, page by page, all at one revision.
    List(commands::list::ListArgs),
    /// Show one level of the keys, as a tree.
    Ls(commands::tree::LsArgs),
    /// Show which folders take the room.
    Du(commands::tree::DuArgs),
    /// Change a value in an editor.
    Edit(commands::edit::EditArgs),
    /// Show who wrote each line of a value, and when.
    Blame(commands::blame::BlameArgs),
    /// Show what has changed in a key, or under a prefix.
    Diff(commands::diff::DiffArgs),
    /// Make a key, or all under a prefix, as they were.
    Revert(commands::diff::RevertArgs),
    /// Print keys as lines of JSON.
    Export(commands::export::ExportArgs),
    /// Write the keys of an export.
    Import(commands::import::ImportArgs),
    /// Make a prefix equal to a directory or to another prefix.
    Sync(commands::sync::SyncArgs),
    /// Run a transaction read from standard input.
    Txn(commands::txn::TxnArgs),
    /// Drop the history before a revision.
    Compact(commands::compact::CompactArgs),
    /// Print the changes of keys as they happen.
    Watch(commands::watch::WatchArgs),
    /// Grant, keep alive, show and revoke leases.
    Lease(commands::lease::LeaseArgs),
    /// Hold a lock, perhaps while a command runs.
    Lock(commands::lock::LockArgs),
    /// Stand in an election, or follow it.
    Elect(commands::lock::ElectArgs),
    /// Show and change users.
    User(commands::auth::UserArgs),
    /// Show and change roles and their permissions.
    Role(commands::auth::RoleArgs),
    /// Switch authentication on or off.
    Auth(commands::auth::AuthArgs),
    /// Show and change who is in the cluster.
    Member(commands::member::MemberArgs),
    /// Hand leadership to another voter.
    MoveLeader(commands::move_leader::MoveLeaderArgs),
    /// Show the feature level and the members' versions, or raise the level.
    FeatureLevel(commands::feature_level::FeatureLevelArgs),
    /// Show what each member says about itself.
    Status(commands::status::StatusArgs),
    /// Check that each member answers a linearizable read.
    EndpointHealth(commands::endpoint_health::EndpointHealthArgs),
    /// Show which keys are being written, and how fast.
    Top(commands::top::TopArgs),
    /// Write a support bundle without keys, values and secrets.
    Report(commands::report::ReportArgs),
    /// Judge a disk, a network or a cluster before production.
    Bench(commands::bench::BenchArgs),
    /// Check that members hold the same keys.
    Hashkv(commands::maintenance::HashkvArgs),
    /// Show and disarm alarms.
    Alarm(commands::maintenance::AlarmArgs),
    /// Have members of etcd give free space back.
    Defrag(commands::maintenance::DefragArgs),
    /// Save, check and restore backups.
    Snapshot(commands::snapshot::SnapshotArgs),
    /// Copy a running etcd into this cluster.
    Migrate(commands::migrate::MigrateArgs),
    /// Wait until a health page says yes.
    Probe(commands::probe::ProbeArgs),
    /// Type verbs at a prompt, with completion of keys.
    Shell(commands::shell::ShellArgs),
    /// Keep the options of several clusters under names.
    Context(commands::context::ContextArgs),
    /// Run the cluster of a KvCluster manifest as processes on this machine.
    Up(commands::up::UpArgs),
    /// Run one member (accepts the flags and ETCD_* variables of etcd).
    #[command(
        disable_help_flag = true,
        after_help = "\
Examples:
  quorate node --id node1 --port 8001 --peers localhost:8002,localhost:8003
  quorate node --help                             every flag"
    )]
    Node(RawArgs),
    /// Run the operator on Kubernetes, print its resource, check manifests.
    Operator(commands::operator::OperatorArgs),
    /// Look into the write-ahead log of a stopped member.
    Wal(commands::wal::WalArgs),
    /// Print the version.
    #[command(after_help = "Examples:\n  quorate version\n  quorate version -o json")]
    Version,
    /// Print a completion script for a shell.
    Completion(commands::completion::CompletionArgs),
}

impl Command {
    /// Whether it talks to a cluster that a context may name.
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

/// Arguments handed on as they are.
#[derive(Args, Debug)]
pub struct RawArgs {
    /// Flags of the member, see `quorate node --help`.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "FLAGS"
    )]
    pub args: Vec<OsString>,
}

/// Prints help (exit code 0) or a mistake (2): clap knows which it is, and where it goes.
pub fn explain(error: &clap::Error) -> ExitCode {
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_verb_explains_itself_and_shows_an_example() {
        for verb in Cli::command().get_subcommands() {
            let name = verb.get_name();
            assert!(verb.get_about().is_some(), "`{name}` has no description");
            let help = verb.clone().render_long_help().to_string();
            assert!(help.contains("Example"), "`{name} --help` shows no example");
        }
    }
}
