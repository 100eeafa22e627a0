//! Tests the settings that real installers pass. `cargo xtask compat startup` starts etcd with
//! them.

use super::Request;
use super::tests::request;
use crate::config::{AutoCompaction, Console, InitialState, NodeConfig, Start, Tokens};
use quorate_member::tls::Version;

fn started(line: &str, env: &[(&str, &str)]) -> (NodeConfig, Vec<String>) {
    match request(line, env) {
        Ok(Request::Run(config, log)) => (*config, log.warnings),
        other => panic!("{line} {env:?}: {other:?}"),
    }
}

fn from_file(yaml: &str, env: &[(&str, &str)]) -> Result<Request, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, yaml).unwrap();
    request(&format!("--config-file={}", file.path().display()), env).map_err(|it| it.message)
}

#[test]
fn empty_environment_variable_counts_as_unset() {
    let names = super::table::flags().map(|it| it.name.to_uppercase().replace('-', "_"));
    let names = Vec::from_iter(names.map(|name| format!("ETCD_{name}")));
    let env = Vec::from_iter(names.iter().map(|name| (name.as_str(), "")));
    let (config, warnings) = started("--name=m", &env);
    assert_eq!(
        format!("{config:?}"),
        format!("{:?}", started("--name=m", &[]).0)
    );
    assert!(warnings.is_empty() && matches!(config.tokens, Tokens::Simple));
}

#[test]
fn unrelated_variables_are_ignored_with_one_warning() {
    let env = [
        ("ETCD_CONSOLE", "/dev/tty1"),
        ("ETCD_EPOCH", "7"),
        ("ETCD_ID", "1"),
        ("ETCD_MANAGED", "true"),
        ("ETCD_PEERS", "m=http://a:1"),
        ("ETCD_PORT", "tcp://10.0.0.1:2379"),
        ("ETCD_PROXY", "readonly"),
        ("ETCD_ROOT_PASSWORD", "secret"),
    ];
    let (config, warnings) = started("", &env);
    assert_eq!(format!("{config:?}"), format!("{:?}", started("", &[]).0));
    let [warning] = &warnings[..] else {
        panic!("{warnings:?}")
    };
    assert!(env.iter().all(|(name, _)| warning.contains(name)) && !warning.contains("secret"));
    assert_eq!(
        started("--id a --port 8001", &env).0.listen_client[0].port(),
        8001
    );
}

#[test]
fn quorate_only_flags_can_be_set_by_etcd_environment_variables() {
    let short = [
        ("ETCD_ID", "a"),
        ("ETCD_PORT", "8001"),
        ("ETCD_CONSOLE", "off"),
    ];
    let (config, _) = started("", &short);
    assert_eq!((&*config.name, config.hot.console), ("a", Console::Off));
    let managed = [
        ("ETCD_MANAGED", "true"),
        ("ETCD_EPOCH", "2"),
        ("ETCD_LISTEN_ADMIN", "127.0.0.1:1"),
    ];
    let (config, _) = started("", &managed);
    assert_eq!((config.start, config.epoch), (Start::Managed, 2));
}

#[test]
fn config_file_names_each_flag_and_variable_that_it_overrides() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "name: a").unwrap();
    let path = file.path().to_str().unwrap();
    let overridden = |line: &str, env: &[(&str, &str)]| {
        let (config, warnings) = started(line, env);
        assert_eq!(config.name, "a");
        warnings.into_iter().find(|it| it.contains("--config-file"))
    };

    let line = format!("--config-file={path} --backup-url=s3://secret --force-new-cluster");
    let env = [
        ("ETCD_NAME", "secret"),
        ("ETCD_DATA_DIR", ""),
        ("HOME", "/"),
    ];
    let warning = overridden(&line, &env).unwrap();
    let names = ": --backup-url, --force-new-cluster, ETCD_NAME.";
    assert!(
        warning.contains(names) && !warning.contains("secret"),
        "{warning}"
    );

    assert_eq!(overridden(&format!("--config-file={path}"), &[]), None);
    assert_eq!(overridden("", &[("ETCD_CONFIG_FILE", path)]), None);
}

