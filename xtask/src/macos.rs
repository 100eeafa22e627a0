//! `cargo xtask macos`: checks on Linux that the binary compiles for Apple silicon.
//!
//! Zig compiles the C code of ring and mimalloc, because it includes the headers of macOS. Linking
//! would need Apple's SDK.

use anyhow::{Context, Result};
use quorate_support::{conda, shell};
use std::os::unix::fs::PermissionsExt;

const TARGET: &str = "aarch64-apple-darwin";
const ZIG: &str = "0.15.2";
/// Zig has its own names for targets, so this drops the ones that the `cc` crate passes.
const CC: &str = r#"#!/bin/sh
for word; do
  shift
  case $word in --target=* | -arch | arm64) ;; *) set -- "$@" "$word" ;; esac
done
exec zig cc -target aarch64-macos "$@"
"#;

pub fn run() -> Result<()> {
    shell::run("rustup", &["target", "add", TARGET])?;
    let prefix = conda::environment(&format!("macos-{ZIG}"), &[format!("zig=={ZIG}")])
        .context("this check needs micromamba")?;
    let cc = prefix.join("bin/macos-cc");
    std::fs::write(&cc, CC)?;
    std::fs::set_permissions(&cc, PermissionsExt::from_mode(0o755))?;

    let path = format!("{}/bin:{}", prefix.display(), std::env::var("PATH")?);
    let target = shell::target().join("macos");
    let env = [
        ("PATH", path.as_str()),
        ("CARGO_TARGET_DIR", &target.to_string_lossy()),
        ("CC_aarch64_apple_darwin", "macos-cc"),
        ("AR_aarch64_apple_darwin", "zig ar"),
        ("CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER", "cc"),
        ("RUSTFLAGS", "-D warnings"),
    ];
    shell::run_with("cargo", &["check", "--locked", "--target", TARGET], &env)
}
