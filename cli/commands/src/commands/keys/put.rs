//! `quorate put`: writes the value of a key.

use std::ffi::OsString;

use clap::Args;
use quorate_api::etcdserverpb::PutRequest;
use serde_json::json;

use super::get;
use super::lease::grant;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{ValueSource, key_bytes, parse_lease, parse_ttl};
use crate::options::{Common, Format};
use crate::output::{Printer, Table, header, key_value, shown};

/// Options of `put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate put greeting hello
  quorate put greeting ''                     write an empty value
  quorate put config --value-file app.toml    read the value from a file
  tar c dir | quorate put backup -            read the value from standard input
  quorate put session/7 ada --ttl 30m         delete the key after 30 minutes
  quorate put greeting hi --prev-kv           also print the previous value

The request is not retried. If no response arrives, the exit code is 3, and the key may or may \
not have been written.")]
pub struct PutArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    #[command(flatten)]
    source: ValueSource,
    /// Attach the key to a lease (hexadecimal ID).
    #[arg(long, value_name = "ID", value_parser = parse_lease, conflicts_with = "ignore_lease")]
    lease: Option<i64>,
    /// Attach the key to a new lease, so that it expires after this time, such as 30 or 5m.
    #[arg(long, value_name = "SECONDS", value_parser = parse_ttl)]
    #[arg(conflicts_with_all = ["lease", "ignore_lease"])]
    ttl: Option<i64>,
    /// Print the previous key and value.
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's current value, and change only its lease.
    #[arg(long, conflicts_with_all = ["value", "value_file"])]
    ignore_value: bool,
    /// Keep the key's current lease.
    #[arg(long)]
    ignore_lease: bool,
}

pub async fn run(args: PutArgs, common: &Common) -> Result<(), Failure> {
    let key = key_bytes(&args.key)?;
    let value = match args.source.read()? {
        Some(value) => value,
        None if args.ignore_value => Vec::new(),
        None => {
            return Err(Failure::usage(format!(
                "no value was given for key {}. Add a value, `-` to read standard input, or \
                 --value-file PATH.",
                shown(&key)
            )));
        }
    };
    let what = format!("key {}", shown(&key));
    let mut client = Client::new(common)?;
    let mut lease = args.lease.unwrap_or(0);
    if args.ttl == Some(0) {
        return Err(Failure::usage(
            "--ttl must be above 0. Omit it for a key that never expires.",
        ));
    } else if let Some(ttl) = args.ttl {
        client = client.for_key(&key).await?;
        lease = grant(&client, ttl).await?.id();
    }
    let request = PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        prev_kv: args.prev_kv,
        ignore_value: args.ignore_value,
        ignore_lease: args.ignore_lease,
    };
    let answer = client.api.put(request).await;
    if args.ttl.is_some() && answer.as_ref().is_err_and(|error| error.status().is_some()) {
        // The put was rejected, so the new lease has no key. It expires if this fails too.
        let _ = client.api.revoke_lease(lease).await;
    }
    let answer = answer.map_err(client.explain(&what))?;

    let printer = Printer::new(common, Format::Simple);
    let revision = answer.header.as_ref().map_or(0, |header| header.revision);
    match printer.format() {
        Format::Json => {
            let mut document = json!({ "header": header(answer.header.as_ref()) });
            if let Some(previous) = &answer.prev_kv {
                document["prev_kv"] = key_value(previous, false);
            }
            printer.json(&document)
        }
        Format::Table => {
            let mut table = Table::new(&["RESULT", "REVISION"]);
            table.row(vec!["OK".into(), revision.to_string()]);
            printer.table(&table)
        }
        Format::Simple => {
            printer.line("OK")?;
            get::print_lines(&printer, answer.prev_kv.as_slice(), false)
        }
    }
}
