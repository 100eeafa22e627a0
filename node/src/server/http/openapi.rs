//! Generates `/openapi.json`.
//!
//! The plain HTTP routes come from the table in this file, which a test compares with the router.
//! The gateway routes come from the gRPC method table and its descriptors.

use crate::server::grpc::methods::Methods;
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

/// The plain routes: path, method, parameters, response (a schema name or a media type), summary.
#[rustfmt::skip]
const ROUTES: &[[&str; 5]] = &[
    ["/key/{key}", "get", "key serializable revision at", "KeyValue", "Read a key"],
    ["/key/{key}", "put", "key ttl If-Match If-None-Match", "Changed", "Write a key"],
    ["/key/{key}", "delete", "key If-Match", "Changed", "Delete a key"],
    ["/key", "get", "prefix! after limit serializable keys_only revision at", "Listed",
        "List the keys with a prefix"],
    ["/children", "get", "prefix delimiter from limit revision at", "Children",
        "List one level of the key tree"],
    ["/history/{key}", "get", "key limit", "History",
        "List the changes to a key, with time and author"],
    ["/watch/{key}", "get", "key revision prev_kv Last-Event-ID", "text/event-stream",
        "Watch a key"],
    ["/watch", "get", "prefix! revision prev_kv Last-Event-ID", "text/event-stream",
        "Watch the keys with a prefix"],
    ["/status", "get", "", "application/json", "Get the status of this member"],
    ["/version", "get", "", "application/json", "Get the version of this member"],
    ["/health", "get", "serializable exclude", "application/json",
        "Check that this member is serving and has no alarms"],
    ["/livez", "get", "verbose exclude", "text/plain", "Check liveness"],
    ["/readyz", "get", "verbose exclude", "text/plain", "Check readiness"],
    ["/metrics", "get", "", "text/plain", "Get Prometheus metrics"],
];

/// The JSON objects of the plain routes, with their fields.
#[rustfmt::skip]
const OBJECTS: &[[&str; 2]] = &[
    ["KeyValue", "key key_base64 value value_base64 version create_revision mod_revision lease revision"],
    ["Value", "value value_base64"],
    ["Changed", "key key_base64 deleted lease revision"],
    ["Listed", "kvs count more revision"],
    ["Children", "revision children next next_base64"],
    ["Child", "key key_base64 is_folder keys bytes mod_revision is_partial"],
    ["History", "changes compact_revision"],
    ["Change", "revision time author change version value_bytes"],
    ["Problem", "code message remedy"],
];

/// Returns the schema of a field or parameter. A name has the same type in all routes.
fn type_of(name: &str) -> Value {
    match name {
        "serializable" | "keys_only" | "prev_kv" | "verbose" | "more" | "is_folder"
        | "is_partial" => json!({"type": "boolean"}),
        "revision" | "create_revision" | "mod_revision" | "version" | "ttl" | "limit" | "count"
        | "deleted" | "value_bytes" | "keys" | "bytes" | "compact_revision" => {
            json!({"type": "integer", "format": "int64"})
        }
        "kvs" => list_of(&reference("KeyValue")),
        "children" => list_of(&reference("Child")),
        "changes" => list_of(&reference("Change")),
        _ => json!({"type": "string"}),
    }
}

pub fn document(methods: &Methods, has_gateway: bool) -> Value {
    let mut paths = json!({});
    let mut schemas = Map::new();
    for [name, fields] in OBJECTS {
        let fields = fields
            .split(' ')
            .map(|field| (field.to_owned(), type_of(field)));
        schemas.insert((*name).to_owned(), object(fields));
    }
    for &[path, method, parameters, answer, summary] in ROUTES {
        let answer = if answer.contains('/') {
            json!({"description": "OK", "content": {answer: {}}})
        } else {
            body("OK", &reference(answer))
        };
        paths[path][method] = json!({
            "summary": summary,
            "parameters": parameters.split_whitespace().map(parameter).collect::<Value>(),
            "responses": {"200": answer, "4XX": body("Error", &reference("Problem"))},
        });
        if method == "put" {
            paths[path][method]["requestBody"] =
                body("Set either value or value_base64", &reference("Value"));
        }
    }
    for method in methods.in_gateway().filter(|_| has_gateway) {
        let Some(described) = method.descriptor() else {
            continue;
        };
        let [request, answer] = [described.input(), described.output()]
            .map(|descriptor| message(&descriptor, &mut schemas));
        let answer = if described.is_server_streaming() {
            body(
                "A stream of JSON objects, one per line",
                &object([("result".to_owned(), answer)]),
            )
        } else {
            body("OK", &answer)
        };
        paths[format!("/v3{}", method.gateway)]["post"] = json!({
            "operationId": described.full_name(),
            "requestBody": body("The gRPC request message, as JSON", &request),
            "responses": {"200": answer},
        });
    }
    json!({
        "openapi": "3.0.3",
        "info": {"title": "Quorate", "version": env!("CARGO_PKG_VERSION")},
        "security": [{}, {"token": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

/// Returns the description of a parameter. A trailing `!` marks it as required.
fn parameter(word: &str) -> Value {
    let name = word.trim_end_matches('!');
    let place = match name {
        "key" => "path",
        _ if name.contains('-') => "header",
        _ => "query",
    };
    let required = place == "path" || name != word;
    json!({"name": name, "in": place, "required": required, "schema": type_of(name)})
}

/// Adds the schemas of a message and of the messages in it, and returns a reference to it.
fn message(described: &MessageDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let name = described.full_name();
    if !schemas.contains_key(name) {
        // The placeholder ends the recursion, because a transaction can contain transactions.
        schemas.insert(name.to_owned(), Value::Null);
        let schema = object(described.fields().map(|field| {
            let one = match field.kind() {
                Kind::Message(inner) => message(&inner, schemas),
                Kind::Enum(choices) => {
                    let names: Value = choices.values().map(|it| it.name().to_owned()).collect();
                    json!({"type": "string", "enum": names})
                }
                Kind::Bool => json!({"type": "boolean"}),
                Kind::String => json!({"type": "string"}),
                Kind::Bytes => json!({"type": "string", "format": "byte"}),
                Kind::Int64 | Kind::Uint64 => json!({"type": "string", "pattern": "^-?[0-9]+$"}),
                _ => json!({"type": "integer"}),
            };
            (
                field.name().to_owned(),
                if field.is_list() { list_of(&one) } else { one },
            )
        }));
        schemas.insert(name.to_owned(), schema);
    }
    reference(name)
}

fn object(fields: impl IntoIterator<Item = (String, Value)>) -> Value {
    json!({"type": "object", "properties": Map::from_iter(fields)})
}

fn list_of(item: &Value) -> Value {
    json!({"type": "array", "items": item})
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn body(description: &str, schema: &Value) -> Value {
    json!({"description": description, "content": {"application/json": {"schema": schema}}})
}
