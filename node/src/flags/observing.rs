//! The flags for logs, metrics and traces.

use super::error::UsageError;
use super::read::Raw;
use super::{CalledAs, LogConfig, LogOutput, Rotation, hot, urls};
use crate::config::{NodeConfig, Tracing};
use serde_json::{Map, Value};
use std::path::PathBuf;

pub(super) fn configure(raw: &Raw, config: &mut NodeConfig) -> Result<(), UsageError> {
    config.extensive_metrics = match raw.text("metrics") {
        "basic" => false,
        "extensive" => true,
        other => {
            return Err(UsageError::invalid(format!(
                "--metrics \"{other}\" is neither basic nor extensive"
            )));
        }
    };
    let flag = "listen-metrics-urls";
    if !raw.text(flag).is_empty() {
        config.listen_metrics = urls::listen_addresses_with(flag, raw.text(flag), false)?;
        config.listen_metrics_tls = urls::listen_addresses_with(flag, raw.text(flag), true)?;
    }
    if !config.listen_metrics_tls.is_empty() && config.tls.client.is_none() {
        return Err(UsageError::invalid(format!(
            "--{flag} with https:// needs --cert-file and --key-file; set both, or use http://"
        )));
    }
    let ms = |flag| raw.duration_ms(flag);
    config.slow_request_ms = ms("warning-unary-request-duration")?;
    config.slow_apply_ms = ms("warning-apply-duration")?;
    if raw.bool("enable-distributed-tracing")? {
        config.tracing = Some(tracing(raw)?);
    }
    Ok(())
}

fn tracing(raw: &Raw) -> Result<Tracing, UsageError> {
    let flag = "distributed-tracing-address";
    urls::check(flag, &format!("http://{}", raw.text(flag))).map_err(|_| {
        let text = raw.text(flag);
        UsageError::invalid(format!("--{flag} \"{text}\" is not host:port"))
    })?;
    let rate = raw.number("distributed-tracing-sampling-rate")?;
    let Ok(per_million @ ..=1_000_000) = u32::try_from(rate) else {
        return Err(UsageError::invalid(format!(
            "--distributed-tracing-sampling-rate={rate} must be between 0 and 1000000"
        )));
    };
    Ok(Tracing {
        address: raw.text(flag).to_owned(),
        service_name: raw.text("distributed-tracing-service-name").to_owned(),
        instance_id: raw.text("distributed-tracing-instance-id").to_owned(),
        per_million,
    })
}

/// Returns warnings for flags of disabled features. Installers pass these flags regardless, so they
/// are not rejected.
fn without_their_switch(raw: &Raw) -> Result<Vec<String>, UsageError> {
    let mut warnings = Vec::new();
    let enable_tracing = "enable-distributed-tracing";
    for (switch, flag) in [
        ("enable-log-rotation", "log-rotation-config-json"),
        (enable_tracing, "distributed-tracing-address"),
        (enable_tracing, "distributed-tracing-service-name"),
        (enable_tracing, "distributed-tracing-instance-id"),
        (enable_tracing, "distributed-tracing-sampling-rate"),
    ] {
        if raw.is_set(flag) && !raw.bool(switch)? {
            warnings.push(format!("--{flag} has no effect without --{switch}"));
        }
    }
    Ok(warnings)
}

pub(super) fn log(called_as: CalledAs, mut raw: Raw) -> Result<LogConfig, UsageError> {
    let json = match raw.text("log-format") {
        "" => called_as == CalledAs::Etcd,
        "json" => true,
        "console" => false,
        other => {
            return Err(UsageError::invalid(format!(
                "--log-format \"{other}\" is neither json nor console"
            )));
        }
    };
    let mut outputs = Vec::new();
    for name in raw.text("log-outputs").split(',') {
        let output = match name.trim() {
            // `systemd/journal` maps to stderr, because systemd forwards stderr to the journal.
            "" | "default" | "stderr" | "systemd/journal" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            path => LogOutput::File(PathBuf::from(path)),
        };
        if !outputs.contains(&output) {
            outputs.push(output);
        }
    }
    let is_rotated = raw.bool("enable-log-rotation")?;
    if is_rotated && !outputs.iter().any(|it| matches!(it, LogOutput::File(_))) {
        let why = "--enable-log-rotation needs a file in --log-outputs";
        return Err(UsageError::invalid(why));
    }
    Ok(LogConfig {
        level: hot::log_level(&raw)?,
        json,
        outputs,
        rotation: is_rotated.then(|| rotation(&mut raw)).transpose()?,
        warnings: [raw.warnings.clone(), without_their_switch(&raw)?].concat(),
    })
}

/// Parses the rotation settings. Like Go, it ignores unknown keys and the case of keys.
fn rotation(raw: &mut Raw) -> Result<Rotation, UsageError> {
    let flag = "log-rotation-config-json";
    let fields = serde_json::from_str::<Map<String, Value>>(&raw.text(flag).to_lowercase());
    let rotation = fields.and_then(|fields| {
        let is_ignored = |(key, value): &(&String, &Value)| {
            !["maxsize", "maxage", "maxbackups", "compress"].contains(&key.as_str())
                && **value != false
        };
        for (key, _) in fields.iter().filter(is_ignored) {
            raw.warnings
                .push(format!("{key:?} in --{flag} has no effect"));
        }
        serde_json::from_value(fields.into())
    });
    let example = r#"{"maxsize": 100, "maxage": 7, "maxbackups": 5, "compress": true}"#;
    rotation.map_err(|_| raw.invalid(flag, &format!("is not JSON of the form {example}")))
}
