//! Explains errors of the YAML parser to the person who wrote the file.

use serde_saphyr::{Error, MessageFormatter as _, UserMessageFormatter};

const MESSAGE_CHARS_MAX: usize = 200;

/// Returns the cause and the remedy of an error in `text`, without its position.
pub fn explain(error: &Error, text: &str) -> String {
    let line = error.location().map_or(0, |location| location.line());
    match error.without_snippet() {
        Error::DuplicateMappingKey { key, .. } => {
            let key = crate::text::excerpt(key.as_deref().unwrap_or_default());
            let remedy = match &*key {
                "apiVersion" | "kind" => "separate resources with a line `---`",
                _ => "keep one of them",
            };
            format!("the key {key:?} appears twice; {remedy}")
        }
        Error::MultipleDocuments { .. } => "a second document starts here; keep one".to_owned(),
        Error::Budget { .. }
        | Error::AliasError { .. }
        | Error::AliasReplayCounterOverflow { .. }
        | Error::AliasReplayLimitExceeded { .. }
        | Error::AliasExpansionLimitExceeded { .. }
        | Error::AliasReplayStackDepthExceeded { .. } => {
            "the YAML has too many values, documents, aliases or levels of nesting, or an alias \
             that cannot be expanded; simplify it"
                .to_owned()
        }
        other => hint(text, line)
            .or_else(|| previous_line_hint(text, line))
            .map_or_else(
                || {
                    let message = UserMessageFormatter.format_message(other);
                    message.chars().take(MESSAGE_CHARS_MAX).collect()
                },
                str::to_owned,
            ),
    }
}

/// Reports a no-break space after a colon on the previous line. The parser fails one line late.
fn previous_line_hint(text: &str, line: u64) -> Option<&'static str> {
    let previous = text
        .lines()
        .nth(usize::try_from(line).ok()?.checked_sub(2)?)?;
    let hint = "the previous line has a no-break space; replace it with an ordinary space";
    previous.contains(":\u{a0}").then_some(hint)
}

/// Returns a hint if `line` (counted from 1) has a character that only resembles YAML syntax.
pub fn hint(text: &str, line: u64) -> Option<&'static str> {
    let line = text
        .lines()
        .nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    let indentation = &line[..line.len() - line.trim_start().len()];
    if indentation.contains('\t') {
        Some("this line is indented with a tab; indent YAML with spaces")
    } else if line.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
        Some("this line contains a no-break space; replace it with an ordinary space")
    } else if line.contains(['\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}']) {
        Some("this line contains curly quotes; replace them with straight quotes")
    } else {
        None
    }
}
