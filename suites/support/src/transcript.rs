//! Runs the commands of a Markdown page, and compares their output with what the page shows.
//!
//! In a `console` block, a command starts with `$ ` and is followed by its output, which includes
//! standard error. In an `sh` block, each line is a command whose output is not compared. In both,
//! indented lines, `done` and here-documents continue a command. Every command must succeed.
//!
//! The comparison ignores the amount of white space, and has two wildcards:
//!
//! - `...` matches any text within a line.
//! - A time such as `2026-01-31T14:30:00.250Z` matches any other time.
//!
//! Each command runs in a new shell, which first repeats the earlier `export` commands. A command
//! that ends with `&` runs until the end of the page, and the next one is retried while it starts.

use crate::wait;
use anyhow::{Context, Result, ensure};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const BACKGROUND_START_TIMEOUT: Duration = Duration::from_secs(30);

/// One command of a page.
#[derive(Debug, PartialEq)]
pub struct Step {
    /// The text for the shell, which can have several lines.
    pub command: String,
    /// The output that the page shows, or `None` in an `sh` block.
    pub output: Option<String>,
}

/// Returns the commands in the `console` and `sh` blocks of a page.
pub fn parse(page: &str) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let mut lines = block.lines().peekable();
        let prompt = match lines.next() {
            Some("console") => "$ ",
            Some("sh") => "",
            Some("") => anyhow::bail!("this code block has no language:{block}"),
            _ => continue,
        };
        while let Some(line) = lines.next() {
            let command = line.strip_prefix(prompt);
            let command = command.with_context(|| format!("{line:?} has no prompt"))?;
            let mut command = vec![command];
            if let Some((_, end)) = line.split_once("<<") {
                let end = end.trim_matches('\'');
                command.extend(lines.by_ref().take_while(|line| *line != end));
                command.push(end);
            }
            let mut take = |belongs: fn(&&str) -> bool| {
                Vec::from_iter(std::iter::from_fn(|| lines.next_if(belongs)))
            };
            command.extend(take(|line| line.starts_with(' ') || *line == "done"));
            let output = (!prompt.is_empty()).then(|| take(|line| !line.starts_with("$ ")));
            steps.push(Step {
                command: command.join("\n"),
                output: output.map(|lines| lines.join("\n")),
            });
        }
    }
    Ok(steps)
}

/// Runs the steps in order, up to the first that fails. `shell` returns the process for a script.
pub fn run(steps: &[Step], shell: &dyn Fn(&str) -> Command) -> Result<()> {
    let mut background = Vec::new();
    let result = run_steps(steps, shell, &mut background);
    for mut child in background {
        child.kill()?;
        child.wait()?;
    }
    result
}

fn run_steps(
    steps: &[Step],
    shell: &dyn Fn(&str) -> Command,
    background: &mut Vec<Child>,
) -> Result<()> {
    let mut prelude = "exec 2>&1\n".to_owned();
    let mut timeout = Duration::ZERO;
    for step in steps {
        if let Some(command) = step.command.strip_suffix(" &") {
            let mut process = shell(&format!("{prelude}exec {command}"));
            background.push(process.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?);
            timeout = BACKGROUND_START_TIMEOUT;
            continue;
        }
        let mut result = Ok(());
        // The error of the last attempt is more useful than that of the timeout.
        let _ = wait::until(&step.command, std::mem::take(&mut timeout), || {
            result = check(step, shell(&format!("{prelude}{}", step.command)));
            result.is_ok()
        });
        result.with_context(|| format!("$ {}", step.command))?;
        if step.command.starts_with("export ") {
            prelude = format!("{prelude}{}\n", step.command);
        }
    }
    Ok(())
}

fn check(step: &Step, mut process: Command) -> Result<()> {
    let output = process.output().context("cannot start a shell")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{}:\n{printed}", output.status);
    if let Some(shown) = &step.output {
        ensure!(
            matches(shown, &printed),
            "the page shows:\n{shown}\n\nbut the command printed:\n{printed}"
        );
    }
    Ok(())
}

fn matches(shown: &str, printed: &str) -> bool {
    let shown = normalize(shown);
    let printed = normalize(printed);
    shown.len() == printed.len() && shown.iter().zip(&printed).all(|(a, b)| line_matches(a, b))
}

/// Returns the lines with single spaces between their words, and with a placeholder for each time.
fn normalize(text: &str) -> Vec<String> {
    let is_time = |word: &str| word.get(10..11) == Some("T") && word.ends_with('Z');
    let line = |line: &str| {
        let words = line.split_whitespace();
        Vec::from_iter(words.map(|word| if is_time(word) { "<time>" } else { word })).join(" ")
    };
    text.trim_end().lines().map(line).collect()
}

fn line_matches(pattern: &str, line: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once("...") else {
        return pattern == line;
    };
    line.strip_prefix(start).is_some_and(|rest| {
        (0..=rest.len()).any(|at| rest.get(at..).is_some_and(|it| line_matches(pattern, it)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_page(page: &str) -> Result<()> {
        run(&parse(page)?, &|script| {
            let mut sh = Command::new("sh");
            sh.args(["-c", script]);
            sh
        })
    }

    #[test]
    fn doc_example_commands_can_span_lines_and_keep_exported_variables() {
        let page = "```sh\nexport A=1\necho ignored\n```\n```yaml\nnot: run\n```\n\
                    ```console\n$ cat <<'END'\nx\nEND\nx\n$ echo $A \\\n    2\n1 2\n```\n";
        assert_eq!(parse(page).unwrap().len(), 4);
        run_page(page).unwrap();
    }

    #[test]
    fn doc_example_fails_on_nonzero_exit_or_unexpected_output() {
        for block in [
            "sh\nfalse",
            "console\n$ echo warning >&2",
            "console\n$ echo a\nb",
            "console\necho no prompt",
            "\necho no language",
        ] {
            assert!(run_page(&format!("```{block}\n```\n")).is_err(), "{block}");
        }
    }

    #[test]
    fn expected_output_wildcards_match_only_within_one_line() {
        assert!(matches("a   ... ms", "a 12 ms\n"));
        assert!(matches("2026-01-31T14:30:00Z a", "2031-05-01T01:02:03Z a"));
        assert!(!matches("2026-01-31T14:30:00Z", "never"));
        assert!(!matches("a ... ms", "a 12 s"));
        assert!(!matches("a ...", "a b\nc"));
    }
}
