//! `quorate export` and `quorate import`: keys as lines of JSON.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Seek as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use quorate_api::client as api;
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::response_op::Response;
use quorate_api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use serde_json::{Value, json};
use tonic::codegen::Bytes;

use crate::changes::{self, BATCH_BYTES, BATCH_KEYS, Change, Scan, Source as _};
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{INPUT_BYTES_MAX, Interval};
use crate::options::{Common, Format};
use crate::output::{Printer, counted, key_value};
use crate::past::At;

/// Options of `export`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate export app/ > app.jsonl
  quorate export app/ --at 1h | quorate import --context staging

The first line has the revision and the number of keys, each further line one key. For a backup with \
history, leases and users there is `quorate snapshot save`.")]
pub struct ExportArgs {
    /// The beginning the keys share; without one, all keys.
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    #[command(flatten)]
    at: At,
}

/// Options of `import`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate import app.jsonl
  echo '{\"key\":\"a\",\"value\":\"1\"}' | quorate import --overwrite

The whole input is checked before anything is written. Keys that had a lease are left out. It is safe \
to repeat.")]
pub struct ImportArgs {
    /// What `export` has written; without one, standard input.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Replace keys that exist with another value.
    #[arg(long)]
    overwrite: bool,
    /// Count what would be done, and do nothing.
    #[arg(long)]
    dry_run: bool,
}

pub async fn export(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    if common.output.is_some_and(|format| format != Format::Json) {
        return Err(Failure::usage(
            "an export is JSON. Leave out --output, or use `quorate list`.",
        ));
    }
    let (printer, client) = (Printer::new(common, Format::Json), Client::new(common)?);
    let interval = Interval::prefix(args.prefix.as_bytes());
    let mut scan = Scan::new(&client, &interval, args.at.revision(&client).await?).await?;
    printer.json(&json!({"revision": scan.revision, "keys": scan.count}))?;
    while let Some(kv) = scan.next().await? {
        printer.json(&key_value(&kv, false))?;
    }
    Ok(())
}

enum Line {
    /// So many keys follow.
    Heading(u64),
    Key(Bytes, Bytes),
    Leased,
}

fn parse(text: &[u8]) -> Result<Line, &'static str> {
    let object: Value = serde_json::from_slice(text).or(Err("is not JSON"))?;
    let bytes = |name: &str| match object[name].as_str() {
        Some(text) => Some(text.as_bytes().to_vec()),
        None => STANDARD
            .decode(object[format!("{name}_base64")].as_str()?)
            .ok(),
    };
    match (bytes("key"), bytes("value"), object["keys"].as_u64()) {
        (None, None, Some(keys)) => Ok(Line::Heading(keys)),
        (Some(key), Some(_), _) if key.is_empty() => Err("has an empty key"),
        (Some(_), Some(_), _) if !object["lease"].is_null() => Ok(Line::Leased),
        (Some(key), Some(value), _) => Ok(Line::Key(key.into(), value.into())),
        _ => Err("lacks a key or a value"),
    }
}

fn lines(file: &File) -> impl Iterator<Item = Result<Line, Failure>> {
    let (mut reader, mut number) = (BufReader::new(file), 0);
    std::iter::from_fn(move || {
        loop {
            let mut text = Vec::new();
            number += 1;
            let line = match (&mut reader)
                .take(INPUT_BYTES_MAX)
                .read_until(b'\n', &mut text)
            {
                Ok(0) => return None,
                Ok(_) if text.trim_ascii().is_empty() => continue,
                Ok(_) => parse(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text)),
                Err(_) => Err("cannot be read"),
            };
            return Some(line.map_err(|why| {
                Failure::usage(format!(
                    "line {number} {why}. Write {{\"key\": \"…\", \"value\": \"…\"}} on each line. \
                 Nothing was changed."
                ))
            }));
        }
    })
}

