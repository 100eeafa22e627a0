//! Parses the input of `quorate txn` into a request. This module does no I/O.
//!
//! Each line holds one statement. `if` starts the conditions, and `and` adds another. `then` and
//! `else` start the two branches. A keyword can share its line with the first statement. Input in
//! etcdctl's syntax is detected and parsed by the `etcdctl` module.

use quorate_api::client::KeyRange;
use quorate_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::input::words::{self, Word};
use crate::input::{parse_count, parse_lease};

/// A summary of the transaction syntax, for `--help` and for error messages.
pub const SUMMARY: &str = "  if    TARGET KEY [--prefix] OP OPERAND
        TARGET is value, version, create, mod or lease. OP is =, !=, < or >.
  and   another condition; all conditions must be true
  then  put KEY VALUE [--lease ID] [--ignore-lease] [--prev-kv]
        put KEY --ignore-value [--lease ID] [--ignore-lease] [--prev-kv]
        get KEY [END] [--prefix] [--from-key] [--limit N] [--rev N]
            [--keys-only] [--count-only]
        del KEY [END] [--prefix] [--from-key] [--prev-kv]
  else  the operations to run if a condition is false";

/// The most statements in a script. No member accepts a larger transaction.
const STATEMENTS_MAX: usize = 1 << 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    Quorate,
    Etcdctl,
}

pub fn syntax(script: &[u8]) -> Syntax {
    match quorate_api::text::decode(script) {
        Ok(text) if etcdctl::is_used_by(&text) => Syntax::Etcdctl,
        _ => Syntax::Quorate,
    }
}

/// Parses a transaction script in Quorate's or etcdctl's syntax.
pub fn parse(script: &[u8]) -> Result<TxnRequest, String> {
    let text = quorate_api::text::decode(script).map_err(|why| format!("it {why}"))?;
    let syntax = syntax(script);
    let mut txn = TxnRequest::default();
    let mut section = None;
    let mut blank_lines = 0;
    for (number, line) in text.lines().enumerate() {
        match syntax {
            Syntax::Quorate => statement(line, &mut section, &mut txn),
            Syntax::Etcdctl => etcdctl::statement(line, &mut blank_lines, &mut txn),
        }
        .map_err(|why| format!("line {}: {why}", number + 1))?;
        if txn.compare.len() + txn.success.len() + txn.failure.len() > STATEMENTS_MAX {
            return Err(format!(
                "it has more than {STATEMENTS_MAX} statements; split it"
            ));
        }
    }
    if txn.success.is_empty() && txn.failure.is_empty() && txn.compare.is_empty() {
        return Err("it is empty; write at least `then` and an operation".to_owned());
    }
    Ok(txn)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Section {
    If,
    Then,
    Else,
}

fn statement(
    line: &str,
    section: &mut Option<Section>,
    txn: &mut TxnRequest,
) -> Result<(), String> {
    let mut words = words::split(line)?;
    let keyword = words
        .first()
        .filter(|word| !word.quoted)
        .map(|word| word.bytes.clone());
    let begins = match keyword.as_deref() {
        Some(b"if") => Some(Section::If),
        Some(b"then") => Some(Section::Then),
        Some(b"else") => Some(Section::Else),
        Some(b"and") if *section == Some(Section::If) => Some(Section::If),
        Some(b"and") => return Err("`and` must follow a condition in the `if` section".to_owned()),
        _ => None,
    };
    if let Some(next) = begins {
        let repeated = *section == Some(next) && keyword.as_deref() != Some(b"and");
        if repeated || section.is_some_and(|now| now > next) {
            return Err("`if`, `then` and `else` can each appear once, in that order".to_owned());
        }
        *section = Some(next);
        words.remove(0);
    }
    if words.is_empty() {
        return Ok(());
    }
    match section {
        None => Err("start with `if` and a condition, or with `then` and an operation".to_owned()),
        Some(Section::If) => condition(words).map(|compare| txn.compare.push(compare)),
        Some(Section::Then) => operation(words).map(|op| txn.success.push(op)),
        Some(Section::Else) => operation(words).map(|op| txn.failure.push(op)),
    }
}

fn condition(words: Vec<Word>) -> Result<Compare, String> {
    const FORM: &str =
        "a condition has the form TARGET KEY OP OPERAND, such as `version app/lock = 0`";
    let prefix = words.iter().any(|word| is_flag(word, b"--prefix"));
    let words: Vec<Word> = words
        .into_iter()
        .filter(|word| !is_flag(word, b"--prefix"))
        .collect();
    let [target, key, op, operand] = words.as_slice() else {
        return Err(FORM.to_owned());
    };
    let result = match op.bytes.as_slice() {
        b"=" | b"==" => CompareResult::Equal,
        b"!=" => CompareResult::NotEqual,
        b"<" => CompareResult::Less,
        b">" => CompareResult::Greater,
        _ => {
            return Err(format!(
                "{:?} is not a comparison operator; use =, !=, < or >",
                op.text()
            ));
        }
    };
    let number = || {
        let why = |_| format!("{:?} is not a number; {FORM}", operand.text());
        operand.text().parse::<i64>().map_err(why)
    };
    let (target, operand) = match target.bytes.as_slice() {
        b"value" => (
            CompareTarget::Value,
            TargetUnion::Value(operand.bytes.clone().into()),
        ),
        b"version" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        b"create" => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(number()?),
        ),
        b"mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        b"lease" => {
            let none = operand.bytes == b"0";
            let id = if none {
                0
            } else {
                parse_lease(&operand.text())?
            };
            (CompareTarget::Lease, TargetUnion::Lease(id))
        }
        _ => {
            let name = target.text();
            return Err(format!(
                "{name:?} is not a target; use value, version, create, mod or lease"
            ));
        }
    };
    let range = range(&key.bytes, None, prefix, false)?;
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: range.key,
        range_end: range.range_end,
        target_union: Some(operand),
    })
}

