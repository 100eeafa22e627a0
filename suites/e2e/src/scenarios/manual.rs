//! Sends the manual's commands to a real API server, exactly as they are printed.
//!
//! The Kubernetes quickstart is executed, and its output is compared with the page. On the other
//! pages, commands that change something run with `--dry-run=server`. That shows that they are
//! accepted, and the other scenarios test their effects.

use super::chart::create_namespace;
use super::cluster::plain;
use super::{Kube, now, seconds_since};
use anyhow::{Context, Result, ensure};
use quorate_support::{shell, transcript};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

const PAGES: &[&str] = &[
    "docs/backup.md",
    "docs/install.md",
    "docs/monitoring.md",
    "docs/reference/labels.md",
    "docs/runbook.md",
    "docs/security.md",
    "docs/standby.md",
    "docs/storage.md",
    "docs/troubleshooting.md",
    "docs/upgrades.md",
];
/// The clusters that the pages refer to, and their namespace.
const CLUSTERS: &[&str] = &["demo", "orders", "example"];
const NAMESPACE: &str = "data";
const QUICKSTART: &str = "docs/start/quickstart-kubernetes.md";
const NEWCOMER: &str = "newcomer";
/// Prefixes of quickstart commands to skip, because the image and the operator are already there.
const DONE: &[&str] = &["docker ", "kind ", "helm "];
/// The kubectl subcommands that modify objects.
const CHANGES: &[&str] = &[
    "annotate", "apply", "delete", "drain", "label", "patch", "scale",
];
/// The read-only kubectl subcommands that exit without user input.
const LOOKS: &[&str] = &["describe", "get"];
/// Documented commands to skip, because they need a running member or other objects, or conflict
/// with the chart.
const ELSEWHERE: &[&str] = &[
    " pv ",
    "=$id",
    "annotate --overwrite pvc",
    "deploy/install.yaml",
    "describe pod",
    "describe pvc",
    "describe statefulset",
    "get secret",
    "kubectl quorate",
    "logs",
    "port-forward",
    "rollout",
];

/// The quickstart works as shown, and the API server accepts every other command in the manual.
pub fn commands(kube: &Kube) -> Result<()> {
    follow_quickstart(kube)?;
    create_namespace(kube, NAMESPACE)?;
    // Create the KvClusters paused: the commands need the objects, but no pods.
    for name in CLUSTERS {
        let manifest = plain(name, 1, "  paused: true\n");
        let args = ["create", "--namespace", NAMESPACE, "--filename=-"];
        let output = kube.try_kubectl(&args, &manifest)?;
        ensure!(output.status.success(), "{output:?}");
    }
    let config = in_namespace(kube, NAMESPACE)?;
    let root = shell::root();
    let node = kube.kubectl(&[
        "get",
        "nodes",
        "--output=jsonpath={.items[0].metadata.name}",
    ])?;
    let mut tried = 0;
    for page in PAGES {
        let text = shell::read(&shell::root().join(page))?;
        for command in commands_of(&text) {
            let Some(command) = to_try(&command, &node) else {
                continue;
            };
            run(typed(kube, &config, &root, &command))
                .with_context(|| format!("{page}: `{command}`"))?;
            tried += 1;
        }
    }
    ensure!(tried >= 20, "only {tried} commands were found");
    println!("  {tried} commands of {} pages are accepted", PAGES.len());
    let args = ["delete", "namespace", NAMESPACE, "--wait=false"];
    kube.kubectl(&args).map(drop)
}

/// Returns the kubectl commands in a page's code blocks and inline code.
fn commands_of(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut block = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            block = !block;
        } else if block {
            found.push(line.trim().to_owned());
        } else {
            found.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }
    // Two words, such as `kubectl describe`, only mention a command and cannot be run.
    found.retain(|code| code.starts_with("kubectl ") && code.split(' ').count() > 2);
    found
}

