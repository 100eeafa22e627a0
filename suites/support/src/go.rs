//! Builds third-party Go tools from their modules into a cache.
//!
//! Go must be on the PATH. If it is too old for etcd, it downloads a newer toolchain as a module
//! and verifies its checksum.

use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The version of the Go modules of Kubernetes 1.37.
pub const KUBERNETES_MODULES: &str = "v0.37.4";
/// The Go version that our modules require, including the generated ones.
pub const VERSION: &str = "1.27.0";
/// The Go release to download if the installed Go is too old to download toolchains itself.
const GO_RELEASE: &str = "1.27.5";
/// The first minor version of Go 1 that downloads the toolchain that a module requires.
const GO_FETCHES_ITSELF: u32 = 21;

/// Returns the tools cache: `QUORATE_TOOLS_CACHE`, or a directory in the user's cache.
pub fn cache() -> Result<PathBuf> {
    if let Some(cache) = std::env::var_os("QUORATE_TOOLS_CACHE") {
        return Ok(PathBuf::from(cache));
    }
    let base = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache")));
    let base =
        base.context("no cache directory: set QUORATE_TOOLS_CACHE, XDG_CACHE_HOME or HOME")?;
    Ok(base.join("quorate-tools"))
}

/// Runs `go` in `dir` without cgo, and returns its output. The toolchain is new enough for etcd.
pub fn run(dir: &Path, args: &[&str]) -> Result<String> {
    let outside = cache()?;
    std::fs::create_dir_all(&outside)?;
    Go::find(&outside)?.output(dir, args)
}

/// A Go toolchain that can build etcd.
struct Go {
    program: PathBuf,
    /// The value of `GOTOOLCHAIN`: `local`, or `auto` to download the release that a module needs.
    toolchain: &'static str,
}

impl Go {
    /// Returns the Go on the PATH, or a newer release if it is too old. `dir` must not be in a
    /// module.
    fn find(dir: &Path) -> Result<Self> {
        let on_path = Self {
            program: PathBuf::from("go"),
            toolchain: "auto",
        };
        let version = on_path.output(dir, &["env", "GOVERSION"])?;
        match minor_version(&version) {
            Some(minor) if minor >= GO_FETCHES_ITSELF => Ok(on_path),
            Some(_) | None => on_path.fetch_release(dir),
        }
    }

    /// Downloads the toolchain as a module, for a Go that is too old to do so automatically.
    fn fetch_release(&self, dir: &Path) -> Result<Self> {
        println!("fetching Go {GO_RELEASE}: the one on the PATH is too old for etcd");
        let platform = self.output(dir, &["env", "GOOS", "GOARCH"])?;
        let platform = platform.split_whitespace().collect::<Vec<_>>().join("-");
        let module = format!("golang.org/toolchain@v0.0.1-go{GO_RELEASE}.{platform}");
        let fetched = self.output(dir, &["mod", "download", "-json", &module])?;
        let fetched: Value = serde_json::from_str(&fetched)?;
        let root = fetched["Dir"]
            .as_str()
            .context("Go did not report the toolchain directory")?;
        // Module files lack the executable bit. These two directories contain only executables.
        let root = Path::new(root);
        let tools = root.join(format!("pkg/tool/{}", platform.replace('-', "_")));
        for folder in [root.join("bin"), tools] {
            make_executable(&folder)
                .with_context(|| format!("cannot use Go {GO_RELEASE} in {}", folder.display()))?;
        }
        Ok(Self {
            program: root.join("bin/go"),
            toolchain: "local",
        })
    }

    fn output(&self, dir: &Path, args: &[&str]) -> Result<String> {
        let output = Command::new(&self.program)
            .args(args)
            .current_dir(dir)
            .env("CGO_ENABLED", "0")
            // The programs are stripped, so their debug information would only cost time.
            .env("GOFLAGS", "-mod=mod -gcflags=all=-dwarf=false")
            // The compiler is faster when it collects garbage less often.
            .env("GOGC", "400")
            .envs([("GOTOOLCHAIN", self.toolchain), ("GOWORK", "off")])
            .env_remove("GOROOT")
            .output()
            .with_context(|| {
                format!(
                    "cannot start `{}`: etcd and its clients are built from their Go modules. \
                     Install Go (for instance `apt-get install golang-go`; an old one fetches \
                     {GO_RELEASE} automatically) and put it on the PATH",
                    self.program.display()
                )
            })?;
        if !output.status.success() {
            bail!(
                "`go {}` failed in {}:\n{}",
                args.join(" "),
                dir.display(),
                String::from_utf8_lossy(&output.stderr)
            );
        }
        String::from_utf8(output.stdout).context("the output of go is not UTF-8")
    }
}

/// Returns the minor version, such as `26` for `go1.26.8`.
fn minor_version(version: &str) -> Option<u32> {
    let (_, minor) = version.trim().split_once("go1.")?;
    let digits = minor.split(|letter: char| !letter.is_ascii_digit()).next();
    digits?.parse().ok()
}

fn make_executable(folder: &Path) -> Result<()> {
    for file in std::fs::read_dir(folder)? {
        std::fs::set_permissions(file?.path(), Permissions::from_mode(0o555))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_minor_version_is_parsed_from_the_version_string() {
        assert_eq!(minor_version("go1.26.8\n"), Some(26));
        assert_eq!(minor_version("go1.19"), Some(19));
        assert_eq!(minor_version("go1.27rc1"), Some(27));
        assert_eq!(minor_version("devel +abc"), None);
    }
}
