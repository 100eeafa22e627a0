//! `quorate txn`: runs a transaction from standard input or a file.

use std::path::PathBuf;

use clap::Args;
use quorate_api::etcdserverpb::TxnResponse;
use quorate_api::etcdserverpb::response_op::Response;
use serde_json::{Value, json};

use super::get;
use crate::client::Client;
use crate::failure::Failure;
use crate::input;
use crate::input::txn_script::{self, Syntax};
use crate::options::{Common, Format};
use crate::output::{Printer, Table, escaped, header, key_value, key_values};

/// The size limit of a transaction script, in MiB. No member accepts a larger request.
const SCRIPT_MIB_MAX: u64 = 16;

/// Options of `txn`.
#[derive(Args, Debug)]
#[command(after_help = format!("\
Examples:
  quorate txn <<'END'
  if    version lock = 0
  then  put lock \"worker 7\"
  else  get lock
  END
  quorate txn --file take-lock.txn

Write one statement per line:
{}

{}

The non-interactive syntax of `etcdctl txn` also works: comparisons such as mod(\"key\") > \"0\", \
a blank line, the success requests, a blank line, and the failure requests.

The operations of the selected branch are applied atomically. The exit code is 0 for either \
branch, and 3 if no response arrives.", txn_script::SUMMARY, crate::input::words::SUMMARY))]
pub struct TxnArgs {
    /// Read the transaction from a file instead of standard input.
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
}

pub async fn run(args: &TxnArgs, common: &Common) -> Result<(), Failure> {
    let script = input::read(args.file.as_deref(), SCRIPT_MIB_MAX)?;
    let source = args
        .file
        .as_ref()
        .map_or("standard input".into(), |path| path.to_string_lossy());
    let request = txn_script::parse(&script).map_err(|why| {
        Failure::usage(format!(
            "invalid transaction in {source}: {why}. Nothing was sent.\n\
             Syntax:\n{}",
            txn_script::SUMMARY
        ))
    })?;
    let client = Client::new(common)?;
    let answer = client.api.txn(request).await;
    let answer = answer.map_err(client.explain("transaction"))?;

    let printer = Printer::new(common, Format::Simple);
    match printer.format() {
        Format::Json => printer.json(&document(&answer)),
        Format::Table => print_table(&printer, &answer),
        Format::Simple => print_lines(&printer, &answer, txn_script::syntax(&script)),
    }
}

fn responses(answer: &TxnResponse) -> impl Iterator<Item = &Response> {
    answer.responses.iter().flat_map(|it| &it.response)
}

fn document(answer: &TxnResponse) -> Value {
    let responses: Vec<Value> = responses(answer)
        .map(|response| match response {
            Response::ResponseRange(range) => {
                let kvs = key_values(&range.kvs, false);
                json!({ "get": { "kvs": kvs, "count": range.count, "more": range.more } })
            }
            Response::ResponsePut(put) => {
                let previous = put.prev_kv.as_ref().map(|kv| key_value(kv, false));
                json!({ "put": { "prev_kv": previous } })
            }
            Response::ResponseDeleteRange(deleted) => {
                let previous = key_values(&deleted.prev_kvs, false);
                json!({ "del": { "deleted": deleted.deleted, "prev_kvs": previous } })
            }
            Response::ResponseTxn(nested) => json!({ "txn": document(nested) }),
        })
        .collect();
    json!({
        "header": header(answer.header.as_ref()),
        "succeeded": answer.succeeded,
        "responses": responses,
    })
}

fn branch(answer: &TxnResponse) -> &'static str {
    if answer.succeeded { "then" } else { "else" }
}

/// Prints a transaction's result, in etcdctl's format if the input used etcdctl's syntax.
fn print_lines(printer: &Printer, answer: &TxnResponse, syntax: Syntax) -> Result<(), Failure> {
    printer.line(match (syntax, answer.succeeded) {
        (Syntax::Quorate, _) => branch(answer),
        (Syntax::Etcdctl, true) => "SUCCESS",
        (Syntax::Etcdctl, false) => "FAILURE",
    })?;
    for response in responses(answer) {
        if syntax == Syntax::Etcdctl {
            printer.line("")?;
        }
        match response {
            Response::ResponseRange(range) => get::print_lines(printer, &range.kvs, false)?,
            Response::ResponsePut(put) => {
                printer.line("OK")?;
                get::print_lines(printer, put.prev_kv.as_slice(), false)?;
            }
            Response::ResponseDeleteRange(deleted) => {
                printer.line(deleted.deleted.to_string())?;
                get::print_lines(printer, &deleted.prev_kvs, false)?;
            }
            Response::ResponseTxn(nested) => print_lines(printer, nested, syntax)?,
        }
    }
    Ok(())
}

fn print_table(printer: &Printer, answer: &TxnResponse) -> Result<(), Failure> {
    let mut table = Table::new(&["BRANCH", "OPERATION", "KEY", "RESULT"]);
    for response in responses(answer) {
        let mut row = |operation: &str, key: String, result: String| {
            let branch = branch(answer).to_owned();
            table.row(vec![branch, operation.to_owned(), key, result]);
        };
        match response {
            Response::ResponseRange(range) if range.kvs.is_empty() => {
                row("get", "-".into(), format!("{} keys", range.count));
            }
            Response::ResponseRange(range) => {
                for kv in &range.kvs {
                    row("get", escaped(&kv.key), escaped(&kv.value));
                }
            }
            Response::ResponsePut(_) => row("put", "-".into(), "OK".into()),
            Response::ResponseDeleteRange(deleted) => {
                row("del", "-".into(), format!("{} deleted", deleted.deleted));
            }
            Response::ResponseTxn(nested) => {
                row("txn", "-".into(), branch(nested).to_owned());
            }
        }
    }
    printer.table(&table)
}
