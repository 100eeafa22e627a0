//! `cargo xtask image`: builds the container image without a registry or a container runtime. It
//! has the same contents as the image from the repository's `Dockerfile`.
//!
//! `cargo xtask packages` compares the two images. The binary is linked statically against glibc,
//! so the image needs no base. The same binary and CA roots produce identical bytes.
//!
//! `--profile tests` builds an image in seconds from the test binary and its libraries. It is meant
//! for repeated scenario runs, not for users.

pub mod archive;
mod libraries;
mod roots;

use anyhow::{Context, Result, bail};
use archive::{File, Image};
use clap::{Args, ValueEnum};
use quorate_support::releases::Release;
use quorate_support::{notices, shell, static_binary};
use std::path::PathBuf;
use std::sync::OnceLock;

/// The user and group of the process. `runAsNonRoot` requires numeric IDs.
pub const USER: &str = "65532:65532";
const USER_ID: u64 = 65532;
pub const PROGRAM: &str = "/usr/local/bin/quorate";
/// A link to the binary, which behaves as etcd when it is invoked by this name.
const ETCD_LINK: &str = "/usr/local/bin/etcd";
/// The directories of the user. A new Docker volume gets the owner of its mount point.
const DATA_DIRS: [&str; 3] = ["/etcd-data", WORKING_DIR, "/var/lib/quorate"];
/// The working directory of etcd's image, in which a member without `--data-dir` stores its data.
const WORKING_DIR: &str = "/var/lib/etcd";
/// Lets `kubectl exec POD -- quorate status` find the binary.
pub const PATH_VARIABLE: &str = "PATH=/usr/local/bin";
/// Client, peer, admin and metrics port.
const PORTS: &[u16] = &[2379, 2380, 2381, METRICS_PORT];
/// The port on which members serve health checks and metrics without TLS.
pub const METRICS_PORT: u16 = 2382;
/// The image's repository name; the tag is the version.
pub const REPOSITORY: &str = "quorate/quorate";
/// The image's `/etc/passwd`, which lets `id` in a debug container show a user name.
const PASSWD: &str = "quorate:x:65532:65532:quorate:/:/sbin/nologin\n";
const GROUP: &str = "quorate:x:65532:\n";

/// Labels that do not depend on the build.
const LABELS: &[(&str, &str)] = &[
    ("org.opencontainers.image.title", "quorate"),
    (
        "org.opencontainers.image.description",
        "A replicated key-value store that speaks the etcd v3 API, and its Kubernetes operator",
    ),
    ("org.opencontainers.image.licenses", "Apache-2.0"),
];

#[derive(Debug, Default)]
pub struct Config {
    pub entrypoint: Vec<String>,
    /// The default arguments.
    pub command: Vec<String>,
    /// `None` means `/`.
    pub working_dir: Option<String>,
    /// The numeric user and group IDs of the container process. Empty means root.
    pub user: String,
    /// The environment variables, each as `NAME=value`.
    pub env: Vec<String>,
    pub ports: Vec<u16>,
    pub labels: Vec<(String, String)>,
}

/// Options of `cargo xtask image`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Where the archive goes. Default: `target/image/quorate-<version>.tar`.
    #[arg(long, short)]
    output: Option<PathBuf>,
    /// Which program: `release` as users get it, `tests` for scenarios without a second build.
    #[arg(long, value_enum, default_value_t = Profile::Release)]
    profile: Profile,
    /// The image's name and tag. Default: `docker.io/quorate/quorate:<version>`.
    #[arg(long)]
    name: Option<String>,
    /// Pack this static binary, such as the one from `cargo xtask dist`, instead of compiling one.
    #[arg(long, value_name = "FILE", conflicts_with = "profile")]
    program: Option<PathBuf>,
}

/// A build profile.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Profile {
    /// Optimised and static, as users get it.
    Release,
    /// As the tests have built it, with the libraries it loads.
    Tests,
}

impl Options {
    pub fn with_profile(profile: Profile) -> Self {
        Self {
            output: None,
            profile,
            name: None,
            program: None,
        }
    }
}

/// The binary in the image that this process has built.
static PACKED: OnceLock<PathBuf> = OnceLock::new();

/// Returns the binary that scenarios run outside of containers, for example as the API server's
/// store. It is the one in the image, or the one of the tests if no scenario needs an image.
pub fn program() -> Result<PathBuf> {
    match PACKED.get() {
        Some(program) => Ok(program.clone()),
        None => Ok(libraries::program_of_the_tests()?.0),
    }
}

/// Builds the image and returns the path of the archive.
pub fn build(options: &Options) -> Result<PathBuf> {
    let (program, libraries) = match options.profile {
        Profile::Release => match &options.program {
            Some(program) => (program.clone(), Vec::new()),
            None => (compile()?, Vec::new()),
        },
        Profile::Tests => libraries::program_of_the_tests()?,
    };
    let version = version()?;
    let output = match &options.output {
        Some(path) => path.clone(),
        None => default_archive()?,
    };
    let name = options
        .name
        .clone()
        .unwrap_or_else(|| format!("docker.io/{REPOSITORY}:{version}"));
    let bytes =
        std::fs::read(&program).with_context(|| format!("cannot read {}", program.display()))?;
    if libraries.is_empty() && !is_static(&bytes) {
        bail!(
            "{} needs a dynamic loader, which the image does not have",
            program.display()
        );
    }
    let mut image = image(&name, &version, bytes);
    image.files.push(roots::file()?);
    image.files.extend(libraries);
    if options.profile == Profile::Release {
        for (name, text) in notices::files()? {
            let path = format!("{}/{name}", notices::DIRECTORY);
            image.files.push(File::text(&path, &text));
        }
        image.files.push(roots::notice()?);
    }
    archive::write(&image, &output)?;
    PACKED.get_or_init(|| program);
    let size = std::fs::metadata(&output)?.len() as f64 / 1e6;
    println!("image {name}: {} ({size:.1} MB)", output.display());
    Ok(output)
}

