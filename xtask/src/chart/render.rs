//! Renders `deploy/install.yaml` and `deploy/kustomize` from the chart, for users without Helm.
//!
//! Rendering needs Helm. Each rendered file contains a digest of its inputs, including this file,
//! so that a tidy rule can detect a stale file without Helm. The CRD is copied from
//! `deploy/crds.yaml`, so a change to the Rust types does not need Helm either.

use super::tools::Tools;
use super::{chart, settle};
use crate::tidy::Finding;
use anyhow::{Context, Result, bail};
use quorate_support::shell;
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::process::Command;

const FIX: &str = "cargo xtask chart --fix";
/// The release name that the README uses. `helm install` with this name can adopt the objects that
/// `kubectl apply` created, because both select the operator's pods by the same labels.
const RELEASE: &str = "quorate";
/// The whole installation in one file.
pub const INSTALL: &str = "deploy/install.yaml";
const NAMESPACE: &str = "\
apiVersion: v1
kind: Namespace
metadata:
  name: quorate-system
  labels:
    # The operator meets the strictest Pod Security Standard.
    pod-security.kubernetes.io/enforce: restricted
";

struct Rendered {
    path: &'static str,
    about: &'static str,
    /// The chart values, as the argument of `--set`.
    set: &'static str,
    /// The templates to render. An empty list renders all of them.
    only: &'static [&'static str],
    namespace: bool,
}

const RENDERED: &[Rendered] = &[
    Rendered {
        path: "deploy/kustomize/operator/operator.yaml",
        about: "The operator for all namespaces.",
        set: "crds.enabled=false",
        only: &[],
        namespace: true,
    },
    Rendered {
        path: "deploy/kustomize/namespaced/operator.yaml",
        about: "The operator for its own namespace only, with Roles instead of ClusterRoles.",
        set: "crds.enabled=false,watchNamespaces={quorate-system},rbac.clusterReads=false,\
              rbac.aggregate=false,policies.warnings=false,policies.keyspaceProtection=false",
        only: &[],
        namespace: true,
    },
    Rendered {
        path: "deploy/kustomize/monitoring/monitoring.yaml",
        about: "Scrape targets and alerts for the Prometheus Operator.",
        set: "metrics.serviceMonitor.enabled=true,metrics.podMonitor.enabled=true,\
              metrics.prometheusRule.enabled=true",
        only: &[
            "templates/servicemonitor.yaml",
            "templates/podmonitor.yaml",
            "templates/prometheusrule.yaml",
        ],
        namespace: false,
    },
    Rendered {
        path: "deploy/kustomize/network-policy/network-policy.yaml",
        about: "The NetworkPolicy for traffic to and from the operator.",
        set: "networkPolicy.enabled=true",
        only: &["templates/networkpolicy.yaml"],
        namespace: false,
    },
];

/// Returns a digest of the inputs of the rendered files.
fn digest() -> Result<String> {
    let mut hash = Sha256::new();
    for path in shell::files("charts/quorate-operator", "")? {
        let shown = shell::shown(&path);
        let part = shown.trim_start_matches("charts/quorate-operator/");
        let rendered = part == "Chart.yaml"
            || part == "values.yaml"
            || part.starts_with("files/alerts")
            || (part.starts_with("templates/")
                && part != "templates/customresourcedefinition.yaml"
                && part != "templates/NOTES.txt"
                && !part.starts_with("templates/tests/"));
        if rendered {
            hash.update(part);
            hash.update(shell::read(&path)?);
        }
    }
    hash.update(include_str!("render.rs"));
    let mut text = String::new();
    for byte in hash.finalize().iter().take(8) {
        let _ = write!(text, "{byte:02x}");
    }
    Ok(text)
}

/// Checks, as a tidy rule, that the committed files were rendered from the current chart, and that
/// `install.yaml` consists of the current CRDs and operator manifest.
pub fn rendered_manifests_are_current() -> Result<Vec<Finding>> {
    let mark = format!("digest {}", digest()?);
    let mut found = Vec::new();
    for file in RENDERED {
        let text = std::fs::read_to_string(shell::root().join(file.path)).unwrap_or_default();
        if !text.lines().nth(1).unwrap_or_default().contains(&mark) {
            found.push(format!("{}: is out of date: run `{FIX}`", file.path));
        }
    }
    if let Err(error) = settle(INSTALL, &install()?, false, "cargo xtask fix") {
        found.push(error.to_string());
    }
    Ok(found)
}

