//! Generates `docs/reference/commands.md` from the help of `quorate` and `kubectl quorate`.

use crate::surface::subcommands;
use anyhow::{Context, Result, ensure};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const INTRODUCTION: &str = "\
# Command reference

This page shows the help of every command of [`quorate`](#quorate) and
[`kubectl quorate`](#kubectl-quorate). Global options appear only once, in those two sections. For
an introduction, read [the command line guide](../guides/command-line.md).

## Exit codes

| Code | Meaning |
|---|---|
| 0 | The command succeeded. |
| 1 | The request was rejected, or the command failed. |
| 2 | The arguments, the configuration or the input are invalid. |
| 3 | A write was sent, but its outcome is unknown. Check whether it was applied before you retry. |
| 4 | The data directory is damaged, in use, or belongs to another cluster or member. |

`quorate node` exits with 2 only for a command line that it cannot parse, such as an unknown flag. An invalid value or
configuration file makes it exit with 1.

If the command that `quorate lock` runs fails, `quorate lock` exits with that command's exit code.
";

pub fn page(binary: &Path) -> Result<String> {
    let mut page = INTRODUCTION.to_owned();
    for name in ["quorate", "kubectl quorate"] {
        let top = help(binary, &[name])?;
        ensure!(
            !subcommands(&top).is_empty(),
            "cannot find the commands in `{name} -h`"
        );
        section(binary, &[name], &top, &mut page)?;
    }
    Ok(page)
}

/// Adds the help of a command and of its subcommands. `top` is the help of the binary.
fn section(binary: &Path, words: &[&str], top: &str, page: &mut String) -> Result<()> {
    let level = "#".repeat(words.len() + 1);
    page.push_str(&format!("\n{level} {}\n\n", words.join(" ")));
    if words == ["quorate", "node"] {
        page.push_str("Runs one member of a cluster. See [Node flags](flags.md).\n");
        return Ok(());
    }
    let text = help(binary, words)?;
    let shown = without_shared(&text, if words.len() > 1 { top } else { "" });
    page.push_str(&format!("```text\n{shown}\n```\n"));
    for command in subcommands(&text) {
        section(binary, &[words, &[command]].concat(), top, page)?;
    }
    Ok(())
}

/// Removes trailing spaces from a help text, and the option groups that the top-level help has.
fn without_shared(text: &str, top: &str) -> String {
    let joined = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let top = joined(top);
    let is_shared = |part: &str| {
        let part = joined(part);
        let mut options = part.split(" -").skip(1);
        part.contains(": -") && options.all(|option| top.contains(&format!(" -{option}")))
    };
    let own = Vec::from_iter(text.split("\n\n").filter(|part| !is_shared(part))).join("\n\n");
    Vec::from_iter(own.trim_end().lines().map(str::trim_end)).join("\n")
}

/// The environment is cleared, because it can change the width and the defaults in the help.
fn help(binary: &Path, words: &[&str]) -> Result<String> {
    let output = Command::new(binary)
        .arg0(words[0].replace(' ', "-"))
        .args(&words[1..])
        .arg("-h")
        .env_clear()
        .output()
        .with_context(|| format!("cannot start {}", binary.display()))?;
    ensure!(output.status.success(), "`{} -h` failed", words.join(" "));
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_reference_omits_global_options_from_subcommands() {
        let top = "About\n\nGlobal:\n  --user  A user\n  --cert  A file\n";
        let text = "Get\n\nOptions: \n  --limit\n\nTLS:\n  --cert\n      A file\n";
        assert_eq!(without_shared(text, top), "Get\n\nOptions:\n  --limit");
    }
}
