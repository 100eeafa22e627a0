//! Finds the string literals in Rust source code, without parsing the rest of it.

#[derive(Debug, PartialEq, Eq)]
pub struct Literal<'a> {
    /// The byte offset of `source` in the code.
    pub offset: usize,
    /// The text between the quotes, with its escapes.
    pub source: &'a str,
}

impl Literal<'_> {
    /// Returns the value of an ordinary string. Numeric escapes are not supported.
    pub fn value(&self) -> String {
        let mut value = String::new();
        let mut rest = self.source;
        while let Some((before, after)) = rest.split_once('\\') {
            value.push_str(before);
            let mut chars = after.chars();
            let escaped = chars.next();
            rest = chars.as_str();
            match escaped {
                Some('\n') => rest = rest.trim_start(),
                Some('n') => value.push('\n'),
                Some('t') => value.push('\t'),
                other => value.extend(other),
            }
        }
        value + rest
    }
}

/// Returns the string literals in order. It skips comments and character literals.
pub fn find(code: &str) -> Vec<Literal<'_>> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(skipped) = code[at..].find(['/', '\'', '"']) {
        at += skipped;
        let rest = &code[at..];
        let through = |end: &str| rest.find(end).map_or(rest.len(), |at| at + end.len());
        at += if rest.starts_with("//") {
            through("\n")
        } else if rest.starts_with("/*") {
            through("*/")
        } else if let Some(quoted) = ["'\"'", "'\\\"'"]
            .iter()
            .find(|quoted| rest.starts_with(**quoted))
        {
            quoted.len()
        } else if let Some(inside) = rest.strip_prefix('"') {
            let Some(length) = length(&code[..at], inside) else {
                break;
            };
            found.push(Literal {
                offset: at + 1,
                source: &inside[..length],
            });
            length + 2
        } else {
            1
        };
    }
    found
}

/// Returns the length of the string whose opening quote is between `before` and `inside`.
fn length(before: &str, inside: &str) -> Option<usize> {
    let prefix = before.trim_end_matches('#');
    if prefix.ends_with('r') {
        return inside.find(&format!("\"{}", &before[prefix.len()..]));
    }
    let mut is_escaped = false;
    inside.find(|character| {
        let is_end = character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_literal_scanner_skips_comments_and_char_literals() {
        let code = r##"// "no"
            fn f<'a>() { ('"', '\"', "a \" // b", /* " */ r#"c " \"#, "d\\", "e \
                f") }"##;
        let found = find(code);
        assert_eq!(found[1].source, r#"c " \"#);
        let values = [0, 2, 3].map(|index| found[index].value());
        assert_eq!(values, ["a \" // b", "d\\", "e f"]);
        assert_eq!(found.len(), 4);
    }
}
