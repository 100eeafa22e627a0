//! Tests valid and invalid command lines, as users type them.

use super::{CalledAs, LogOutput, Request, parse};
use crate::config::{AutoCompaction, InitialState, NodeConfig, Start};
use quorate_member::tls::{Allowed, Callers, Own, Version};
use std::collections::BTreeMap;

pub(super) fn request(line: &str, env: &[(&str, &str)]) -> Result<Request, super::UsageError> {
    let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let env: BTreeMap<String, String> = env
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    parse(CalledAs::Etcd, &args, &env)
}

fn config(line: &str) -> NodeConfig {
    match request(line, &[]) {
        Ok(Request::Run(config, _)) => *config,
        other => panic!("{line}: {other:?}"),
    }
}

fn refused(line: &str) -> super::UsageError {
    match request(line, &[]) {
        Err(error) => error,
        Ok(other) => panic!("{line} was accepted: {other:?}"),
    }
}

#[test]
fn without_flags_a_single_member_starts_as_etcd_does() {
    let config = config("");
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir.to_str(), Some("default.etcd"));
    assert_eq!(config.listen_client[0].to_string(), "127.0.0.1:2379");
    let Start::Static {
        initial_cluster,
        state,
        token,
    } = config.start
    else {
        panic!()
    };
    assert_eq!(initial_cluster[0].peer_url, "http://localhost:2380");
    assert_eq!((state, token.as_str()), (InitialState::New, "etcd-cluster"));
}

#[test]
fn invalid_or_unusable_memory_limit_and_disk_timeout_are_rejected() {
    for (line, reason) in [
        ("--memory-limit=127Mi", "at least 128Mi"),
        ("--disk-timeout=1s", "at least 5s"),
        ("--disk-timeout=-1s", "-1s"),
        ("--memory-limit=1Gi", "parse_options"),
        ("--disk-timeout=0", "parse_options"),
    ] {
        let message = refused(line).message;
        assert!(message.contains(reason), "{line}: {message}");
    }
}

#[test]
fn flag_parses_with_one_or_two_dashes_and_optional_equals_sign() {
    for line in ["--name a", "-name a", "--name=a", "-name=a"] {
        assert_eq!(
            config(&format!("{line} --initial-cluster a=http://localhost:2380")).name,
            "a"
        );
    }
    assert!(!config("--strict-reconfig-check=false").strict_reconfig_check);
    assert!(config("--strict-reconfig-check").strict_reconfig_check);
    assert!(config("").history_authors);
    assert!(!config("--history-authors=false").history_authors);
}

#[test]
fn nodes_started_with_port_and_peers_flags_derive_the_same_peer_urls() {
    let urls = |line: &str| {
        let Start::Static {
            initial_cluster, ..
        } = config(line).start
        else {
            panic!("{line}")
        };
        let mut urls: Vec<String> = initial_cluster
            .into_iter()
            .map(|member| member.peer_url)
            .collect();
        urls.sort();
        urls
    };
    let first = urls("--id node1 --port 8001 --peers localhost:8002,localhost:8003");
    let second = urls("--id node2 --port 8002 --peers localhost:8001,localhost:8003");
    let third = urls("--id node3 --port 8003 --peers localhost:8002,localhost:8001");
    assert_eq!(
        first,
        [
            "http://localhost:9001",
            "http://localhost:9002",
            "http://localhost:9003"
        ]
    );
    assert_eq!((&first, &first), (&second, &third));
    assert_eq!(urls("--node-id 1 --port 8001 --peers 2,3"), first);
    assert_eq!(urls("--id node3 --port 8003 --peers 1,2"), first);
}

#[test]
fn environment_variables_set_flags_and_conflicts_are_rejected() {
    let env = [
        ("ETCD_NAME", "e"),
        ("ETCD_INITIAL_CLUSTER", "e=http://localhost:2380"),
    ];
    let Ok(Request::Run(config, log)) = request("", &env) else {
        panic!()
    };
    assert_eq!(
        (config.name.as_str(), log.outputs),
        ("e", vec![LogOutput::Stderr])
    );
    let error = request("--name f", &env).unwrap_err();
    assert!(error.message.contains("ETCD_NAME"), "{error}");
    let Ok(Request::Run(_, log)) = request("", &[("ETCD_NONSENSE", "1")]) else {
        panic!()
    };
    assert!(
        log.warnings[0].contains("ETCD_NONSENSE"),
        "{:?}",
        log.warnings
    );
}