/// Builds an image with the binary of a released commit, and returns the path of the archive.
pub fn of_release(release: Release) -> Result<PathBuf> {
    let (program, libraries) = libraries::with_libraries(&release.program()?, release.commit)?;
    let name = format!("docker.io/{REPOSITORY}:{}", release.version);
    let mut image = image(&name, release.version, std::fs::read(&program)?);
    image.config.command.clear();
    image.files.extend(libraries);
    let output = program.with_extension("tar");
    archive::write(&image, &output)?;
    Ok(output)
}

fn image(name: &str, version: &str, program: Vec<u8>) -> Image {
    let relative = |path: &str| path.trim_start_matches('/').to_owned();
    let mut labels: Vec<(String, String)> = LABELS
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    labels.push((
        "org.opencontainers.image.version".to_owned(),
        version.to_owned(),
    ));
    let mut files = vec![
        File::text("etc/group", GROUP),
        File::text("etc/passwd", PASSWD),
        File::folder("tmp", 0o1777),
        File::program(&relative(PROGRAM), program),
        File::link(&relative(ETCD_LINK), "quorate"),
    ];
    files.extend(DATA_DIRS.map(|dir| File::folder(&relative(dir), 0o755).owned_by(USER_ID)));
    Image {
        name: name.to_owned(),
        config: Config {
            entrypoint: vec![PROGRAM.to_owned()],
            command: vec![ETCD_LINK.to_owned()],
            working_dir: Some(WORKING_DIR.to_owned()),
            user: USER.to_owned(),
            env: vec![PATH_VARIABLE.to_owned()],
            ports: PORTS.to_vec(),
            labels,
        },
        files,
    }
}

/// Compiles the static binary, and copies it to where `cargo xtask chart --live` runs it.
fn compile() -> Result<PathBuf> {
    let program = shell::target().join("image/quorate");
    std::fs::create_dir_all(shell::target().join("image"))?;
    // Another run may be executing the file, which then can be replaced but not written.
    let fresh = program.with_extension(std::process::id().to_string());
    std::fs::copy(static_binary::compile()?, &fresh)?;
    std::fs::rename(fresh, &program)?;
    Ok(program)
}

pub fn default_archive() -> Result<PathBuf> {
    Ok(shell::target().join(format!("image/quorate-{}.tar", version()?)))
}

/// The version of the workspace, which is the image's tag.
pub fn version() -> Result<String> {
    let manifest = shell::read(&shell::root().join("Cargo.toml"))?;
    let section = manifest
        .split("[workspace.package]")
        .nth(1)
        .context("Cargo.toml has no [workspace.package]")?;
    section
        .lines()
        .find_map(|line| line.strip_prefix("version = "))
        .map(|version| version.trim_matches('"').to_owned())
        .context("Cargo.toml has no version")
}

/// Returns whether this is a 64-bit little-endian ELF file that needs no dynamic loader.
fn is_static(elf: &[u8]) -> bool {
    const INTERPRETER: u32 = 3;
    let number = |at: usize, bytes: usize| -> Option<u64> {
        let mut value = [0_u8; 8];
        value[..bytes].copy_from_slice(elf.get(at..at + bytes)?);
        Some(u64::from_le_bytes(value))
    };
    // Read the offset, size and count of the program headers (64-bit little-endian ELF only).
    let header = || Some((number(32, 8)?, number(54, 2)?, number(56, 2)?));
    let Some((offset, size, count)) = header().filter(|_| elf.starts_with(b"\x7fELF\x02\x01"))
    else {
        return false;
    };
    (0..count).all(|index| {
        let at = usize::try_from(offset + index * size).unwrap_or(usize::MAX - 4);
        number(at, 4).is_some_and(|kind| kind != u64::from(INTERPRETER))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_static_distinguishes_static_from_dynamic_binaries() {
        // The running test binary is an example of a dynamically linked file.
        let dynamic = std::fs::read("/proc/self/exe").expect("readable");
        assert!(!is_static(&dynamic));
        assert!(!is_static(b"#!/bin/sh\n"));
        // A minimal ELF file without program headers counts as static.
        let mut header = vec![0_u8; 64];
        header[..6].copy_from_slice(b"\x7fELF\x02\x01");
        assert!(is_static(&header));
    }

    #[test]
    fn image_runs_as_a_numeric_non_root_user() {
        let image = image("n:1", "1", Vec::new());
        assert_eq!(image.config.user, "65532:65532");
        assert!(
            image
                .config
                .labels
                .iter()
                .any(|(name, _)| name.ends_with(".version"))
        );
    }
}
