//! `cargo xtask krew`: packages the kubectl plugin and its manifest for krew.

use crate::dist;
use anyhow::Result;
use quorate_support::{notices, shell, static_binary};
use sha2::{Digest, Sha256};
use std::env::consts::OS;
use std::fs;
use std::path::PathBuf;

/// Builds the archive and the manifest. `url` is the directory where the archive will be published.
pub fn run(url: &str, program: Option<PathBuf>) -> Result<()> {
    let folder = shell::target().join("krew");
    let version = env!("CARGO_PKG_VERSION");
    let machine = dist::architecture();
    let name = format!("kubectl-quorate-{version}-{OS}-{machine}.tar.gz");
    let contents = folder.join("contents");
    notices::write(&contents)?;
    // The static binary runs on any distribution.
    let program = program.map_or_else(static_binary::compile, Ok)?;
    fs::copy(program, contents.join("kubectl-quorate"))?;
    let pack = r#"cd "$0"/contents && tar czf ../"$1" *"#;
    shell::output("sh", &["-c", pack, &folder.to_string_lossy(), &name])?;
    let digest = Sha256::digest(fs::read(folder.join(&name))?);
    let digest = String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")));
    let mut manifest = shell::read(&shell::root().join("deploy/krew/quorate.yaml"))?;
    manifest = manifest
        .lines()
        .skip(1)
        .map(|line| format!("{line}\n"))
        .collect();
    let archive = format!("{}/{name}", url.trim_end_matches('/'));
    for (word, value) in [
        ("VERSION", version),
        ("SYSTEM", OS),
        ("MACHINE", machine),
        ("DIGEST", &digest),
        ("ARCHIVE", &archive),
    ] {
        manifest = manifest.replace(word, value);
    }
    fs::write(folder.join("quorate.yaml"), manifest)?;
    let folder = shell::shown(&folder);
    println!("kubectl krew install --manifest={folder}/quorate.yaml --archive={folder}/{name}");
    Ok(())
}
