//! `quorate version`: prints the Quorate version and the supported etcd API version.

use serde_json::json;

use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::Printer;

pub const QUORATE: &str = env!("CARGO_PKG_VERSION");

/// The etcd version whose client API Quorate implements.
const ETCD_API: &str = "3.7";

/// What `--version` prints after the name.
pub const LONG: &str = concat!(env!("CARGO_PKG_VERSION"), " (etcd API 3.7)");

pub fn run(common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Simple);
    match printer.format() {
        Format::Json => printer.json(&json!({ "quorate": QUORATE, "etcd_api": ETCD_API })),
        Format::Table | Format::Simple => printer.line(format!("quorate {LONG}")),
    }
}