/// Returns the content of `install.yaml`: the CRDs, followed by the operator manifest.
pub fn install() -> Result<String> {
    let crd = shell::read(&shell::root().join("deploy/crds.yaml"))?;
    let operator = RENDERED.first().context("the first file is the operator")?;
    let operator = shell::read(&shell::root().join(operator.path))?;
    let body = |text: &str| -> String {
        let lines = text.lines().skip_while(|line| line.starts_with('#'));
        lines.map(|line| format!("{line}\n")).collect()
    };
    Ok(format!(
        "# The CRDs and the operator for all namespaces:\n\
         #   kubectl apply --server-side -f deploy/install.yaml\n\
         # Generated from deploy/crds.yaml and the chart by `cargo xtask fix`. Do not edit.\n\
         {}---\n{}",
        body(&crd),
        body(&operator)
    ))
}

/// Renders all files and compares them with the committed ones or, with `fix`, writes them. Then
/// builds every kustomization.
pub fn run(tools: &Tools, fix: bool) -> Result<()> {
    let mark = digest()?;
    for file in RENDERED {
        settle(file.path, &render(tools, file, &mark)?, fix, FIX)?;
    }
    settle(INSTALL, &install()?, fix, FIX)?;
    let folders = shell::files("deploy", "kustomization.yaml")?;
    for path in &folders {
        let folder = path.parent().context("a file has a directory")?;
        let output = Command::new(&tools.kubectl)
            .arg("kustomize")
            .arg(folder)
            .output()
            .context("cannot start kubectl")?;
        if !output.status.success() {
            bail!(
                "kubectl kustomize {}:\n{}",
                shell::shown(folder),
                String::from_utf8_lossy(&output.stderr)
            );
        }
    }
    println!(
        "chart: {} rendered files, {} kustomizations",
        RENDERED.len() + 1,
        folders.len()
    );
    Ok(())
}

fn render(tools: &Tools, file: &Rendered, mark: &str) -> Result<String> {
    let folder = chart().to_string_lossy().into_owned();
    let mut args = vec![
        "template",
        RELEASE,
        &folder,
        "--namespace=quorate-system",
        "--skip-tests",
        "--set",
        file.set,
    ];
    for template in file.only {
        args.extend(["--show-only", template]);
    }
    let text = tools.helm(&args)?;
    let mut out = format!(
        "# {}\n# Rendered from charts/quorate-operator by `{FIX}`, digest {mark}. Do not edit.\n",
        file.about
    );
    if file.namespace {
        out.push_str(NAMESPACE);
    }
    let skip_first = !file.namespace;
    for (number, document) in documents(&text).enumerate() {
        if number > 0 || !skip_first {
            out.push_str("---\n");
        }
        out.push_str(&document);
    }
    Ok(out)
}

/// Splits Helm's output into objects, and removes the Helm-specific comments and labels.
fn documents(text: &str) -> impl Iterator<Item = String> {
    text.split("---\n").filter_map(|document| {
        let kept: String = document
            .lines()
            .filter(|line| !line.starts_with("# Source:") && !line.contains("helm.sh/chart:"))
            .map(|line| {
                let line = line.replace("managed-by: Helm", "managed-by: kubectl");
                format!("{}\n", line.trim_end())
            })
            .collect();
        kept.contains("kind:")
            .then(|| format!("{}\n", kept.trim_matches('\n')))
    })
}

#[cfg(test)]
mod tests {
    use super::documents;

    #[test]
    fn rendered_manifests_omit_helm_comments_and_labels() {
        let text = "---\n# Source: a\nkind: A\nmetadata:\n  labels:\n    helm.sh/chart: c-1\n---\n\n---\nkind: B\n";
        let found: Vec<String> = documents(text).collect();
        assert_eq!(found, ["kind: A\nmetadata:\n  labels:\n", "kind: B\n"]);
    }
}
