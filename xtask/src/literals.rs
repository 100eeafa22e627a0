//! Finds the string literals and the calls in Rust source code.

use anyhow::{Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::{Lit, LitStr};

/// A string literal, as it is written in the code.
pub struct Literal<'a> {
    /// The byte offset of `source` in the code.
    pub offset: usize,
    /// The text between the quotes, with its escapes.
    pub source: &'a str,
}

/// The arguments of a call that are string literals or plain names.
pub struct Call {
    pub strings: Vec<String>,
    pub names: Vec<String>,
}

/// Returns the string literals in order, including those in macros.
pub fn find(code: &str) -> Result<Vec<Literal<'_>>> {
    let literal = |token: &TokenTree| {
        let range = string(token)?.span().byte_range();
        let written = &code[range.clone()];
        // The lexer turns a doc comment into an attribute with a string literal.
        if written.starts_with('/') {
            return None;
        }
        let start = written.find('"')? + 1;
        let end = written.rfind('"')?;
        Some(Literal {
            offset: range.start + start,
            source: &written[start..end],
        })
    };
    Ok(tokens(code)?.iter().filter_map(literal).collect())
}

/// Returns the calls of `function` whose first argument is a string literal, in order.
pub fn calls(code: &str, function: &str) -> Result<Vec<Call>> {
    let mut calls = Vec::new();
    for pair in tokens(code)?.windows(2) {
        let [TokenTree::Ident(name), TokenTree::Group(group)] = pair else {
            continue;
        };
        if name != function || group.delimiter() != Delimiter::Parenthesis {
            continue;
        }
        let arguments = Vec::from_iter(group.stream());
        if arguments.first().and_then(string).is_none() {
            continue;
        }
        let strings = arguments.iter().filter_map(string);
        let names = arguments
            .iter()
            .filter(|token| matches!(token, TokenTree::Ident(_)));
        calls.push(Call {
            strings: strings.map(|literal| literal.value()).collect(),
            names: names.map(ToString::to_string).collect(),
        });
    }
    Ok(calls)
}

fn string(token: &TokenTree) -> Option<LitStr> {
    match token {
        TokenTree::Literal(literal) => match Lit::new(literal.clone()) {
            Lit::Str(string) => Some(string),
            _ => None,
        },
        _ => None,
    }
}

/// Returns all tokens in order. A group is followed by the tokens in it.
fn tokens(code: &str) -> Result<Vec<TokenTree>> {
    let stream = code.parse::<TokenStream>().map_err(|error| {
        let line = error.span().start().line;
        anyhow!("line {line} has an unclosed delimiter, string or comment")
    })?;
    let mut tokens = Vec::new();
    flatten(stream, &mut tokens);
    Ok(tokens)
}

fn flatten(stream: TokenStream, tokens: &mut Vec<TokenTree>) {
    for token in stream {
        tokens.push(token.clone());
        if let TokenTree::Group(group) = token {
            flatten(group.stream(), tokens);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_literals_are_found_outside_comments_with_their_offsets() {
        let code = r##"// "no" é
            /// "no"
            fn f<'a>() { m!('"', "a \" // b", /* " */ r#"c " \"#, 1) }"##;
        let found = find(code).unwrap();
        let sources = Vec::from_iter(found.iter().map(|literal| literal.source));
        assert_eq!(sources, [r#"a \" // b"#, r#"c " \"#]);
        for literal in found {
            assert!(code[literal.offset..].starts_with(literal.source));
        }
    }

    #[test]
    fn unclosed_string_is_an_error_that_names_its_line() {
        let error = find("\nconst A: &str = \"a;").err().unwrap();
        assert!(error.to_string().starts_with("line 2 "), "{error}");
    }
}
