//! Checks that `quorate top` names the flooding client.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Runs `quorate top` as root, and fails unless it lists the flooding client first.
pub fn check(program: &Path, endpoints: &str) -> Result<()> {
    let output = Command::new(program)
        .args(["top", "--count=1", "--interval=2s", "--output=json"])
        .args(["--user=root:root", "--endpoints", endpoints])
        .output()
        .context("it cannot start")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "it failed: {}", errors.trim());
    check_ranking(&serde_json::from_slice(&output.stdout).context("it printed no JSON")?)
}

fn check_ranking(printed: &Value) -> Result<()> {
    let first = printed["clients"].get(0).context("it lists no clients")?;
    // A connection is counted before it has a user, so its row has only the address.
    let is_connecting = first["user"] == "" && first["activities"]["connections"].is_object();
    let is_flood = (first["user"] == "flood" || is_connecting) && first["address"] == "127.0.0.2";
    ensure!(is_flood, "its first client is {first}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn top_must_list_the_flooding_user_and_address_first() {
        let flood = json!({"user": "flood", "address": "127.0.0.2"});
        let other = json!({"user": "flood", "address": "127.0.0.1"});
        assert!(check_ranking(&json!({"clients": [flood, other]})).is_ok());
        assert!(check_ranking(&json!({"clients": [other, flood]})).is_err());
        assert!(check_ranking(&json!({})).is_err());
    }
}
