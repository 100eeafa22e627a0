//! Checks that every etcdctl command and flag appears in a script, or is exempt with a reason.

use super::script::{self, Step};
use anyhow::{Result, ensure};
use quorate_support::shell;
use std::path::Path;

/// The prefixes of the commands and flags that are not compared, each with its reason.
#[rustfmt::skip]
const LEFT_OUT: &[(&str, &str)] = &[
    ("check", "it is a load test; see `cargo xtask bench`"),
    ("completion", "does not contact a server"),
    ("help", "does not contact a server"),
    ("options", "does not contact a server"),
    ("version", "does not contact a server"),
    ("make-mirror --dest-cacert", "these clusters have no TLS"),
    ("make-mirror --dest-cert", "these clusters have no TLS"),
    ("make-mirror --dest-key", "these clusters have no TLS"),
];

pub fn check(etcdctl: &Path) -> Result<()> {
    let mut lines = Vec::new();
    for path in shell::files("suites/compat", ".txt")? {
        for step in script::parse(&shell::read(&path)?)? {
            if let Step::Run(command) = step {
                lines.push(command.line + " ");
            }
        }
    }
    let mut uses = Vec::new();
    collect(&etcdctl.to_string_lossy(), &[], &mut uses)?;
    let is_left_out = |used: &String| LEFT_OUT.iter().any(|(start, _)| used.starts_with(start));
    let is_in_a_script = |used: &&String| {
        let (command, flag) = used.split_at(used.find("--").unwrap_or(used.len()));
        let has_flag = |line: &String| line.split([' ', '=']).any(|word| word == flag);
        let mut lines = lines.iter().filter(|line| line.starts_with(command));
        lines.any(|line| flag.is_empty() || has_flag(line))
    };
    let all = uses.len();
    uses.retain(|used| !is_left_out(used));
    let (compared, missing): (Vec<_>, Vec<_>) = uses.iter().partition(is_in_a_script);
    ensure!(missing.is_empty(), "no script covers {missing:?}");
    let compared = compared.len();
    println!("compat: scripts cover {compared} of etcdctl's {all} commands and flags");
    Ok(())
}

/// Collects a command's subcommands and flags from its help, such as `lease grant ` and
/// `get --rev`.
fn collect(etcdctl: &str, command: &[&str], uses: &mut Vec<String>) -> Result<()> {
    let help = shell::output(etcdctl, &[command, &["--help"]].concat())?;
    let mut heading = String::new();
    let mut flags = Vec::new();
    let before = uses.len();
    for line in help.lines() {
        let mut words = line.split_whitespace();
        if !line.starts_with(' ') {
            heading = line.trim_end_matches(':').to_lowercase();
        } else if heading.ends_with(" commands") {
            let below = [command, &[words.next().unwrap_or_default()]].concat();
            collect(etcdctl, &below, uses)?;
        } else if heading.ends_with("flags") {
            flags.extend(words.find(|word| word.starts_with("--") && *word != "--help"));
        }
    }
    if uses.len() == before {
        let command = command.join(" ");
        uses.extend(
            flags
                .iter()
                .chain(&[""])
                .map(|flag| format!("{command} {flag}")),
        );
    }
    Ok(())
}