const MANAGED: &str = "--managed --listen-admin=127.0.0.1:1";

type Refusal = (&'static str, u8, &'static str);

fn check_refusals(table: &[Refusal]) {
    for (line, exit_code, text) in table {
        let error = refused(line);
        assert!(error.message.contains(text), "{line}: {error}");
        assert_eq!(error.exit_code, *exit_code, "{line}");
    }
}

#[test]
fn invalid_flag_error_names_the_flag_and_the_fix() {
    check_refusals(&[
        ("--data-dri /x", 2, "did you mean --data-dir?"),
        ("--zzzzzzzzzzzz", 2, "does not exist; see --help"),
        ("stray", 1, "\"stray\" is not a flag"),
        ("--name", 2, "--name needs a value"),
        (
            "--heartbeat-interval ten",
            1,
            "\"ten\" is not a whole number",
        ),
        ("--heartbeat-interval 0", 1, "must be greater than 0"),
        (
            "--heartbeat-interval=3689348814741910324",
            1,
            "must be at least five times --heartbeat-interval",
        ),
        (
            "--managed --listen-admin=127.0.0.1:1 --max-learners=257",
            1,
            "exceeds the maximum of 256",
        ),
        ("--election-timeout 200", 1, "at least five times"),
        ("--election-timeout 60000", 1, "maximum of 50000 ms"),
        ("--max-request-bytes 2mb", 1, "is not a size such as"),
        ("--await-auth", 1, "needs --listen-admin"),
        ("--auto-tls", 1, "use https://"),
        ("--proxy=on", 1, "not supported by this version"),
        ("--log-level loud", 1, "one of debug, info, warn, error"),
        ("--log-format xml", 1, "neither json nor console"),
        ("--name a,b", 1, "a name must have 1 to"),
        (
            "--strict-reconfig-check=perhaps",
            1,
            "neither true nor false",
        ),
    ]);
}

#[test]
fn compaction_retention_parses_as_hours_duration_or_revisions() {
    let hours = |hours: u64| AutoCompaction::Periodic {
        retention_ms: hours * 3_600_000,
    };
    let retention_ms = 1_000;
    for (line, expected) in [
        ("", AutoCompaction::Off),
        ("--auto-compaction-mode=periodic", AutoCompaction::Off),
        ("--auto-compaction-mode=revision", AutoCompaction::Off),
        ("--auto-compaction-retention=", AutoCompaction::Off),
        ("--auto-compaction-retention=0", AutoCompaction::Off),
        ("--auto-compaction-retention=0s", AutoCompaction::Off),
        ("--auto-compaction-retention=1", hours(1)),
        ("--auto-compaction-retention=24h", hours(24)),
        ("--auto-compaction-retention=120m", hours(2)),
        ("--auto-compaction-retention=87600", hours(87_600)),
        (
            "--auto-compaction-retention=1s",
            AutoCompaction::Periodic { retention_ms },
        ),
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=0",
            AutoCompaction::Off,
        ),
        (
            "--auto-compaction-mode revision --auto-compaction-retention 1000",
            AutoCompaction::Revision { keep: 1000 },
        ),
        (
            "--id node1 --port 8001 --auto-compaction-retention 1h",
            hours(1),
        ),
    ] {
        assert_eq!(config(line).hot.auto_compaction, expected, "{line}");
    }
}

