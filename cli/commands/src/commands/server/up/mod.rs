//! `quorate up`: runs the cluster of a KvCluster manifest as local processes.
//!
//! The operator crate manages the processes. This module handles the options, the signals and the
//! status display. On a terminal, the display is redrawn in place. In a pipe, each milestone is
//! printed as one line.

mod pool;

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use crossterm::terminal::{self, Clear, ClearType};
use crossterm::{cursor, queue};
use quorate_operator::condition::Type;
use quorate_operator::local::{self, Ended, Local, Options, Pool, Progress, Report, Until};
use quorate_operator::{ConditionStatus, KvClusterStatus, MemberStatus};
use serde_json::json;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::colours::Colours;
use crate::output::text::printable;
use crate::output::{COLUMNS, Table, json_text, terminal_columns, wrapped};
use crate::signals::stop_signals;

/// The default timeout of `--once`.
const ONCE_TIMEOUT: Duration = Duration::from_secs(120);

/// In a pipe, the current step is printed only if the status has not changed for this long.
const SLOW_STEP: Duration = Duration::from_secs(3);

/// The data directory of the built-in manifest, whose cluster has the name `local`.
const BUILT_IN_DIR: &str = ".quorate/local";

/// Options of `up`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate up                                      start three members
  quorate up deploy/examples/kvcluster.yaml
  quorate up cluster.yaml --base-port 12379 --data-dir /tmp/demo
  quorate up cluster.yaml --once --timeout 30s    start, print the status, stop

You can edit the manifest while the cluster runs. For example, `replicas: 5` adds members one at \
a time until there are five. Ctrl-C stops the members and keeps their data, and the next run \
resumes from it. If the command is killed, the members keep running and the next run adopts them.

Add the Secrets that the manifest names to the same file, as further YAML documents.

A manifest can have several clusters and KvKeyspaces. Each cluster then gets its own directory, \
and a base port that is 200 above the previous one.

The member with ordinal N uses the client port BASE + 10 * N, where BASE is --base-port. The next \
two ports are its peer and admin ports. In the status, * marks the leader.

Exit codes:
  0  Success.
  1  --timeout expired, or another process is using the data directory.
  2  The manifest is invalid.
  4  The data directory is damaged or belongs to another cluster.")]
pub struct UpArgs {
    /// The KvCluster manifest (YAML). Without it, the file kvcluster.yaml in the data directory is
    /// used. That file is created with three members if it does not exist.
    #[arg(value_name = "MANIFEST")]
    manifest: Option<PathBuf>,
    /// The directory for data, logs and state [default: .quorate/NAME].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The client port of the first member [default: 2379, or the port of the previous run].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    base_port: Option<u16>,
    /// Wait until the cluster is ready, print its status and stop it. Fails after --timeout
    /// (default 2m).
    #[arg(long)]
    once: bool,
}

pub async fn run(args: &UpArgs, common: &Common) -> Result<(), Failure> {
    let until = until(args, common)?;
    let executable = std::env::current_exe()
        .map_err(|error| Failure::refused(format!("cannot find the quorate binary: {error}")))?;
    let (manifest, data_dir) = match &args.manifest {
        Some(manifest) => (manifest.clone(), args.data_dir.clone()),
        None => {
            let dir = args.data_dir.clone().unwrap_or_else(|| BUILT_IN_DIR.into());
            let manifest = local::built_in_manifest(&dir).map_err(failure)?;
            eprintln!(
                "The manifest is {}. To scale the cluster, change `replicas` in that file.",
                printable(&manifest.to_string_lossy())
            );
            (manifest, Some(dir))
        }
    };
    let options = Options {
        manifest,
        data_dir,
        base_port: args.base_port,
        executable,
        settings: crate::commands::member_settings,
    };
    let stop = stop_signals()?;
    if let Some(pool) = Pool::open(&options).map_err(failure)? {
        let text = std::fs::read_to_string(&options.manifest).unwrap_or_default();
        let checked = quorate_operator::check("", &text, options.settings);
        for warning in checked.map(|it| it.warnings).unwrap_or_default() {
            eprintln!("quorate up: {warning}.");
        }
        return pool::run(pool, until, common, stop).await;
    }
    let mut local = Local::open(options).map_err(failure)?;
    let mut screen = Screen::new(common, args.once);
    screen.begin(&local);
    let ended = local::run(&mut local, until, &mut screen, Box::pin(stop)).await;
    screen.end(&ended);
    match ended {
        Ended::Converged | Ended::Stopped => Ok(()),
        Ended::TimedOut { waiting_for } => Err(Failure::refused(format!(
            "the cluster was not ready in time; waiting for: {}.\n\
             The members were stopped and their data was kept. Their logs are in {}/slot-N/log.",
            waiting_for.trim_end_matches('.'),
            local.dir().display()
        ))),
    }
}

