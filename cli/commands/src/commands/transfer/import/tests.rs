//! Tests of the input formats that `import` accepts and rejects.

use super::*;
use std::io::Read;

/// Returns the records as `key=value`. A `*` marks one with a lease.
fn read(mut input: impl Read, format: Option<Dialect>) -> Result<String, String> {
    let mut input = check(&mut input, format)?;
    let shown = input.spool.pairs(input.dialect)?.map(|pair| {
        let pair = pair.unwrap();
        let [key, value] = [pair.key, pair.value].map(|it| crate::output::text::escaped(&it));
        format!("{key}={value}{}", if pair.has_lease { "*" } else { "" })
    });
    Ok(Vec::from_iter(shown).join(" "))
}

/// Replaces `'` by `"`, and each placeholder by a record.
fn expand(input: &str) -> String {
    let input = input.replace("ETCD", "{'key':'aS9h','mod_revision':2,'value':'MQ=='}");
    input
        .replace("OURS", "{'key':'i/a','mod_revision':2,'value':'1'}")
        .replace('\'', "\"")
}

#[test]
fn import_detects_quorate_etcd_and_consul_exports_in_any_json_layout() {
    for input in [
        "{'keys':1,'revision':2}\nOURS",
        "[{'keys':1,'revision':2},OURS]",
        "OURS",
        "{'key':'i/a','value':'1','lease':0}",
        "{'key_base64':'aS9h','value_base64':'MQ\\n==','lease':''}",
        "{'header':{'cluster_id':'a1','revision':2},'kvs':[OURS],'count':1,'more':false}",
        "{'kvs':[OURS],'revision':2}",
        "{'header':{'cluster_id':161,'revision':2},'kvs':[ETCD],'count':1}",
        "{'kvs':[ETCD],'header':{'cluster_id':'161','revision':'2'}}",
        "[ETCD]",
        "ETCD",
        "[{'key':'i/a','flags':0,'value':'MQ=='}]",
        "{'key':'i/a','flags':0,'value':'MQ=='}",
    ] {
        assert_eq!(
            read(expand(input).as_bytes(), None).as_deref(),
            Ok("i/a=1"),
            "{input}"
        );
    }
    for (input, expected) in [
        ("{'keys':1}\nETCD", "aS9h=MQ=="),
        ("{'key':'app/name','value':'true'}", "app/name=true"),
        ("ETCD {'key':'Yg==','version':1,'lease':7}", "i/a=1 b=*"),
        ("", ""),
    ] {
        assert_eq!(
            read(expand(input).as_bytes(), None).as_deref(),
            Ok(expected)
        );
    }
}

#[test]
fn import_of_ambiguously_encoded_records_requires_the_format_flag() {
    for input in [
        "{'key':'aS9h','value':'MQ=='}",
        "{'mod_revision':2,'key':'aS9h','value':'MQ=='}",
        "{'kvs':[ETCD]}",
    ] {
        let read = |format| read(expand(input).as_bytes(), format);
        assert!(read(None).unwrap_err().contains("--format"), "{input}");
        assert_eq!(read(Some(Dialect::Etcd)).as_deref(), Ok("i/a=1"));
        assert_eq!(read(Some(Dialect::Quorate)).as_deref(), Ok("aS9h=MQ=="));
    }
}

#[test]
fn invalid_import_input_is_rejected_with_the_cause() {
    for (input, cause) in [
        (
            "OURS\n{'key':'a','value':8080}",
            "line 2 column 24: `value` is a number",
        ),
        ("{'key':'a','value':{}}", "`value` is an object"),
        ("{'key':'a','value':'1','ttl':30}", "\"ttl\" is unknown"),
        ("{'key':'a','value':'1','value':'2'}", "appears twice"),
        (
            "OURS\n\n{'key':'a','value_base64':'!'}",
            "line 3, record 2: the value is not valid base64",
        ),
        ("{'key':'i/a'}", "the value is missing"),
        ("{'key':'','value':'x'}", "the key is empty"),
        ("{'key':'aS9h','version':1}", "--keys-only"),
        (
            "{'kvs':[{'key':'a','value':''}],'revision':2}",
            "--keys-only",
        ),
        ("{'keys':2}\nOURS", "announces 2 keys, but it has 1"),
        ("{'keys':1}\nOURS\nETCD", "ambiguous"),
        ("ETCD\n{'key':'a','value':'1'}", "ambiguous"),
        ("{'keys':0}{'key':'a','flags':0}", "mixes the formats"),
        ("[OURS,", "truncated"),
        ("a=1", "not valid JSON"),
        ("[0,0]", "expected a record"),
    ] {
        let why = read(expand(input).as_bytes(), None).unwrap_err();
        assert!(why.contains(cause), "{input}: {why}");
    }
}

#[test]
fn an_endless_record_is_rejected_at_the_limit() {
    let endless = br#"{"key":"a","value":""#.chain(std::io::repeat(b'x'));
    assert!(
        read(endless, None)
            .unwrap_err()
            .contains("more than 24 MiB at line 1")
    );
}
