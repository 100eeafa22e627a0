//! Compiles the statically linked `quorate` binary of the image and the release files.

use crate::shell;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};

/// The compiler flag for static linking. The `Dockerfile` uses the same flag.
const STATIC_FLAG: &str = "-Ctarget-feature=+crt-static";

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

/// Links the debug build statically into `output`, without symbols. Only the binary's own small
/// crate is compiled again. Unlike a release, the result follows `/etc/nsswitch.conf`.
pub fn link_debug(output: &Path) -> Result<()> {
    let build = ["rustc", "--locked", "--package=quorate", "--bin=quorate"];
    let flags = ["--", STATIC_FLAG, "-Cstrip=symbols"];
    shell::run("cargo", &[&build[..], &flags].concat())?;
    std::fs::copy(shell::target().join("debug/quorate"), output)?;

    // Put the ordinary debug build back in its place.
    shell::run("cargo", &["build", "--locked"])
}