#[test]
fn invalid_retention_is_rejected_with_a_remedy() {
    let retention = [
        ("1.5", "such as 30m, 1h30m or 24h"),
        ("1e9", "is not a duration"),
        ("soon", "is not a duration"),
        ("-1", "is negative; use 0"),
        ("-1h", "is negative; use 0"),
        ("1ns", "is too short; the minimum is 1s"),
        ("999ms", "is too short"),
        ("87600h1s", "is too long; use at most 87600h"),
        ("999999999h", "is too long"),
        ("999999999", "is too long"),
        ("99999999999999999999999", "is too long"),
    ];
    for (text, part) in retention {
        let error = refused(&format!("{MANAGED} --auto-compaction-retention={text}"));
        let named = format!("--auto-compaction-retention \"{text}\" ");
        assert!(error.message.starts_with(&named), "{text}: {error}");
        assert!(error.message.contains(part), "{text}: {error}");
        assert_eq!(error.exit_code, 1, "{text}");
    }
    let long = refused(&format!(
        "--auto-compaction-retention={}",
        "9".repeat(60_000)
    ));
    assert!(long.message.contains("is longer than 64 bytes"), "{long}");
    assert!(long.message.len() < 200, "{long}");
    check_refusals(&[
        (
            "--auto-compaction-mode Periodic",
            1,
            "--auto-compaction-mode \"Periodic\" is neither periodic nor revision",
        ),
        (
            "--auto-compaction-mode revision --auto-compaction-retention x",
            1,
            "\"x\" is not a number of revisions. With --auto-compaction-mode=revision, use",
        ),
        (
            "--auto-compaction-mode revision --auto-compaction-retention -5",
            1,
            "\"-5\" is negative",
        ),
    ]);
}

#[test]
fn invalid_url_or_member_list_error_names_the_value_and_the_fix() {
    check_refusals(&[
        (
            "--listen-client-urls http://localhost:1",
            1,
            "--advertise-client-urls is required",
        ),
        (
            "--listen-peer-urls https://localhost:1",
            1,
            "needs --peer-cert-file",
        ),
        ("--listen-peer-urls localhost:1", 1, "http://host:port"),
        (
            "--managed --listen-admin=127.0.0.1:1 --host-whitelist http://a:1",
            1,
            "omit the scheme and port",
        ),
        (
            "--listen-peer-urls http://localhost",
            1,
            "the port is missing",
        ),
        (
            "--listen-peer-urls http://localhost:99999",
            1,
            "not a number up to 65535",
        ),
        (
            "--listen-peer-urls http://localhost:1/x",
            1,
            "must not have a path",
        ),
        (
            "--listen-peer-urls http://example.invalid:1",
            1,
            "is not an IP address",
        ),
        (
            "--initial-cluster a=http://localhost:2380",
            1,
            "does not list this member",
        ),
        ("--initial-cluster default", 1, "has no ="),
        (
            "--initial-cluster default=http://localhost:1",
            1,
            "use the same URLs in both flags",
        ),
        ("--initial-cluster-state old", 1, "neither new nor existing"),
        ("--managed", 1, "needs --listen-admin"),
        ("--id node1", 1, "--port is missing"),
        ("--id node1 --port 0", 1, "from 1 to 64535"),
        (
            "--id node1 --port 8001 --peers localhost",
            1,
            "is not host:port",
        ),
        (
            "--id node1 --port 8001 --name x",
            1,
            "--name cannot be combined with the short form",
        ),
    ]);
}

#[test]
fn number_in_peers_must_be_near_the_number_of_this_node() {
    for line in [
        "--id node1 --port 8001 --peers 8002",
        "--id alpha --port 8001 --peers 2",
    ] {
        let error = request(line, &[]).unwrap_err().to_string();
        assert!(error.contains("is neither host:port"), "{error}");
    }
}

#[test]
fn flag_without_effect_is_accepted_with_a_warning() {
    let Ok(Request::Run(_, log)) = request("--max-wals 7 --pre-vote=true", &[]) else {
        panic!()
    };
    assert_eq!(log.warnings, ["--max-wals=7 has no effect on this server"]);
}

#[test]
fn help_and_version_flags_take_precedence_over_other_flags() {
    let Ok(Request::Print(help)) = request("--name --help --help", &[]) else {
        panic!()
    };
    assert!(
        help.contains("--initial-cluster ") && help.contains("node1"),
        "{help}"
    );
    let Ok(Request::Print(version)) = request("--version", &[]) else {
        panic!()
    };
    assert!(version.starts_with("etcd Version: 3.7.3\n"), "{version}");
}

const PEER_TLS: &str = "--peer-cert-file p.pem --peer-key-file p.key --peer-trusted-ca-file ca.pem \
                        --listen-peer-urls https://127.0.0.1:2380";

