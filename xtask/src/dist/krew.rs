//! `cargo xtask krew`: packages the kubectl plugin and its manifest for krew.

use super::{VERSION, architecture, deployed, file_name, fresh, sha256, text};
use anyhow::{Context, Result};
use quorate_support::{notices, shell, static_binary};
use std::env::consts::OS;
use std::fs;
use std::path::{Path, PathBuf};

/// The line of the manifest at which the entry of one platform starts.
const PLATFORM_START: &str = "    - selector:\n";

/// Builds the archive and the manifest. `url` is the directory where the archive will be published.
pub fn run(url: &str, program: Option<PathBuf>) -> Result<()> {
    let out = fresh("krew")?;
    // The static binary runs on any distribution.
    let program = program.map_or_else(static_binary::compile, Ok)?;

    let archive = archive(&program, &out.join("contents"), &out)?;
    let manifest = write_manifest(url, &out)?;

    let [manifest, archive] = [manifest, archive].map(|path| shell::shown(&path));
    println!("kubectl krew install --manifest={manifest} --archive={archive}");
    Ok(())
}

/// Packs the plugin for this machine's architecture, and returns the path of the archive.
pub fn archive(program: &Path, contents: &Path, out: &Path) -> Result<PathBuf> {
    notices::write(contents)?;
    fs::copy(program, contents.join("kubectl-quorate"))?;

    let archive = out.join(format!("{}{}.tar.gz", prefix(), architecture()));
    let pack = r#"cd "$0" && tar czf "$1" *"#;
    shell::output("sh", &["-c", pack, &text(contents), &text(&archive)])?;
    Ok(archive)
}

/// Writes the manifest for the plugin's archives in `directory`, and returns its path.
pub fn write_manifest(url: &str, directory: &Path) -> Result<PathBuf> {
    let template = shell::read(&deployed("krew", "quorate.yaml"))?;
    let (_comment, template) = template.split_once('\n').context("no first line")?;
    let (head, platform) = template.split_once(PLATFORM_START).context("no platform")?;

    let mut manifest = head.replace("VERSION", VERSION);
    for archive in shell::files(&text(directory), ".tar.gz")? {
        let name = file_name(&archive);
        let Some(suffix) = name.strip_prefix(&prefix()) else {
            continue;
        };
        manifest += PLATFORM_START;
        manifest += &platform
            .replace("SYSTEM", OS)
            .replace("MACHINE", suffix.trim_end_matches(".tar.gz"))
            .replace("DIGEST", &sha256(&archive)?)
            .replace("ARCHIVE", &format!("{}/{name}", url.trim_end_matches('/')));
    }

    let path = directory.join("quorate.yaml");
    fs::write(&path, manifest)?;
    Ok(path)
}

/// Returns the part of an archive's name that precedes the architecture.
fn prefix() -> String {
    format!("kubectl-quorate-{VERSION}-{OS}-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn manifest_has_a_platform_for_each_archive_of_the_plugin() {
        let directory = fresh(&format!("krew-test-{}", std::process::id())).unwrap();
        let names = ["amd64", "arm64"].map(|machine| format!("{}{machine}.tar.gz", prefix()));
        for name in [&names[0], &names[1], "quorate-linux-amd64.tar.gz"] {
            fs::write(directory.join(name), "").unwrap();
        }

        let path = write_manifest("https://downloads.example/", &directory).unwrap();
        let manifest: Value = serde_saphyr::from_str(&shell::read(&path).unwrap()).unwrap();
        fs::remove_dir_all(directory).unwrap();

        let platforms = manifest["spec"]["platforms"].as_array().unwrap();
        assert_eq!(platforms.len(), 2);
        assert_eq!(platforms[1]["selector"]["matchLabels"]["arch"], "arm64");
        assert_eq!(
            platforms[1]["uri"],
            format!("https://downloads.example/{}", names[1])
        );
    }
}
