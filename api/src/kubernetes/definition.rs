//! Converts a stored CustomResourceDefinition from v1beta1 to v1.
//!
//! It is the only kind that the API server stores in a version that it no longer serves.

use serde_json::{Map, Value};

/// The (v1beta1, v1) names of the CRD fields that v1 repeats in each entry of `spec.versions`.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Converts a v1beta1 CustomResourceDefinition to v1. Any other object is left unchanged.
pub(crate) fn as_served(object: &mut Value) -> Option<()> {
    let is_old = object["apiVersion"] == "apiextensions.k8s.io/v1beta1"
        && object["kind"] == "CustomResourceDefinition";
    let spec = object.get_mut("spec").filter(|_| is_old)?.as_object_mut()?;
    // Skip a CRD with many versions, because each would get a copy of a possibly huge schema.
    if spec.get("versions")?.as_array()?.len() > 8 {
        return None;
    }
    let shared = SHARED.map(|(old, new)| Some((new.to_owned(), spec.remove(old)?)));
    for version in objects(spec.get_mut("versions")) {
        version.extend(shared.iter().flatten().cloned());
        for column in objects(version.get_mut("additionalPrinterColumns")) {
            let path = column.remove("JSONPath");
            column.extend(path.map(|path| ("jsonPath".to_owned(), path)));
        }
    }
    spec.retain(|name, value| {
        name != "version" && (name != "preserveUnknownFields" || *value == true)
    });
    if let Some(Value::Object(conversion)) = spec.get_mut("conversion") {
        let moved = [
            ("webhookClientConfig", "clientConfig"),
            ("conversionReviewVersions", "conversionReviewVersions"),
        ];
        let moved = moved.map(|(old, new)| Some((new.to_owned(), conversion.remove(old)?)));
        let webhook = Map::from_iter(moved.into_iter().flatten());
        if !webhook.is_empty() {
            conversion.insert("webhook".to_owned(), webhook.into());
        }
    }
    object["apiVersion"] = "apiextensions.k8s.io/v1".into();
    Some(())
}

fn objects(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    let items = list.and_then(Value::as_array_mut).into_iter().flatten();
    items.filter_map(Value::as_object_mut)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn shared_crd_fields_are_copied_into_each_version() {
        let definition = |version: &str, spec: Value| {
            json!({"apiVersion": format!("apiextensions.k8s.io/{version}"),
                "kind": "CustomResourceDefinition", "spec": spec})
        };
        let old = json!({"version": "a", "versions": [{"name": "a"}], "validation": 1,
            "additionalPrinterColumns": [{"JSONPath": ".x"}], "preserveUnknownFields": false,
            "conversion": {"webhookClientConfig": 2}});
        let new = json!({"conversion": {"webhook": {"clientConfig": 2}}, "versions":
            [{"name": "a", "schema": 1, "additionalPrinterColumns": [{"jsonPath": ".x"}]}]});
        let mut object = definition("v1beta1", old);
        as_served(&mut object);
        assert_eq!(object, definition("v1", new));
    }
}
