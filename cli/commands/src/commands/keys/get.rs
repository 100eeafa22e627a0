//! `quorate get`: reads a key or a range of keys.

use clap::{Args, ValueEnum};
use quorate_api::client::KeyRange;
use quorate_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_api::etcdserverpb::{RangeRequest, RangeResponse};
use quorate_api::mvccpb::KeyValue;
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::input::past::When;
use crate::input::{RangeArgs, described, parse_count};
use crate::options::{Common, Format};
use crate::output::{self, Printer, Table, counted, escaped, header, key_values, shown};

/// Options of `get`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate get greeting                     print the key and its value
  quorate get greeting --print-value-only  print only the value, unchanged
  quorate get app/ --prefix                read all keys with the prefix app/
  quorate get a c                          read the range a <= key < c
  quorate get app/ --prefix --count-only
  quorate get greeting --rev 42            read the value at revision 42
  quorate get greeting --at 10m            read the value of ten minutes ago
  quorate get app/ --prefix --at 2026-01-31T14:30:00Z
  quorate get app/ --prefix --sort-by modify --order descend --limit 10

Reads are linearizable unless you add --serializable. A failed read is retried on the other \
endpoints until --timeout expires. If the key does not exist, the output is empty and the exit \
code is 0.")]
pub struct GetArgs {
    #[command(flatten)]
    range: RangeArgs,
    /// Maximum number of keys to return. 0 means no limit.
    #[arg(long, value_name = "N", default_value = "0", value_parser = parse_count)]
    limit: i64,
    /// Read at this revision. 0 means the latest revision.
    #[arg(
        long,
        visible_alias = "revision",
        value_name = "REVISION",
        default_value = "0",
        value_parser = parse_count
    )]
    rev: i64,
    /// Read at a revision, an age (90s, 1h30m, 7d) or an RFC 3339 time.
    #[arg(long, value_name = "WHEN", conflicts_with_all = ["rev", "serializable"])]
    at: Option<When>,
    /// Print only the keys.
    #[arg(long)]
    keys_only: bool,
    /// Print only the number of keys.
    #[arg(
        long,
        conflicts_with_all = ["keys_only", "print_value_only", "sort_by", "order", "limit"]
    )]
    count_only: bool,
    /// Print only the values. A single value is written to a file or a pipe unchanged.
    #[arg(long, conflicts_with = "keys_only")]
    print_value_only: bool,
    /// Read the member's local state, which may be stale.
    #[arg(long)]
    serializable: bool,
    /// The field to sort by.
    #[arg(long, value_enum, value_name = "FIELD")]
    sort_by: Option<SortField>,
    /// The sort order.
    #[arg(long, value_enum, value_name = "ORDER")]
    order: Option<Direction>,
}

/// A field to sort by.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum SortField {
    /// The key.
    Key,
    /// The number of changes since the key was created.
    Version,
    /// The creation revision.
    Create,
    /// The modification revision.
    Modify,
    /// The value, in byte order.
    Value,
}

/// A direction to sort in.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Direction {
    /// Smallest first.
    Ascend,
    /// Largest first.
    Descend,
}

impl GetArgs {
    fn request(&self, range: &KeyRange) -> RangeRequest {
        let target = match self.sort_by {
            None | Some(SortField::Key) => SortTarget::Key,
            Some(SortField::Version) => SortTarget::Version,
            Some(SortField::Create) => SortTarget::Create,
            Some(SortField::Modify) => SortTarget::Mod,
            Some(SortField::Value) => SortTarget::Value,
        };
        let order = match (self.sort_by, self.order) {
            (None, None) => SortOrder::None,
            (Some(_), None) | (_, Some(Direction::Ascend)) => SortOrder::Ascend,
            (_, Some(Direction::Descend)) => SortOrder::Descend,
        };
        RangeRequest {
            limit: self.limit,
            revision: self.rev,
            sort_order: order.into(),
            sort_target: target.into(),
            serializable: self.serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            ..range.request()
        }
    }
}

