//! `quorate shell`: an interactive prompt with completion and line editing.
//!
//! Each line runs in a child process, so Ctrl-C interrupts the command and not the shell.

use std::ffi::OsString;
use std::io::{BufRead as _, IsTerminal as _, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use clap::{Args, ValueEnum as _};
use quorate_api::text::TextReader;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::{CompletionType, Config, Editor, Helper, highlight, hint, history, validate};
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::Failure;
use crate::input::words;
use crate::options::Common;

/// The longest command line accepted, which is Linux's limit for one program argument.
const LINE_BYTES_MAX: usize = 128 << 10;

/// Options of `shell`.
#[derive(Args, Debug)]
#[command(after_help = format!("\
Examples:
  quorate shell --context prod
  printf 'put a 1\\nget a\\n' | quorate shell    stops at the first failure

Type commands without `quorate`. Tab completes commands, options and keys. `help` lists the \
commands, and Ctrl-D exits. The command history is not saved to disk.

{}", words::SUMMARY))]
pub struct ShellArgs {}

/// Returns a command that runs this binary with the same login. Add [`flags`] for the same cluster.
pub fn again(common: &Common) -> Result<Command, Failure> {
    let program = std::env::current_exe()
        .map_err(|why| Failure::refused(format!("cannot find the quorate binary: {why}")))?;
    let mut command = Command::new(program);
    command.arg0("quorate").env_remove("QUORATE_CONTEXT");
    // Pass the login in the environment, because other users can read a command line.
    command.envs(common.login.login.iter().map(|user| ("QUORATE_USER", user)));
    Ok(command)
}

/// Returns the global options to pass to a child command.
pub fn flags(common: &Common) -> Vec<OsString> {
    let output = common.output.and_then(|it| it.to_possible_value());
    let own = [
        Some(format!("--endpoints={}", common.endpoints.urls().join(","))),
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
    let broken =
        |why: &dyn std::fmt::Display| Failure::refused(format!("cannot use the terminal: {why}"));
    if !std::io::stdin().is_terminal() {
        return run_script(common);
    }
    // Ask for the password once, instead of in every command.
    let login = common.login.credentials(common.context.as_deref())?;
    let mut common = common.clone();
    common.login.login = login.map(|(name, password)| format!("{name}:{password}"));
    let _ignored = signal(SignalKind::interrupt()).map_err(|why| broken(&why))?;
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .auto_add_history(true);
    let mut editor =
        Editor::<_, history::MemHistory>::with_history(config.build(), history::MemHistory::new())
            .map_err(|why| broken(&why))?;
    editor.set_helper(Some(Completion(common.clone())));
    let prompt = format!("{}> ", common.context.as_deref().unwrap_or("quorate"));
    loop {
        let line = match editor.readline(&prompt) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(why) => return Err(broken(&why)),
        };
        match execute(&common, &line, true) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            // The child command has already printed its error.
            Err(Failure::Child(..)) => {}
            Err(why) => eprintln!("{why}"),
        }
    }
}

/// Runs the lines of standard input, up to the first that fails.
fn run_script(common: &Common) -> Result<(), Failure> {
    let mut script = TextReader::new(std::io::stdin().lock());
    loop {
        let mut line = String::new();
        let read = (&mut script)
            .take(LINE_BYTES_MAX as u64)
            .read_line(&mut line);
        if line.len() == LINE_BYTES_MAX {
            return Err(Failure::usage(format!(
                "a line is longer than {LINE_BYTES_MAX} bytes. Use --value-file for large values."
            )));
        }
        let len = read.map_err(|why| Failure::usage(format!("standard input {why}.")))?;
        if len == 0 {
            return Ok(());
        }
        // Input that has no LF is read as one line, so split it at carriage returns.
        let line_end = if line.ends_with('\n') { '\n' } else { '\r' };
        for line in line.split(line_end) {
            if !execute(common, line, false)? {
                return Ok(());
            }
        }
    }
}

/// Runs one line, and returns `false` if the shell should exit.
fn execute(common: &Common, line: &str, is_interactive: bool) -> Result<bool, Failure> {
    let words = words::split(line).map_err(|why| Failure::usage(format!("{why}.")))?;
    let words = Vec::from_iter(words.into_iter().map(|word| OsString::from_vec(word.bytes)));
    let words = words.strip_prefix(&["quorate".into()]).unwrap_or(&words);
    let mut command = again(common)?;
    match words.first().map(|word| word.to_str()) {
        None => return Ok(true),
        Some(Some("exit" | "quit")) => return Ok(false),
        Some(Some("help")) => command.args(words),
        Some(_) => command.args(flags(common)).args(words),
    };
    if !is_interactive {
        if words[0] == "put" && words.iter().skip(2).any(|word| word == "-") {
            return Err(Failure::usage(
                "`put KEY -` cannot read standard input, which holds the script. Use --value-file.",
            ));
        }
        command.stdin(Stdio::null());
    }
    let status = command
        .status()
        .map_err(|why| Failure::refused(why.to_string()))?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    match code.unwrap_or(1) {
        0 => Ok(true),
        code => Err(Failure::Child(
            code,
            format!(
                "the script stopped because `{}` failed.",
                words[0].display()
            ),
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
            .and_then(|mut command| command.args(["__complete", &whole]).output().ok());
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