/// Returns when `up` should stop. Only `--once` has a timeout.
fn until(args: &UpArgs, common: &Common) -> Result<Until, Failure> {
    if !args.once && common.timeout.is_some() {
        return Err(Failure::usage(
            "--timeout applies only with --once. Add --once, or omit --timeout.",
        ));
    }
    let limit = args.once.then(|| common.timeout.unwrap_or(ONCE_TIMEOUT));
    Ok(Until {
        converged: args.once,
        limit,
    })
}

fn failure(error: local::Error) -> Failure {
    let text = error.to_string();
    match error {
        local::Error::Manifest(_) => Failure::usage(text),
        local::Error::Foreign(_) | local::Error::Damaged { .. } => Failure::DataDirectory(text),
        local::Error::InUse { .. }
        | local::Error::Io { .. }
        | local::Error::Conflict(_)
        | local::Error::Refused(_)
        | local::Error::NotYet(_)
        | local::Error::Unanswered(_) => Failure::refused(text),
    }
}

struct Screen {
    format: Format,
    live: bool,
    once: bool,
    colours: Colours,
    /// The number of terminal rows in the last frame, which the next frame overwrites.
    drawn: u16,
    /// The last status as one line. An unchanged status is not printed again.
    shown: String,
    shown_at: Instant,
    last: Option<Picture>,
    /// The last address of the console that was printed on its own.
    console: Option<String>,
    /// The last warning that was printed.
    trouble: String,
    /// Whether the warning that a local cluster does not verify its backups has been printed.
    has_warned_unverified: bool,
}

/// The cluster's state after one reconcile pass, for display.
#[derive(Clone)]
struct Picture {
    name: String,
    status: KvClusterStatus,
    doing: String,
    problems: Vec<String>,
    converged: bool,
}

impl Screen {
    fn new(common: &Common, once: bool) -> Screen {
        let format = common.output.unwrap_or(Format::Table);
        Screen {
            format,
            live: format == Format::Table && std::io::stdout().is_terminal(),
            once,
            colours: Colours::of_stdout(),
            drawn: 0,
            shown: String::new(),
            shown_at: Instant::now(),
            last: None,
            console: None,
            trouble: String::new(),
            has_warned_unverified: false,
        }
    }

    fn begin(&mut self, local: &Local) {
        if self.format != Format::Json {
            let dir = local.dir().display();
            say(&format!(
                "cluster {} in {dir}, client ports from {}",
                local.name(),
                local.base_port()
            ));
        }
    }

    fn end(&self, ended: &Ended) {
        let Some(picture) = &self.last else {
            return;
        };
        match (self.format, self.once) {
            (Format::Json, _) => say(&json_text(&picture.json())),
            // Print the final table, unless the in-place terminal display already shows it.
            (_, true) if !self.live => say(picture.table(self.colours, None).trim_end()),
            _ => {}
        }
        if self.format != Format::Json {
            let how = match ended {
                Ended::Converged => "converged; members stopped, data kept",
                Ended::Stopped => "members stopped, data kept; run the same command to resume",
                Ended::TimedOut { .. } => "members stopped, data kept",
            };
            say(how);
        }
    }