/// The flags of an operation. They are collected first, and checked against the operation later.
#[derive(Default)]
struct Flags {
    seen: Vec<&'static str>,
    limit: i64,
    revision: i64,
    lease: i64,
}

impl Flags {
    fn has(&self, flag: &str) -> bool {
        self.seen.contains(&flag)
    }

    fn only(&self, operation: &str, allowed: &[&str]) -> Result<(), String> {
        match self.seen.iter().find(|flag| !allowed.contains(flag)) {
            None => Ok(()),
            Some(flag) => Err(format!(
                "`{operation}` does not accept {flag}; use {}",
                allowed.join(", ")
            )),
        }
    }
}

fn is_flag(word: &Word, flag: &[u8]) -> bool {
    !word.quoted && word.bytes == flag
}

/// Separates the flags of an operation from its other words.
fn split_flags(words: Vec<Word>) -> Result<(Vec<Word>, Flags), String> {
    const BARE: [&str; 7] = [
        "--prefix",
        "--from-key",
        "--keys-only",
        "--count-only",
        "--prev-kv",
        "--ignore-value",
        "--ignore-lease",
    ];
    let mut flags = Flags::default();
    let mut plain = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if word.quoted || !word.bytes.starts_with(b"--") {
            plain.push(word);
            continue;
        }
        let text = word.text();
        let (name, inline) = text
            .split_once('=')
            .map_or((&*text, None), |(name, value)| (name, Some(value)));
        let mut argument = |what: &str| {
            let value = inline
                .map(str::to_owned)
                .or_else(|| words.next().map(|word| word.text()));
            value.ok_or_else(|| format!("{name} needs {what}"))
        };
        if let Some(bare) = BARE.iter().find(|bare| **bare == text) {
            flags.seen.push(bare);
        } else if name == "--limit" {
            flags.seen.push("--limit");
            flags.limit = parse_count(&argument("a number")?)?;
        } else if name == "--rev" {
            flags.seen.push("--rev");
            flags.revision = parse_count(&argument("a revision")?)?;
        } else if name == "--lease" {
            flags.seen.push("--lease");
            flags.lease = parse_lease(&argument("a lease ID")?)?;
        } else {
            return Err(format!(
                "unknown flag {text}; quote a key or value that starts with --"
            ));
        }
    }
    Ok((plain, flags))
}

