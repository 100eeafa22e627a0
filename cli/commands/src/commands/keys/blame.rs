//! `quorate blame`: shows the revision that last changed each line of a value.

use std::ffi::OsString;

use clap::Args;
use quorate_api::moment;
use serde_json::json;
use similar::ChangeTag;

use super::changes::read;
use super::history;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::key_bytes;
use crate::options::{Common, Format};
use crate::output::difference::{line, of_lines, readable};
use crate::output::{Printer, shown};

/// Options of `blame`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate blame app/config
  quorate blame /registry/deployments/default/web    shown as YAML

A ^ before a revision means that the line may be older, because the history was compacted or \
--limit was reached.")]
pub struct BlameArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// Maximum number of changes to examine.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 200,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    limit: u64,
}

pub async fn run(args: BlameArgs, common: &Common) -> Result<(), Failure> {
    let key = key_bytes(&args.key)?;
    let client = Client::new(common)?;
    let history = history::of_key(&client, &key, args.limit).await?;
    let life = Vec::from_iter(history.changes.iter().take_while(|it| it.version > 0));
    let Some(&oldest) = life.last() else {
        return Err(Failure::refused(format!(
            "key {} does not exist. Run `quorate history KEY` to see whether it was deleted.",
            shown(&key)
        )));
    };
    let mut text = String::new();
    let mut authors = Vec::new();
    for change in life.into_iter().rev() {
        let kv = read(&client, &key, change.revision.max(history.compact_revision)).await?;
        let next = kv.as_ref().map(readable).unwrap_or_default();
        let difference = of_lines(&text, &next);
        let lines = difference
            .iter_all_changes()
            .filter(|it| it.tag() != ChangeTag::Delete);
        authors = lines
            .map(|line| line.old_index().map_or(change, |at| authors[at]))
            .collect();
        text = next;
    }
    // Let the diff library split the lines, because it also ends a line at a lone carriage return.
    let whole = of_lines("", &text);
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    for (text, change) in whole.iter_all_changes().zip(authors) {
        let is_boundary = change == oldest && oldest.version > 1;
        let text = text.value().trim_end_matches('\n');
        let time = moment::shown(change.unix_ms);
        objects.push(json!({
            "revision": change.revision, "may_be_older": is_boundary, "time": time,
            "author": change.author, "line": text,
        }));
        let revision = format!("{}{}", if is_boundary { "^" } else { "" }, change.revision);
        rows.push(vec![
            revision,
            time,
            change.author.clone(),
            line(text).replace('\t', "    "),
        ]);
    }
    let heading = ["REV", "TIME", "BY", "LINE"];
    Printer::new(common, Format::Table).records(&heading, rows, &json!({"lines": objects}))
}