/// Rewrites a command so that it neither blocks nor changes anything. Returns `None` to skip it.
fn to_try(command: &str, node: &str) -> Option<String> {
    let command = command.split("  #").next().unwrap_or(command).trim();
    let command = command.trim_end_matches('&').trim_end();
    let command = command.trim_end_matches(" -w").trim_end_matches(" --watch");
    let command = command
        .replace("NODE", node)
        .replace("-n shop", &format!("-n {NAMESPACE}"));
    if ELSEWHERE.iter().any(|words| command.contains(words)) {
        return None;
    }
    let has = |verbs: &[&str]| {
        verbs
            .iter()
            .any(|verb| command.split(' ').any(|word| word == *verb))
    };
    match (has(CHANGES), has(LOOKS)) {
        // Force conflicts, because Helm already owns the fields of these objects.
        (true, _) if command.contains("--server-side") => {
            Some(format!("{command} --force-conflicts --dry-run=server"))
        }
        (true, _) => Some(format!("{command} --dry-run=server")),
        (false, true) if !command.ends_with("pod") && !command.contains("NAME") => Some(command),
        (false, _) => None,
    }
}

/// Writes a kubeconfig with this default namespace, and returns its path.
fn in_namespace(kube: &Kube, namespace: &str) -> Result<PathBuf> {
    let config = kube
        .run()
        .join("tmp")
        .join(format!("{namespace}.kubeconfig"));
    std::fs::copy(kube.run().kubeconfig(), &config)?;
    let line = format!("kubectl config set-context --current --namespace={namespace}");
    run(typed(kube, &config, &shell::root(), &line))?;
    Ok(config)
}

/// Returns a command that runs `line` in a shell, as a user would type it.
fn typed(kube: &Kube, config: &Path, folder: &Path, line: &str) -> Command {
    let mut command = kube.command("sh");
    command.args(["-c", line]).env("KUBECONFIG", config);
    command.current_dir(folder);
    command
}

fn run(mut command: Command) -> Result<()> {
    let output = command.output().context("cannot start a shell")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", said.trim());
    Ok(())
}

/// Runs the commands of the quickstart, which include those of the README.
fn follow_quickstart(kube: &Kube) -> Result<()> {
    create_namespace(kube, NEWCOMER)?;
    let config = in_namespace(kube, NEWCOMER)?;
    // Keep the files that the commands write out of the source tree.
    let folder = kube.run().join("tmp").join(NEWCOMER);
    std::fs::create_dir_all(&folder)?;
    if !folder.join("deploy").exists() {
        symlink(shell::root().join("deploy"), folder.join("deploy"))?;
    }
    let start = now();
    let mut steps = transcript::parse(&shell::read(&shell::root().join(QUICKSTART))?)?;
    steps.retain(|step| !DONE.iter().any(|tool| step.command.starts_with(tool)));
    ensure!(steps.len() >= 6, "{QUICKSTART} has only {steps:?}");
    let sh = |script: &str| typed(kube, &config, &folder, script);
    transcript::run(&steps, &sh).context(QUICKSTART)?;
    let count = steps.len();
    let seconds = seconds_since(start);
    println!("  {count} commands of the quickstart work as shown, in {seconds:.1} s");
    let args = ["delete", "namespace", NEWCOMER, "--wait=false"];
    kube.kubectl(&args).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubectl_commands_in_docs_are_extracted_and_turned_into_dry_runs() {
        let page = "Say `kubectl get kvc demo -o wide` or `kubectl describe`.\n\
                    ```\nkubectl get kvc -w\nkubectl scale kvc demo --replicas=5   # more\n\
                    kubectl port-forward svc/a 2379 &\nhelm list\n```\n";
        let found = commands_of(page);
        let tried: Vec<String> = found.iter().filter_map(|line| to_try(line, "n")).collect();
        assert_eq!(
            tried,
            [
                "kubectl get kvc demo -o wide",
                "kubectl get kvc",
                "kubectl scale kvc demo --replicas=5 --dry-run=server",
            ]
        );
        let drain = to_try("kubectl drain NODE --ignore-daemonsets", "n1").unwrap();
        assert_eq!(
            drain,
            "kubectl drain n1 --ignore-daemonsets --dry-run=server"
        );
    }
}
