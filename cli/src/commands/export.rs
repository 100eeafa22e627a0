//! `quorate export`: keys as lines of JSON.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use serde_json::json;

use crate::changes::{Scan, Source as _};
use crate::client::Client;
use crate::failure::Failure;
use crate::input::Interval;
use crate::options::{Common, Format};
use crate::output::{Printer, key_value};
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