    /// Draws the status over the previous frame. It uses a single write to avoid flicker.
    fn draw(&mut self, picture: &Picture) {
        let text = picture.table(self.colours, Some(terminal_columns()));
        let (width, height) = terminal::size().unwrap_or((80, 24));
        let mut frame = Vec::new();
        if self.drawn > 0 {
            let _ = queue!(frame, cursor::MoveToPreviousLine(self.drawn));
        }
        // The frame must fit the terminal, because it cannot be redrawn in place after it scrolls.
        let width = usize::from(width).max(1);
        let mut left = usize::from(height.saturating_sub(1)).max(1);
        let mut drawn = 0;
        let lines: Vec<&str> = text.lines().take(left).collect();
        for (at, line) in lines.iter().enumerate() {
            // A long line, such as a command to copy, may wrap into the rows that the later lines
            // do not need.
            let rows_max = left - (lines.len() - at - 1);
            let rows = visible_len(line).div_ceil(width).clamp(1, rows_max);
            // Clear before writing. Clearing after a line that fills the row would erase its last
            // character.
            let _ = match rows {
                1 => queue!(frame, Clear(ClearType::UntilNewLine)),
                _ => queue!(frame, Clear(ClearType::FromCursorDown)),
            };
            frame.extend_from_slice(cut(line, width * rows).as_bytes());
            frame.push(b'\n');
            left -= rows;
            drawn += rows;
        }
        let _ = queue!(frame, Clear(ClearType::FromCursorDown));
        let mut out = std::io::stdout().lock();
        // Ignore a write error, which means that the terminal was closed.
        let _ = out.write_all(&frame).and_then(|()| out.flush());
        self.drawn = u16::try_from(drawn).unwrap_or(u16::MAX);
    }
}

impl Report for Screen {
    fn progress(&mut self, progress: &Progress<'_>) {
        if let Some(url) = progress.unverified.filter(|_| !self.has_warned_unverified) {
            self.has_warned_unverified = true;
            self.trouble(&format!(
                "a local cluster runs no CronJob, so its archive is not verified. Run `quorate \
                 backup verify {url}` yourself, and set spec.backup.verifySchedule to \"\"."
            ));
        }
        let problems = [
            progress.manifest_error.map(str::to_owned),
            progress.error.clone(),
        ];
        let picture = Picture {
            name: progress.name.to_owned(),
            status: progress.status.clone(),
            doing: printable(&progress.doing).into_owned(),
            problems: problems
                .iter()
                .flatten()
                .map(|problem| printable(problem).into_owned())
                .collect(),
            converged: progress.converged,
        };
        let is_milestone = self.last.as_ref().map(Picture::milestone) != Some(picture.milestone());
        let is_slow = self.shown_at.elapsed() >= SLOW_STEP;
        let line = match self.format {
            Format::Json => (!self.once).then(|| json_text(&picture.json())),
            _ => (is_milestone || is_slow).then(|| picture.line(!is_milestone)),
        };
        if self.live {
            self.draw(&picture);
        } else if let Some(line) = line.filter(|line| *line != self.shown) {
            say(&line);
            self.shown = line;
            self.shown_at = Instant::now();
        }
        let is_plain = !self.live && !self.once && self.format != Format::Json;
        if let Some(console) = picture.console().filter(|_| is_plain && picture.converged)
            && self.console.replace(console.clone()).as_ref() != Some(&console)
        {
            // Standard output has one line for each status, which scripts read.
            let _ = writeln!(std::io::stderr(), "{console}");
        }
        self.last = Some(picture);
    }

    fn trouble(&mut self, why: &str) {
        // Print each warning once, on standard error, because there is no cluster status to put it
        // in.
        if self.trouble != why {
            eprintln!("quorate up: {}", printable(why));
            if std::io::stderr().is_terminal() {
                // The warning is now below the last frame, so the next frame must not overwrite it.
                self.drawn = 0;
            }
            why.clone_into(&mut self.trouble);
        }
    }

    fn stopping(&mut self) {
        if self.format != Format::Json {
            say("stopping the members");
        }
    }
}

impl Picture {
    /// Returns the phase, ready count and problems. In a pipe, a change in these prints a line.
    fn milestone(&self) -> (&Option<String>, &Option<String>, &[String]) {
        (&self.status.phase, &self.status.ready, &self.problems)
    }

