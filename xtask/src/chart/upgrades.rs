//! Checks that an upgrade from each released chart renders the same objects as a new installation.
//!
//! With `--reuse-values`, Helm renders the new templates with the old chart's `values.yaml`. A
//! template must therefore treat a value that a release lacks as its default.

use super::chart;
use super::tools::Tools;
use anyhow::{Result, ensure};
use quorate_support::releases::RELEASES;
use quorate_support::shell;

pub fn render_like_an_installation(tools: &Tools) -> Result<()> {
    let copy = shell::target().join("chart-upgrade");
    let shown = copy.to_string_lossy();
    if copy.exists() {
        std::fs::remove_dir_all(&copy)?;
    }
    shell::run("cp", &["-r", &chart().to_string_lossy(), &shown])?;
    let render = || tools.helm(&["template", "quorate", &shown, "--kube-version=1.35.0"]);
    let installed = render()?;
    for release in RELEASES {
        let values = release
            .source()?
            .join("charts/quorate-operator/values.yaml");
        std::fs::copy(values, copy.join("values.yaml"))?;
        ensure!(
            render()? == installed,
            "the chart renders other objects with the values of {}: give each value that it lacks \
             a default in the template",
            release.commit
        );
    }
    println!("chart: upgrades from {} releases", RELEASES.len());
    Ok(())
}