#[test]
fn tls_flags_have_the_same_meaning_as_in_etcd() {
    let config = config(&format!(
        "--cert-file c.pem --key-file c.key --trusted-ca-file ca.pem --client-cert-auth \
         --listen-client-urls https://127.0.0.1:2379 --advertise-client-urls https://h:2379 \
         --tls-min-version TLS1.3 {PEER_TLS} --peer-cert-allowed-cn member"
    ));
    let client = config.tls.client.expect("client TLS");
    assert!(matches!(&client.own, Own::Files { cert, .. } if cert.ends_with("c.pem")));
    assert_eq!(client.callers, Callers::Required);
    assert_eq!(client.version_min, Version::Tls13);
    assert!(!config.hot.client_plaintext);
    let peer = config.tls.peer.expect("peer TLS");
    assert_eq!(peer.callers, Callers::Required);
    assert_eq!(peer.allowed, Allowed::CommonName("member".to_owned()));
    assert_eq!(config.advertise_peer_urls, ["https://127.0.0.1:2380"]);
    assert_eq!(config.tls.admin, None);
}

#[test]
fn listen_metrics_urls_configures_a_plaintext_port() {
    assert!(config("--name a").listen_metrics.is_empty());
    for form in ["--name a", "--id node1 --port 8001"] {
        let config = config(&format!("{form} --listen-metrics-urls http://0.0.0.0:2382"));
        assert_eq!(config.listen_metrics, ["0.0.0.0:2382".parse().unwrap()]);
    }
    let error = refused("--name a --listen-metrics-urls https://0.0.0.0:2382");
    assert!(error.message.contains("use http://"), "{error}");
}