fn operation(words: Vec<Word>) -> Result<RequestOp, String> {
    let (words, flags) = split_flags(words)?;
    let (verb, rest) = words
        .split_first()
        .ok_or("an operation must start with put, get or del")?;
    let request = match verb.bytes.as_slice() {
        b"put" => Request::RequestPut(put(rest, &flags)?),
        b"get" => Request::RequestRange(get(rest, &flags)?),
        b"del" => Request::RequestDeleteRange(del(rest, &flags)?),
        _ => {
            return Err(format!(
                "{:?} is not an operation; use put, get or del",
                verb.text()
            ));
        }
    };
    Ok(RequestOp {
        request: Some(request),
    })
}

fn put(words: &[Word], flags: &Flags) -> Result<PutRequest, String> {
    const ALLOWED: [&str; 4] = ["--lease", "--prev-kv", "--ignore-value", "--ignore-lease"];
    flags.only("put", &ALLOWED)?;
    let ignore_value = flags.has("--ignore-value");
    let ignore_lease = flags.has("--ignore-lease");
    if ignore_lease && flags.lease != 0 {
        return Err("use only one of --lease and --ignore-lease".to_owned());
    }
    let (key, value) = match (words, ignore_value) {
        ([key, value], false) => (key, value.bytes.clone()),
        ([key], true) => (key, Vec::new()),
        (_, true) => return Err("`put --ignore-value` needs a key and no value".to_owned()),
        (_, false) => {
            return Err(
                "`put` needs a key and a value; quote text that contains spaces".to_owned(),
            );
        }
    };
    let range = range(&key.bytes, None, false, false)?;
    Ok(PutRequest {
        key: range.key,
        value: value.into(),
        lease: flags.lease,
        prev_kv: flags.has("--prev-kv"),
        ignore_value,
        ignore_lease,
    })
}

fn get(words: &[Word], flags: &Flags) -> Result<RangeRequest, String> {
    const ALLOWED: [&str; 6] = [
        "--prefix",
        "--from-key",
        "--limit",
        "--rev",
        "--keys-only",
        "--count-only",
    ];
    flags.only("get", &ALLOWED)?;
    let range = key_and_end("get", words, flags)?;
    Ok(RangeRequest {
        key: range.key,
        range_end: range.range_end,
        limit: flags.limit,
        revision: flags.revision,
        keys_only: flags.has("--keys-only"),
        count_only: flags.has("--count-only"),
        ..RangeRequest::default()
    })
}

fn del(words: &[Word], flags: &Flags) -> Result<DeleteRangeRequest, String> {
    flags.only("del", &["--prefix", "--from-key", "--prev-kv"])?;
    let range = key_and_end("del", words, flags)?;
    Ok(DeleteRangeRequest {
        key: range.key,
        range_end: range.range_end,
        prev_kv: flags.has("--prev-kv"),
    })
}

fn key_and_end(verb: &str, words: &[Word], flags: &Flags) -> Result<KeyRange, String> {
    let prefix = flags.has("--prefix");
    let from_key = flags.has("--from-key");
    match words {
        [key] => range(&key.bytes, None, prefix, from_key),
        [key, end] => range(&key.bytes, Some(&end.bytes), prefix, from_key),
        _ => Err(format!(
            "`{verb}` needs a key and an optional range end; quote text that contains spaces"
        )),
    }
}

fn range(key: &[u8], end: Option<&[u8]>, prefix: bool, from_key: bool) -> Result<KeyRange, String> {
    match (end, prefix, from_key) {
        (None, true, false) => Ok(KeyRange::prefix(key)),
        (None, false, true) => Ok(KeyRange::from_key(key)),
        (_, false, false) if key.is_empty() => Err("the key is empty".to_owned()),
        (None, false, false) => Ok(KeyRange::one(key)),
        (Some(end), false, false) if end > key => Ok(KeyRange::new(key, end)),
        (Some(_), false, false) => {
            Err("the range is empty, because its end is not after its start".to_owned())
        }
        (_, true, _) | (_, _, true) => {
            Err("use only one of a range end, --prefix and --from-key".to_owned())
        }
    }
}

/// Parses the non-interactive syntax of `etcdctl txn`.
///
/// The input has three sections that each end with a blank line: comparisons, success requests and
/// failure requests. A section can be empty.
///
/// ```text
/// mod("lock") = "0"
///
/// put lock "worker 7"
///
/// get lock
/// ```
mod etcdctl {
    use quorate_api::etcdserverpb::{Compare, TxnRequest};

