//! Reads a new password from the terminal or from a file on standard input.

use quorate_api::text;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use std::io::IsTerminal as _;

use crate::failure::Failure;
use crate::input;

/// The maximum password length. bcrypt would ignore further bytes.
const BYTES_MAX: usize = 72;
const CTRL_C: u8 = 3;

/// Reads a password from standard input. On a terminal, it prompts twice and hides the input.
pub fn read() -> Result<String, Failure> {
    let rejected = |why: &str| Failure::usage(format!("{why}. Nothing was changed."));
    let input = if std::io::stdin().is_terminal() {
        let unread = |why| rejected(&format!("cannot read the password: {why}"));
        let typed = ask_unseen("Password: ").map_err(unread)?;
        if typed.trim_end_matches('\n').is_empty() {
            return Err(rejected("no password was typed"));
        }
        if typed != ask_unseen("Confirm password: ").map_err(unread)? {
            return Err(rejected("the passwords do not match"));
        }
        typed.into_bytes()
    } else {
        input::read(None, 1)?
    };
    parse(&input).map_err(|why| rejected(&why))
}

/// Returns the password in a file, without the BOM and the line end that an editor adds.
fn parse(file: &[u8]) -> Result<String, String> {
    let text = text::decode(file).map_err(|why| format!("the password {why}"))?;
    match text.lines().next().unwrap_or_default() {
        "" => Err("no password was given. Pipe it in as one line of text, or add `< FILE`".into()),
        line if line.contains(char::is_control) => {
            Err("the password contains a control character, such as a tab. Remove it".into())
        }
        line if line.len() > BYTES_MAX => Err(format!(
            "the password has {} bytes. Use at most {BYTES_MAX}, the limit of bcrypt",
            line.len()
        )),
        line => Ok(line.to_owned()),
    }
}

/// Reads a line from the terminal without showing it.
pub fn ask_unseen(prompt: &str) -> std::io::Result<String> {
    let stdin = std::io::stdin();
    let usual = tcgetattr(&stdin)?;
    let mut unseen = usual.clone();
    // Ctrl-C ends the line instead of killing the process, which would leave the echo off.
    unseen.local_modes -= LocalModes::ECHO | LocalModes::ISIG;
    unseen.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(&stdin, OptionalActions::Now, &unseen)?;
    eprint!("{prompt}");
    let mut line = [0; 4096];
    let read = rustix::io::read(&stdin, &mut line);
    tcsetattr(&stdin, OptionalActions::Now, &usual)?;
    eprintln!();
    match &line[..read?] {
        [.., CTRL_C] => Err(std::io::ErrorKind::Interrupted.into()),
        line => String::from_utf8(line.to_vec()).map_err(std::io::Error::other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_overlong_or_unprintable_password_is_rejected() {
        for (file, cause) in [
            (&b"gr\xf6\xdfe\n"[..], "not valid UTF-8"),
            (b"secret\t\n", "control character"),
            (&[b'x'; 73], "at most 72"),
            (b"\xef\xbb\xbf\r\n", "no password"),
        ] {
            assert!(parse(file).unwrap_err().contains(cause), "{cause}");
        }
    }
}
