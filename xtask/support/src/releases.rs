//! Lists the released commits. Their binaries and data directories must stay compatible.

use crate::{go, shell};
use anyhow::{Context, Result};
use std::path::PathBuf;

/// A released commit.
#[derive(Clone, Copy)]
pub struct Release {
    /// Its abbreviated hash.
    pub commit: &'static str,
    /// The version that its binary reports.
    pub version: &'static str,
    /// The on-disk format that it writes.
    pub format: u32,
}

/// Oldest first.
pub const RELEASES: [Release; 2] = [
    Release {
        commit: "f9a231c",
        version: "0.1.0",
        format: 1,
    },
    Release {
        commit: "d4e3dd7",
        version: "0.1.0",
        format: 2,
    },
];

/// The latest release.
pub const LATEST: Release = RELEASES[RELEASES.len() - 1];

/// Overrides the release profile, because an unoptimized binary builds five times faster.
const UNOPTIMIZED: [(&str, &str); 4] = [
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"),
    ("CARGO_PROFILE_RELEASE_LTO", "false"),
    ("CARGO_PROFILE_RELEASE_DEBUG", "false"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"),
];

/// Finds a release by its commit, for a command-line option.
pub fn parse(commit: &str) -> Result<Release, String> {
    let found = RELEASES
        .into_iter()
        .find(|release| release.commit == commit);
    found.ok_or_else(|| format!("use one of {}", RELEASES.map(|it| it.commit).join(", ")))
}

impl Release {
    fn directory(self) -> Result<PathBuf> {
        Ok(go::cache()?.join("releases").join(self.commit))
    }

    /// Returns its source tree, which is unpacked into the tools cache once.
    pub fn source(self) -> Result<PathBuf> {
        let directory = self.directory()?;
        let (source, archive) = (directory.join("source"), directory.join("source.tar"));
        if !source.exists() || archive.exists() {
            std::fs::create_dir_all(&source)?;
            let file = archive.to_string_lossy();
            shell::run("git", &["archive", "--output", &file, self.commit])
                .context("the clone lacks a released commit: run `git fetch --unshallow`")?;
            shell::run("tar", &["-xf", &file, "-C", &source.to_string_lossy()])?;
            std::fs::remove_file(&archive)?;
        }
        Ok(source)
    }

    /// Returns its binary, which is built into the tools cache once.
    pub fn program(self) -> Result<PathBuf> {
        let directory = self.directory()?;
        let (program, target) = (directory.join("quorate"), directory.join("target"));
        if !program.exists() {
            let manifest = format!(
                "--manifest-path={}",
                self.source()?.join("Cargo.toml").display()
            );
            let into = format!("--target-dir={}", target.display());
            shell::run_with(
                "cargo",
                &["build", "--release", "--locked", &manifest, &into],
                &UNOPTIMIZED,
            )?;
            std::fs::rename(target.join("release/quorate"), &program)?;
            std::fs::remove_dir_all(target)?;
        }
        Ok(program)
    }
}
