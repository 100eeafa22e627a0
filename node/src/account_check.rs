//! Keeps a member from starting in a Kubernetes namespace that was restored from a backup.
//!
//! A restored pod runs on a copy of its volume, and needs no operator to start. A restore gives
//! every object a new UID, but keeps its content. The operator therefore writes the name and the
//! UID of the pod's ServiceAccount into a file beside the settings file, and the kubelet puts a
//! token there that has the present UID. They differ until the operator has checked the volumes.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_api::settings::{ACCOUNT_FILE, TOKEN_FILE};
use serde_json::Value;
use std::io;
use std::path::Path;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the member with this settings file may start.
pub async fn wait(settings_file: Option<&Path>) {
    let Some(folder) = settings_file.and_then(Path::parent) else {
        return;
    };
    let mut logged = String::new();
    while let Err(why) = check(folder) {
        if why != logged {
            tracing::warn!("this member does not start: {why}");
            logged = why;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn check(folder: &Path) -> Result<(), String> {
    let read = |name: &str| match std::fs::read_to_string(folder.join(name)) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {:?}: {error}", folder.join(name))),
    };
    let Some(expected) = read(ACCOUNT_FILE)? else {
        return Ok(());
    };
    read(TOKEN_FILE)?.map_or(Ok(()), |token| compare(&expected, &token))
}

/// Compares the account file with a token. A token of another ServiceAccount says nothing, and
/// neither does one that is older than the account: the kubelet keeps it for hours.
fn compare(expected: &str, token: &str) -> Result<(), String> {
    let (name, uid, issued_s) = account_of(token)
        .ok_or_else(|| format!("the file {TOKEN_FILE:?} holds no ServiceAccount token"))?;
    let mut words = expected.split_whitespace();
    let is_recreated = words.next() == Some(&name) && words.next() != Some(&uid);
    let created_s = words.next().and_then(|it| it.parse().ok()).unwrap_or(0);
    if is_recreated && issued_s > created_s {
        return Err(format!(
            "ServiceAccount {name} was recreated, so the volume may be a copy from a backup. The \
             operator lets the member start if it is not. See the status of the KvCluster"
        ));
    }
    Ok(())
}

/// Returns the name and the UID of a token's ServiceAccount, and when the token was issued. The
/// token grants nothing here, so its signature does not matter.
fn account_of(token: &str) -> Option<(String, String, u64)> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let account = &claims["kubernetes.io"]["serviceaccount"];
    let text = |key: &str| account[key].as_str().map(str::to_owned);
    Some((text("name")?, text("uid")?, claims["iat"].as_u64()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(name: &str, uid: &str) -> String {
        let account = serde_json::json!({"serviceaccount": {"name": name, "uid": uid}});
        let claims = serde_json::json!({"iat": 50, "kubernetes.io": account});
        format!("e30.{}.x", URL_SAFE_NO_PAD.encode(claims.to_string()))
    }

    #[test]
    fn member_starts_unless_its_service_account_was_recreated() {
        for (account, token, starts) in [
            (None, None, true),
            (Some("demo 1 10"), None, true),
            (None, Some(token("demo", "2")), true),
            (Some("demo 1 10\n"), Some(token("demo", "1")), true),
            (Some("other 1 10"), Some(token("demo", "2")), true),
            (Some("demo 1 10"), Some(token("demo", "2")), false),
            (Some("demo 3 90"), Some(token("demo", "2")), true),
            (Some("demo 1 10"), Some("garbage".to_owned()), false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            for (name, text) in [(ACCOUNT_FILE, account), (TOKEN_FILE, token.as_deref())] {
                text.inspect(|text| std::fs::write(folder.path().join(name), text).unwrap());
            }
            let result = check(folder.path());
            assert_eq!(result.is_ok(), starts, "{account:?} {token:?}: {result:?}");
        }
    }
}
