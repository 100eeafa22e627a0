//! `cargo xtask dist`: builds the files of a release into `target/dist`.

pub mod krew;
mod profiled;
pub mod publish;
mod trial;

use crate::{chart, kube};
use anyhow::{Context, Result};
use clap::Args;
use quorate_support::{notices, packages, shell};
use sha2::{Digest, Sha256};
use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::{Path, PathBuf};

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHART: &str = "charts/quorate-operator";
const CHECKSUMS: &str = "SHA256SUMS";
/// Each shell, and its completion file below a `share` directory.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/quorate"),
    ("fish", "fish/vendor_completions.d/quorate.fish"),
    ("zsh", "zsh/vendor-completions/_quorate"),
];

#[derive(Args)]
pub struct Options {
    /// Also write to a cluster and read from it, with the binary from the archive, the Debian
    /// package, the packaged crates and `cargo install --git`. The last two use the committed
    /// sources.
    #[arg(long)]
    pub check: bool,
}

/// Whether to compress the Debian package, which takes long for a debug build.
#[derive(Clone, Copy)]
pub enum Compression {
    None,
    Xz,
}

/// The packages of [`pack`] that contain a binary to try.
pub struct Packed {
    archive: PathBuf,
    debian_package: PathBuf,
}

pub fn run(options: &Options) -> Result<()> {
    // Report a missing tool or license file before the long build.
    let helm = chart::helm()?;
    packages::need("dpkg-deb", "dpkg")?;
    notices::files()?;
    if options.check {
        trial::check_namespaces()?;
    }

    let out = fresh("dist")?;
    let program = fresh("dist-staging")?.join("quorate");
    fs::copy(profiled::compile()?, &program)?;

    let packed = pack(&program, &helm, Compression::Xz, &out)?;
    if options.check {
        trial::run(&packed.archive, &packed.debian_package)?;
    }
    Ok(())
}

/// Writes the release files for a static binary into `out`. It works in the binary's directory.
pub fn pack(program: &Path, helm: &Path, compression: Compression, out: &Path) -> Result<Packed> {
    let staging = program.parent().context("the binary has no directory")?;

    let packed = Packed {
        archive: archive(program, staging, out)?,
        debian_package: debian_package(program, &staging.join("debian"), compression, out)?,
    };
    krew::archive(program, &staging.join("krew"), out)?;

    let image = out.join(format!("{}{}.tar", publish::image_prefix(), architecture()));
    kube::run(&[
        "image",
        "--program",
        &text(program),
        "--output",
        &text(&image),
    ])?;
    package_chart(helm, &shell::root().join(CHART), out)?;

    write_checksums(out)?;
    Ok(packed)
}

fn package_chart(helm: &Path, chart: &Path, out: &Path) -> Result<()> {
    let args = ["package", &text(chart), "--destination", &text(out)];
    shell::output(&text(helm), &args).map(drop)
}

/// Lists the files of a directory with their checksums, and prints their paths.
fn write_checksums(directory: &Path) -> Result<()> {
    let mut sums = String::new();
    for file in shell::files(&text(directory), "")? {
        sums += &format!("{}  {}\n", sha256(&file)?, file_name(&file));
        println!("dist: {}", shell::shown(&file));
    }
    Ok(fs::write(directory.join(CHECKSUMS), sums)?)
}

fn sha256(file: &Path) -> Result<String> {
    let digest = Sha256::digest(fs::read(file)?);
    Ok(digest.iter().map(|byte| format!("{byte:02x}")).collect())
}

fn archive(program: &Path, staging: &Path, out: &Path) -> Result<PathBuf> {
    let name = format!("quorate-{VERSION}-{OS}-{}", architecture());
    let root = staging.join(&name);
    install_program(program, &root)?;
    notices::write(&root)?;
    let manual = deployed("systemd", "README.md");
    install(&manual, &root.join("README.md"), "644")?;
    for file in ["quorate.service", "quorate.yaml"] {
        install(
            &deployed("systemd", file),
            &root.join("systemd").join(file),
            "644",
        )?;
    }
    let archive = out.join(format!("{name}.tar.gz"));
    let owner = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name"];
    let args = ["-czf", &text(&archive), "-C", &text(staging), &name];
    shell::run("tar", &[&owner[..], &args].concat())?;
    Ok(archive)
}

fn debian_package(
    program: &Path,
    root: &Path,
    compression: Compression,
    out: &Path,
) -> Result<PathBuf> {
    install_program(program, &root.join("usr"))?;
    notices::write(&root.join(notices::DIRECTORY))?;
    for (from, to, mode) in [
        (
            deployed("systemd", "quorate.service"),
            "usr/lib/systemd/system/quorate.service",
            "644",
        ),
        (
            deployed("systemd", "quorate.yaml"),
            "etc/quorate/quorate.yaml",
            "644",
        ),
        (
            shell::root().join("LICENSE"),
            "usr/share/doc/quorate/copyright",
            "644",
        ),
        (deployed("debian", "postinst"), "DEBIAN/postinst", "755"),
        (deployed("debian", "prerm"), "DEBIAN/prerm", "755"),
    ] {
        install(&from, &root.join(to), mode)?;
    }
    let control = shell::read(&deployed("debian", "control"))?;
    let control = control
        .replace("@VERSION@", VERSION)
        .replace("@ARCHITECTURE@", architecture());
    fs::write(root.join("DEBIAN/control"), control)?;
    fs::write(root.join("DEBIAN/conffiles"), "/etc/quorate/quorate.yaml\n")?;

    let package = out.join(format!("quorate_{VERSION}_{}.deb", architecture()));
    let method = match compression {
        Compression::None => "-Znone",
        Compression::Xz => "-Zxz",
    };
    let args = [
        "--root-owner-group",
        method,
        "--build",
        &text(root),
        &text(&package),
    ];
    shell::run("dpkg-deb", &args)?;
    Ok(package)
}

/// Installs the binary, its kubectl plugin name and its completions below `prefix`.
fn install_program(program: &Path, prefix: &Path) -> Result<()> {
    install(program, &prefix.join("bin/quorate"), "755")?;
    std::os::unix::fs::symlink("quorate", prefix.join("bin/kubectl-quorate"))?;
    for (name, file) in COMPLETIONS {
        let script = program.with_extension(name);
        fs::write(
            &script,
            shell::output(&text(program), &["completion", name])?,
        )?;
        install(&script, &prefix.join("share").join(file), "644")?;
    }
    Ok(())
}

fn install(from: &Path, to: &Path, mode: &str) -> Result<()> {
    shell::output("install", &["-D", "--mode", mode, &text(from), &text(to)]).map(drop)
}

fn deployed(directory: &str, file: &str) -> PathBuf {
    shell::root().join("deploy").join(directory).join(file)
}

/// Returns the name that Debian and Kubernetes use for this CPU architecture.
fn architecture() -> &'static str {
    match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Returns an empty directory below `target`.
pub fn fresh(name: &str) -> Result<PathBuf> {
    let directory = shell::target().join(name);
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

fn file_name(path: &Path) -> String {
    text(Path::new(path.file_name().unwrap_or_default()))
}

pub fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
