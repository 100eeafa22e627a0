//! Finds the calls of a function in Rust source code, and their literal arguments.

use anyhow::{Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::{Lit, LitStr};

/// The arguments of a call that are string literals or plain names.
pub struct Call {
    pub strings: Vec<String>,
    pub names: Vec<String>,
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
    fn calls_are_found_outside_comments_with_their_arguments() {
        let code = r#"// flag("no")
            const ALL: [Flag; 2] = [flag("name", Text, "a \" // b"), flag(other)];"#;

        let found = calls(code, "flag").unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].strings, ["name", r#"a " // b"#]);
        assert_eq!(found[0].names, ["Text"]);
    }

    #[test]
    fn unclosed_string_is_an_error_that_names_its_line() {
        let error = calls("\nconst A: &str = \"a;", "flag").err().unwrap();
        assert!(error.to_string().starts_with("line 2 "), "{error}");
    }
}