#[test]
fn config_file_accepts_values_that_look_like_huge_integers() {
    let yaml =
        "name: 0x1234567890ABCDEF1234\ninitial-cluster-token: 123456789012345678901234567890";
    let Ok(Request::Run(config, _)) = from_file(yaml, &[]) else {
        panic!()
    };
    assert_eq!(&*config.name, "0x1234567890ABCDEF1234");
}

#[test]
fn config_file_accepts_nested_keys_and_keys_that_etcd_ignores() {
    let yaml = "name: a\nname: b\nproxy: off\nsocket-options: {reuse-port: true}\nlog-output: x\n\
                discovery-config: {dial-timeout: 0}\nquota-backend-bytes: 8.589934592e+09\n\
                listen-client-urls: http://127.0.0.1:1\nauth-token-ttl: 0\n";
    let Ok(Request::Run(config, log)) = from_file(yaml, &[("ETCD_NAME", "c")]) else {
        panic!()
    };
    assert_eq!((&*config.name, config.reuses_ports), ("b", true));
    assert_eq!(
        (config.hot.quota_backend_bytes, config.token_ttl_ms),
        (Some(8 << 30), 300_000)
    );
    let warnings = log.warnings.join("\n");
    for part in [
        "line 2: the key \"name\" appears twice",
        "did you mean log-outputs?",
    ] {
        assert!(warnings.contains(part), "{warnings}");
    }
    for (yaml, cause) in [
        (
            "peer-transport-security:\n\u{a0}\u{a0}auto-tls: true",
            "no-break space",
        ),
        ("socket-options:\n\treuse-port: true", "indented with a tab"),
        (
            "client-transport-security: {allowed-cn: [a]}",
            "restricts clients",
        ),
        ("ETCD_NAME=a", "is not a YAML mapping"),
    ] {
        let why = from_file(yaml, &[]).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn unsupported_flag_value_is_replaced_with_a_warning() {
    let line = "--max-request-bytes=32Mi --bcrypt-cost=99 --cors=a.example,http://b.example \
                --auto-compaction-mode=revision --auto-compaction-retention=5m";
    let (config, warnings) = started(line, &[]);
    assert_eq!(
        (config.max_request_bytes, config.bcrypt_cost),
        (16_711_680, 10)
    );
    assert_eq!(config.cors, ["http://b.example"]);
    assert_eq!(
        (config.hot.auto_compaction, warnings.len()),
        (AutoCompaction::Off, 4)
    );
}

#[test]
fn unsupported_cipher_suites_are_dropped_without_enabling_others() {
    let tls = |suites: &str| {
        let https = "--auto-tls --listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1";
        let tls = started(&format!("{https} --cipher-suites={suites}"), &[])
            .0
            .tls
            .client
            .unwrap();
        (tls.version_min, tls.cipher_suites.len())
    };
    let mixed =
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_RC4_128_SHA";
    assert_eq!(tls(mixed), (Version::Tls12, 1));
    assert_eq!(tls("TLS_AES_128_GCM_SHA256"), (Version::Tls13, 0));
}

#[test]
fn initial_cluster_flag_is_matched_by_address_and_ignored_on_restart() {
    let (config, _) = started("--initial-cluster=default=http://127.0.0.1:2380,", &[]);
    assert_eq!(config.advertise_peer_urls, ["http://127.0.0.1:2380"]);
    let dir = tempfile::tempdir().unwrap();
    let line = format!(
        "--initial-cluster=old=http://127.0.0.1:1 --data-dir={}",
        dir.path().display()
    );
    assert!(request(&line, &[]).is_err());
    std::fs::create_dir(dir.path().join("wal")).unwrap();
    let state = InitialState::Existing;
    assert!(matches!(started(&line, &[]).0.start, Start::Static { state: it, .. } if it == state));
}
