//! `quorate export`: writes keys to standard output as JSON Lines, all from one revision.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use quorate_api::client::KeyRange;
use serde_json::json;
use tokio::time::Instant;

use crate::client::Client;
use crate::commands::backup::archive::ArchiveArgs;
use crate::commands::keys::changes::{Scan, Source as _};
use crate::failure::Failure;
use crate::input::past::At;
use crate::options::{Common, Format};
use crate::output::{Printer, key_value, progress};

/// Options of `export`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate export app/ > app.jsonl
  quorate export app/ --at 1h | quorate import --context staging
  quorate export app/ --at 3d --archive /mnt/backups/demo > app.jsonl

The first line holds the revision and the number of keys. Each following line holds one key. To \
back up history, leases and users too, use `quorate snapshot save`.")]
pub struct ExportArgs {
    /// The key prefix. Omit it to export all keys.
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    archive: ArchiveArgs,
}

pub async fn export(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    if common.output.is_some_and(|format| format != Format::Json) {
        return Err(Failure::usage(
            "an export is always JSON. Omit --output, or use `quorate list` for other formats.",
        ));
    }
    let printer = Printer::new(common, Format::Json);
    let range = KeyRange::prefix(args.prefix.as_bytes());
    let mut scan = match args.archive.scan(&range, args.at.at).await? {
        Some(scan) => scan,
        None => {
            let client = Client::new(common)?;
            let scan = Scan::new(&client, &range, args.at.when()).await?;
            if args.at.at.is_none() {
                client.require_current("not exported").await?;
            }
            scan
        }
    };
    let revision = scan.revision;
    let count = scan.count;
    printer.json(&json!({"revision": revision, "keys": count}))?;
    let mut bar = None;
    let shown_from = progress::output_delay().map(|delay| Instant::now() + delay);
    let mut exported = 0;
    while let Some(kv) = scan.next().await? {
        if bar.is_none() && shown_from.is_some_and(|from| Instant::now() >= from) {
            bar = Some(progress::keys("Exporting", count.cast_unsigned()).with_position(exported));
            bar.iter().for_each(|bar| bar.reset_eta());
        }
        printer.json(&key_value(&kv, false))?;
        exported += 1;
        bar.iter().for_each(|bar| bar.inc(1));
    }
    Ok(())
}
