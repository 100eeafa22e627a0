//! The HTTP routes for browsing the key tree and the history of a key.
//!
//! Must not know: gRPC, HTTP versions.

use super::query::{get, malformed, number, query, unknown_parameter};
use super::reply::{self, Problem, textual};
use crate::server::percent;
use crate::service::Call;
use bytes::Bytes;
use http::{Response, StatusCode, request};
use quorate_api::moment::{self, Moment};
use quorate_kv::{Browse, CHANGES_MAX, CHILDREN_MAX, Child, KeyChange, Revision};
use serde::Serialize;
use serde_json::{Value, json};

/// Serves `/children?prefix=…`, which lists one level of the key tree.
pub async fn children(call: Call<'_>, head: &request::Parts) -> Result<Response<Bytes>, Problem> {
    get(head, || Ok(()))?;
    let mut browse = Browse::default();
    let mut delimiter = Bytes::new();
    for (name, value) in query(head)? {
        match name.as_str() {
            "prefix" => browse.prefix = value.into(),
            "delimiter" => delimiter = value.into(),
            "from" => browse.from = value.into(),
            "limit" => browse.limit = number(&name, &value, 1, CHILDREN_MAX as i64)? as usize,
            "revision" => browse.revision = Revision(number(&name, &value, 0, i64::MAX)?),
            "at" => browse.revision = revision_at(call, &value).await?,
            _ => {
                let known = "prefix, delimiter, from, limit, revision, at";
                return Err(unknown_parameter(&name, known));
            }
        }
    }
    let page = call.children(browse, delimiter).await?;
    let children: Value = page.children.iter().map(child).collect();
    let mut body = json!({"revision": page.revision.0, "children": children});
    if let Some(next) = page.next {
        set_bytes(&mut body, "next", &next);
    }
    Ok(reply::json(StatusCode::OK, &body))
}

fn child(child: &Child) -> Value {
    let mut shown = json!({"is_folder": child.is_folder, "keys": child.keys, "bytes": child.bytes});
    set_bytes(&mut shown, "key", &child.key);
    if child.is_folder {
        shown["is_partial"] = child.is_partial.into();
    } else {
        shown["mod_revision"] = child.mod_revision.0.into();
    }
    shown
}

fn set_bytes(object: &mut Value, name: &str, bytes: &[u8]) {
    match textual(bytes) {
        (Some(text), _) => object[name] = text.into(),
        (None, encoded) => object[format!("{name}_base64")] = encoded.into(),
    }
}

#[derive(Serialize)]
struct ChangeJson {
    revision: i64,
    time: String,
    author: String,
    change: &'static str,
    version: i64,
    value_bytes: u64,
}

impl From<&KeyChange> for ChangeJson {
    fn from(change: &KeyChange) -> Self {
        Self {
            revision: change.revision.0,
            time: moment::shown(change.unix_ms),
            author: change.author.to_string(),
            change: match change.version {
                0 => "delete",
                1 => "create",
                _ => "put",
            },
            version: change.version,
            value_bytes: change.value_bytes,
        }
    }
}

#[derive(Serialize)]
struct HistoryJson {
    changes: Vec<ChangeJson>,
    compact_revision: i64,
}

/// Serves `/history/{key}?limit=…`, which lists a key's latest changes.
pub async fn history(
    call: Call<'_>,
    head: &request::Parts,
    encoded: &str,
) -> Result<Response<Bytes>, Problem> {
    get(head, || Ok(()))?;
    let key = percent::decode(encoded).map_err(|bad| malformed("path", head, bad))?;
    let mut limit = 1_000;
    for (name, value) in query(head)? {
        match name.as_str() {
            "limit" => limit = number(&name, &value, 1, CHANGES_MAX as i64)? as usize,
            _ => return Err(unknown_parameter(&name, "limit")),
        }
    }
    let (changes, compacted) = call.changes(key.into(), limit).await?;
    let changes = changes.iter().map(ChangeJson::from).collect();
    let body = HistoryJson {
        changes,
        compact_revision: compacted.0,
    };
    Ok(reply::json(StatusCode::OK, &body))
}

pub async fn revision_at(call: Call<'_>, moment: &[u8]) -> Result<Revision, Problem> {
    let moment: Result<Moment, _> = String::from_utf8_lossy(moment).parse();
    let moment = moment.map_err(|error| {
        Problem::bad(
            error.to_string(),
            "For a revision, use revision=N. Encode a plus sign in a query as %2B.",
        )
    })?;
    let unix_ms = moment.unix_ms(call.unix_ms());
    Ok(call.revision_at(unix_ms).await?)
}
