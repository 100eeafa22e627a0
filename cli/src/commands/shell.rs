//! `quorate shell`: verbs at a prompt, with completion and the arrow keys.
//!
//! Each line is a process of its own, so Ctrl-C ends a verb and not the shell.

use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use clap::{Args, ValueEnum as _};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::{CompletionType, Config, Editor, Helper, highlight, hint, history, validate};
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::Failure;
use crate::options::Common;

/// Options of `shell`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate shell --context prod
  printf 'put a 1\\nget a\\n' | quorate shell     stops at the first failure

Type verbs without `quorate`. Tab completes verbs, options and keys; `help` lists the verbs; Ctrl-D \
leaves. What you type is written to no file.")]
pub struct ShellArgs {}

/// This program, for the same cluster and the same user.
pub fn again(common: &Common) -> Result<Command, Failure> {
    let program = std::env::current_exe()
        .map_err(|why| Failure::refused(format!("the path of this program is unknown: {why}")))?;
    let mut command = Command::new(program);
    command.arg0("quorate").env_remove("QUORATE_CONTEXT");
    // Not on the command line, where others could read a password.
    command.envs(common.login.login.iter().map(|user| ("QUORATE_USER", user)));
    Ok(command)
}

/// The options that a verb inherits.
pub fn flags(common: &Common) -> Vec<OsString> {
    let output = common.output.and_then(|it| it.to_possible_value());
    let own = [
        Some(format!("--endpoints={}", common.endpoints.urls())),
        output.map(|it| format!("--output={}", it.get_name())),
        common
            .timeout
            .map(|it| format!("--timeout={}ms", it.as_millis())),
    ];
    own.into_iter()
        .flatten()
        .map(OsString::from)
        .chain(common.tls.flags())
        .collect()
}

pub async fn run(common: &Common) -> Result<(), Failure> {
    let broken = |why: &dyn std::fmt::Display| {
        Failure::refused(format!("the terminal cannot be used: {why}"))
    };
    let is_interactive = std::io::stdin().is_terminal();
    let interrupts = is_interactive.then(|| signal(SignalKind::interrupt()));
    let _ignored = interrupts.transpose().map_err(|why| broken(&why))?;
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .auto_add_history(true);
    let mut editor =
        Editor::<_, history::MemHistory>::with_history(config.build(), history::MemHistory::new())
            .map_err(|why| broken(&why))?;
    editor.set_helper(Some(Completion(common.clone())));
    let prompt = format!("{}> ", common.context.as_deref().unwrap_or("quorate"));
    loop {
        let line = match editor.readline(if is_interactive { prompt.as_str() } else { "" }) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(why) => return Err(broken(&why)),
        };
        match execute(common, &line, is_interactive) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            // The verb has said what is wrong.
            Err(Failure::Child(..)) if is_interactive => {}
            Err(why) if is_interactive => eprintln!("{why}"),
            Err(why) => return Err(why),
        }
    }
}

/// Returns whether to go on.
fn execute(common: &Common, line: &str, is_interactive: bool) -> Result<bool, Failure> {
    let words = shlex::split(line).ok_or_else(|| Failure::usage("a quote is not closed."))?;
    let words = words
        .strip_prefix(&["quorate".to_owned()])
        .unwrap_or(&words);
    let mut command = again(common)?;
    match words.first().map(String::as_str) {
        None => return Ok(true),
        Some("exit" | "quit") => return Ok(false),
        Some("help") => command.args(words),
        Some(_) => command.args(flags(common)).args(words),
    };
    if !is_interactive {
        command.stdin(Stdio::null());
    }
    let status = command
        .status()
        .map_err(|why| Failure::refused(why.to_string()))?;
    match status
        .code()
        .map_or(1, |code| u8::try_from(code).unwrap_or(1))
    {
        0 => Ok(true),
        code => Err(Failure::Child(
            code,
            format!("stopped at a `{}` that failed.", words[0]),
        )),
    }
}

struct Completion(Common);

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let flags = flags(&self.0);
        let flags = Vec::from_iter(flags.iter().map(|flag| flag.to_string_lossy()));
        let flags = shlex::try_join(flags.iter().map(AsRef::as_ref)).unwrap_or_default();
        let whole = format!("quorate {flags} {}", &line[..at]);
        let found = again(&self.0)
            .ok()
            .and_then(|mut it| it.args(["__complete", &whole]).output().ok());
        let found = found.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        let mut found = Vec::from_iter(found.unwrap_or_default().lines().map(str::to_owned));
        if let [only] = &mut found[..]
            && !only.ends_with('/')
        {
            only.push(' ');
        }
        Ok((line[..at].rfind(' ').map_or(0, |space| space + 1), found))
    }
}

impl Helper for Completion {}
impl highlight::Highlighter for Completion {}
impl validate::Validator for Completion {}
impl hint::Hinter for Completion {
    type Hint = String;
}