    use super::{condition, operation};
    use crate::input::words::{self, Word};

    const FORM: &str = "an etcdctl comparison has the form mod(\"key\") > \"0\", and a blank line \
                    must follow the last one";

    /// Returns whether the text starts with a comparison, or with a blank line and then a request.
    /// Neither is valid in Quorate's own syntax.
    pub fn is_used_by(text: &str) -> bool {
        let first = text.split_whitespace().next().unwrap_or_default();
        let starts_blank = text
            .lines()
            .next()
            .is_some_and(|line| line.trim().is_empty());
        let is_comparison = first
            .split_once('(')
            .is_some_and(|(name, _)| target(name).is_some());
        is_comparison || starts_blank && matches!(first, "put" | "get" | "del")
    }

    /// Adds one line to `txn`. The number of blank lines so far selects the section.
    pub fn statement(
        line: &str,
        blank_lines: &mut usize,
        txn: &mut TxnRequest,
    ) -> Result<(), String> {
        let line = line.trim();
        match *blank_lines {
            _ if line.is_empty() => *blank_lines += 1,
            0 => txn.compare.push(comparison(line)?),
            1 => txn.success.push(operation(words::split(line)?)?),
            2 if !txn.compare.is_empty() => txn.failure.push(operation(words::split(line)?)?),
            _ => {
                return Err(
                    "this request would never run, because each blank line ends a section in \
                        etcdctl's syntax; remove the extra blank lines"
                        .to_owned(),
                );
            }
        }
        Ok(())
    }

