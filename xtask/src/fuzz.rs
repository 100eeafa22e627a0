//! `cargo xtask fuzz`: runs the targets of `suites/fuzz/` under libFuzzer.
//!
//! The package that links libFuzzer is generated, so that the workspace does not depend on it.

use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_support::cluster::{self, Cluster, Server};
use quorate_support::{conda, etcd, shell};
use std::fs;
use std::path::{Path, PathBuf};

const VERSION: &str = "0.13.1";
const BASE_PORT: u16 = 26990;
/// The name of each target, and an input that the fuzzer would take long to find.
pub const TARGETS: [(&str, &str); 8] = [
    ("request", "\0\x06\n\x01a\x12\x01b"),
    ("command", ""),
    ("peer", ""),
    ("wal", ""),
    ("history", ""),
    ("snapshot", ""),
    (
        "jwt",
        "{\"alg\":\"HS256\"}\n{\"username\":\"a\",\"revision\":1,\"nbf\":1,\"exp\":2000}",
    ),
    (
        "txn",
        "mod(\"a\") > \"0\"\nvalue(\"b\") = \"\\x41\"\n\nput a \"b c\"\n\nget a --prefix\ndel a b\n",
    ),
];
const MANIFEST: &str = r#"[package]
name = "fuzzer"
edition = "2024"
metadata.cargo-fuzz = true

[[bin]]
name = "fuzzer"
path = "main.rs"

[dependencies]
libfuzzer-sys = "0.4"
quorate-fuzz.path = 'FUZZ'

[profile.release]
opt-level = 1

[workspace]
"#;
const MAIN: &str = r#"#![no_main]
static TARGET: std::sync::LazyLock<quorate_fuzz::Target> = std::sync::LazyLock::new(|| {
    let name = std::env::var("QUORATE_FUZZ").unwrap();
    quorate_fuzz::TARGETS.into_iter().find(|it| it.0 == name).unwrap().1
});
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| TARGET(bytes));
"#;

#[derive(Args)]
pub struct Options {
    /// Run only these targets.
    pub targets: Vec<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 600)]
    pub seconds: u32,
}

pub fn run(options: &Options) -> Result<()> {
    let names = TARGETS.map(|(name, _)| name);
    for name in &options.targets {
        let is_known = names.contains(&name.as_str());
        ensure!(
            is_known,
            "there is no target {name:?}: use one of {names:?}"
        );
    }
    let cargo_fuzz = conda::rust_program("cargo-fuzz", VERSION)?;
    let dir = generate_package()?;
    for (name, seed) in TARGETS {
        if !options.targets.is_empty() && !options.targets.iter().any(|it| it == name) {
            continue;
        }
        let corpus = dir.join("corpus").join(name);
        fs::create_dir_all(&corpus)?;
        fs::write(corpus.join("seed"), seed)?;
        if name == "snapshot" && !corpus.join("quorate").exists() {
            save_snapshots(&corpus)?;
        }
        let findings = shell::root().join("suites/fuzz/findings").join(name);
        let args = [
            "run",
            // Use no sanitizer: it needs a nightly compiler, and the workspace has no unsafe code.
            "--sanitizer=none",
            &format!("--fuzz-dir={}", dir.display()),
            &format!("--target-dir={}", dir.join("target").display()),
            "fuzzer",
            &corpus.to_string_lossy(),
            "--",
            &format!("-max_total_time={}", options.seconds),
            &format!("-artifact_prefix={}-", findings.display()),
            "-timeout=20",
            "-verbosity=0",
            "-print_final_stats=1",
        ];
        println!("fuzz: {name}, for {} s", options.seconds);
        shell::run_with(
            &cargo_fuzz.to_string_lossy(),
            &args,
            &[("QUORATE_FUZZ", name)],
        )
        .context("fix the bug, and commit the input that is now in suites/fuzz/findings")?;
    }
    Ok(())
}

fn generate_package() -> Result<PathBuf> {
    let dir = shell::target().join("fuzz");
    let root = shell::root();
    fs::create_dir_all(&dir)?;
    let manifest = MANIFEST.replace("FUZZ", &root.join("suites/fuzz").to_string_lossy());
    for (name, text) in [("Cargo.toml", manifest.as_str()), ("main.rs", MAIN)] {
        if shell::read(&dir.join(name)).ok().as_deref() != Some(text) {
            fs::write(dir.join(name), text)?;
        }
    }
    fs::copy(root.join("Cargo.lock"), dir.join("Cargo.lock"))?;
    Ok(dir)
}

/// Saves a small snapshot of etcd and one of Quorate, without their checksums.
fn save_snapshots(corpus: &Path) -> Result<()> {
    let tools = etcd::oracle()?;
    let etcd = Server {
        name: "etcd",
        program: tools.etcd,
        first: &[],
        more: &[],
    };
    for server in [etcd, cluster::quorate()?] {
        let cluster = Cluster::start(&server, &corpus.with_extension("data"), BASE_PORT)?;
        let file = corpus.join(server.name);
        let save = format!("snapshot save {}", file.display());
        let lines = [
            "put a 1",
            "put a 2",
            "put b 3",
            "del b",
            "compact 3",
            "lease grant 600",
        ];
        let auth = [
            "user add a:b",
            "role add r",
            "role grant-permission r read a",
        ];
        for line in lines.into_iter().chain(auth).chain([save.as_str()]) {
            let line = format!("--endpoints={} {line}", cluster.endpoint(0));
            shell::output(
                &tools.etcdctl.to_string_lossy(),
                &Vec::from_iter(line.splitn(6, ' ')),
            )?;
        }
        let bytes = fs::read(&file)?;
        fs::write(&file, &bytes[..bytes.len() - 32])?;
    }
    Ok(())
}
