//! Checks that `docs/openapi.json` matches both the served document and the routes' behavior.

use crate::test_node::TestNode;
use serde_json::Value;
use std::collections::BTreeSet;

fn json(lone: &TestNode, request: &str) -> Value {
    let body = if request.starts_with("PUT") {
        r#"{"value":""}"#
    } else {
        ""
    };
    let answer = lone.http(&format!("{request} HTTP/1.0"), body);
    serde_json::from_str(answer.split_once("\r\n\r\n").expect("a head").1).expect("JSON")
}

#[tokio::test]
async fn openapi_file_matches_the_served_document() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi.json");
    let served = json(&TestNode::new().await, "GET /openapi.json");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, format!("{served:#}\n")).unwrap();
    }
    let kept: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert!(kept == served, "run this test with UPDATE_GOLDENFILES=1");
}

#[tokio::test]
async fn routes_match_the_documented_parameters_and_fields() {
    let lone = TestNode::new().await;
    let document = json(&lone, "GET /openapi.json");
    for (method, path, query) in [
        ("PUT", "/key/{key}", "ttl=60"),
        ("GET", "/key/{key}", ""),
        ("GET", "/key", "prefix="),
        ("GET", "/children", ""),
        ("GET", "/history/{key}", ""),
        ("GET", "/watch", ""),
        ("DELETE", "/key/{key}", ""),
    ] {
        let route = &document["paths"][path][method.to_lowercase()];
        let ask = |query| {
            json(
                &lone,
                &format!("{method} {}?{query}", path.replace("{key}", "a")),
            )
        };
        let parameters = route["parameters"].as_array().unwrap().iter();
        let named: Vec<_> = parameters
            .filter(|it| it["in"] == "query")
            .filter_map(|it| it["name"].as_str())
            .collect();
        // The error for an unknown parameter lists the supported ones.
        let remedy = ask("wrong=1")["remedy"].to_string();
        assert!(
            named.is_empty() || remedy.contains(&format!(": {}.", named.join(", "))),
            "{path}: {remedy}"
        );
        let Some(schema) =
            route["responses"]["200"]["content"]["application/json"]["schema"]["$ref"].as_str()
        else {
            continue;
        };
        let fields = |object: &Value| -> BTreeSet<String> {
            object.as_object().unwrap().keys().cloned().collect()
        };
        let answer = ask(query);
        let schema = document.pointer(&schema[1..]).unwrap();
        assert!(
            fields(&answer).is_subset(&fields(&schema["properties"])),
            "{path}: {answer}"
        );
    }
}

#[tokio::test]
async fn cors_allows_only_the_listed_origins() {
    let lone = TestNode::configured(tempfile::TempDir::new().unwrap(), |config| {
        config.cors = vec!["https://app.example".to_owned()];
    });
    let lone = lone.await;
    for (origin, is_listed) in [
        ("https://app.example", true),
        ("http://app.example", false),
        ("https://app.example.evil.example", false),
        ("null", false),
    ] {
        for method in ["OPTIONS", "PUT"] {
            let head = format!("{method} /key/a HTTP/1.0\r\nHost: localhost\r\nOrigin: {origin}");
            let answer = lone.http(&head, r#"{"value":""}"#);
            let status = if is_listed { " 200 " } else { " 403 " };
            assert!(answer.contains(status), "{answer}");
            let allowed = format!("access-control-allow-origin: {origin}\r\n");
            assert_eq!(answer.contains(&allowed), is_listed, "{answer}");
        }
    }
    assert_eq!(json(&lone, "GET /key/a")["version"], 1);
}
