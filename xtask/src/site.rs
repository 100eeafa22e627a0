//! `cargo xtask site`: builds `docs/` into a searchable site with mdBook, and checks its links.

use anyhow::{Context, Result, ensure};
use quorate_support::{conda, shell};
use std::fs;
use std::path::{Path, PathBuf};

const MDBOOK: &str = "0.5.2";
/// Pages of the site that are outside `docs/`.
const AT_THE_ROOT: [&str; 5] = [
    "README.md",
    "SECURITY.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
];

pub fn run() -> Result<()> {
    let folder = shell::target().join("site");
    let source = folder.join("src");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    // Copy the repository's layout, so that relative links work on the site as in the repository.
    for part in [
        "docs",
        "deploy",
        "examples",
        "api/examples",
        "node/examples",
        "charts/quorate-operator/README.md",
        "suites/README.md",
    ]
    .iter()
    .chain(&AT_THE_ROOT)
    {
        for file in shell::output("git", &["ls-files", part])?.lines() {
            fs::create_dir_all(
                source
                    .join(file)
                    .parent()
                    .context("a file has a directory")?,
            )?;
            fs::copy(shell::root().join(file), source.join(file))?;
        }
    }
    let summary = shell::read(&source.join("docs/SUMMARY.md"))?;
    let chapters = summary.replace("](", "](docs/").replace("docs/../", "");
    // The README links to the table of contents, and mdBook renders only the pages that it lists.
    fs::write(
        source.join("SUMMARY.md"),
        chapters + "\n[Table of contents](docs/SUMMARY.md)\n",
    )?;
    fs::rename(source.join("docs/book.toml"), folder.join("book.toml"))?;
    check_pages(&source, &summary)?;
    shell::run(
        &mdbook()?.to_string_lossy(),
        &["build", &folder.to_string_lossy()],
    )?;
    println!(
        "site: open {}",
        shell::shown(&folder.join("book/index.html"))
    );
    Ok(())
}

/// Checks that every page is in the table of contents, and that every relative link resolves.
fn check_pages(source: &Path, summary: &str) -> Result<()> {
    for page in shell::files(&source.to_string_lossy(), ".md")? {
        let name = page.file_name().unwrap_or_default().to_string_lossy();
        ensure!(
            name == "SUMMARY.md" || summary.contains(&*name),
            "add {name} to docs/SUMMARY.md"
        );
        for rest in shell::read(&page)?.split("](").skip(1) {
            let target = rest.split([')', '#']).next().unwrap_or_default();
            let exists =
                target.is_empty() || target.contains("://") || page.with_file_name(target).exists();
            ensure!(
                exists,
                "{name} links to {target}, which is not part of the site"
            );
        }
    }
    Ok(())
}

/// Installs mdBook if it is missing, and returns its path.
pub fn mdbook() -> Result<PathBuf> {
    conda::rust_program("mdbook", MDBOOK)
}
