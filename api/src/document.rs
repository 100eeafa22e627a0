//! Formats stored values for display: JSON values, and Kubernetes objects as JSON or YAML.
//!
//! Values are untrusted, so the size and nesting depth of the result are bounded.
//!
//! Must not know: where the value comes from.

use crate::kubernetes;
use serde_json::{Number, Value};

/// The maximum number of values in one document. A value that is stored in two bytes can take
/// hundreds of bytes in memory.
pub(crate) const VALUES_MAX: usize = 100_000;

/// The maximum total indentation of one document, in spaces.
const INDENTATION_BYTES_MAX: usize = 4 << 20;

/// A stored value that was parsed as JSON or as a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    value: Value,
    kind: Option<String>,
    /// The stored JSON with only its whitespace reformatted.
    laid_out: Option<String>,
    /// Whether parsing into `value` lost nothing, such as digits of a number or a duplicate field.
    is_exact: bool,
}

/// Why a value that looks like a document cannot be shown as one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("the API server has encrypted this object; read it with kubectl")]
    Encrypted,
    #[error("this version of Quorate cannot decode the kind {0}; read the object with kubectl")]
    UnknownKind(String),
    #[error("the value starts like a Kubernetes object but cannot be decoded as one")]
    Malformed,
    #[error("the value has more than {VALUES_MAX} elements or is nested too deeply to format")]
    TooLarge,
}

impl Document {
    /// Parses a stored value. Returns `None` if it is neither JSON nor a Kubernetes object. A
    /// Kubernetes object gets `mod_revision` as its `resourceVersion`.
    pub fn read(stored: &[u8], mod_revision: i64) -> Result<Option<Self>, Unreadable> {
        let mut value = match stored {
            [b'k', b'8', b's', 0, envelope @ ..] => kubernetes::decode(envelope)?,
            _ if stored.starts_with(b"k8s:enc:") => return Err(Unreadable::Encrypted),
            _ if matches!(stored.trim_ascii_start(), [b'{' | b'[', ..]) => match json(stored)? {
                Some(value) => value,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        // Measure stored JSON as text: parsing drops duplicate fields, which are displayed too.
        let indentation = match stored.starts_with(b"k8s") {
            true => indentation(&value.to_string()),
            false => indentation(&String::from_utf8_lossy(stored)),
        };
        if indentation > INDENTATION_BYTES_MAX {
            return Err(Unreadable::TooLarge);
        }
        let (laid_out, is_exact) = match stored.starts_with(b"k8s") {
            true => (String::new(), true),
            false => {
                let text = String::from_utf8_lossy(stored);
                let is_whole = words(&text).count() == words(&value.to_string()).count();
                (lay_out(&text), is_whole && words(&text).all(is_kept))
            }
        };
        // Only an API server assigns UIDs, so a manifest that a user stored here is left unchanged.
        let is_object = value["apiVersion"].is_string() && value["metadata"]["uid"].is_string();
        let kind = value["kind"]
            .as_str()
            .filter(|_| is_object && is_exact)
            .map(str::to_owned);
        if kind.is_some() {
            value["metadata"]["resourceVersion"] = mod_revision.to_string().into();
            kubernetes::as_served(&mut value);
        }
        Ok(Some(Self {
            value,
            laid_out: Some(laid_out).filter(|it| kind.is_none() && !it.is_empty()),
            kind,
            is_exact,
        }))
    }

    /// Returns the `kind` of a Kubernetes object, or `None` for other documents.
    pub fn kind(&self) -> Option<&str> {
        self.kind.as_deref()
    }

    /// Returns the complete document as indented JSON.
    pub fn json(&self) -> String {
        let laid_out = self.laid_out.clone();
        laid_out.unwrap_or_else(|| format!("{:#}\n", self.value))
    }

    /// Returns the document as YAML. Like `kubectl get -o yaml`, it omits `managedFields`.
    pub fn yaml(mut self) -> String {
        if !self.is_exact {
            // YAML would lose digits or duplicate fields. The stored JSON is valid YAML as well.
            return self.json();
        }
        if self.kind.is_some()
            && let Some(metadata) = self.value["metadata"].as_object_mut()
        {
            metadata.remove("managedFields");
        }
        serde_saphyr::to_string(&self.value).unwrap_or_else(|_| self.json())
    }
}

/// Splits valid JSON into tokens: punctuation, strings, numbers and literals.
fn words(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let len = match rest.bytes().next()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            b'"' => {
                let mut is_escaped = true;
                1 + rest.bytes().position(|byte| {
                    let ends = byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    ends
                })?
            }
            _ => rest.find([',', ']', '}', ' ', '\t', '\r', '\n'])?,
        };
        let word;
        (word, rest) = rest.split_at(len);
        Some(word)
    })
}

