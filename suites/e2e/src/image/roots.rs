//! Collects the CA roots with which the image verifies a bucket's HTTPS certificate.
//!
//! They come from the files of Debian's package. The build machine's own bundle is not used,
//! because it also contains the CAs that were added locally, such as that of a proxy.

use super::archive::File;
use anyhow::{Context, Result, ensure};
use quorate_support::{packages, shell};
use std::path::Path;

/// The Debian package with Mozilla's roots.
const PACKAGE: &str = "ca-certificates";
/// The directory in which Debian's package installs the CA roots, one per file.
const SOURCE: &str = "/usr/share/ca-certificates/mozilla";
/// Where a member looks for the system's roots.
const BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The license notice of the roots, in the package and in the image.
const NOTICE: &str = "/usr/share/doc/ca-certificates/copyright";
/// Names a directory to use instead of [`SOURCE`], on a system without the package.
const VARIABLE: &str = "QUORATE_CA_ROOTS";

/// Returns the image's CA bundle. Installs Debian's `ca-certificates` package if it is missing.
pub fn file() -> Result<File> {
    let chosen = std::env::var_os(VARIABLE);
    if chosen.is_none() && !Path::new(SOURCE).is_dir() {
        packages::install(PACKAGE).with_context(|| {
            format!(
                "the image needs CA roots: install Debian's package {PACKAGE}, or set {VARIABLE} \
                 to a directory of *.crt files"
            )
        })?;
    }
    let bundle = bundle(Path::new(&chosen.unwrap_or_else(|| SOURCE.into())))?;
    Ok(File::text(BUNDLE.trim_start_matches('/'), &bundle))
}

pub fn notice() -> Result<File> {
    let text = shell::read(Path::new(NOTICE))?;
    Ok(File::text(NOTICE.trim_start_matches('/'), &text))
}

/// Joins the `*.crt` files of a directory, in the order of their names.
fn bundle(directory: &Path) -> Result<String> {
    let shown = directory.display();
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(|| format!("cannot list {shown}"))? {
        paths.push(entry?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|it| it == "crt"));
    paths.sort();
    let mut bundle = String::new();
    for path in paths {
        bundle.push_str(shell::read(&path)?.trim_end());
        bundle.push('\n');
    }
    ensure!(
        bundle.contains("-----BEGIN CERTIFICATE-----"),
        "{shown} has no *.crt file with a PEM certificate: reinstall {PACKAGE}, or set {VARIABLE} \
         to another directory"
    );
    Ok(bundle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_bundle_is_sorted_by_file_name_and_must_not_be_empty() {
        let directory = tempfile::tempdir().expect("a directory");
        assert!(bundle(directory.path()).is_err());
        let pem = |body| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----");
        for name in ["b.crt", "a.crt", "c.txt"] {
            std::fs::write(directory.path().join(name), pem(name)).expect("written");
        }
        assert_eq!(
            bundle(directory.path()).expect("a bundle"),
            format!("{}\n{}\n", pem("a.crt"), pem("b.crt"))
        );
    }
}
