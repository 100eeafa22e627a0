//! Installs the test cluster's binaries into a cache, once per version.
//!
//! Kubernetes and Helm come from conda-forge, and the others are built with Go. Concurrent builds
//! wait for each other.

use crate::versions::{PROGRAMS, Program, Source};
use anyhow::{Context, Result};
use quorate_support::{conda, etcd, go, shell};
use std::path::{Path, PathBuf};

/// Builds the missing binaries and returns the directory that holds all of them.
pub fn build() -> Result<PathBuf> {
    let cache = go::cache()?;
    let bin = cache.join("bin");
    std::fs::create_dir_all(&bin).with_context(|| format!("cannot create {}", bin.display()))?;
    let lock = std::fs::File::create(cache.join("build.lock"))?;
    shell::with_progress("kube build: waiting for another build", || lock.lock())
        .context("cannot wait for another build of the tools")?;
    etcd::oracle()?;
    let stamp =
        |program: &Program| source_folder(&cache, program).join(format!("{}.built", program.name));
    let mut missing = PROGRAMS.to_vec();
    missing.retain(|program| !stamp(program).exists() || !bin.join(program.name).exists());
    for (number, program) in (1..).zip(&missing) {
        let name = program.name;
        let version = program.version;
        let what = format!(
            "kube build: {name} {version} ({number} of {})",
            missing.len()
        );
        eprintln!("{what}");
        // Write to a temporary name first: a test cluster may be starting the existing binary.
        let fresh = bin.join(name).with_extension("fresh");
        std::fs::create_dir_all(source_folder(&cache, program))?;
        shell::with_progress(&what, || install(&cache, program, &fresh))
            .with_context(|| format!("cannot install {name} {version}"))?;
        std::fs::rename(&fresh, bin.join(name)).context("cannot install the binary")?;
        std::fs::write(stamp(program), "")?;
    }
    Ok(bin)
}

/// Returns the build directory of a program. A new version never reuses old files.
fn source_folder(cache: &Path, program: &Program) -> PathBuf {
    cache.join(format!("src/{}-{}", program.name, program.version))
}

fn install(cache: &Path, program: &Program, target: &Path) -> Result<()> {
    match program.source {
        Source::Package(package) => {
            let path = conda::program(package, program.version, program.name)?;
            std::fs::copy(path.context("it needs micromamba on the PATH")?, target)?;
        }
        Source::Ours { module, text } => {
            let folder = source_folder(cache, program);
            std::fs::write(folder.join("main.go"), text)?;
            let mut module_file = format!("module e2e\n\ngo {}\n", go::VERSION);
            if !module.is_empty() {
                module_file.push_str(&format!("\nrequire {module} v{}\n", program.version));
            }
            std::fs::write(folder.join("go.mod"), module_file)?;
            go::run(&folder, &["mod", "tidy"])?;
            let output = format!("-o={}", target.display());
            go::run(&folder, &["build", "-trimpath", "-ldflags=-s -w", &output])?;
        }
    }
    Ok(())
}