#[test]
fn inconsistent_tls_flags_are_rejected() {
    let https = "--listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://h:1";
    let lines = [
        ("--cert-file c --key-file k".to_owned(), "--listen-client-urls \"http://localhost:2379\" is plaintext"),
        (https.to_owned(), "needs --cert-file and --key-file"),
        (format!("{https} --cert-file c"), "--cert-file is set without --key-file"),
        (format!("{https} --key-file c"), "--key-file is set without --cert-file"),
        (
            "--listen-client-urls https://127.0.0.1:1,http://127.0.0.1:0 --cert-file c --key-file k \
             --advertise-client-urls https://h:1"
                .to_owned(),
            "\"http://127.0.0.1:0\" is plaintext",
        ),
        (format!("{https} --cert-file c --key-file k --client-cert-auth"), "needs --trusted-ca-file"),
        ("--trusted-ca-file ca".to_owned(), "--trusted-ca-file is set without --cert-file"),
        ("--client-plaintext".to_owned(), "--client-plaintext is set without --cert-file"),
        (format!("{MANAGED} --peer-cert-file c --peer-key-file k --peer-trusted-ca-file ca"), "--listen-peer-urls \"http://localhost:2380\" is plaintext"),
        (
            "--peer-cert-file c --peer-key-file k --listen-peer-urls https://127.0.0.1:1".to_owned(),
            "needs --peer-trusted-ca-file",
        ),
        (format!("{PEER_TLS} --initial-advertise-peer-urls http://h:2380"), "is plaintext, but"),
        (format!("{PEER_TLS},http://127.0.0.1:2380 --initial-advertise-peer-urls https://h:1"), "would accept plaintext"),
        (format!("{PEER_TLS},http://127.0.0.1:1 --initial-advertise-peer-urls https://h:1"), "would accept plaintext"),
        (format!("{PEER_TLS} --listen-admin 127.0.0.1:1"), "--listen-admin would be plaintext"),
        (
            format!("{PEER_TLS} --peer-cert-allowed-cn a --peer-cert-allowed-hostname b"),
            "mutually exclusive",
        ),
        (
            "--admin-cert-file c --admin-key-file k --admin-trusted-ca-file ca".to_owned(),
            "needs --listen-admin",
        ),
        (
            "--listen-admin 127.0.0.1:1 --admin-cert-file c --admin-key-file k".to_owned(),
            "needs --admin-trusted-ca-file",
        ),
        ("--tls-min-version TLS1.1".to_owned(), "neither TLS1.2 nor TLS1.3"),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2".to_owned(), "older than"),
        ("--cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA".to_owned(), "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
        (
            "--tls-min-version TLS1.3 --cipher-suites TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".to_owned(),
            "are not configurable",
        ),
        (
            "--id node1 --port 8001 --cert-file c".to_owned(),
            "--cert-file cannot be combined with the short form",
        ),
    ];
    for (line, text) in lines {
        let error = refused(&line);
        assert!(error.message.contains(text), "{line}: {error}");
        assert_eq!(error.exit_code, 1, "{line}");
    }
}

fn warnings(line: &str) -> String {
    match request(line, &[]) {
        Ok(Request::Run(_, log)) => log.warnings.join("\n"),
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn ineffective_installer_flags_are_accepted_with_a_warning() {
    assert!(warnings("--feature-gates=LeaseCheckpoint=true").contains("always on"));
    assert!(warnings("--unsafe-no-fsync").contains("no effect"));
    assert!(warnings("--distributed-tracing-address=a:1").contains("no effect without"));
    let plain = "--listen-peer-urls http://127.0.0.1:1 --peer-cert-file c --peer-key-file k";
    assert!(warnings(plain).contains("can act as a member"));
    assert!(config(plain).tls.peer.is_none());
}

#[test]
fn corruption_checks_are_enabled_by_flags_or_feature_gates() {
    for (line, at_start, every_ms) in [
        ("", false, None),
        ("--feature-gates=InitialCorruptCheck=true", true, None),
        (
            "--experimental-initial-corrupt-check --corrupt-check-time=2s",
            true,
            Some(2000),
        ),
        (
            "--feature-gates=CompactHashCheck=true --corrupt-check-time=1h",
            false,
            Some(60_000),
        ),
    ] {
        let found = config(line).comparison;
        assert_eq!(
            (found.at_start, found.every_ms),
            (at_start, every_ms),
            "{line}"
        );
    }
}

#[test]
fn unknown_feature_gates_and_invalid_flag_combinations_are_rejected() {
    for (line, part) in [
        ("--feature-gates=Fast=true", "is not a feature gate"),
        ("--enable-log-rotation", "needs a file"),
        (
            r#"--enable-log-rotation --log-outputs=f --log-rotation-config-json={"maxsize":"x"}"#,
            "is not JSON of the form",
        ),
        (
            "--enable-distributed-tracing --distributed-tracing-sampling-rate=-1",
            "between 0 and",
        ),
        (
            "--discovery-srv=example.org --initial-cluster=default=http://localhost:2380",
            "mutually exclusive",
        ),
        (
            "--managed --listen-admin=127.0.0.1:1 --wal-dir=w",
            "cannot be used with --managed",
        ),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-client-cert-auth",
            "cannot verify",
        ),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-crl-file=f",
            "cannot verify",
        ),
        ("--auth-token=jwt,sign-method=none", "use EdDSA"),
        ("--auth-token=jwt,sign-method=HS256,key", "priv-key="),
        ("--listen-peer-urls=unix://a", "only --listen-client-urls"),
        (
            "--listen-client-http-urls=https://127.0.0.1:1",
            "needs --cert-file",
        ),
        (
            "--managed --listen-admin=127.0.0.1:1 --force-new-cluster",
            "cannot be used with --managed",
        ),
        ("--managed --config-file=f", "cannot be used with --managed"),
        ("--config-file=/dev/zero", "longer than"),
    ] {
        assert!(
            refused(line).message.contains(part),
            "{line}: {}",
            refused(line)
        );
    }
}

#[test]
fn config_file_replaces_all_command_line_flags() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let yaml = "
        name: a
        wal-dir:
        proxy: 'off'
        discovery-fallback: proxy
        log-outputs: [stderr]
        watch-progress-notify-interval: 5000000000
        listen-peer-urls: https://127.0.0.1:1
        client-transport-security: {cert-file: '', auto-tls: false}
        peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, allowed-cn: [us]}";
    std::fs::write(&file, yaml).unwrap();
    let config = config(&format!(
        "--max-txn-ops=1 --config-file={}",
        file.path().display()
    ));
    assert_eq!(
        (&*config.name, config.max_txn_ops, config.watch_progress_ms),
        ("a", 128, 5000)
    );
    assert_eq!(
        config.tls.peer.unwrap().allowed,
        Allowed::CommonName("us".to_owned())
    );
}