    /// Returns the status as a single line for a pipe.
    fn line(&self, with_step: bool) -> String {
        let status = &self.status;
        let describe = |member: &MemberStatus| {
            format!(
                "{}={}{}",
                member.ordinal,
                state(member),
                mark(member, status)
            )
        };
        let members: Vec<String> = status.members.iter().map(describe).collect();
        let mut line = format!(
            "{} {} ready {} | {}",
            self.name,
            status.phase.as_deref().unwrap_or("Pending"),
            status.ready.as_deref().unwrap_or("0/0"),
            members.join(" ")
        );
        if with_step && !self.doing.is_empty() {
            line.push_str(&format!(" | {}", self.doing));
        }
        for problem in &self.problems {
            line.push_str(&format!(" | problem: {}", problem.replace('\n', " ")));
        }
        line
    }

    /// Returns the line with the console's address.
    fn console(&self) -> Option<String> {
        let mut ready = self.status.members.iter().filter(|member| member.ready);
        let endpoint = ready.find_map(|member| member.endpoint.as_ref())?;
        Some(format!("console: http://{endpoint}/console/"))
    }

    fn json(&self) -> serde_json::Value {
        json!({
            "name": self.name,
            "converged": self.converged,
            "doing": self.doing,
            "problems": self.problems,
            "status": self.status,
        })
    }

    /// Returns the full status. `columns` is the terminal's width, or `None` for the fixed layout
    /// that scripts read.
    fn table(&self, colours: Colours, columns: Option<usize>) -> String {
        let status = &self.status;
        let phase = status.phase.as_deref().unwrap_or("Pending");
        let painted = if self.converged {
            colours.green(phase)
        } else {
            colours.yellow(phase)
        };
        let quorum = status.quorum.as_ref();
        let number = |n: Option<i32>| n.map_or_else(|| "?".to_owned(), |n| n.to_string());
        let state = match quorum.map_or("Unknown", |quorum| quorum.state.as_str()) {
            // Scripts read the status as Kubernetes writes it.
            state if columns.is_none() => state,
            "True" => "holds",
            "False" => "lost",
            _ => "unknown",
        };
        let mut text = format!(
            "{}  {painted}  ready {}  quorum {state} ({} of {} healthy, {} needed)\n",
            colours.bold(&self.name),
            status.ready.as_deref().unwrap_or("-"),
            number(quorum.and_then(|quorum| quorum.healthy)),
            number(quorum.and_then(|quorum| quorum.voters)),
            number(quorum.and_then(|quorum| quorum.needed)),
        );
        let doing = if self.doing.is_empty() {
            "nothing to do"
        } else {
            &self.doing
        };
        let fit = |line: String| {
            if columns.is_some() {
                wrapped(&line)
            } else {
                line
            }
        };
        text.push_str(&(fit(format!("now: {doing}")) + "\n"));
        for problem in &self.problems {
            let line = fit(format!("problem: {problem}"));
            text.push_str(&(line.replacen("problem:", &colours.red("problem:"), 1) + "\n"));
        }
        text.push('\n');
        text.push_str(&match columns {
            // Use at least 80 columns: the table's narrow layout is too tall to redraw in place.
            Some(columns) => self.members("ORDINAL").fitted(columns.max(COLUMNS)),
            None => self.members("SLOT").to_string(),
        });
        if columns.is_some() && status.leader.is_some() {
            text.push_str("* leader\n");
        }
        if let Some(console) = self.console() {
            text.push_str(&(console + "\n"));
        }
        if let Some(summary) = status.backup_summary() {
            text.push_str(&(fit(summary) + "\n"));
        }
        text.push('\n');
        for condition in status.main_conditions() {
            text.push_str(&condition_line(condition, colours, columns.is_some()));
        }
        text
    }

    fn members(&self, ordinal: &str) -> Table {
        let heading = [
            ordinal, "MEMBER", "ROLE", "STATE", "READY", "ENDPOINT", "LAG",
        ];
        let mut table = Table::new(&heading).optional(&["LAG", "MEMBER"]);
        for member in &self.status.members {
            let ready = if member.ready { "yes" } else { "no" };
            table.row(vec![
                member.ordinal.to_string(),
                member.member_id.map_or("-".into(), |id| id.to_string()),
                format!("{}{}", member.role, mark(member, &self.status)),
                state(member).to_owned(),
                ready.to_owned(),
                member.endpoint.as_deref().unwrap_or("-").to_owned(),
                member.lag.map_or("-".into(), |lag| lag.to_string()),
            ]);
        }
        table
    }
}

