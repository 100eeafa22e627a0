//! `quorate up` after the loss of two of three data directories. It reports the loss of quorum, and
//! recovers when the manifest requests it.

use std::fs;

use serde_json::Value;

use crate::process::harness::{http, wait_for};
use crate::up::Up;

/// Returns the manifest of a three-member cluster. `request` holds its annotations, or is empty.
fn manifest(request: &str) -> String {
    format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata:\n  name: demo\n{request}\
         spec:\n  replicas: 3\n  recovery: {{minOutage: 1s}}\n"
    )
}

fn condition(up: &Up, type_: &str) -> Value {
    let conditions = up.status("/conditions").unwrap_or_default();
    let mut all = conditions.as_array().into_iter().flatten();
    let found = all.find(|condition| condition["type"] == type_);
    found.cloned().unwrap_or_default()
}

#[test]
fn p39_loss_of_two_of_three_directories_is_recovered_on_request() {
    let mut up = Up::new(3);
    up.write_text(&manifest(""));
    up.start();
    up.wait_voters(3);
    for port in [up.port(0), up.port(1)] {
        let (status, text) = http(port, "PUT", "/key/a", r#"{"value":"b"}"#).expect("served");
        assert_eq!(status, 200, "{text}");
    }
    // A linearizable read ensures that the surviving member has applied these writes.
    let (status, _) = http(up.port(1), "GET", "/key/a", "").expect("served");
    assert_eq!(status, 200);
    assert_eq!(up.interrupt(), Some(0));
    for slot in [0, 2] {
        let volume = up.data().join(format!("slot-{slot}/volume"));
        fs::remove_dir_all(volume).expect("the volume can be removed");
    }
    up.start();
    wait_for("the lost quorum to be said", || {
        let said = condition(&up, "QuorumHealthy");
        let message = said["message"].as_str().unwrap_or_default();
        said["status"] == "False"
            && message.contains("-1): it is running and has its data")
            && message.ends_with("quorate.dev/recover-quorum: \"from=auto,epoch=1\"")
    });
    assert_eq!(up.status("/epoch"), Some(1.into()));
    assert_eq!(up.status("/recovery"), None, "nothing by itself");
    up.write_text(&manifest(
        "  annotations:\n    quorate.dev/recover-quorum: \"from=auto,epoch=1\"\n",
    ));
    wait_for(
        &format!("epoch 2 to begin; the log of up:\n{}", up.log()),
        || up.status("/epoch") == Some(2.into()),
    );
    up.wait_voters(3);
    for slot in 0..3 {
        let (status, text) = http(up.port(slot), "GET", "/key/a", "").expect("served");
        assert!(
            status == 200 && text.contains("\"b\""),
            "slot {slot}: {text}"
        );
    }
    // The annotation can stay in the manifest, because a completed request is not repeated.
    assert_eq!(up.status("/recovery"), None);
    assert_eq!(up.status("/epoch"), Some(2.into()));
}
