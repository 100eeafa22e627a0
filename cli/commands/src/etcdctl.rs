//! Hints for commands and flags that people know from etcdctl or other tools.
//!
//! Where the meaning is the same, the etcdctl spelling is a hidden alias and needs no hint.

use clap::error::{ContextKind, ErrorKind};

use crate::output::text::printable;

const START: &str = "use `quorate up` for a local cluster, or `quorate node` for one member";
const CONSOLE: &str = "every member serves the console; open its client address in a browser, \
                       such as http://localhost:2379/console/";

const COMMANDS: [(&str, &str); 12] = [
    ("server", START),
    ("serve", START),
    ("start", START),
    ("run", START),
    ("console", CONSOLE),
    ("gui", CONSOLE),
    ("ui", CONSOLE),
    ("dashboard", CONSOLE),
    (
        "restore",
        "use `quorate backup restore` for a snapshot or a backup, or `quorate revert` for keys",
    ),
    (
        "check",
        "use `quorate bench cluster` to measure performance",
    ),
    (
        "downgrade",
        "`quorate feature-level` shows whether you can still roll back",
    ),
    (
        "make-mirror",
        "use `quorate migrate` to mirror a cluster, or `quorate sync` to copy a prefix",
    ),
];

const FLAGS: [(&str, &str); 8] = [
    (
        "--consistency",
        "reads are linearizable by default; use --serializable for a local read",
    ),
    (
        "--dial-timeout",
        "use --timeout, which includes the time to connect",
    ),
    (
        "--hex",
        "use -o json, which prints binary keys and values in base64",
    ),
    (
        "--interactive",
        "omit it; for an interactive prompt, use `quorate shell`",
    ),
    (
        "-i",
        "omit it; for an interactive prompt, use `quorate shell`",
    ),
    (
        "--keys",
        "`quorate lease show` always lists the keys, and `quorate get` has --keys-only",
    ),
    (
        "--new-user-password",
        "pass the new password on standard input",
    ),
    (
        "--password",
        "set QUORATE_PASSWORD, or use --user NAME:PASSWORD",
    ),
];

/// Returns the message to print instead of clap's, if the error comes from an etcdctl habit.
pub fn hint(error: &clap::Error) -> Option<String> {
    let context = |kind| error.get(kind).map(ToString::to_string);
    let is_member_add =
        context(ContextKind::Usage).is_some_and(|usage| usage.contains(" member add "));
    if is_member_add && error.kind() == ErrorKind::UnknownArgument {
        let name = context(ContextKind::InvalidArg).filter(|argument| !argument.starts_with('-'));
        if let Some(name) = name {
            let tip = "omit the name; a member takes its name from --name when it starts";
            return Some(message("unexpected argument", &printable(&name), tip));
        }
    }
    let is_top_level = || {
        context(ContextKind::Usage).is_some_and(|usage| {
            usage.contains("quorate [OPTIONS]") || usage.contains("quorate backup [OPTIONS]")
        })
    };
    let (problem, typed, known) = match error.kind() {
        ErrorKind::InvalidSubcommand if is_top_level() => (
            "unrecognized subcommand",
            context(ContextKind::InvalidSubcommand)?,
            &COMMANDS[..],
        ),
        ErrorKind::UnknownArgument => (
            "unexpected argument",
            context(ContextKind::InvalidArg)?,
            &FLAGS[..],
        ),
        _ => return None,
    };
    let (name, tip) = known.iter().find(|(name, _)| *name == typed)?;
    Some(message(problem, name, tip))
}

fn message(problem: &str, name: &str, tip: &str) -> String {
    format!("error: {problem} '{name}'\n\n  tip: {tip}\n\nFor more information, try '--help'.")
}
