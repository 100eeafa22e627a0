//! Installs the test cluster's binaries into a cache, once per version.
//!
//! With micromamba on the PATH, Kubernetes and helm come from conda-forge, which takes seconds.
//! Otherwise they are built from their Go modules like the other binaries, which takes twenty
//! minutes on two cores. Concurrent builds wait for each other.

use crate::versions::{self, PROGRAMS, Program, Source};
use anyhow::{Context, Result};
use quorate_support::{conda, etcd, go, shell};
use serde_json::Value;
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
        if !take_packaged(program, &fresh)? {
            shell::with_progress(&what, || build_one(&cache, program, &fresh))
                .with_context(|| format!("cannot build {name} {version}"))?;
        }
        std::fs::rename(&fresh, bin.join(name)).context("cannot install the binary")?;
        std::fs::write(stamp(program), "")?;
    }
    Ok(bin)
}

/// Returns the build directory for a module and version. A new version never reuses old files.
fn source_folder(cache: &Path, program: &Program) -> PathBuf {
    let module = match program.source {
        Source::Kubernetes { .. } => "kubernetes",
        Source::Published { .. } | Source::Ours { .. } => program.name,
    };
    cache
        .join("src")
        .join(format!("{module}-{}", program.version))
}

/// Copies the binary from its conda-forge package. Returns false if no package is available.
fn take_packaged(program: &Program, target: &Path) -> Result<bool> {
    let Some(package) = program.packaged_in else {
        return Ok(false);
    };
    let Some(path) = conda::program(package, program.version, program.name)? else {
        return Ok(false);
    };
    std::fs::copy(path, target)
        .with_context(|| format!("cannot copy {} from {package}", program.name))?;
    Ok(true)
}

fn build_one(cache: &Path, program: &Program, target: &Path) -> Result<()> {
    let folder = source_folder(cache, program);
    let main = folder.join(program.name);
    std::fs::create_dir_all(&main)?;
    let mut flags = "-s -w".to_owned();
    let package = match &program.source {
        Source::Kubernetes {
            package,
            constructor,
        } => {
            std::fs::write(main.join("main.go"), kubernetes_main(package, constructor))?;
            kubernetes_module(&folder)?;
            flags.push_str(&kubernetes_version_flags());
            format!("./{}", program.name)
        }
        Source::Published { module, package } => {
            let text = format!(
                "module e2e\n\ngo 1.26\n\nrequire {module} v{}\n\ntool {package}\n",
                program.version
            );
            std::fs::write(folder.join("go.mod"), text)?;
            go::run(&folder, &["mod", "tidy"])?;
            (*package).to_owned()
        }
        Source::Ours { module, text } => {
            std::fs::write(main.join("main.go"), text)?;
            let mut module_file = "module e2e\n\ngo 1.26\n".to_owned();
            if !module.is_empty() {
                module_file.push_str(&format!("\nrequire {module} v{}\n", program.version));
            }
            std::fs::write(folder.join("go.mod"), module_file)?;
            go::run(&folder, &["mod", "tidy"])?;
            format!("./{}", program.name)
        }
    };
    let output = target.to_string_lossy();
    let args = [
        "build",
        "-trimpath",
        "-ldflags",
        &flags,
        "-o",
        &output,
        &package,
    ];
    go::run(&folder, &args).map(drop)
}

fn kubernetes_main(package: &str, constructor: &str) -> String {
    let context = if constructor.contains("context.") {
        "\t\"context\"\n"
    } else {
        ""
    };
    format!(
        "package main\n\nimport (\n{context}\t\"os\"\n\n\tapp \"{package}\"\n\
         \t\"k8s.io/component-base/cli\"\n\
         \t_ \"k8s.io/component-base/logs/json/register\"\n\
         \t_ \"k8s.io/component-base/metrics/prometheus/clientgo\"\n\
         \t_ \"k8s.io/component-base/metrics/prometheus/version\"\n)\n\n\
         func main() {{ os.Exit(cli.Run({constructor})) }}\n"
    )
}

