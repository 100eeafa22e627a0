//! Data directories that released binaries have written, one archive for each on-disk format.
//!
//! `cargo xtask fixture` writes an archive. It contains:
//!
//! - `m0` to `m3`: the directories of three voters and a learner.
//! - `small`: an early copy of one of them.
//! - `expected.json`: commands, and what the released binary printed for them.
//! - `snapshot.db`, if the release could write one.

use crate::shell;
use anyhow::Result;
use std::path::{Path, PathBuf};

/// Returns the path of the archive of a format.
pub fn path(format: u32) -> PathBuf {
    shell::root().join(format!("node/fixtures/format-{format}.tar.gz"))
}

/// Returns the client port of `m0`. The peer URLs are part of the data, so the ports are fixed.
pub fn base_port(format: u32) -> u16 {
    31_000 + 100 * u16::try_from(format).expect("there are few formats")
}

/// Unpacks these entries of an archive into `dir`, or all entries if none is named.
pub fn unpack(format: u32, entries: &[&str], dir: &Path) -> Result<()> {
    let (archive, dir) = (path(format), dir.to_string_lossy());
    let options = ["-xzf", &archive.to_string_lossy(), "-C", &dir];
    shell::output("tar", &[&options, entries].concat()).map(drop)
}
