//! `cargo xtask dist`: builds the files of a release into `target/dist`.

mod profiled;
mod trial;

use crate::chart::Tools;
use anyhow::{Context, Result};
use clap::Args;
use quorate_support::{notices, shell};
use sha2::{Digest, Sha256};
use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::{Path, PathBuf};

const VERSION: &str = env!("CARGO_PKG_VERSION");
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

pub fn run(options: &Options) -> Result<()> {
    let out = fresh("dist")?;
    let staging = fresh("dist-staging")?;
    let program = staging.join("quorate");
    fs::copy(profiled::compile()?, &program)?;

    let archive = archive(&program, &staging, &out)?;
    let package = debian_package(&program, &staging.join("debian"), &out)?;
    Tools::ready()?.helm(&[
        "package",
        "charts/quorate-operator",
        "--destination",
        &text(&out),
    ])?;
    let mut sums = String::new();
    for file in shell::files(&text(&out), "")? {
        let name = file.file_name().context("a file has a name")?.display();
        let digest = Sha256::digest(fs::read(&file)?);
        let digest = String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")));
        sums += &format!("{digest}  {name}\n");
        println!("dist: {}", shell::shown(&file));
    }
    fs::write(out.join("SHA256SUMS"), sums)?;
    if options.check {
        trial::run(&archive, &package)?;
    }
    Ok(())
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

fn debian_package(program: &Path, root: &Path, out: &Path) -> Result<PathBuf> {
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
    shell::run(
        "dpkg-deb",
        &[
            "--root-owner-group",
            "-Zxz",
            "--build",
            &text(root),
            &text(&package),
        ],
    )
    .context("cannot build the Debian package; dpkg-deb is in the package `dpkg`")?;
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
pub fn architecture() -> &'static str {
    match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Returns an empty directory below `target`.
fn fresh(name: &str) -> Result<PathBuf> {
    let directory = shell::target().join(name);
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
