//! Parses the annotations that request one-time actions. Pure.
//!
//! An invalid annotation never blocks reconciliation. It is ignored, with a warning that shows the
//! correct syntax.

use crate::crd::{
    ANNOTATION_ABORT_OPERATION, ANNOTATION_ADOPT_COPIES, ANNOTATION_FORCE_PROMOTION,
    ANNOTATION_RECOVER_QUORUM, ANNOTATION_REPLACE_MEMBER, ANNOTATION_TRANSFER_LEADER,
};
use crate::desired::{Asks, Once, RecoverRequest, ReplaceRequest};
use crate::ids::{MemberId, Slot};
use crate::message::shorten;
use std::collections::BTreeMap;

/// The maximum length of a request, in bytes. Valid requests are much shorter.
const REQUEST_LENGTH_MAX: usize = 128;

/// Parses a request, and returns `None` if it is invalid.
type Read = fn(&str) -> Option<Asks>;

/// The annotation, parser and syntax description of each one-time request.
const KINDS: &[(&str, Read, &str)] = &[
    (
        ANNOTATION_REPLACE_MEMBER,
        replace,
        "ordinal=<ordinal>,id=<member ID>",
    ),
    (
        ANNOTATION_TRANSFER_LEADER,
        transfer,
        "to=<ordinal>,token=<any unique word>",
    ),
    (
        ANNOTATION_ABORT_OPERATION,
        abort,
        "the ID in status.operation",
    ),
    (
        ANNOTATION_FORCE_PROMOTION,
        force_promotion,
        "the UUID in status.clusterUUID",
    ),
    (
        ANNOTATION_ADOPT_COPIES,
        adopt_copies,
        "the ID in status.copies, optionally followed by ,from=<ordinal>",
    ),
];

/// Returns the requests in an object's annotations, and warnings about the invalid ones.
pub fn once(annotations: &BTreeMap<String, String>) -> (Vec<Once>, Vec<String>) {
    let mut requests = Vec::new();
    let mut ignored = Vec::new();
    for (annotation, read, form) in KINDS {
        let Some(text) = annotations.get(*annotation) else {
            continue;
        };
        let asks = (text.len() <= REQUEST_LENGTH_MAX).then(|| read(text));
        match asks.flatten() {
            Some(asks) => requests.push(Once {
                annotation,
                text: text.clone(),
                asks,
            }),
            None => ignored.push(format!(
                "metadata.annotations.{annotation}: `{}` is ignored; use {form}",
                shown(text)
            )),
        }
    }
    (requests, ignored)
}

fn shown(text: &str) -> String {
    text.chars().take(REQUEST_LENGTH_MAX).collect()
}

fn replace(text: &str) -> Option<Asks> {
    let (ordinal, id) = text.split_once(',')?;
    let slot = ordinal.strip_prefix("ordinal=")?.parse::<u32>().ok()?;
    let member = id.strip_prefix("id=")?.parse::<MemberId>().ok()?;
    Some(Asks::Replace(ReplaceRequest {
        slot: Slot(slot),
        member,
    }))
}

fn transfer(text: &str) -> Option<Asks> {
    let (to, token) = text.split_once(',')?;
    let slot = to.strip_prefix("to=")?.parse::<u32>().ok()?;
    let token = token.strip_prefix("token=")?;
    (!token.is_empty()).then_some(Asks::Lead(Slot(slot)))
}

fn abort(text: &str) -> Option<Asks> {
    (!text.is_empty()).then_some(Asks::Abort)
}

fn force_promotion(text: &str) -> Option<Asks> {
    text.parse().ok().map(Asks::ForcePromotion)
}

fn adopt_copies(text: &str) -> Option<Asks> {
    let (id, from) = match text.split_once(',') {
        Some((id, from)) => (id, Some(Slot(from.strip_prefix("from=")?.parse().ok()?))),
        None => (text, None),
    };
    (!id.is_empty()).then_some(Asks::AdoptCopies { from })
}

/// `from=<ordinal>|auto,epoch=<n>[,force=true]`
pub fn recover(text: &str) -> Result<RecoverRequest, String> {
    let parse = || {
        let mut parts = text.split(',');
        let from = match parts.next()?.strip_prefix("from=")? {
            "auto" => None,
            slot => Some(Slot(slot.parse().ok()?)),
        };
        let epoch = parts.next()?.strip_prefix("epoch=")?.parse().ok()?;
        let force = match parts.next() {
            None => false,
            Some("force=true") => true,
            Some(_) => return None,
        };
        (parts.next().is_none() && text.len() <= REQUEST_LENGTH_MAX).then(|| RecoverRequest {
            from,
            epoch,
            force,
            text: text.to_owned(),
        })
    };
    parse().ok_or_else(|| {
        let shown = shorten(text, REQUEST_LENGTH_MAX);
        format!(
            "metadata.annotations.{ANNOTATION_RECOVER_QUORUM}: `{shown}` is invalid; use \
             from=<ordinal or auto>,epoch=<epoch of the lost quorum>. Append force=true only if \
             no unreachable node can still be serving. Nothing was changed."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(annotation: &str, text: &str) -> Result<Asks, String> {
        let annotations = BTreeMap::from([(annotation.to_owned(), text.to_owned())]);
        let (mut requests, mut ignored) = once(&annotations);
        match requests.pop() {
            Some(request) => Ok(request.asks),
            None => Err(ignored.pop().unwrap_or_default()),
        }
    }

    #[test]
    fn malformed_request_explains_the_syntax() {
        let member = MemberId(0x10a);
        let replace = ReplaceRequest {
            slot: Slot(1),
            member,
        };
        let text = format!("ordinal=1,id={member}");
        assert_eq!(
            read(ANNOTATION_REPLACE_MEMBER, &text),
            Ok(Asks::Replace(replace))
        );
        assert_eq!(
            read(ANNOTATION_TRANSFER_LEADER, "to=2,token=monday"),
            Ok(Asks::Lead(Slot(2)))
        );
        assert_eq!(read(ANNOTATION_ABORT_OPERATION, "a1b2"), Ok(Asks::Abort));
        for (annotation, text, part) in [
            (
                ANNOTATION_REPLACE_MEMBER,
                "1",
                "ordinal=<ordinal>,id=<member ID>",
            ),
            (
                ANNOTATION_REPLACE_MEMBER,
                "ordinal=1,id=zz",
                "`ordinal=1,id=zz` is ignored",
            ),
            (
                ANNOTATION_TRANSFER_LEADER,
                "to=2",
                "to=<ordinal>,token=<any unique word",
            ),
            (ANNOTATION_TRANSFER_LEADER, "to=2,token=", "is ignored"),
            (ANNOTATION_TRANSFER_LEADER, "to=-1,token=a", "is ignored"),
            (ANNOTATION_ABORT_OPERATION, "", "the ID in status.operation"),
            (ANNOTATION_ADOPT_COPIES, "a1b2,1", ",from=<ordinal>"),
        ] {
            let said = read(annotation, text).unwrap_err();
            assert!(
                said.contains(part) && said.contains(annotation),
                "{text}: {said}"
            );
        }
        let long = read(ANNOTATION_ABORT_OPERATION, &"x".repeat(5_000)).unwrap_err();
        assert!(long.len() < 400, "{long}");
    }
}
