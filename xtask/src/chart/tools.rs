//! Finds the third-party tools of the chart checks: helm, helm-unittest, kubectl and Prometheus.
//!
//! Each is installed once, without root: helm and kubectl from conda-forge in their pinned
//! versions, helm-unittest from its Go module, and Prometheus from Debian's packages. The last two
//! can also be on the PATH.

use anyhow::{Context, Result, bail};
use quorate_support::{conda, go, shell};
use std::path::{Path, PathBuf};
use std::process::Command;

const HELM_VERSION: &str = "4.2.0";
const KUBECTL_VERSION: &str = "1.34.3";
const UNITTEST_VERSION: &str = "1.1.2";

pub struct Tools {
    helm: PathBuf,
    pub kubectl: PathBuf,
    unittest: PathBuf,
    pub promtool: PathBuf,
    pub prometheus: PathBuf,
}

impl Tools {
    /// Finds every tool, and installs the missing ones.
    pub fn ready() -> Result<Self> {
        let cache = go::cache()?;
        std::fs::create_dir_all(cache.join("bin"))?;
        let helm = helm()?;
        let kubectl = conda::required("kubernetes-client", KUBECTL_VERSION, "kubectl")?;
        let unittest = match find("helm-unittest", &cache) {
            Some(path) => path,
            None => build(
                &cache,
                "helm-unittest",
                "github.com/helm-unittest/helm-unittest",
                UNITTEST_VERSION,
                "./cmd/helm-unittest",
            )?,
        };
        let (promtool, prometheus) = match (find("promtool", &cache), find("prometheus", &cache)) {
            (Some(promtool), Some(prometheus)) => (promtool, prometheus),
            _ => unpack_prometheus(&cache)?,
        };
        Ok(Self {
            helm,
            kubectl,
            unittest,
            promtool,
            prometheus,
        })
    }

    /// Runs helm; fails with its output.
    pub fn helm(&self, args: &[&str]) -> Result<String> {
        let (ok, text) = self.try_helm(args)?;
        if !ok {
            bail!("`helm {}` failed:\n{text}", args.join(" "));
        }
        Ok(text)
    }

    /// Runs helm. Returns whether it succeeded, and its output, which includes stderr on failure.
    pub fn try_helm(&self, args: &[&str]) -> Result<(bool, String)> {
        let output = Command::new(&self.helm)
            .args(args)
            .current_dir(shell::root())
            .output()
            .with_context(|| format!("cannot start {}", self.helm.display()))?;
        let text = if output.status.success() {
            output.stdout
        } else {
            [output.stdout, output.stderr].concat()
        };
        Ok((
            output.status.success(),
            String::from_utf8_lossy(&text).into_owned(),
        ))
    }

    /// Runs the unit tests of a chart with their output shown.
    pub fn unit_tests(&self, chart: &Path) -> Result<()> {
        shell::run(
            &self.unittest.to_string_lossy(),
            &[
                "--strict",
                "--file",
                "tests/*_test.yaml",
                &chart.to_string_lossy(),
            ],
        )
    }
}

/// Installs helm if it is missing, and returns its path.
pub fn helm() -> Result<PathBuf> {
    conda::required("kubernetes-helm", HELM_VERSION, "helm")
}

fn find(name: &str, cache: &Path) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::iter::once(cache.join("bin"))
        .chain(std::env::split_paths(&path))
        .map(|folder| folder.join(name))
        .find(|file| file.is_file())
}

/// Builds a Go program inside its downloaded module. That honors the module's `replace` directives,
/// which `go install` rejects.
fn build(cache: &Path, name: &str, module: &str, version: &str, package: &str) -> Result<PathBuf> {
    let what = format!("building {name} {version} from its Go module, once");
    println!("{what}");
    let wanted = format!("{module}@v{version}");
    let listing = go::run(&shell::root(), &["mod", "download", "-json", &wanted])?;
    let listing: serde_json::Value = serde_json::from_str(&listing)
        .with_context(|| format!("cannot parse the output of go for {wanted}"))?;
    let folder = listing["Dir"]
        .as_str()
        .with_context(|| format!("go did not report the directory of {wanted}"))?;
    let target = cache.join("bin").join(name);
    let output = target.to_string_lossy();
    let args = [
        "build",
        "-trimpath",
        "-ldflags",
        "-s -w",
        "-o",
        &output,
        package,
    ];
    shell::with_progress(&what, || go::run(Path::new(folder), &args))?;
    Ok(target)
}

/// Extracts promtool and Prometheus from Debian's packages, without installing a service.
fn unpack_prometheus(cache: &Path) -> Result<(PathBuf, PathBuf)> {
    let folder = cache.join("deb");
    std::fs::create_dir_all(&folder)?;
    // Only root can update the package lists. Since Debian 13, promtool has its own package.
    let script = "[ $(id -u) != 0 ] || apt-get update -qq \
                  && apt-get download -q $(apt-cache search -n '^(prometheus|promtool)$' | cut -d' ' -f1) >/dev/null \
                  && for package in *.deb; do dpkg-deb -x $package unpacked; done \
                  && cp unpacked/usr/bin/prometheus unpacked/usr/bin/promtool ../bin/";
    let status = Command::new("sh")
        .args(["-c", script])
        .current_dir(&folder)
        .status()
        .context("cannot start sh")?;
    if !status.success() {
        bail!(
            "promtool is missing and could not be extracted from Debian's package `prometheus`: \
             put prometheus and promtool on the PATH"
        );
    }
    let bin = cache.join("bin");
    Ok((bin.join("promtool"), bin.join("prometheus")))
}