/// A copy that can be read twice, whatever it comes from, and that is whole.
fn checked(args: &ImportArgs) -> Result<File, Failure> {
    let name = args
        .file
        .as_ref()
        .map_or("standard input".into(), |it| it.to_string_lossy());
    let unread = |why| {
        Failure::usage(format!(
            "{name} cannot be read: {why}. Nothing was changed."
        ))
    };
    let mut copy = tempfile::tempfile().map_err(unread)?;
    match args.file.as_ref().filter(|path| path.as_os_str() != "-") {
        Some(path) => File::open(path).and_then(|mut file| std::io::copy(&mut file, &mut copy)),
        None => std::io::copy(&mut std::io::stdin(), &mut copy),
    }
    .and_then(|_| copy.rewind())
    .map_err(unread)?;
    let (mut announced, mut found) = (0_u64, 0);
    for line in lines(&copy) {
        match line? {
            Line::Heading(keys) => announced = announced.saturating_add(keys),
            Line::Key(..) | Line::Leased => found += 1,
        }
    }
    if found < announced {
        return Err(Failure::usage(format!(
            "{name} announces {announced} keys and has {found}. If you took some out, take out the \
             first line too; if not, export again. Nothing was changed."
        )));
    }
    copy.rewind().map_err(unread)?;
    Ok(copy)
}

#[derive(Default)]
struct Counts {
    created: usize,
    replaced: usize,
    equal: usize,
    different: usize,
    leased: usize,
}

pub async fn import(args: ImportArgs, common: &Common) -> Result<(), Failure> {
    let file = checked(&args)?;
    let client = Client::new(common)?;
    let (mut counts, mut batch, mut bytes) = (Counts::default(), BTreeMap::new(), 0);
    let mut lines = lines(&file).peekable();
    while let Some(line) = lines.next() {
        match line? {
            Line::Heading(_) => {}
            Line::Leased => counts.leased += 1,
            Line::Key(key, value) => {
                bytes += key.len() + value.len();
                batch.insert(key, value);
            }
        }
        if batch.len() == BATCH_KEYS || bytes >= BATCH_BYTES || lines.peek().is_none() {
            let written = write(&client, &args, std::mem::take(&mut batch), &mut counts).await;
            written
                .map_err(|it| it.and("Earlier lines have been imported; it is safe to repeat"))?;
            bytes = 0;
        }
    }
    let Counts {
        created,
        replaced,
        equal,
        different,
        leased,
    } = counts;
    let row = [created, replaced, equal, different, leased].map(|count| count.to_string());
    let document = json!({
        "created": created, "replaced": replaced, "equal": equal, "different": different,
        "leased": leased,
    });
    let heading = ["CREATED", "REPLACED", "EQUAL", "DIFFERENT", "LEASED"];
    Printer::new(common, Format::Table).records(&heading, vec![row.to_vec()], &document)?;
    if different > 0 {
        return Err(Failure::refused(format!(
            "not imported: {} with another value here. Add --overwrite to replace them.",
            counted(different, "key")
        )));
    }
    Ok(())
}

async fn write(
    client: &Client,
    args: &ImportArgs,
    batch: BTreeMap<Bytes, Bytes>,
    counts: &mut Counts,
) -> Result<(), Failure> {
    let read = |key: &Bytes| RequestOp {
        request: Some(Request::RequestRange(RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        })),
    };
    let request = TxnRequest {
        success: batch.keys().map(read).collect(),
        ..TxnRequest::default()
    };
    let call = async |channel| api::kv(channel).txn(request.clone()).await;
    let found = client
        .again()
        .read("the keys to import", call)
        .await?
        .responses;
    let mut all = Vec::new();
    for ((key, value), found) in batch.into_iter().zip(found) {
        let before = match found.response {
            Some(Response::ResponseRange(mut range)) => range.kvs.pop(),
            _ => None,
        };
        let (count, is_written) = match &before {
            None => (&mut counts.created, true),
            Some(before) if before.value == value => (&mut counts.equal, false),
            Some(_) if args.overwrite => (&mut counts.replaced, true),
            Some(_) => (&mut counts.different, false),
        };
        *count += 1;
        if is_written && !args.dry_run {
            all.push(Change::put(key, before, value));
        }
    }
    changes::apply(client, &all).await
}