fn mark(member: &MemberStatus, status: &KvClusterStatus) -> &'static str {
    let leads = status
        .leader
        .as_ref()
        .is_some_and(|leader| Some(leader.member_id) == member.member_id);
    if leads { "*" } else { "" }
}

fn state(member: &MemberStatus) -> &str {
    if member.state.is_empty() {
        "-"
    } else {
        &member.state
    }
}

/// Formats a condition, colored by whether it is healthy. An unhealthy one includes its message.
/// A terminal shows only that verdict. In a pipe, scripts read the status and the reason.
fn condition_line(condition: &ConditionStatus, colours: Colours, is_terminal: bool) -> String {
    /// Conditions that are good when they are `False`.
    const GOOD_WHEN_FALSE: [Type; 2] = [Type::Reconciling, Type::Stalled];
    let good = if GOOD_WHEN_FALSE.iter().any(|it| condition.type_ == *it) {
        "False"
    } else {
        "True"
    };
    let status = match condition.status.as_str() {
        status if !is_terminal => format!("{status:<8}"),
        "Unknown" => "unknown".to_owned(),
        _ if condition.reason == "Disabled" => "disabled".to_owned(),
        "True" => "yes".to_owned(),
        _ => "no".to_owned(),
    };
    let status = match condition.status.as_str() {
        "Unknown" => colours.yellow(&status),
        actual if actual == good => colours.green(&status),
        _ => colours.red(&status),
    };
    let message = printable(condition.message.lines().next().unwrap_or_default());
    let reason = match condition.status == good && is_terminal {
        true => String::new(),
        false if is_terminal => format!(" ({})", condition.reason),
        false => condition.reason.to_string(),
    };
    let line = format!("{:<24}{status}{reason}\n", condition.type_);
    match condition.status == good || message.is_empty() {
        true => line,
        false => format!("{line}{}\n", wrapped(&format!("  {message}"))),
    }
}

/// Returns the number of visible characters in a line, excluding color codes.
fn visible_len(line: &str) -> usize {
    let codes = line.split('\x1b').skip(1);
    let in_codes = codes.map(|code| 1 + code.find('m').map_or(code.len(), |end| end + 1));
    line.chars().count() - in_codes.sum::<usize>()
}

/// Truncates a line to `width` visible characters, and keeps all its color codes.
fn cut(line: &str, width: usize) -> String {
    let mut kept = String::new();
    let mut used = 0;
    let mut in_code = false;
    for c in line.chars() {
        if c == '\x1b' {
            in_code = true;
        } else if in_code {
            in_code = c != 'm';
        } else if used < width {
            used += 1;
        } else {
            continue;
        }
        kept.push(c);
    }
    kept
}

/// Prints a line. Errors are ignored, so that the cluster keeps running if the pipe is closed.
fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_wraps_between_words_on_a_terminal_and_not_in_a_pipe() {
        let picture = Picture {
            name: "demo".to_owned(),
            status: KvClusterStatus::default(),
            doing: "waiting ".repeat(15),
            problems: Vec::new(),
            converged: false,
        };
        let shown = picture.table(Colours::of_stdout(), Some(80));
        assert!(shown.lines().all(|line| visible_len(line) <= 80), "{shown}");
        assert_eq!(shown.matches("waiting").count(), 15);
        let piped = picture.table(Colours::of_stdout(), None);
        assert!(piped.contains(&picture.doing) && piped.contains("SLOT"));
    }

    #[test]
    fn truncated_line_keeps_its_ansi_color_codes() {
        assert_eq!(cut("abc", 5), "abc");
        assert_eq!(cut("abcdef", 3), "abc");
        assert_eq!(cut("\x1b[31mabcdef\x1b[0mgh", 3), "\x1b[31mabc\x1b[0m");
        assert_eq!(visible_len("\x1b[31mäbcdef\x1b[0mgh"), 8);
    }
}
