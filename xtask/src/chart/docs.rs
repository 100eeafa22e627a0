//! Checks that the troubleshooting page covers every condition reason, and that the repository
//! paths in the operations guides exist.

use crate::surface::variant_names;
use crate::tidy::{Finding, without_tests};
use anyhow::Result;
use quorate_support::shell;
use std::collections::BTreeSet;

const TROUBLESHOOTING: &str = "docs/troubleshooting.md";
/// The source files that set condition reasons.
const SOURCES: [&str; 4] = [
    "operator/src/status/pending.rs",
    "operator/src/status/conditions.rs",
    "operator/src/status/ready.rs",
    "operator/src/certificates/view.rs",
];
const DOCUMENTS: [&str; 18] = [
    "docs/backup.md",
    "docs/deploy.md",
    "docs/install.md",
    "docs/integrations.md",
    "docs/keyspaces.md",
    "docs/kubeadm.md",
    "docs/migrate.md",
    "docs/monitoring.md",
    "docs/production.md",
    "docs/reference/labels.md",
    "docs/restore.md",
    "docs/runbook.md",
    "docs/security.md",
    "docs/standby.md",
    "docs/storage.md",
    "docs/troubleshooting.md",
    "docs/upgrades.md",
    "charts/quorate-operator/README.md",
];

/// A tidy rule: every reason of a main condition has a troubleshooting entry, and every entry names
/// a reason that the operator reports.
pub fn every_reason_is_explained() -> Result<Vec<Finding>> {
    let read = |path: &str| shell::read(&shell::root().join(path));
    // A reason's name differs from its `Reason` variant only in letter case.
    let mut used = BTreeSet::new();
    for path in SOURCES {
        let text = read(path)?;
        let rests = without_tests(&text).split("Reason::").skip(1);
        let variants = rests.filter_map(|rest| rest.split(|c: char| !c.is_alphabetic()).next());
        used.extend(variants.map(str::to_lowercase));
    }
    let code = read("operator/src/condition.rs")?;
    let page = read(TROUBLESHOOTING)?;
    let given = BTreeSet::from_iter(variant_names(&code, "Reason"));
    let headings = page.lines().filter_map(|line| line.strip_prefix("### "));
    let explained = BTreeSet::from_iter(headings.flat_map(|line| line.split(", ")));
    let missing = given
        .difference(&explained)
        .filter(|reason| used.contains(&reason.to_lowercase()))
        .map(|reason| format!("{TROUBLESHOOTING}: no entry `### {reason}`"));
    let unknown = explained.difference(&given).map(|reason| {
        format!("{TROUBLESHOOTING}: `### {reason}` is no reason that the operator gives")
    });
    Ok(missing.chain(unknown).collect())
}

/// A tidy rule: every repository path that the pages in `DOCUMENTS` mention exists.
pub fn documents_name_what_exists() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for document in DOCUMENTS {
        let text = shell::read(&shell::root().join(document))?;
        for word in text.split([' ', '`', '(', ')', '\n', ',', ';', '"']) {
            let path = word.split('#').next().unwrap_or_default();
            let path = path.trim_end_matches(['.', ':']);
            let ours = ["deploy/", "docs/", "charts/"]
                .iter()
                .any(|folder| path.starts_with(folder));
            if ours && !shell::root().join(path).exists() {
                found.push(format!("{document}: `{path}` does not exist"));
            }
        }
    }
    Ok(found)
}
