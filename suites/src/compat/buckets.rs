//! `cargo xtask compat buckets`: backs up to emulators of S3, Google Cloud Storage and Azure, and
//! runs the same checks against each. Together they cover all three clients.

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::cluster::Cluster;
use quorate_support::process::Process;
use quorate_support::{go, http, packages, s3, shell, wait};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const MOTO: &str = "5.2.7";
const AZURITE: &str = "3.38.0";
const MEMBER_PORT: u16 = 26_900;
const SERVER_PORT: u16 = 26_950;

fn start_emulator(command: &mut Command) -> Result<Process> {
    let quiet = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let emulator = Process::spawn(quiet)?;
    wait::until("the emulator", Duration::from_mins(2), || {
        TcpStream::connect(("127.0.0.1", SERVER_PORT)).is_ok()
    })?;
    Ok(emulator)
}

/// The emulated cloud bucket that one test backs up to.
struct Bucket<'a> {
    name: &'a str,
    url: &'a str,
    /// The content of the credentials file.
    credentials: String,
    /// The value of `--backup-endpoint`, or `None` if the credentials name the endpoint.
    endpoint: Option<&'a str>,
}

pub fn run(program: &Path) -> Result<()> {
    let dir = shell::target().join("buckets");
    drop(fs::remove_dir_all(&dir));
    let endpoint = format!("http://127.0.0.1:{SERVER_PORT}");
    let check = |name, url, credentials, endpoint: Option<&str>| {
        let bucket = Bucket {
            name,
            url,
            credentials,
            endpoint,
        };
        suite(program, &dir.join(name), &bucket).with_context(|| format!("on {name}"))
    };
    let seaweed = s3::Server::start(&dir)?;
    check(
        "seaweedfs",
        "s3://backups/a",
        seaweed.keys[0].file(),
        Some(&seaweed.endpoint),
    )?;
    drop(seaweed);

    let moto = start_moto(&endpoint)?;
    let key = s3::Key::random()?;
    let credentials = format!(
        "{}AWS_ENDPOINT_URL={endpoint}\nAWS_SSE_KMS_KEY_ID=key\n",
        key.file()
    );
    check("moto-s3", "s3://backups/a", credentials, None)?;
    let private_key = shell::output("openssl", &["genpkey", "-quiet", "-algorithm", "RSA"])?;
    let account =
        json!({"private_key": private_key, "private_key_id": "1", "client_email": "a@example.com"});
    check(
        "moto-gcs",
        "gs://backups/b",
        account.to_string(),
        Some(&endpoint),
    )?;
    drop(moto);

    let (_azurite, credentials) = start_azurite(&endpoint, &key.secret)?;
    check("azurite", "az://backups/a", credentials, None)?;
    Ok(fs::remove_dir_all(dir)?)
}

fn start_moto(endpoint: &str) -> Result<Process> {
    let venv = go::cache()?.join(format!("moto-{MOTO}"));
    let server = venv.join("bin/moto_server");
    if !server.exists() {
        packages::need("python3", "python3-venv")?;
        shell::run("python3", &["-m", "venv", &venv.to_string_lossy()])?;
        let args = [
            "install",
            "--quiet",
            &format!("moto[s3]=={MOTO}"),
            "flask",
            "flask-cors",
        ];
        shell::run(&venv.join("bin/pip").to_string_lossy(), &args)?;
    }
    let port = SERVER_PORT.to_string();
    let moto = start_emulator(Command::new(server).args(["-H", "127.0.0.1", "-p", &port]))?;
    // moto cannot verify Google's tokens, so make the bucket public.
    let resources = ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"];
    let statement =
        json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]});
    let agent = http::agent();
    for (query, body) in [("", String::new()), ("?policy", policy.to_string())] {
        let response = agent
            .put(format!("{endpoint}/backups{query}"))
            .content_type("text/plain")
            .send(body)?;
        ensure!(
            response.status().is_success(),
            "moto responds with {response:?}"
        );
    }
    Ok(moto)
}

