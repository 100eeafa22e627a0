//! Parses the etcdctl scripts.
//!
//! Each line is an etcdctl command line, and `#` starts a comment. Words are split at spaces.
//! Single quotes keep spaces and support the escapes `\n`, `\t`, `\\` and `\xNN`. Commands are sent
//! to the first member by default.
//!
//! | Syntax | Meaning |
//! |---|---|
//! | `<TEXT` | A line of standard input for the previous command |
//! | `<'…'`, `<*N x` | Input without a newline: these bytes, or N times x |
//! | `@endpoint N`, `@all` | Sends the following commands to member N, or to all members |
//! | `@start` | Starts the fourth member, which must have been added |
//! | `@kill N` | Kills a member |
//! | `@settle` | Waits until connections are old enough for membership changes |
//! | `@young` | Restarts the script if connections are already that old |
//! | `~COMMAND` | Masks every ID in the output, for responses that reveal the leader |
//! | `&N COMMAND` | Kills the command after N lines of output; `&0` runs it in the background |
//! | `{m1}`, `{m1-endpoint}` | A member's ID and address |
//! | `{leader}`, `{follower}`, `{new}` | Members by role; `new` is added but not started |
//! | `{lease}` | The most recently granted lease |
//! | `{file}` | A path that the command can write to |

use anyhow::{Context, Result, bail};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// One line of a script.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Run etcdctl.
    Run(Command),
    /// Send the following commands to this member.
    Endpoint(usize),
    /// Send the following commands to all members.
    All,
    /// Start the fourth member.
    Start,
    /// Kill a member.
    Kill(usize),
    /// Wait until peer connections are old enough for membership changes.
    Settle,
    /// Restart the script if peer connections may already be old enough for membership changes.
    Young,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Command {
    /// The command line, without a `~` or `&N` prefix.
    pub line: String,
    /// The command's standard input.
    pub input: Vec<u8>,
    /// Whether all IDs in the output are masked.
    pub masked: bool,
    /// The number of output lines after which the command is killed. 0 runs it in the background.
    pub lines: Option<usize>,
}

pub fn parse(text: &str) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim_end();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(input) = line.strip_prefix('<') {
            let Some(Step::Run(command)) = steps.last_mut() else {
                bail!("line {}: input without a command before it", number + 1);
            };
            command.input.extend(stdin(input)?);
            continue;
        }
        let step = step(line).with_context(|| format!("line {}: {line}", number + 1))?;
        steps.push(step);
    }
    Ok(steps)
}

fn step(line: &str) -> Result<Step> {
    let Some(directive) = line.strip_prefix('@') else {
        let masked = line.starts_with('~');
        let line = line.trim_start_matches('~').trim();
        let (lines, line) = match line.strip_prefix('&').and_then(|rest| rest.split_once(' ')) {
            Some((lines, line)) => (Some(lines.parse()?), line),
            None => (None, line),
        };
        return Ok(Step::Run(Command {
            line: line.to_owned(),
            input: Vec::new(),
            masked,
            lines,
        }));
    };
    Ok(match directive.split_once(' ').unwrap_or((directive, "")) {
        ("endpoint", slot) => Step::Endpoint(slot.parse()?),
        ("kill", slot) => Step::Kill(slot.parse()?),
        ("all", "") => Step::All,
        ("start", "") => Step::Start,
        ("settle", "") => Step::Settle,
        ("young", "") => Step::Young,
        _ => bail!("unknown directive: use @endpoint N, @kill N, @all, @start, @settle or @young"),
    })
}

fn stdin(line: &str) -> Result<Vec<u8>> {
    if line.starts_with('\'') {
        let words = words(line)?.into_iter().map(OsString::into_vec);
        return Ok(words.flatten().collect());
    }
    if let Some(repeated) = line.strip_prefix('*') {
        let (times, what) = repeated.split_once(' ').context("write `<*N x`")?;
        return Ok(what.repeat(times.parse()?).into_bytes());
    }
    let line = line.strip_prefix(' ').unwrap_or(line);
    Ok(format!("{line}\n").into_bytes())
}

/// Splits a command line.
pub fn words(line: &str) -> Result<Vec<OsString>> {
    let mut words = Vec::new();
    let mut word = Vec::new();
    let mut quoted = false;
    let mut open = false;
    let mut bytes = line.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\'' => {
                quoted = !quoted;
                open = true;
            }
            b' ' if !quoted => {
                if open {
                    words.push(OsString::from_vec(std::mem::take(&mut word)));
                }
                open = false;
            }
            b'\\' if quoted => word.push(match bytes.next().context("a lone backslash")? {
                b'n' => b'\n',
                b't' => b'\t',
                b'x' => {
                    let digits = [bytes.next().unwrap_or(0), bytes.next().unwrap_or(0)];
                    u8::from_str_radix(std::str::from_utf8(&digits)?, 16)?
                }
                other => other,
            }),
            other => {
                word.push(other);
                open = true;
            }
        }
    }
    if quoted {
        bail!("the closing quote is missing");
    }
    if open {
        words.push(OsString::from_vec(word));
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_parser_preserves_spaces_and_escaped_bytes_in_quotes() {
        let words = words("put 'a b' '\\x00\\n' '' x").unwrap();
        let bytes: Vec<&[u8]> = words.iter().map(|word| word.as_encoded_bytes()).collect();
        assert_eq!(bytes, [&b"put"[..], b"a b", b"\x00\n", b"", b"x"]);
    }

    #[test]
    fn script_stdin_line_is_attached_to_the_preceding_command() {
        let text = "# a comment\n~put a\n< one\n<\n<'\\xff'\n<*3 ab\n\n@kill 2\n";
        let script = parse(text).unwrap();
        let command = Command {
            line: "put a".to_owned(),
            input: b"one\n\n\xffababab".to_vec(),
            masked: true,
            lines: None,
        };
        assert_eq!(script, [Step::Run(command), Step::Kill(2)]);
        assert!(parse("< input\n").is_err());
        assert!(parse("@stop\n").is_err());
    }
}
