//! Image archives as `docker save` writes them and `ctr images import` and `docker load` read them:
//! a tar with one layer, a config and a manifest.
//!
//! All times are zero and the caller sorts the names, so equal contents give equal bytes.

use super::Config;
use anyhow::{Context, Result};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::Path;
use tar::{Builder, EntryType, Header};

#[derive(Debug)]
pub struct Image {
    /// Name and tag, with the registry's host: `docker.io/quorate/quorate:0.1.0`.
    pub name: String,
    pub config: Config,
    pub files: Vec<File>,
}

/// One file or other entry in the tar archive of the image layer.
#[derive(Clone, Debug)]
pub struct File {
    path: String,
    mode: u32,
    /// The ID of the user and of the group.
    owner: u64,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Bytes(Vec<u8>),
    Folder,
    Link(String),
}

impl File {
    /// An executable file. Paths are relative to the root, without a slash in front.
    pub fn program(path: &str, bytes: Vec<u8>) -> Self {
        Self {
            path: path.to_owned(),
            mode: 0o755,
            owner: 0,
            content: Content::Bytes(bytes),
        }
    }

    pub fn text(path: &str, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            mode: 0o644,
            owner: 0,
            content: Content::Bytes(text.as_bytes().to_vec()),
        }
    }

    pub fn folder(path: &str, mode: u32) -> Self {
        Self {
            path: path.to_owned(),
            mode,
            owner: 0,
            content: Content::Folder,
        }
    }

    pub fn owned_by(self, owner: u64) -> Self {
        Self { owner, ..self }
    }

    pub fn link(path: &str, target: &str) -> Self {
        Self {
            path: path.to_owned(),
            mode: 0o777,
            owner: 0,
            content: Content::Link(target.to_owned()),
        }
    }
}

/// Writes the archive, and creates the parent directories of `output`.
pub fn write(image: &Image, output: &Path) -> Result<()> {
    let bytes = archive(image)?;
    if let Some(folder) = output.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(output, bytes).with_context(|| format!("cannot write {}", output.display()))
}

fn archive(image: &Image) -> Result<Vec<u8>> {
    let layer = tar(&with_parents(&image.files))?;
    let layer_digest = hex(&Sha256::digest(&layer));
    let config = config_json(&image.config, &layer_digest).to_string();
    let config_name = format!("{}.json", hex(&Sha256::digest(config.as_bytes())));
    let layer_name = format!("{layer_digest}/layer.tar");
    let manifest = json!([{
        "Config": config_name,
        "RepoTags": [image.name],
        "Layers": [layer_name],
    }]);
    tar(&[
        &File::text(&config_name, &config),
        &File::folder(&layer_digest, 0o755),
        &File {
            path: layer_name.clone(),
            mode: 0o644,
            owner: 0,
            content: Content::Bytes(layer),
        },
        &File::text("manifest.json", &manifest.to_string()),
    ])
}

/// Returns the image config in Docker's format, which has the same fields as the OCI format.
fn config_json(config: &Config, layer_digest: &str) -> Value {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let ports: Map<String, Value> = config
        .ports
        .iter()
        .map(|port| (format!("{port}/tcp"), json!({})))
        .collect();
    let labels: Map<String, Value> = config
        .labels
        .iter()
        .map(|(name, value)| (name.clone(), json!(value)))
        .collect();
    json!({
        "architecture": architecture,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": {
            "User": config.user,
            "Entrypoint": config.entrypoint,
            "Cmd": config.command,
            "Env": config.env,
            "ExposedPorts": ports,
            "Labels": labels,
            "WorkingDir": config.working_dir.as_deref().unwrap_or("/"),
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer_digest}")]},
        "history": [{"created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask image"}],
    })
}

/// Adds an entry for each parent directory before its files. Some readers create implied
/// directories with permissions that lock out non-root users.
fn with_parents(files: &[File]) -> Vec<File> {
    let mut seen = BTreeSet::new();
    let mut all = Vec::new();
    for file in files {
        let mut end = 0;
        while let Some(slash) = file.path[end..].find('/') {
            end += slash + 1;
            let folder = &file.path[..end - 1];
            if seen.insert(folder.to_owned()) {
                all.push(File::folder(folder, 0o755));
            }
        }
        seen.insert(file.path.clone());
        all.push(file.clone());
    }
    all
}

fn tar(files: &[impl std::borrow::Borrow<File>]) -> Result<Vec<u8>> {
    let mut builder = Builder::new(Vec::new());
    for file in files {
        let file = file.borrow();
        let mut header = Header::new_ustar();
        let (kind, bytes, slash): (_, &[u8], _) = match &file.content {
            Content::Bytes(bytes) => (EntryType::Regular, bytes, ""),
            Content::Folder => (EntryType::Directory, &[], "/"),
            Content::Link(target) => {
                header.set_link_name(target)?;
                (EntryType::Symlink, &[], "")
            }
        };
        header.set_path(format!("{}{slash}", file.path))?;
        header.set_entry_type(kind);
        header.set_mode(file.mode);
        header.set_size(bytes.len() as u64);
        header.set_uid(file.owner);
        header.set_gid(file.owner);
        header.set_mtime(0);
        header.set_cksum();
        builder.append(&header, bytes)?;
    }
    Ok(builder.into_inner()?)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    fn sample() -> Image {
        Image {
            name: "docker.io/quorate/quorate:1".to_owned(),
            config: Config {
                entrypoint: vec!["/bin/it".to_owned()],
                user: "1:2".to_owned(),
                ..Config::default()
            },
            files: vec![
                File::folder("tmp", 0o1777),
                File::program("usr/bin/it", vec![7; 1000]),
                File::link("usr/bin/other", "it"),
            ],
        }
    }

    /// Returns the listing of `tar -tv`: the mode, owner, size and name of each entry.
    fn listed(archive: &[u8]) -> String {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("a.tar");
        std::fs::write(&path, archive).expect("written");
        let output = Command::new("tar")
            .args(["--numeric-owner", "--utc", "-tvf"])
            .arg(&path)
            .output()
            .expect("tar starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    #[test]
    fn tar_lists_the_layer_with_its_modes_sizes_and_names() {
        let layer = tar(&with_parents(&sample().files)).expect("a layer");
        let listed = listed(&layer);
        let words: Vec<Vec<&str>> = listed
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        let shown: Vec<String> = words
            .iter()
            .map(|line| format!("{} {} {}", line[0], line[2], line[5..].join(" ")))
            .collect();
        assert_eq!(
            shown,
            [
                "drwxrwxrwt 0 tmp/",
                "drwxr-xr-x 0 usr/",
                "drwxr-xr-x 0 usr/bin/",
                "-rwxr-xr-x 1000 usr/bin/it",
                "lrwxrwxrwx 0 usr/bin/other -> it",
            ]
        );
    }

    #[test]
    fn image_archive_is_byte_for_byte_reproducible() {
        let one = archive(&sample());
        let two = archive(&sample());
        assert_eq!(one.expect("one"), two.expect("two"));
    }

    #[test]
    fn image_config_contains_the_digest_of_its_layer() {
        let bytes = archive(&sample()).expect("an archive");
        let layer = tar(&with_parents(&sample().files)).expect("a layer");
        let digest = hex(&Sha256::digest(&layer));
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains(&format!("\"diff_ids\":[\"sha256:{digest}\"]")));
        assert!(listed(&bytes).contains(&format!("{digest}/layer.tar")));
    }

    #[test]
    fn name_too_long_for_the_tar_header_is_rejected() {
        let long = File::text(&"x".repeat(101), "");
        assert!(tar(&[long]).is_err());
    }
}