/// Returns whether a token survives parsing without loss. A float always preserves 15 digits.
fn is_kept(word: &str) -> bool {
    !word.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        || word.len() <= 15 && !word.contains(['e', 'E'])
        || word
            .parse::<Number>()
            .is_ok_and(|number| number.to_string() == word)
}

/// Returns an upper bound for the total indentation, in spaces, when this JSON is displayed as JSON
/// or YAML. Each escape counts as a line, because YAML can break a string there.
fn indentation(text: &str) -> usize {
    let mut depth = 0;
    let mut bytes = 0;
    for word in words(text) {
        depth =
            depth + usize::from(matches!(word, "{" | "[")) - usize::from(matches!(word, "}" | "]"));
        let lines =
            usize::from(matches!(word, "," | "{" | "[" | "}" | "]")) + word.matches('\\').count();
        bytes += 2 * depth * lines;
    }
    bytes
}

fn lay_out(text: &str) -> String {
    let mut lines = String::new();
    let mut depth = 0;
    let mut last = "";
    for word in words(text) {
        let has_opened = matches!(last, "{" | "[");
        let closes = matches!(word, "}" | "]");
        depth = depth + usize::from(has_opened) - usize::from(closes);
        if last == "," || has_opened != closes {
            lines.push('\n');
            lines.extend(std::iter::repeat_n("  ", depth));
        } else if last == ":" {
            lines.push(' ');
        }
        lines.push_str(word);
        last = word;
    }
    lines + "\n"
}

/// Parses `text` as JSON. Returns `None` if it is not JSON.
pub(crate) fn json(text: &[u8]) -> Result<Option<Value>, Unreadable> {
    if text.iter().filter(|byte| b",{[".contains(byte)).count() > VALUES_MAX {
        return Err(Unreadable::TooLarge);
    }
    Ok(serde_json::from_slice(text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_value_renders_as_yaml_and_other_text_is_not_parsed() {
        let document = Document::read(br#" {"b":[1,"no"],"a":null}"#, 7).unwrap();
        assert_eq!(document.unwrap().yaml(), "a: null\nb:\n- 1\n- \"no\"\n");
        for other in [&b"hello"[..], b"{broken", b"12", b"", &[b'['; 10_000]] {
            assert_eq!(Document::read(other, 7), Ok(None));
        }
    }

    #[test]
    fn document_with_excessive_indentation_is_rejected() {
        let nested = |inner: String| format!("{}{inner}{}", "[".repeat(126), "]".repeat(126));
        let numbers = ["0"; 99_000].join(",");
        let lines = format!("\"{}\"", "a\\n".repeat(99_000));
        for text in [nested(numbers), nested(lines)] {
            assert_eq!(
                Document::read(text.as_bytes(), 7),
                Err(Unreadable::TooLarge)
            );
        }
    }

    #[test]
    fn formatting_changes_only_whitespace() {
        let read = |text: &str| Document::read(text.as_bytes(), 7).unwrap().unwrap();
        let text = r#"{"a":[],"b":[{},{"c\\":"\" ,]"}, true ,-1.5],"d":{"é":null}}"#;
        let parsed: Value = serde_json::from_str(text).unwrap();
        assert_eq!(read(text).json(), format!("{parsed:#}\n"));
        for lossy in [
            "[100000000000000000001]",
            "[1e-400]",
            r#"{"b":1,"a":2,"b":3}"#,
        ] {
            for shown in [read(lossy).json(), read(lossy).yaml()] {
                assert_eq!(shown.replace([' ', '\n'], ""), lossy);
            }
        }
    }

    #[test]
    fn custom_resource_gets_resource_version_and_yaml_omits_managed_fields() {
        let stored =
            br#"{"apiVersion":"a/v1","kind":"K","metadata":{"uid":"u","managedFields":[]}}"#;
        let document = Document::read(stored, 7).unwrap().unwrap();
        assert!(document.json().contains("managedFields"));
        assert_eq!(
            document.yaml(),
            "apiVersion: a/v1\nkind: K\nmetadata:\n  resourceVersion: \"7\"\n  uid: u\n"
        );
    }

    #[test]
    fn unreadable_value_reports_the_reason() {
        let flood = format!("[{}0]", "0,".repeat(VALUES_MAX));
        for (stored, why) in [
            (&b"k8s:enc:aescbc:v1:key:\x01"[..], Unreadable::Encrypted),
            (b"k8s\0\xff", Unreadable::Malformed),
            (flood.as_bytes(), Unreadable::TooLarge),
        ] {
            assert_eq!(Document::read(stored, 1), Err(why));
        }
    }
}