    fn target(name: &str) -> Option<&'static str> {
        match name {
            "c" | "create" => Some("create"),
            "m" | "mod" => Some("mod"),
            "val" | "value" => Some("value"),
            "ver" | "version" => Some("version"),
            "lease" => Some("lease"),
            _ => None,
        }
    }

    fn comparison(line: &str) -> Result<Compare, String> {
        let (name, rest) = line.split_once('(').ok_or(FORM)?;
        let target = target(name).filter(|_| rest.starts_with('"')).ok_or(FORM)?;
        // The key can contain `")` after a backslash, so skip escaped characters.
        let mut is_escaped = false;
        let quote = rest[1..].find(|c| {
            let closes = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            closes
        });
        let (key, rest) = rest.split_at(quote.ok_or(FORM)? + 2);
        let rest = rest.strip_prefix(')').ok_or(FORM)?;
        let words: Vec<Word> = words::split(&format!("{target} {key} {rest}"))?;
        if words.len() != 4 {
            return Err(FORM.to_owned());
        }
        condition(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why_refused(script: &str) -> String {
        parse(script.as_bytes()).expect_err(script)
    }

    #[test]
    fn txn_script_parses_into_compares_and_success_and_failure_ops() {
        let txn = parse(
            b"# take the lock\n\
              if version lock = 0\n\
              and value \"a key\" != \"x\\ty\\x00\"\n\
              then put lock \"worker 7\" --prev-kv\n\
              \x20    get app/ --prefix --limit 3\n\
              else\n\
              \x20    del a c\n",
        )
        .unwrap();
        assert_eq!(
            (txn.compare.len(), txn.success.len(), txn.failure.len()),
            (2, 2, 1)
        );
        assert_eq!(txn.compare[0].target_union, Some(TargetUnion::Version(0)));
        assert_eq!(&txn.compare[1].key[..], b"a key");
        let value = TargetUnion::Value(b"x\ty\0"[..].into());
        assert_eq!(txn.compare[1].target_union, Some(value));
        let Some(Request::RequestRange(range)) = &txn.success[1].request else {
            panic!("the second operation is a get: {txn:?}");
        };
        assert_eq!((&range.range_end[..], range.limit), (&b"app0"[..], 3));
        let Some(Request::RequestDeleteRange(delete)) = &txn.failure[0].request else {
            panic!("the failure branch deletes: {txn:?}");
        };
        assert_eq!(&delete.range_end[..], b"c");
    }

    #[test]
    fn put_in_a_txn_script_can_keep_the_value_or_the_lease() {
        let txn = parse(b"\nput a --ignore-value\nput b 1 --ignore-lease\n").unwrap();
        let kept = txn.success.iter().map(|op| match &op.request {
            Some(Request::RequestPut(put)) => (put.ignore_value, put.ignore_lease),
            other => panic!("the operation is a put: {other:?}"),
        });
        assert_eq!(Vec::from_iter(kept), [(true, false), (false, true)]);
    }

    #[test]
    fn txn_script_syntax_error_reports_its_cause_and_line_number() {
        let cases = [
            ("", "empty"),
            ("put a 1", "line 1: start with"),
            ("then\nfrob a", "line 2: \"frob\" is not an operation"),
            ("then put a", "line 1: `put` needs a key and a value"),
            ("then put a b c", "line 1: `put` needs"),
            ("then put a \"b", "line 1: the closing quote"),
            ("then put a \"\\q\"", "line 1: unknown escape"),
            ("then put a \"\\x1\"", "two hexadecimal digits"),
            ("then put \"a\"b c", "space after the closing quote"),
            ("then put a b --ignore-value", "a key and no value"),
            ("then put a b --lease 1 --ignore-lease", "only one of"),
            ("then get a --frob", "unknown flag --frob"),
            ("then del a --limit 3", "`del` does not accept --limit"),
            ("then get a --limit", "--limit needs a number"),
            ("then get a --limit x", "whole number"),
            ("then get b a", "the range is empty"),
            ("then get a b --prefix", "only one of"),
            ("then get \"\"", "the key is empty"),
            ("if version a", "a condition has the form"),
            ("if version a ~ 1", "is not a comparison"),
            ("if age a = 1", "is not a target"),
            ("if mod a = x", "is not a number"),
            (
                "then get a\nif mod a = 1",
                "line 2: `if`, `then` and `else` can each appear once",
            ),
            ("then get a\nthen get b", "line 2: `if`"),
            ("then get a\nand get b", "line 2: `and` must follow"),
        ];
        for (script, expected) in cases {
            let why = why_refused(script);
            assert!(
                why.contains(expected),
                "{script:?} gave {why:?}, expected {expected:?}"
            );
        }
    }

    #[test]
    fn invalid_utf8_is_rejected_with_its_line_number() {
        let why = parse(b"then get a\nput b \xff").unwrap_err();
        assert!(why.contains("not valid UTF-8 at line 2"), "{why}");
    }

    #[test]
    fn txn_condition_accepts_lease_id_zero() {
        let txn = parse(b"if lease a = 0\nthen get a").unwrap();
        assert_eq!(txn.compare[0].target_union, Some(TargetUnion::Lease(0)));
    }

    #[test]
    fn etcdctl_and_native_txn_syntax_parse_to_the_same_request() {
        for (theirs, ours) in [
            (
                "mod(\"a\") > \"0\"\nval(\"b \\\")\") = \"x y\"\n\nput a 1 --lease=ff\n\nget a\n\n",
                "if mod a > 0\nand value 'b \")' = 'x y'\nthen put a 1 --lease ff\nelse get a",
            ),
            ("\nput a 1\ndel b\n\n\n", "then put a 1\ndel b"),
            (
                "c(\"a\") = \"0\"\r\n\r\n\r\nget a",
                "if create a = 0\nelse get a",
            ),
        ] {
            assert_eq!(syntax(ours.as_bytes()), Syntax::Quorate);
            assert_eq!(syntax(theirs.as_bytes()), Syntax::Etcdctl);
            assert_eq!(
                parse(theirs.as_bytes()),
                Ok(parse(ours.as_bytes()).unwrap())
            );
        }
    }

    #[test]
    fn malformed_or_misplaced_line_in_etcdctl_txn_syntax_is_rejected() {
        for (script, cause) in [
            (
                "mod(\"a\") > \"0\"\nput a 1",
                "line 2: an etcdctl comparison",
            ),
            ("mod(a) > 0", "line 1: an etcdctl comparison"),
            ("mod(\"a", "line 1: an etcdctl comparison"),
            ("\n\nput a 1", "line 3: this request would never run"),
            ("m(\"a\") > \"0\"\n\n\n\nput a 1", "line 5: this request"),
        ] {
            let why = parse(script.as_bytes()).unwrap_err();
            assert!(why.contains(cause), "{script:?}: {why}");
        }
    }
}