/// Returns the server, and its connection string.
fn start_azurite(endpoint: &str, secret: &str) -> Result<(Process, String)> {
    let prefix = go::cache()?.join(format!("azurite-{AZURITE}"));
    let server = prefix.join("node_modules/.bin/azurite-blob");
    if !server.exists() {
        packages::need("npm", "npm")?;
        let prefix = format!("--prefix={}", prefix.display());
        let package = format!("azurite@{AZURITE}");
        shell::run(
            "npm",
            &["install", "--silent", "--ignore-scripts", &prefix, &package],
        )?;
    }
    let key = STANDARD.encode(secret);
    let flags = format!(
        "--blobHost 127.0.0.1 --blobPort {SERVER_PORT} --inMemoryPersistence --disableTelemetry \
         --skipApiVersionCheck"
    );
    let mut command = Command::new(server);
    command
        .args(flags.split_whitespace())
        .env("AZURITE_ACCOUNTS", format!("test:{key}"));
    let azurite = start_emulator(&mut command)?;
    // Creating a container needs a shared key signature of the request.
    let version = "2021-12-02";
    let signed = format!(
        "PUT{}x-ms-version:{version}\n/test/test/backups\nrestype:container",
        "\n".repeat(12)
    );
    let script = r#"printf %s "$0" | openssl dgst -sha256 -hmac "$1" -binary | base64"#;
    let signature = shell::output("sh", &["-c", script, &signed, secret])?;
    let response = http::agent()
        .put(format!("{endpoint}/test/backups?restype=container"))
        .header("x-ms-version", version)
        .header(
            "authorization",
            format!("SharedKey test:{}", signature.trim()),
        )
        .send_empty()?;
    ensure!(
        response.status().is_success(),
        "Azurite responds with {response:?}"
    );
    let connection = format!("AccountName=test;AccountKey={key};BlobEndpoint={endpoint}/test");
    Ok((azurite, connection))
}

/// Backs up with encryption while a member is killed, then verifies, restores and prunes.
fn suite(program: &Path, dir: &Path, bucket: &Bucket<'_>) -> Result<()> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("credentials"), &bucket.credentials)?;
    fs::write(dir.join("keys"), s3::Key::random()?.secret.repeat(2))?;
    let endpoint = bucket.endpoint.map(|it| format!("--backup-endpoint={it}"));
    let archive = format!(
        "{} --backup-credentials={1}/credentials --backup-key-file={1}/keys {2}",
        bucket.url,
        dir.display(),
        endpoint.unwrap_or_default()
    );
    let flags = format!("--backup-url={archive} --backup-interval=1s");
    let mut site = Cluster::site(program, dir, MEMBER_PORT, 1, &flags)?;
    let options = format!("--endpoints={} --timeout=1m", site.endpoints());
    let run = |line: &str| {
        let line = format!("{line} {options}");
        shell::output(
            &program.to_string_lossy(),
            &Vec::from_iter(line.split_whitespace()),
        )
    };
    let keys = |line: &str| {
        run(line).map(|output| Vec::from_iter(output.lines().skip(1).map(str::to_owned)))
    };
    site.start_all("")?;
    for line in ["put a 1", "backup wait", "backup keep early", "put b 2"] {
        run(line)?;
    }
    site.kill_all();
    site.start_all("")?;
    for line in [
        "put c 3",
        "backup wait --new-base",
        "put d 4",
        "backup wait",
        "backup status",
    ] {
        run(line)?;
    }
    let source = keys("export")?;
    site.kill_all();
    run(&format!("backup verify --deep {archive}"))?;
    let restored = keys(&format!("export --archive {archive}"))?;
    ensure!(
        source.len() == 4 && restored == source,
        "restored {restored:?} instead of {source:?}"
    );

    fs::remove_dir_all(site.data(0))?;
    run(&format!(
        "snapshot restore {archive} {}",
        site.identity(0).join(" ")
    ))?;
    site.start_all("")?;
    run("backup wait")?;
    run("backup status")?;
    site.kill_all();
    prune(&run, &archive)?;
    ensure!(
        keys(&format!("export --archive {archive}"))? == source,
        "the new timeline has other keys"
    );
    println!("compat: backup and restore work on {}", bucket.name);
    Ok(())
}

/// Deletes the older of the archive's two histories (timelines), and its named snapshot.
fn prune(run: &dyn Fn(&str) -> Result<String>, archive: &str) -> Result<()> {
    let list = || -> Result<Value> {
        Ok(serde_json::from_str(&run(&format!(
            "backup list {archive} -o json"
        ))?)?)
    };
    let first = list()?["timelines"][0]["name"]
        .as_str()
        .context("no timeline")?
        .to_owned();
    run(&format!(
        "backup prune {archive} --timeline={first} --yes --force"
    ))?;
    run(&format!("backup prune {archive} --kept=early --yes"))?;
    let left = list()?;
    ensure!(
        left["kept"] == json!([]) && left["timelines"][0]["origin"]["parent"] == first,
        "after pruning, the archive has {left}"
    );
    Ok(())
}
