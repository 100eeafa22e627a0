//! `cargo xtask publish`: pushes the images of a release, and collects its other files.
//!
//! In the repository, the chart and the manifests name an image that is only a local tag. The
//! published ones name the image that was pushed.

use super::{
    CHART, CHECKSUMS, VERSION, deployed, file_name, fresh, krew, package_chart, text,
    write_checksums,
};
use crate::chart;
use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_support::{conda, shell};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The image's repository in this checkout.
pub const LOCAL_REPOSITORY: &str = "quorate/quorate";

#[derive(Args)]
pub struct Options {
    /// The registry and repository to push to, without a tag. Log in with `docker login` first.
    #[arg(long, value_name = "REPOSITORY", value_parser = parse_repository)]
    image: String,
    /// The URL of the directory in which the files will be published.
    #[arg(long, value_parser = parse_url)]
    url: String,
    /// The output of `cargo xtask dist`, with one directory for each architecture.
    #[arg(required = true, value_name = "DIRECTORY")]
    directories: Vec<PathBuf>,
}

/// Installs the program that talks to registries, and returns its path.
pub fn crane() -> Result<PathBuf> {
    conda::required("crane", "0.21.6", "crane")
}

pub fn run(options: &Options) -> Result<()> {
    let crane = crane()?;
    let helm = chart::helm()?;

    let mut files = Vec::new();
    for directory in &options.directories {
        files.extend(verified_files(&std::path::absolute(directory)?)?);
    }
    let (images, others): (Vec<PathBuf>, Vec<PathBuf>) =
        files.into_iter().partition(|file| is_image(file));
    let names = BTreeSet::from_iter(images.iter().map(|image| file_name(image)));
    ensure!(
        names.len() == images.len(),
        "two directories are for the same architecture: name each one once"
    );

    let out = fresh("publish")?;
    for file in others {
        fs::copy(&file, out.join(file_name(&file)))?;
    }

    // This replaces the chart that was collected.
    write_chart(&helm, &options.image, &out)?;
    for source in [
        deployed("", "install.yaml"),
        deployed("compose", "compose.yaml"),
    ] {
        let published = with_repository(&shell::read(&source)?, &options.image);
        fs::write(out.join(file_name(&source)), published)?;
    }
    krew::write_manifest(&options.url, &out)?;
    write_checksums(&out)?;

    // A push cannot be taken back, so it comes last.
    push(&crane, &options.image, &images)
}

fn parse_repository(text: &str) -> Result<String> {
    let is_allowed = |it: char| matches!(it, 'a'..='z' | '0'..='9' | '.' | '_' | '-' | '/' | ':');
    let (host, path) = text.split_once('/').unwrap_or_default();
    ensure!(
        host.contains(['.', ':'])
            && !path.split('/').any(str::is_empty)
            && !path.contains(':')
            && text.chars().all(is_allowed),
        "write the registry and the repository in lower case and without a tag, as in \
         registry.example.com/team/quorate"
    );
    Ok(text.to_owned())
}

fn parse_url(text: &str) -> Result<String> {
    let rest = text.strip_prefix("https://").unwrap_or_default();
    ensure!(
        !rest.is_empty() && rest.chars().all(|it| it.is_ascii_graphic()),
        "write an https:// URL without spaces"
    );
    Ok(text.to_owned())
}

/// Verifies the files of one architecture, and returns their paths.
fn verified_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let remedy = || {
        format!(
            "{} is not the output of `cargo xtask dist` for version {VERSION}",
            directory.display()
        )
    };
    let verify = r#"cd "$0" && sha256sum --check --quiet "$1" >&2"#;
    shell::output("sh", &["-c", verify, &text(directory), CHECKSUMS]).with_context(remedy)?;

    let checksums = shell::read(&directory.join(CHECKSUMS))?;
    let names = checksums.lines().filter_map(|line| line.split_once("  "));
    let files = Vec::from_iter(names.map(|(_digest, name)| directory.join(name)));
    ensure!(files.iter().any(|file| is_image(file)), remedy());
    Ok(files)
}

fn is_image(file: &Path) -> bool {
    file_name(file).starts_with(&image_prefix())
}

/// Returns the part of an image archive's name that precedes the architecture.
pub fn image_prefix() -> String {
    format!("quorate-image-{VERSION}-")
}

fn write_chart(helm: &Path, repository: &str, out: &Path) -> Result<()> {
    let copy = fresh("publish-chart")?;
    shell::copy_dir(&shell::root().join(CHART), &copy)?;
    for file in shell::files(&text(&copy), "")? {
        fs::write(&file, with_repository(&shell::read(&file)?, repository))?;
    }
    package_chart(helm, &copy, out)
}

/// Names another repository in a manifest, and allows Compose to pull from it.
fn with_repository(manifest: &str, repository: &str) -> String {
    manifest
        .split_inclusive('\n')
        .filter(|line| !line.trim_start().starts_with("pull_policy: never"))
        .map(|line| line.replace(LOCAL_REPOSITORY, repository))
        .collect()
}

/// Pushes the image of each architecture, and then the index that lists them all.
fn push(crane: &Path, repository: &str, images: &[PathBuf]) -> Result<()> {
    let index = format!("{repository}:{VERSION}");
    let mut manifests = Vec::new();
    for image in images {
        let name = file_name(image).replace(&image_prefix(), "");
        let tag = format!("{index}-{}", name.trim_end_matches(".tar"));
        shell::run(&text(crane), &["push", &text(image), &tag])?;
        manifests.push(tag);
    }

    let append = ["index", "append", "--docker-empty-base"];
    let lists = ["--manifest", &manifests.join(","), "--tag", &index];
    shell::run(&text(crane), &[&append[..], &lists].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_needs_a_registry_and_has_no_tag() {
        for good in [
            "registry.example.com/team/quorate",
            "127.0.0.1:5000/quorate",
        ] {
            assert_eq!(parse_repository(good).unwrap(), good);
        }
        for bad in [
            "",
            "quorate/quorate",
            "r.example/",
            "r.example/q/",
            "r.example/q:1",
            "r.example/Team/q",
        ] {
            assert!(parse_repository(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn url_needs_https_and_has_no_spaces() {
        let good = "https://example.com/quorate/v1";
        assert_eq!(parse_url(good).unwrap(), good);

        for bad in [
            "",
            "https://",
            "http://example.com",
            "https://a.example/b c",
        ] {
            assert!(parse_url(bad).is_err(), "{bad}");
        }
    }
}
