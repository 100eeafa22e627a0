//! Stored data directories: one archive for each on-disk format and for each release.
//!
//! `cargo xtask fixture` writes an archive. It contains:
//!
//! - `m0` to `m3`: the directories of three voters and a learner.
//! - `small`: an early copy of one of them.
//! - `expected.json`: commands, and what the released binary printed for them.
//! - `snapshot.db`, if the release could write one.

use crate::shell;
use anyhow::{Context, Result};
use flate2::read::GzDecoder;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The name and the on-disk format of each fixture. Add new ones at the end.
pub const ALL: [(&str, u32); 9] = [
    ("format-1", 1),
    ("format-2", 2),
    ("format-3", 3),
    ("format-4", 4),
    ("release-0.1.1", 4),
    ("format-5", 5),
    ("release-0.2.0", 5),
    ("format-6", 6),
    ("release-0.3.0", 6),
];

/// Returns the path of an archive.
pub fn path(name: &str) -> PathBuf {
    shell::root().join(format!("node/fixtures/{name}.tar.gz"))
}

/// Returns the client port of `m0`. The peer URLs are part of the data, so the ports are fixed.
pub fn base_port(name: &str) -> u16 {
    let mut ports = (31_100..).step_by(100).zip(ALL);
    let found = ports.find(|(_, (listed, _))| *listed == name);
    found.expect("the fixture is listed").0
}

/// Unpacks these entries of an archive into `dir`, or all entries if none is named.
pub fn unpack(name: &str, entries: &[&str], dir: &Path) -> Result<()> {
    let compressed = File::open(path(name)).with_context(|| format!("no fixture {name}"))?;
    let mut archive = tar::Archive::new(GzDecoder::new(compressed));
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?;
        if entries.is_empty() || entries.iter().any(|wanted| path.starts_with(wanted)) {
            entry.unpack_in(dir)?;
        }
    }
    Ok(())
}
