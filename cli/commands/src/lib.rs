//! The code of the `quorate` binary: the CLI, the server and the operator in one executable.
//!
//! The name that the binary is started under selects its mode. As `etcd`, it is `quorate node` and
//! can replace an etcd binary. As `kubectl-quorate`, it is a kubectl plugin.
//!
//! `args` parses the command line. Each file in `commands` declares its options and runs its
//! command on a single-threaded runtime. A command reads keys, values and times with `input`, sends
//! requests through `client`, prints with `output`, and fails with a `Failure`. Client commands use
//! only the gRPC API, so those that need no Quorate extension also work against etcd.
//!
//! Four rules apply to every command:
//!
//! - A write is sent at most once. If no response arrives, the command exits with code 3 instead of
//!   retrying, because a retry could apply the write twice. Reads are retried on any endpoint.
//! - A bulk change compares before it writes. `changes` makes each write conditional on the
//!   revision that was read, so a concurrent change is not overwritten.
//! - Output to a pipe or a file is an interface for scripts, and its layout is stable. Colors,
//!   progress bars, hints and tables that fit the window appear only on a terminal.
//! - Keys, values and server messages are untrusted. `text` escapes their control characters before
//!   they reach a terminal.

mod args;
mod client;
mod commands;
mod etcdctl;
mod failure;
mod input;
mod interrupt;
mod kubectl;
mod options;
mod output;
mod signals;

/// The parser of `quorate txn`, for the fuzzer. It is not a stable interface.
#[doc(hidden)]
pub use input::txn_script::parse as parse_txn;

use std::ffi::OsString;
use std::path::Path;
use std::pin::Pin;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};

use crate::args::{Cli, Command, EndpointCommand};
use crate::client::contexts;
use crate::commands::backup::{self, snapshot};
use crate::commands::cluster::{
    auth, bench, endpoint_health, feature_level, maintenance, member, move_leader, probe, report,
    status, switch,
};
use crate::commands::keys::{
    blame, compact, del, diff, edit, get, history, lease, list, lock, put, top, tree, txn, watch,
};
use crate::commands::server::{launch, operator, up};
use crate::commands::transfer::{export, import, migrate, sync};
use crate::commands::{completion, context, keyspace, shell, version};
use crate::failure::Failure;
use crate::options::Common;

/// Runs the command line of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let argv: Vec<OsString> = std::env::args_os().collect();
    let (verb, result) = run(&argv);
    match result {
        Ok(code) => code,
        Err(failure) => {
            eprintln!("{verb}: {failure}");
            if matches!(failure, Failure::Interrupted(_)) {
                _ = signal_hook::low_level::emulate_default_handler(signal_hook::consts::SIGINT);
            }
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Runs the command line. Returns the command's name, to prefix an error message, and its result.
fn run(argv: &[OsString]) -> (String, Result<ExitCode, Failure>) {
    let node =
        |called_as, args: &[OsString]| ("quorate node".to_owned(), launch::node(called_as, args));
    let called = argv.first().map(Path::new).and_then(Path::file_name);
    if called.is_some_and(|name| name == "etcd") {
        return node(launch::CalledAs::Etcd, &argv[1..]);
    }
    if called.is_some_and(|name| name == "kubectl-quorate") {
        return ("kubectl quorate".into(), block_on(kubectl::run(&argv[1..])));
    }
    // A container engine appends etcd's command line to the image's entrypoint.
    let first = argv.get(1).map(Path::new).and_then(Path::file_name);
    if first.is_some_and(|name| name == "etcd") {
        return node(launch::CalledAs::Etcd, &argv[2..]);
    }
    if argv.len() == 2 && argv[1] == lock::guard::COMMAND {
        return (String::new(), Ok(lock::guard::main()));
    }
    if let [_, verb, line] = argv
        && verb == "__complete"
    {
        let found = block_on(async {
            Ok(completion::complete(&Cli::command(), &line.to_string_lossy()).await)
        });
        found.iter().flatten().for_each(|word| println!("{word}"));
        return ("quorate".into(), found.map(|_| ExitCode::SUCCESS));
    }
    // Rewrite `help COMMAND` as `COMMAND --help`, which also works for commands with their own
    // parser.
    if argv.get(1).is_some_and(|verb| verb == "help") {
        let help = [OsString::from("--help")];
        let asked: Vec<OsString> = [&argv[..1], &argv[2..], &help].concat();
        return run(&asked);
    }
    // A member parses its etcd-style flags itself, including `--help`.
    if argv.get(1).is_some_and(|verb| verb == "node") {
        return node(launch::CalledAs::QuorateNode, &argv[2..]);
    }
    if argv
        .get(1)
        .is_some_and(|first| args::is_flag_of_node(first))
    {
        return node(launch::CalledAs::QuorateNode, &argv[1..]);
    }
    let matches = args::tree().try_get_matches_from(argv);
    match matches.and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches))) {
        Ok((Cli { command, common }, matches)) => {
            let verb = format!("quorate {}", matches.subcommand_name().unwrap_or_default());
            let common = match command.is_client() {
                true => contexts::resolve(common, &matches),
                false => Ok(common),
            };
            (verb, common.and_then(|common| dispatch(command, common)))
        }
        Err(error) => (String::new(), Ok(args::explain(&error))),
    }
}

