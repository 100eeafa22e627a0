//! Lists the released commits. Their binaries and data directories must stay compatible.

use crate::{go, shell};
use anyhow::{Context, Result};
use std::path::PathBuf;

/// A released commit.
#[derive(Clone, Copy)]
pub struct Release {
    /// The abbreviated commit hash.
    pub commit: &'static str,
    /// The version that the release's binary reports.
    pub version: &'static str,
    /// The highest on-disk format that the release writes.
    pub format: u32,
    /// The highest feature level that the release supports.
    pub feature_level: u64,
    /// The name of the stored data directories that the release's binary wrote for tests.
    pub fixture: &'static str,
}

/// All releases, oldest first.
pub const RELEASES: [Release; 5] = [
    Release {
        commit: "f9a231c",
        version: "0.1.0",
        format: 1,
        feature_level: 1,
        fixture: "format-1",
    },
    Release {
        commit: "d4e3dd7",
        version: "0.1.0",
        format: 2,
        feature_level: 1,
        fixture: "format-2",
    },
    Release {
        commit: "3a10276d",
        version: "0.1.1",
        format: 4,
        feature_level: 3,
        fixture: "release-0.1.1",
    },
    Release {
        commit: "4e1eb926",
        version: "0.2.0",
        format: 5,
        feature_level: 4,
        fixture: "release-0.2.0",
    },
    Release {
        commit: "11120e4f",
        version: "0.3.0",
        format: 6,
        feature_level: 5,
        fixture: "release-0.3.0",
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

/// Parses a commit or a version from the command line. For a version, the latest commit wins.
pub fn parse(name: &str) -> Result<Release, String> {
    let mut releases = RELEASES.into_iter();
    let found = releases.rfind(|release| [release.commit, release.version].contains(&name));
    found.ok_or_else(|| "use a version or a commit from the table in docs/upgrades.md".to_owned())
}

impl Release {
    fn directory(self) -> Result<PathBuf> {
        Ok(go::cache()?.join("releases").join(self.commit))
    }

    /// Returns the release's source tree, which is unpacked into the tools cache once.
    pub fn source(self) -> Result<PathBuf> {
        let directory = self.directory()?;
        let source = directory.join("source");
        let archive = directory.join("source.tar");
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

    /// Returns the release's binary, which is built into the tools cache once.
    pub fn program(self) -> Result<PathBuf> {
        let directory = self.directory()?;
        let program = directory.join("quorate");
        let target = directory.join("target");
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
