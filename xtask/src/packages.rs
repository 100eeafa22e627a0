//! `cargo xtask packages`: gives the `Dockerfile`, the image, the Compose file and the Debian
//! package to the programs that read them. The checks are the scripts in `suites/packages`.

use crate::chart;
use crate::dist::{self, Compression, publish, text};
use anyhow::{Result, ensure};
use clap::Args;
use quorate_support::{conda, go, notices, packages, shell, static_binary};
use std::fs;
use std::path::{Path, PathBuf};

const TOOLS: &str = "buildah podman crun netavark aardvark-dns iptables iproute2 \
                     systemd-container mmdebstrap debian-archive-keyring jq";

#[derive(Args)]
pub struct Options {
    /// Let the `Dockerfile` compile the binary. By default, it gets the debug build.
    #[arg(long)]
    compile: bool,
}

pub fn run(options: &Options) -> Result<()> {
    ensure!(
        shell::output("id", &["-u"])?.trim() == "0",
        "these checks start containers, so run them as root"
    );
    if shell::output(
        "dpkg",
        &Vec::from_iter(["--status"].into_iter().chain(TOOLS.split(' '))),
    )
    .is_err()
    {
        packages::install(TOOLS)?;
    }

    let helm = chart::helm()?;
    let work = dist::fresh("packages")?;
    let compose = conda::required("docker-compose", "5.5.1", "docker-compose")?;
    let mut env = vec![
        ("WORK", text(&work)),
        ("DEBIAN", text(&debian()?)),
        (
            "IMAGE",
            format!("{}:{}", publish::LOCAL_REPOSITORY, dist::VERSION),
        ),
        ("COMPOSE", text(&compose)),
        ("CRANE", text(&publish::crane()?)),
        ("HELM", text(&helm)),
        ("XTASK", text(&std::env::current_exe()?)),
    ];
    if !options.compile {
        env.push(("PREBUILT", text(&prebuilt(&work)?)));
    }

    // Every package gets the binary from the Dockerfile's image.
    script("dockerfile", &[], &env)?;
    let out = work.join("dist");
    fs::create_dir(&out)?;
    dist::pack(&work.join("quorate"), &helm, Compression::None, &out)?;

    script("containers", &["--net"], &env)?;
    script("systemd", &[], &env)?;
    Ok(fs::remove_dir_all(work)?)
}

/// Returns an archive of a minimal Debian with systemd, which is built once from Debian's packages.
fn debian() -> Result<PathBuf> {
    let archive = go::cache()?.join("bookworm-systemd.tar");
    if !archive.exists() {
        let partial = archive.with_extension("partial.tar");
        let include = "--include=systemd,systemd-sysv,dbus,passwd";
        shell::run(
            "mmdebstrap",
            &[
                "--quiet",
                "--variant=apt",
                "--keyring=/usr/share/keyrings/debian-archive-keyring.gpg",
                include,
                "bookworm",
                &text(&partial),
            ],
        )?;
        fs::rename(partial, &archive)?;
    }
    Ok(archive)
}

/// Writes the files that cargo would produce in the `Dockerfile`, and returns their directory.
fn prebuilt(work: &Path) -> Result<PathBuf> {
    let directory = work.join("prebuilt");
    notices::write(&directory.join("notices"))?;
    static_binary::link_debug(&directory.join("quorate"))?;
    Ok(directory)
}

/// Runs a script in new namespaces, so that none of its mounts and processes outlives it.
fn script(name: &str, more_namespaces: &[&str], env: &[(&str, String)]) -> Result<()> {
    let namespaces = ["--mount", "--pid", "--mount-proc", "--kill-child"];
    let path = format!("suites/packages/{name}.sh");
    let args = [&namespaces[..], more_namespaces, &["bash", &path]].concat();
    let env = Vec::from_iter(env.iter().map(|(name, value)| (*name, value.as_str())));
    shell::run_with("unshare", &args, &env)
}