pub async fn run(args: GetArgs, common: &Common) -> Result<(), Failure> {
    let range = args.range.keys()?;
    let mut request = args.request(&range);
    let client = Client::new(common)?;
    if let Some(when) = args.at {
        request.revision = when.revision(&client.for_key(&range.key).await?).await?;
    }
    let is_current = request.revision == 0;
    let answer = client.api.range(request).await;
    let answer = answer.map_err(client.explain(&described(&range)))?;
    if answer.count == 0 && !range.is_range() && is_current {
        suggest_prefix(&client, &range.key, "get PREFIX --prefix").await;
    }

    let printer = Printer::new(common, Format::Simple);
    match printer.format() {
        Format::Json => printer.json(&document(&answer, args.keys_only)),
        _ if args.count_only => printer.line(answer.count.to_string()),
        Format::Table => print_table(&printer, &answer, args.keys_only),
        Format::Simple if args.print_value_only => {
            print_values(&printer, &answer.kvs, range.is_range())
        }
        Format::Simple => print_lines(&printer, &answer.kvs, args.keys_only),
    }
}

/// Prints a hint if a key that was not found is the parent of other keys, as `app/` is of `app/a`.
/// `command` is the command to suggest, with `PREFIX` as a placeholder.
pub async fn suggest_prefix(client: &Client, key: &[u8], command: &str) {
    if !output::shows_hints() {
        return;
    }
    let prefix = [key.strip_suffix(b"/").unwrap_or(key), b"/"].concat();
    let request = RangeRequest {
        count_only: true,
        serializable: true,
        ..KeyRange::prefix(&prefix).request()
    };
    let found = client
        .api
        .range(request)
        .await
        .map_or(0, |response| response.count);
    if found > 0 {
        let word = escaped(&prefix);
        let word = shlex::try_quote(&word).unwrap_or_default();
        output::hint(&format!(
            "Key {} does not exist, but the prefix {} has {}.\nTry `quorate {}`.",
            shown(key),
            shown(&prefix),
            counted(found as usize, "key"),
            command.replace("PREFIX", &word),
        ));
    }
}

pub fn document(answer: &RangeResponse, keys_only: bool) -> Value {
    json!({
        "header": header(answer.header.as_ref()),
        "kvs": key_values(&answer.kvs, keys_only),
        "count": answer.count,
        "more": answer.more,
    })
}

pub fn table(kvs: &[KeyValue], keys_only: bool) -> Table {
    let mut heading = vec!["KEY", "CREATED", "MODIFIED", "VERSION"];
    heading.extend((!keys_only).then_some("VALUE"));
    let mut table = Table::new(&heading);
    for kv in kvs {
        let mut cells = vec![
            escaped(&kv.key),
            kv.create_revision.to_string(),
            kv.mod_revision.to_string(),
            kv.version.to_string(),
        ];
        cells.extend((!keys_only).then(|| escaped(&kv.value)));
        table.row(cells);
    }
    table
}

/// Prints each key and each value on a separate line.
pub fn print_lines(printer: &Printer, kvs: &[KeyValue], keys_only: bool) -> Result<(), Failure> {
    for kv in kvs {
        printer.bytes_line(&kv.key)?;
        if !keys_only {
            printer.bytes_line(&kv.value)?;
        }
    }
    Ok(())
}

fn print_values(printer: &Printer, kvs: &[KeyValue], range: bool) -> Result<(), Failure> {
    for kv in kvs {
        // A single value must reach a file or a pipe unchanged, so it gets no trailing newline.
        if range || printer.terminal() {
            printer.bytes_line(&kv.value)?;
        } else {
            printer.raw(&kv.value)?;
        }
    }
    Ok(())
}

fn print_table(printer: &Printer, answer: &RangeResponse, keys_only: bool) -> Result<(), Failure> {
    printer.table(&table(&answer.kvs, keys_only))?;
    if answer.more {
        let shown = answer.kvs.len();
        printer.line(format!(
            "({shown} of {} keys; raise --limit for more)",
            answer.count
        ))?;
    }
    Ok(())
}