fn dispatch(command: Command, common: Common) -> Result<ExitCode, Failure> {
    match command {
        Command::Put(args) => block_on(put::run(args, &common)),
        Command::Get(args) => block_on(get::run(args, &common)),
        Command::History(args) => block_on(history::run(args, &common)),
        Command::Del(args) => block_on(del::run(args, &common)),
        Command::List(args) => block_on(list::run(args, &common)),
        Command::Ls(args) => block_on(tree::ls(args, &common)),
        Command::Du(args) => block_on(tree::du(args, &common)),
        Command::Edit(args) => block_on(edit::run(args, &common)),
        Command::Blame(args) => block_on(blame::run(args, &common)),
        Command::Diff(args) => block_on(diff::diff(args, &common)),
        Command::Revert(args) => block_on(diff::revert(args, &common)),
        Command::Export(args) => block_on(export::export(args, &common)),
        Command::Import(args) => block_on(import::run(args, &common)),
        Command::Sync(args) => block_on(sync::run(args, &common)),
        Command::Top(args) => block_on(top::run(args, &common)),
        Command::Report(args) => block_on(report::run(&args, &common)),
        Command::Bench(args) => block_on(bench::run(args, &common)),
        Command::Shell(_) => block_on(shell::run(&common)),
        Command::Context(args) => context::run(args, &common),
        Command::Txn(args) => block_on(txn::run(&args, &common)),
        Command::Compact(args) => block_on(compact::run(args, &common)),
        Command::Watch(args) => block_on(watch::run(args, &common)),
        Command::Lease(args) => block_on(lease::run(args, &common)),
        Command::Lock(args) => block_on(lock::lock(args, &common)),
        Command::Elect(args) => block_on(lock::elect(args, &common)),
        Command::User(args) => block_on(auth::user(args, &common)),
        Command::Role(args) => block_on(auth::role(args, &common)),
        Command::Auth(args) => block_on(auth::run(args, &common)),
        Command::Member(args) => block_on(member::run(args, &common)),
        Command::MoveLeader(args) => block_on(move_leader::run(&args, &common)),
        Command::Keyspace(args) => block_on(keyspace::run(args, &common)),
        Command::FeatureLevel(args) => block_on(feature_level::run(&args, &common)),
        Command::Status(args) | Command::Endpoint(EndpointCommand::Status(args)) => {
            block_on(status::run(&args, &common))
        }
        Command::EndpointHealth(args) | Command::Endpoint(EndpointCommand::Health(args)) => {
            block_on(endpoint_health::run(&args, &common))
        }
        Command::Hashkv(args) | Command::Endpoint(EndpointCommand::Hashkv(args)) => {
            block_on(maintenance::hashkv(&args, &common))
        }
        Command::Alarm(args) => block_on(maintenance::alarm(&args, &common)),
        Command::Defrag(args) => block_on(maintenance::defrag(&args, &common)),
        Command::Snapshot(args) => block_on(snapshot::run(args, &common)),
        Command::Backup(args) => block_on(backup::run(args, &common)),
        Command::Migrate(args) => block_on(migrate::run(args, &common)),
        Command::Switch(args) => block_on(switch::run(args, &common)),
        Command::Probe(args) => block_on(probe::run(&args, &common)),
        Command::Up(args) => block_on(up::run(&args, &common)),
        Command::Node(raw) => return launch::node(launch::CalledAs::QuorateNode, &raw.args),
        Command::Operator(args) => block_on(operator::run(args, &common)),
        Command::Wal(args) => launch::wal(&args, &common),
        Command::Version => version::run(&common),
        Command::Completion(args) => completion::run(&args, &common),
    }
    .map(|()| ExitCode::SUCCESS)
}

/// Runs a command on a single-threaded runtime, which is enough for one request at a time.
fn block_on<T>(verb: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    // Boxed, so that the runtime is not compiled again for each command.
    let verb: Pin<Box<dyn Future<Output = _>>> = Box::pin(verb);
    runtime()?.block_on(verb)
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    runtime.map_err(|error| Failure::refused(format!("cannot start the async runtime: {error}")))
}
