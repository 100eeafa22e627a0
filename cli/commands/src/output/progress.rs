//! Progress bars for commands that can run for a long time.
//!
//! A bar is drawn on standard error, and only if that is a terminal. It is erased when it is
//! finished or dropped, so an error message starts on a clean line.

use std::fmt::Write;
use std::fs::File;
use std::io::{IsTerminal as _, Read};
use std::time::Duration;

use indicatif::{HumanCount, HumanDuration, ProgressBar, ProgressState, ProgressStyle};
use rustix::fs::FileType;

/// Bars are redrawn at this interval even without progress, so a stall shows as a falling rate.
const TICK: Duration = Duration::from_millis(200);
const PIPE_DELAY: Duration = Duration::from_secs(1);

/// Returns whether bars are drawn. A caller can skip the work of finding a total if they are not.
pub fn is_shown() -> bool {
    std::io::stderr().is_terminal()
}

/// Returns how long a command that streams to standard output should wait before it shows a bar.
///
/// Output on the terminal would mix with the bar, so it gets none. A pipe often ends on the
/// terminal too, as with `| head`, so it gets a bar only if the command turns out to be slow.
pub fn output_delay() -> Option<Duration> {
    let stdout = std::io::stdout();
    let kind = rustix::fs::fstat(&stdout).map(|stat| FileType::from_raw_mode(stat.st_mode));
    match kind {
        _ if stdout.is_terminal() || !is_shown() => None,
        Ok(FileType::Fifo | FileType::Socket) => Some(PIPE_DELAY),
        _ => Some(Duration::ZERO),
    }
}

pub fn keys(action: &str, total: u64) -> ProgressBar {
    items(action, "keys", total)
}

/// Starts a bar that counts `unit`, which is a plural noun.
pub fn items(action: &str, unit: &str, total: u64) -> ProgressBar {
    let counts = format!("{{human_pos}}/{{human_len}} {unit}, {{rate}}/s");
    let template = format!("{action} [{{wide_bar}}] {counts}, {{remaining}}");
    start(total, &template)
}

pub fn bytes(action: &str, total: u64) -> ProgressBar {
    let counts = "{bytes}/{total_bytes}, {bytes_per_sec}";
    let template = format!("{action} [{{wide_bar}}] {counts}, {{remaining}}");
    start(total, &template)
}

/// Starts a spinner for work whose progress cannot be measured.
pub fn spinner(action: &str) -> ProgressBar {
    start(0, &format!("{action} {{spinner}} {{elapsed}}"))
}

/// Shows a bar until the returned reader is dropped. A pipe has no size and gets no bar.
pub fn reading(file: File) -> impl Read {
    let bar = match file.metadata() {
        Ok(it) if it.is_file() => bytes("Reading", it.len()),
        _ => ProgressBar::hidden(),
    };
    bar.wrap_read(file)
}

fn start(total: u64, template: &str) -> ProgressBar {
    if !is_shown() {
        return ProgressBar::hidden();
    }
    let rate = |state: &ProgressState, out: &mut dyn Write| {
        let _ = write!(out, "{}", HumanCount(state.per_sec() as u64));
    };
    let remaining = |state: &ProgressState, out: &mut dyn Write| {
        let _ = match state.pos() {
            0 => write!(out, "-- left"),
            _ => write!(out, "{:#} left", HumanDuration(state.eta())),
        };
    };
    let style = ProgressStyle::with_template(template).expect("the templates above are valid");
    let style = style
        .with_key("rate", rate)
        .with_key("remaining", remaining)
        .progress_chars("=> ")
        .tick_chars("-\\|/ ");
    let bar = ProgressBar::new(total).with_style(style);
    bar.tick();
    bar.enable_steady_tick(TICK);
    bar
}
