//! `cargo xtask krew`: packages the kubectl plugin and its manifest for krew.

use anyhow::Result;
use quorate_support::cluster;
use quorate_support::shell;
use sha2::{Digest, Sha256};
use std::env::consts::{ARCH, OS};
use std::fs;

/// `url`: the folder in which the archive is going to be published.
pub fn run(url: &str) -> Result<()> {
    let (folder, version) = (shell::target().join("krew"), env!("CARGO_PKG_VERSION"));
    let machine = ARCH.replace("x86_64", "amd64").replace("aarch64", "arm64");
    let name = format!("kubectl-quorate-{version}-{OS}-{machine}.tar.gz");
    fs::create_dir_all(&folder)?;
    fs::copy(cluster::quorate()?.program, folder.join("kubectl-quorate"))?;
    fs::copy(shell::root().join("LICENSE"), folder.join("LICENSE"))?;
    let pack = r#"cd "$0" && strip kubectl-quorate && tar czf "$1" kubectl-quorate LICENSE"#;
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
        ("MACHINE", &machine),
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
