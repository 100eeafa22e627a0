//! Runs a member whose bucket is misconfigured, denies it, or hangs.

use super::super::harness::{free_ports, http, spawn_node, wait_for, wait_serving};
use super::Shell;
use quorate_support::s3;
use serde_json::Value;

const QUOTA_BYTES: usize = 16 << 20;

fn metric(port: u16, name: &str) -> f64 {
    let (_, text) = http(port, "GET", "/metrics", "").expect("the member responds");
    let value = text
        .lines()
        .find_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
    value
        .and_then(|it| it.parse().ok())
        .expect("the metric exists")
}

fn wait_for_problem(sh: &Shell, health: &str, text: &str) {
    wait_for(&format!("the health {health} with {text:?}"), || {
        let output = sh.output("backup status -o json");
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let has_text = status["problem"]
            .as_str()
            .is_some_and(|it| it.contains(text));
        !output.status.success() && status["health"] == health && has_text
    });
}

/// Overwrites a large value and compacts until the member discards data that is not backed up yet.
fn overflow_the_hold(sh: &Shell, port: u16) {
    let body = format!("{{\"value\":\"{}\"}}", "x".repeat(1 << 20));
    let mut shrinks = 0;
    let mut bytes = 0.0;
    while shrinks < 3 {
        let (status, response) = http(port, "PUT", "/key/large", &body).expect("a response");
        assert_eq!(status, 200, "{response}");
        let revision = &serde_json::from_str::<Value>(&response).expect("JSON")["revision"];
        // A compaction frees the quota in the background, and a fast writer can outrun it.
        let in_use = metric(port, "etcd_mvcc_db_total_size_in_use_in_bytes");
        let is_half_full = in_use > QUOTA_BYTES as f64 / 2.0;
        let wait = if is_half_full { " --physical" } else { "" };
        sh.ok(&format!("compact {revision}{wait}"));
        let before =
            std::mem::replace(&mut bytes, metric(port, "etcd_mvcc_db_total_size_in_bytes"));
        shrinks += usize::from(bytes < before);
    }
}

/// Returns a self-signed certificate with its key, and the certificate of another CA.
fn certificates() -> ([String; 2], String) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let signed = |name: &str| {
        let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
        // `openssl req -x509` marks a self-signed certificate as a CA.
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        params.self_signed(&key).expect("a certificate").pem()
    };
    (
        [signed("bucket"), key.serialize_pem()],
        signed("another CA"),
    )
}

#[test]
fn bucket_failures_never_stop_writes_and_only_long_ones_break_the_backup() {
    let mut sh = Shell::new();
    let port = free_ports();
    let (pair, other) = certificates();
    let server = s3::Embedded::start(Some(&pair)).unwrap();
    let archive = format!(
        "s3://{}/a --backup-endpoint={} --backup-credentials={} --backup-ca-file={}",
        s3::BUCKET,
        server.endpoint,
        sh.path("credentials").display(),
        sh.write("ca.crt", &other),
    );
    let flags = format!(
        "--backup-url={archive} --backup-interval=1s --quota-backend-bytes={QUOTA_BYTES} \
         --data-dir={} --listen-client-urls=http://127.0.0.1:{port} \
         --advertise-client-urls=http://127.0.0.1:{port} --listen-peer-urls=http://127.0.0.1:{}",
        sh.path("data").display(),
        port + 1,
    );
    let _node = spawn_node(
        &Vec::from_iter(flags.split(' ').map(str::to_owned)),
        &sh.path("log"),
    );
    wait_serving(port);
    sh.endpoints = format!("127.0.0.1:{port}");

    wait_for_problem(&sh, "Misconfigured", "credentials");
    sh.write("credentials", &s3::Key::random().unwrap().file());
    wait_for_problem(&sh, "Unreachable", "unknown CA");
    sh.write("ca.crt", &pair[0]);
    wait_for_problem(&sh, "Denied", "Check the credentials");
    sh.fails("backup wait", "Check the credentials");
    for key in &server.keys {
        sh.write("credentials", &key.file());
        sh.ok(&format!("put {} x", key.id));
        wait_for("the upload", || sh.output("backup wait").status.success());
    }

    server.set_paused(true);
    sh.ok("put short outage");
    wait_for("a lag", || {
        metric(port, "quorate_backup_lag_seconds") >= 2.0
    });
    server.set_paused(false);
    wait_for("the upload", || sh.output("backup wait").status.success());
    assert_eq!(
        sh.pairs(&format!("short --archive {archive}")),
        "short=outage"
    );
    assert!(metric(port, "quorate_backup_gaps_total") < 1.0);

    server.set_paused(true);
    overflow_the_hold(&sh, port);
    server.set_paused(false);
    wait_for("the upload", || sh.output("backup wait").status.success());
    assert_eq!(metric(port, "quorate_backup_gaps_total").to_string(), "1");
    let listed = sh.output(&format!("backup list {archive} -o simple"));
    assert_eq!(
        String::from_utf8_lossy(&listed.stdout).lines().count(),
        2,
        "{listed:?}"
    );
    assert!(
        String::from_utf8_lossy(&listed.stderr).contains("there is a gap between"),
        "{listed:?}"
    );
    assert_eq!(sh.export(&format!("--archive {archive}")), sh.export(""));
}
