//! Compiles the release binary with profile-guided optimization.
//!
//! A first build counts how often each branch is taken while it serves a sample of workloads. The
//! second build uses those counts to inline and to lay out the code.

use super::{fresh, text};
use anyhow::{Context, Result, ensure};
use quorate_suites::bench;
use quorate_support::{etcd, shell, static_binary};
use std::path::{Path, PathBuf};

/// rustc keeps unused functions in a build with counters. Some of those refer to versioned symbols,
/// which a static glibc lacks.
const DROP_UNUSED: &str = "-Clink-arg=-Wl,--gc-sections";

/// Returns the path of the optimized static binary.
pub fn compile() -> Result<PathBuf> {
    // Install the tools first, so that a missing one is reported before the long build.
    let merger = merger()?;
    let tools = etcd::tools()?;
    let dir = fresh("dist-profile")?;
    let counts = text(&dir.join("counts"));
    let profile = text(&dir.join("quorate.profdata"));
    let counting =
        static_binary::compile_with(&[&format!("-Cprofile-generate={counts}")], &[DROP_UNUSED])?;
    bench::train(&counting, &tools, &dir.join("cluster")).context("the training run failed")?;
    shell::run(&text(&merger), &["merge", "--output", &profile, &counts])?;
    static_binary::compile_with(&[&format!("-Cprofile-use={profile}")], &[])
}

/// Installs the `llvm-profdata` that matches the compiler, and returns its path.
fn merger() -> Result<PathBuf> {
    shell::run("rustup", &["component", "add", "llvm-tools"])?;
    let libraries = shell::output("rustc", &["--print=target-libdir"])?;
    let merger = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    ensure!(
        merger.exists(),
        "{} is missing: use the Rust toolchain that rustup has installed",
        merger.display()
    );
    Ok(merger)
}
