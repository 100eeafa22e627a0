//! `cargo xtask site`: `docs/` as a site with search, and the references that are generated: every
//! field of the resource, and the help of every command.

use crate::checks;
use anyhow::{Context, Result, ensure};
use quorate_support::{conda, shell};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

const MDBOOK: &str = "0.5.2";
/// Pages of the site that lie beside `docs/`.
const AT_THE_ROOT: [&str; 5] = [
    "README.md",
    "SECURITY.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
];

pub fn run() -> Result<()> {
    let (folder, program) = (
        shell::target().join("site"),
        std::env::var("QUORATE_BIN").or_else(|_| checks::built("--bin", "quorate"))?,
    );
    let source = folder.join("src");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    // In the layout of the repository, so that links mean the same in both.
    for part in [
        "docs",
        "deploy",
        "examples",
        "api/examples",
        "node/examples",
        "charts/quorate-operator/README.md",
    ]
    .iter()
    .chain(&AT_THE_ROOT)
    {
        for file in shell::output("git", &["ls-files", part])?.lines() {
            fs::create_dir_all(
                source
                    .join(file)
                    .parent()
                    .context("a file lies in a folder")?,
            )?;
            fs::copy(shell::root().join(file), source.join(file))?;
        }
    }
    let summary = shell::read(&source.join("docs/SUMMARY.md"))?;
    fs::write(
        source.join("SUMMARY.md"),
        summary.replace("](", "](docs/").replace("docs/../", ""),
    )?;
    fs::rename(source.join("docs/book.toml"), folder.join("book.toml"))?;
    fs::remove_file(source.join("docs/SUMMARY.md"))?;
    fs::write(source.join("docs/kvcluster.md"), resource()?)?;
    let plugin = folder.join("kubectl-quorate");
    std::os::unix::fs::symlink(&program, &plugin)?;
    let mut commands = "# Commands\n\nGenerated from `--help`.\n".to_owned();
    help(Path::new(&program), &["quorate"], &mut commands)?;
    help(&plugin, &["kubectl quorate"], &mut commands)?;
    fs::write(source.join("docs/commands.md"), commands)?;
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

/// Every page is in the table of contents, and every link leads somewhere.
fn check_pages(source: &Path, summary: &str) -> Result<()> {
    for page in shell::files(&source.to_string_lossy(), ".md")? {
        let name = page.file_name().unwrap_or_default().to_string_lossy();
        ensure!(
            name == "SUMMARY.md" || summary.contains(&*name),
            "docs/SUMMARY.md lacks {name}"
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

/// The help of a command, and of all below it. Options of every verb are told once.
fn help(program: &Path, words: &[&str], page: &mut String) -> Result<()> {
    let text = shell::output(&program.to_string_lossy(), &[&words[1..], &["-h"]].concat())?;
    let is_repeated = |part: &&str| {
        words.len() > 1 && (part.starts_with("Options of every verb:") || part.starts_with("TLS:"))
    };
    let own = Vec::from_iter(text.split("\n\n").filter(|part| !is_repeated(part))).join("\n\n");
    let heading = "#".repeat(words.len() + 1);
    page.push_str(&format!(
        "\n{heading} {}\n\n```text\n{}\n```\n",
        words.join(" "),
        own.trim_end()
    ));
    let listed = text
        .lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| !line.is_empty());
    let verbs = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    for verb in verbs.filter(|verb| !matches!(*verb, "" | "help")) {
        help(program, &[words, &[verb]].concat(), page)?;
    }
    Ok(())
}

fn resource() -> Result<String> {
    let definition: Value =
        serde_saphyr::from_str(&shell::read(&shell::root().join("deploy/crds.yaml"))?)?;
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut page =
        "# KvCluster\n\nGenerated from the schema; `kubectl explain kvc.spec` says the same.\n"
            .to_owned();
    for part in ["spec", "status"] {
        section(part, &schema[part], &mut page);
    }
    Ok(page)
}

/// A table of the fields of an object, then a section for each that has fields of our own.
fn section(path: &str, schema: &Value, page: &mut String) {
    let Some(fields) = schema["properties"].as_object() else {
        return;
    };
    page.push_str(&format!(
        "\n## {path}\n\n| Field | Type | Default | Meaning |\n|---|---|---|---|\n"
    ));
    for (name, field) in fields {
        let choices = field["enum"]
            .as_array()
            .map(|all| Vec::from_iter(all.iter().filter_map(Value::as_str)).join(", "));
        let kind = choices.unwrap_or_else(|| {
            field["type"]
                .as_str()
                .unwrap_or("number or string")
                .to_owned()
        });
        let default = match &field["default"] {
            Value::Null | Value::Object(_) => String::new(),
            value => format!("`{value}`"),
        };
        let meaning = field["description"]
            .as_str()
            .unwrap_or_default()
            .replace('\n', " ")
            .replace('|', "\\|");
        page.push_str(&format!("| `{name}` | {kind} | {default} | {meaning} |\n"));
    }
    for (name, field) in fields {
        // Kubernetes' own types come without descriptions, and have a reference of their own.
        let (suffix, inner) = field
            .get("items")
            .map_or(("", field), |items| ("[]", items));
        let mut below = inner["properties"].as_object().into_iter().flatten();
        if below.any(|(_, field)| field["description"].is_string()) {
            section(&format!("{path}.{name}{suffix}"), inner, page);
        }
    }
}

/// Installs mdBook if it is missing, and returns its path.
pub fn mdbook() -> Result<PathBuf> {
    conda::rust_program("mdbook", MDBOOK)
}