/// Writes the Go module that wraps all Kubernetes binaries, unless it exists. Upstream replaces its
/// staging modules with local directories, so this one pins them to their published releases.
fn kubernetes_module(folder: &Path) -> Result<()> {
    let version = versions::KUBERNETES;
    // All main packages must exist before `go mod tidy` scans their imports.
    for program in PROGRAMS {
        if let Source::Kubernetes {
            package,
            constructor,
        } = program.source
        {
            std::fs::create_dir_all(folder.join(program.name))?;
            let main = folder.join(program.name).join("main.go");
            std::fs::write(main, kubernetes_main(package, constructor))?;
        }
    }
    let done = folder.join("module.tidy");
    if done.exists() {
        return Ok(());
    }
    let module = format!("k8s.io/kubernetes@v{version}");
    let found: Value = serde_json::from_str(&go::run(
        folder.parent().context("a folder inside the cache")?,
        &["mod", "download", "-json", &module],
    )?)?;
    let path = found["GoMod"].as_str().context("go reported no go.mod")?;
    let theirs = std::fs::read_to_string(path)?;
    std::fs::write(folder.join("go.mod"), wrapper_module(version, &theirs))?;
    go::run(folder, &["mod", "tidy"])?;
    std::fs::write(done, "")?;
    Ok(())
}

/// Derives our `go.mod` from that of `k8s.io/kubernetes`. Kubernetes 1.N.P corresponds to
/// version 0.N.P of every staging module.
fn wrapper_module(version: &str, theirs: &str) -> String {
    let part_version = version.replacen("1.", "0.", 1);
    let mut text =
        format!("module e2e\n\ngo 1.26\n\nrequire k8s.io/kubernetes v{version}\n\nreplace (\n");
    for line in theirs.lines() {
        if let Some((part, _)) = line.split_once("=> ./staging/") {
            let part = part.trim().trim_start_matches("replace ").trim();
            text.push_str(&format!("\t{part} => {part} v{part_version}\n"));
        }
    }
    text.push_str(")\n");
    text
}

/// Returns the linker flags that set the Kubernetes version, which the API server needs to start.
fn kubernetes_version_flags() -> String {
    let version = versions::KUBERNETES;
    let mut numbers = version.split('.');
    let major = numbers.next().unwrap_or_default();
    let minor = numbers.next().unwrap_or_default();
    let mut flags = String::new();
    for package in [
        "k8s.io/component-base/version",
        "k8s.io/client-go/pkg/version",
    ] {
        flags.push_str(&format!(
            " -X {package}.gitVersion=v{version} -X {package}.gitMajor={major} -X {package}.gitMinor={minor}"
        ));
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staging_modules_are_pinned_to_their_published_releases() {
        let theirs = "module k8s.io/kubernetes\n\nreplace (\n\tk8s.io/api => ./staging/src/k8s.io/api\n\
                      \tk8s.io/kubelet => ./staging/src/k8s.io/kubelet\n)\n\
                      replace k8s.io/other v1 => ../other\n";
        let ours = wrapper_module("1.34.4", theirs);
        assert!(
            ours.contains("\tk8s.io/api => k8s.io/api v0.34.4\n"),
            "{ours}"
        );
        assert!(
            ours.contains("\tk8s.io/kubelet => k8s.io/kubelet v0.34.4\n"),
            "{ours}"
        );
        assert!(!ours.contains("other"), "{ours}");
        assert!(
            ours.contains("require k8s.io/kubernetes v1.34.4\n"),
            "{ours}"
        );
    }

    #[test]
    fn generated_go_main_imports_context_only_if_it_is_used() {
        let kubelet = kubernetes_main("p/app", "app.NewKubeletCommand(context.Background())");
        assert!(kubelet.contains("\t\"context\"\n"));
        assert!(!kubernetes_main("p/app", "app.NewProxyCommand()").contains("context"));
    }
}
