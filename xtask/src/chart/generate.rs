//! Generates the chart's derived files, which are committed.
//!
//! These are the CRD template, the README with its table of values, the list of metrics in use, and
//! copies of the dashboards and alerts. The copies exist because Helm cannot read files outside the
//! chart.

use super::{dashboards, render, values};
use crate::tidy::Finding;
use anyhow::{Context, Result};
use quorate_support::shell;

const FIX: &str = "cargo xtask fix";
const CHART_YAML: &str = "charts/quorate-operator/Chart.yaml";

/// Returns the path and the content of each generated chart file.
fn generated() -> Result<Vec<(String, String)>> {
    let mut files = vec![
        (
            "charts/quorate-operator/templates/customresourcedefinition.yaml".to_owned(),
            crd_template()?,
        ),
        (
            // Copy the CRDs, because kustomize reads no file outside its directory.
            "deploy/kustomize/crd/crds.yaml".to_owned(),
            shell::read(&shell::root().join("deploy/crds.yaml"))?,
        ),
        (
            "charts/quorate-operator/README.md".to_owned(),
            values::readme()?,
        ),
        (CHART_YAML.to_owned(), chart_yaml()?),
        (dashboards::METRICS.to_owned(), dashboards::metrics_list()?),
    ];
    for (from, suffix) in [("deploy/dashboards", ".json"), ("deploy/alerts", ".yaml")] {
        for path in shell::files(from, suffix)? {
            // Skip subdirectories: the alert tests are not part of the chart.
            if path.parent() != Some(shell::root().join(from).as_path()) {
                continue;
            }
            let name = path
                .file_name()
                .context("a file has a name")?
                .to_string_lossy();
            let folder = from.trim_start_matches("deploy/");
            let copy = format!("charts/quorate-operator/files/{folder}/{name}");
            files.push((copy, shell::read(&path)?));
        }
    }
    Ok(files)
}

/// Writes every generated file. It needs no third-party tool.
pub fn write_generated() -> Result<()> {
    write_parts()?;
    super::settle(render::INSTALL, &render::install()?, true, FIX)
}

/// Writes the generated files that are inputs for rendering the chart.
pub(super) fn write_parts() -> Result<()> {
    for (path, text) in generated()? {
        super::settle(&path, &text, true, FIX)?;
    }
    Ok(())
}

/// A tidy rule: the committed generated files are up to date.
pub fn generated_files_are_current() -> Result<Vec<Finding>> {
    let files = generated()?;
    let mut found = Vec::new();
    for (path, text) in &files {
        if let Err(error) = super::settle(path, text, false, FIX) {
            found.push(error.to_string());
        }
    }
    let copies = shell::files("charts/quorate-operator/files", "")?;
    for copy in copies.iter().map(|path| shell::shown(path)) {
        if !files.iter().any(|(path, _)| *path == copy) {
            found.push(format!("{copy}: its source no longer exists: delete it"));
        }
    }
    Ok(found)
}

/// Returns `Chart.yaml` with the workspace's version wherever it names one.
fn chart_yaml() -> Result<String> {
    let version = env!("CARGO_PKG_VERSION");
    let versioned = [
        ("version: ", version.to_owned()),
        ("appVersion: ", format!("\"{version}\"")),
        ("      image: quorate/quorate:", version.to_owned()),
    ];
    let with_version =
        |line: &str| match versioned.iter().find(|(start, _)| line.starts_with(start)) {
            Some((start, value)) => format!("{start}{value}\n"),
            None => format!("{line}\n"),
        };
    Ok(shell::read(&shell::root().join(CHART_YAML))?
        .lines()
        .map(with_version)
        .collect())
}

/// Returns the CRDs as a template, because Helm never upgrades the files in `crds/`.
fn crd_template() -> Result<String> {
    let crds = shell::read(&shell::root().join("deploy/crds.yaml"))?;
    let documents: Result<Vec<String>> = crds.split("\n---\n").map(crd_document).collect();
    Ok(format!(
        "{{{{/* Generated from deploy/crds.yaml by `{FIX}`. Do not edit. */}}}}\n\
         {{{{- if .Values.crds.enabled }}}}\n\
         {}\
         {{{{- end }}}}\n",
        documents?.join("---\n")
    ))
}

/// Adds the chart's labels and annotations to one CRD.
fn crd_document(crd: &str) -> Result<String> {
    let (head, body) = crd
        .split_once("\nspec:\n")
        .context("a definition in deploy/crds.yaml has no spec")?;
    let head: String = head
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| format!("{line}\n"))
        .collect();
    // Escape `{{`, so that Helm does not interpret it.
    let body = body.trim_end().replace("{{", "{{ \"{{\" }}");
    Ok(format!(
        "{head}\
         \x20 labels:\n\
         \x20   {{{{- include \"quorate.labels\" . | nindent 4 }}}}\n\
         \x20 {{{{- if .Values.crds.keep }}}}\n\
         \x20 annotations:\n\
         \x20   # An uninstalled chart must not take every cluster with it.\n\
         \x20   helm.sh/resource-policy: keep\n\
         \x20 {{{{- end }}}}\n\
         spec:\n{body}\n"
    ))
}
