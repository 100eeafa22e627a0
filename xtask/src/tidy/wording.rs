//! Rejects terms that have a plainer replacement, in Markdown and in Rust comments and literals.
//!
//! It skips code blocks, text in backticks and the literals of tests. It also skips a literal
//! without a space, because that is a name and not a sentence.

use super::Finding;
use super::text::without_tests;
use crate::literals;
use anyhow::{Context, Result};
use quorate_support::shell;
use std::path::Path;

const ACTOR: &str = "the actor, such as \"a client\" or \"another controller\"";

/// The spellings of each banned term, and its suggested replacement.
#[rustfmt::skip]
const TERMS: &[(&[&str], &str)] = &[
    (&["somebody", "anybody"], ACTOR),
    (&["everybody"], "the actor, such as \"every client\" or \"all members\""),
    (&["nobody"], "the actor, such as \"no member\"; put the Unix user in backticks"),
    (&["whoever"], "\"the caller\" or \"any client that\""),
    (&["anew"], "\"again\" or \"recreate\""),
    (&["mend", "mends", "mended", "mending"], "\"fix\" or \"repair\""),
    (&["go on", "goes on"], "\"continue\" or \"resume\""),
    (&["in force"], "\"current\", \"active\" or \"in effect\""),
    (&["by itself"], "\"automatically\""),
    (&["meanwhile"], "\"concurrently\" or \"in the meantime\""),
    (&["last words"], "\"last log lines\""),
    (&["stranger", "strangers"], "\"unauthenticated peer\" or \"unauthenticated client\""),
    (&["made out for"], "\"issued for\""),
    (&["planted bug", "planted bugs"], "\"injected bug\""),
];

pub fn uses_plain_terms() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in [shell::files("", ".md")?, shell::files("", ".rs")?].concat() {
        let name = shell::shown(&path);
        if name == file!() {
            continue;
        }
        found.extend(check(&name, &shell::read(&path)?).context(name)?);
    }
    Ok(found)
}

fn is_test(path: &Path) -> bool {
    let is_test = |part: &str| part == "tests" || part == "tests.rs" || part.ends_with("_tests.rs");
    path.iter().any(|part| is_test(&part.to_string_lossy()))
}

fn check(name: &str, text: &str) -> Result<Vec<Finding>> {
    let passages = match name.ends_with(".md") {
        true => paragraphs(text),
        false if is_test(Path::new(name)) => comments(text),
        false => [comments(text), sentences(without_tests(text))?].concat(),
    };
    let mut found = Vec::new();
    for (start, passage) in passages {
        for (offset, term, replacement) in terms(&passage) {
            let line = text[..start + offset].matches('\n').count() + 1;
            found.push(format!(
                "{name}:{line}: replace \"{term}\" with {replacement}"
            ));
        }
    }
    Ok(found)
}

/// Returns the paragraphs outside code blocks, each with its offset.
fn paragraphs(text: &str) -> Vec<(usize, String)> {
    let mut found = vec![(0, String::new())];
    let mut end = 0;
    let mut is_code = false;
    for line in text.split_inclusive('\n') {
        end += line.len();
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        match found.last_mut() {
            Some((_, open)) if !(is_code || is_fence || line.trim().is_empty()) => {
                open.push_str(line);
            }
            _ => found.push((end, String::new())),
        }
    }
    found
}

/// Returns the paragraphs of whole-line comments, each with its offset.
fn comments(code: &str) -> Vec<(usize, String)> {
    // Spaces replace all other text, so that the offsets stay the same.
    let blank = |line: &str| {
        let comment = line.trim_start().strip_prefix("//").unwrap_or("\n");
        let prose = comment.trim_start_matches(['/', '!']);
        " ".repeat(line.len().saturating_sub(prose.len())) + prose
    };
    paragraphs(&code.split_inclusive('\n').map(blank).collect::<String>())
}

/// Returns the multi-word string literals with their offsets. Spaces replace the escapes.
fn sentences(code: &str) -> Result<Vec<(usize, String)>> {
    let blank = |source: &str| {
        let escapes = ["\\n", "\\t", "\\\n"].iter();
        escapes.fold(source.to_owned(), |text, escape| text.replace(escape, "  "))
    };
    let literals = literals::find(code)?.into_iter();
    let sentences = literals.filter(|it| it.source.trim().contains(' '));
    Ok(sentences
        .map(|literal| (literal.offset, blank(literal.source)))
        .collect())
}

/// Returns the offset, spelling and replacement of each banned term outside backticks.
fn terms(passage: &str) -> Vec<(usize, &'static str, &'static str)> {
    // Treat these characters as letters, so that a flag or a format argument is one word.
    let is_in_word = |letter: char| letter.is_alphanumeric() || "-_{}".contains(letter);
    let mut found = Vec::new();
    let mut is_code = false;
    let mut previous = ' ';
    for (offset, character) in passage.char_indices() {
        is_code ^= character == '`';
        let is_start = !is_code && character.is_alphabetic() && !is_in_word(previous);
        previous = character;
        let rest = &passage[offset..];
        // The name of the Go language must not match the term `go on`.
        if !is_start || rest.starts_with("Go ") {
            continue;
        }
        for (forms, replacement) in TERMS {
            let is_here = |form: &&&str| {
                after_words(rest, form).is_some_and(|after| !after.starts_with(is_in_word))
            };
            let form = forms.iter().find(is_here);
            found.extend(form.map(|form| (offset, *form, *replacement)));
        }
    }
    found
}

/// Strips `words` from the start of `text`, ignoring case and the amount of white space.
fn after_words<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    let (word, more) = words.split_once(' ').unwrap_or((words, ""));
    let (start, rest) = text.split_at_checked(word.len())?;
    match (start.eq_ignore_ascii_case(word), more) {
        (false, _) => None,
        (true, "") => Some(rest),
        (true, _) => after_words(rest.strip_prefix(char::is_whitespace)?.trim_start(), more),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wording_lint_reports_banned_terms_with_their_replacement() {
        let text =
            "# Title\n\nMeanwhile the spec stays in\nforce.\n\n```sh\n\nsomebody\n```\nIt mends.";
        let expected = [
            r#"a.md:3: replace "meanwhile" with "concurrently" or "in the meantime""#,
            r#"a.md:3: replace "in force" with "current", "active" or "in effect""#,
            r#"a.md:10: replace "mends" with "fix" or "repair""#,
        ];
        assert_eq!(check("a.md", text).unwrap(), expected);
    }

    #[test]
    fn wording_lint_accepts_similar_words_and_code_spans() {
        let text = "We recommend Go on the PATH, the user `nobody`, and a flag in force-new mode.\n\
                    Files go one by one. Let it go. On Linux, amend it.";
        assert_eq!(check("a.md", text).unwrap(), [""; 0]);
    }

    #[test]
    fn wording_lint_checks_rust_comments_and_non_test_strings() {
        let code = "/// It is in\n/// force.\nf(\"nobody\", \"for {meanwhile} s\", \
                    \"done.\\nIt goes \\\n  on\");\n\
                    #[cfg(test)]\nmod tests { \"somebody else\" }";
        let expected = [
            r#"a.rs:1: replace "in force" with "current", "active" or "in effect""#,
            r#"a.rs:3: replace "goes on" with "continue" or "resume""#,
        ];
        assert_eq!(check("a.rs", code).unwrap(), expected);
        assert!(is_test(Path::new("node/tests/watch.rs")));
        assert!(!is_test(Path::new("xtask/src/test.rs")));
    }
}
