//! Detects whether a live object differs from the rendered one. Pure.
//!
//! Additions such as defaults, status and other controllers' fields are not drift. A change to a
//! field that the operator sets is drift (H60). A digest in an annotation detects what comparing
//! fields cannot: a field that the operator used to render and no longer does.

use serde_json::Value;

use super::objects::RENDERED;
use crate::quantity::amount;

pub(super) fn annotation<'a>(live: &'a Value, key: &str) -> Option<&'a str> {
    live.get("metadata")?.get("annotations")?.get(key)?.as_str()
}

/// Returns whether the live object has this digest and every rendered field.
pub(super) fn is_as_rendered(live: &Value, rendered: &Value, digest: &str) -> bool {
    annotation(live, RENDERED) == Some(digest) && holds(live, rendered, false)
}

/// Returns whether every field of `ours` is in `live`. With `in_quantities`, strings are compared
/// as quantities, because the API server normalizes their notation.
pub(super) fn holds(live: &Value, ours: &Value, in_quantities: bool) -> bool {
    match (live, ours) {
        (Value::Object(live), Value::Object(ours)) => ours.iter().all(|(key, ours)| {
            let amounts = in_quantities || matches!(key.as_str(), "requests" | "limits");
            match live.get(key) {
                Some(live) => holds(live, ours, amounts),
                // The API server leaves zero values out.
                None => is_zero(ours),
            }
        }),
        (Value::Array(live), Value::Array(ours)) => {
            let at = |index: usize, ours: &Value| match ours.get("name") {
                Some(name) => live.iter().find(|live| live.get("name") == Some(name)),
                None => live.get(index),
            };
            ours.iter().enumerate().all(|(index, ours)| {
                at(index, ours).is_some_and(|live| holds(live, ours, in_quantities))
            })
        }
        (Value::String(live), Value::String(ours)) if in_quantities => {
            live == ours || amount(live).is_some_and(|live| amount(ours) == Some(live))
        }
        // The API server turns a numeric quantity into a string.
        (Value::String(live), Value::Number(ours)) if in_quantities => {
            amount(live).is_some_and(|live| amount(&ours.to_string()) == Some(live))
        }
        (live, ours) => live == ours,
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero),
        Value::Bool(true) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn edits_count_as_drift_but_server_defaults_do_not() {
        let ours = json!({"a": 1, "list": [{"name": "x", "v": 1}], "off": false, "none": ""});
        let live = json!({"a": 1, "list": [{"name": "w"}, {"name": "x", "v": 1, "d": 2}], "b": 3});
        assert!(holds(&live, &ours, false));
        for changed in [
            json!({"a": 2, "list": [{"name": "x", "v": 1}]}),
            json!({"a": 1, "list": [{"name": "x", "v": 2}]}),
            json!({"a": 1, "list": []}),
            json!({"a": 1}),
            json!({"a": 1, "list": [{"name": "x", "v": 1}], "off": true}),
        ] {
            assert!(!holds(&changed, &ours, false), "{changed}");
        }
    }

    #[test]
    fn drift_check_normalizes_only_resource_quantities() {
        let ours = json!({"requests": {"cpu": "0.5", "memory": "1024Mi"}, "args": ["1000m"]});
        let live = json!({"requests": {"cpu": "500m", "memory": "1Gi"}, "args": ["1000m"]});
        assert!(holds(&live, &ours, false));
        let less = json!({"requests": {"cpu": "499m", "memory": "1Gi"}, "args": ["1000m"]});
        assert!(!holds(&less, &ours, false));
        let args = json!({"requests": {"cpu": "500m", "memory": "1Gi"}, "args": ["1"]});
        assert!(!holds(&args, &ours, false));
    }
}
