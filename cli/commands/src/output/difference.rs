//! Renders values as text, prints diffs, and previews bulk changes before they are applied.

use std::io::{BufRead as _, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use quorate_api::document::Document;
use quorate_api::mvccpb::KeyValue;
use serde_json::{Map, Value, json};
use similar::{ChangeTag, TextDiff};

use crate::commands::keys::changes::Change;
use crate::failure::Failure;
use crate::options::Format;
use crate::output::colours::Colours;
use crate::output::text::printable;
use crate::output::{Printer, counted, escaped, key_value, put_bytes};

/// The time limit of the diff algorithm. After it, the diff is correct but may not be minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);
const CONTEXT_LINES: usize = 3;

/// Renders a value for a diff. A Kubernetes object becomes YAML, and single-line JSON is
/// pretty-printed. Other text is unchanged, and binary data becomes hexadecimal.
pub fn readable(kv: &KeyValue) -> String {
    let text = std::str::from_utf8(&kv.value).ok();
    let mut lines = match (Document::read(&kv.value, kv.mod_revision), text) {
        (Ok(Some(document)), _) if document.kind().is_some() => document.yaml(),
        (Ok(Some(document)), Some(text)) if !text.trim().contains('\n') => document.json(),
        (_, Some(text)) => text.to_owned(),
        (_, None) => {
            let pairs = |line: &[u8]| Vec::from_iter(line.iter().map(|it| format!("{it:02x}")));
            kv.value
                .chunks(16)
                .map(|line| pairs(line).join(" ") + "\n")
                .collect()
        }
    };
    if !lines.is_empty() && !lines.ends_with('\n') {
        lines.push('\n');
    }
    lines
}

pub fn of_lines<'a>(before: &'a str, after: &'a str) -> TextDiff<'a, 'a, str> {
    TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(before, after)
}

/// Returns one line of a value without its newline, and escapes control characters other than tabs.
pub fn line(text: &str) -> String {
    let parts = text.trim_end_matches('\n').split('\t').map(printable);
    Vec::from_iter(parts).join("\t")
}

/// Prints a change as a unified diff, or as one line of JSON.
pub fn print(printer: &Printer, change: &Change) -> Result<(), Failure> {
    let sides = [&change.before, &change.after];
    if printer.format() == Format::Json {
        let [before, after] = sides.map(|side| side.as_ref().map(|kv| key_value(kv, false)));
        return printer.json(&json!({"change": change.kind(), "before": before, "after": after}));
    }
    let colours = Colours::of_stdout();
    for (mark, side) in ["---", "+++"].into_iter().zip(sides) {
        let state = match side.as_ref().map(|kv| kv.mod_revision) {
            None => "absent".to_owned(),
            Some(0) => "yours".to_owned(),
            Some(revision) => format!("revision {revision}"),
        };
        printer
            .painted_line(&colours.bold(&format!("{mark} {} ({state})", escaped(&change.key))))?;
    }
    let [before, after] = sides.map(|side| side.as_ref().map(readable).unwrap_or_default());
    if before == after && change.kind() == "change" {
        return printer.line("(only the formatting differs)");
    }
    for hunk in of_lines(&before, &after)
        .unified_diff()
        .context_radius(CONTEXT_LINES)
        .iter_hunks()
    {
        printer.line(hunk.header().to_string())?;
        for change in hunk.iter_changes() {
            let text = line(change.value());
            printer.painted_line(&match change.tag() {
                ChangeTag::Equal => format!(" {text}"),
                ChangeTag::Delete => colours.red(&format!("-{text}")),
                ChangeTag::Insert => colours.green(&format!("+{text}")),
            })?;
        }
    }
    Ok(())
}

/// Dry-run and confirmation options for a command that changes many keys.
#[derive(Args, Debug)]
pub struct Preview {
    /// Show the changes without applying them.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

impl Preview {
    /// Removes the keys with a lease from `changes`, prints the rest, and returns whether to apply
    /// them.
    pub fn approves(
        &self,
        printer: &Printer,
        changes: &mut Vec<Change>,
        asks: bool,
    ) -> Result<bool, Failure> {
        let leased = changes.extract_if(.., |change| change.has_lease()).count();
        let row = |change: &Change| vec![change.kind().to_owned(), escaped(&change.key)];
        let object = |change: &Change| {
            let mut object = Map::from_iter([("change".to_owned(), change.kind().into())]);
            put_bytes(&mut object, "key", &change.key);
            Value::Object(object)
        };
        let document = json!({"changes": Vec::from_iter(changes.iter().map(object))});
        let rows = changes.iter().map(row).collect();
        printer.records(&["CHANGE", "KEY"], rows, &document)?;
        if leased > 0 {
            eprintln!("Skipped {} with a lease.", counted(leased, "key"));
        }
        let total = counted(changes.len(), "change");
        if changes.is_empty() || self.dry_run {
            eprintln!("{total} to apply. Nothing was changed.");
            return Ok(false);
        }
        if asks && !self.yes {
            confirm(&format!("apply {total}"), "yes")?;
        }
        Ok(true)
    }
}

/// Prompts the user to type `word` to confirm `act`. Fails if standard input is not a terminal.
pub fn confirm(act: &str, word: &str) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(format!(
            "confirmation is required to {act}, but standard input is not a terminal. Add --yes. \
             Nothing was changed."
        )));
    }
    eprint!("Type {word} to {act}: ");
    match std::io::stdin().lock().lines().next() {
        Some(Ok(answer)) if answer.trim() == word => Ok(()),
        _ => Err(Failure::refused("not confirmed. Nothing was changed.")),
    }
}
