//! Compiles the statically linked `quorate` binary of the image and the release files.

use crate::shell;
use anyhow::{Context, Result};
use std::path::PathBuf;

/// The compiler flag for static linking. The `Dockerfile` uses the same flag.
pub const STATIC_FLAG: &str = "-Ctarget-feature=+crt-static";

/// Compiles the binary for this machine. The next call replaces the file.
pub fn compile() -> Result<PathBuf> {
    compile_with(&[], &[])
}

/// Like [`compile`], with compiler `flags` for every crate, and `link_flags` for the binary alone.
pub fn compile_with(flags: &[&str], link_flags: &[&str]) -> Result<PathBuf> {
    // An explicit target keeps the flags from applying to build scripts and procedural macros,
    // which must stay dynamic.
    let host = shell::output("rustc", &["--print=host-tuple"])?;
    let host = host.lines().next().context("rustc reported no host")?;
    let build = ["rustc", "--locked", "--package=quorate", "--bin=quorate"];
    // Unlike in RUSTFLAGS, a path in the encoded form may contain spaces.
    let flags = [&[STATIC_FLAG], flags].concat().join("\x1f");
    shell::run_with(
        "cargo",
        &[
            &build[..],
            &["--release", "--target", host, "--"],
            link_flags,
        ]
        .concat(),
        &[("CARGO_ENCODED_RUSTFLAGS", &flags)],
    )?;
    Ok(shell::target().join(host).join("release/quorate"))
}
