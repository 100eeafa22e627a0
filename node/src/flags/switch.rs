//! The flags of a live switch from etcd.

use super::error::UsageError;
use super::read::Raw;
use crate::{NodeConfig, SwitchFrom};
use std::path::PathBuf;

/// Each flag, and another one without which it has no effect.
const NEEDS: [(&str, &str); 7] = [
    ("switch-cacert", "switch-from"),
    ("switch-cert", "switch-from"),
    ("switch-cert", "switch-key"),
    ("switch-key", "switch-cert"),
    ("switch-user", "switch-from"),
    ("switch-user", "switch-password-file"),
    ("switch-password-file", "switch-user"),
];

pub(super) fn settings(raw: &Raw, config: &NodeConfig) -> Result<Option<SwitchFrom>, UsageError> {
    let text = |flag| Some(raw.text(flag).to_owned()).filter(|text| !text.is_empty());
    let path = |flag| text(flag).map(PathBuf::from);
    for (flag, needed) in NEEDS {
        if text(flag).is_some() && text(needed).is_none() {
            return Err(UsageError::invalid(format!(
                "--{flag} has no effect without --{needed}; set both or neither"
            )));
        }
    }
    if text("switch-from").is_none() {
        return Ok(None);
    }
    let settings = SwitchFrom {
        urls: raw.list("switch-from"),
        ca_file: path("switch-cacert"),
        identity: path("switch-cert").zip(path("switch-key")),
        login: text("switch-user").zip(path("switch-password-file")),
    };
    settings
        .check(config)
        .map_err(|why| UsageError::invalid(format!("--switch-from: {why}")))?;
    if config.tls.client.is_none() && (settings.ca_file.is_some() || settings.identity.is_some()) {
        return Err(UsageError::invalid(
            "--switch-cacert and --switch-cert have no effect with http:// URLs; remove them",
        ));
    }
    Ok(Some(settings))
}

#[cfg(test)]
mod tests {
    use crate::flags::check_command;

    #[test]
    fn flags_with_which_a_switch_cannot_finish_are_rejected() {
        let check = |more: &str| {
            let line = format!("--listen-admin=127.0.0.1:1 --switch-from=http://etcd:2379 {more}");
            check_command(
                &Vec::from_iter(line.split_whitespace().map(String::from)),
                &[].into(),
            )
        };
        check("").unwrap();
        for (more, cause) in [
            ("--listen-admin=", "set --listen-admin"),
            ("--switch-from=https://etcd:2379", "must start with http://"),
            ("--switch-from=http://localhost:2379", "own URL"),
            ("--switch-user=root", "without --switch-password-file"),
            ("--switch-cacert=ca.crt", "no effect with http://"),
            ("--max-feature-level=4", "feature level 5"),
            (
                "--initial-cluster=default=http://localhost:2380,b=http://b:2380",
                "starts with one member",
            ),
        ] {
            let error = check(more).unwrap_err().to_string();
            assert!(error.contains(cause), "{more}: {error}");
        }
    }
}
