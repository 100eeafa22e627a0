//! Parses and validates the input of `quorate import`. This is not a stable API.
//!
//! The other commands are optimized for size, which makes a JSON parser a third slower. This crate
//! is optimized for speed. It exports no generic function, because its caller would compile that.

mod dialect;
mod parse;
mod spool;

use std::io::Read;

pub use dialect::Dialect;
pub use spool::{Pair, Pairs, Spool};

/// A record up to this size needs no size check, because every member accepts it.
const SMALL_BYTES: usize = 256;

/// Input that has been checked completely.
pub struct Input {
    /// The records.
    pub spool: Spool,
    /// The format that was given or detected.
    pub dialect: Dialect,
    /// The largest record without a lease, unless all are small.
    pub largest: Option<Pair>,
    /// The number of records.
    pub records: u64,
    /// The signs that the input is not what the user has meant to import.
    pub warnings: Vec<&'static str>,
}

/// Reads all input into a temporary file, and checks that every record can be decoded.
pub fn check(source: &mut dyn Read, format: Option<Dialect>) -> Result<Input, String> {
    let mut spool = Spool::new()?;
    let evidence = parse::parse(source, &mut spool)?;
    let dialect = evidence.dialect(format)?;

    let mut largest: Option<Pair> = None;
    for pair in spool.pairs(dialect)? {
        let pair = pair?;
        if !pair.has_lease && pair.bytes() > largest.as_ref().map_or(SMALL_BYTES, Pair::bytes) {
            largest = Some(pair);
        }
    }

    Ok(Input {
        spool,
        dialect,
        largest,
        records: evidence.records,
        warnings: evidence.warnings().collect(),
    })
}
