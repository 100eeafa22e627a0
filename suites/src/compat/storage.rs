//! Runs the storage tests of the Kubernetes API server against a keyspace.
//!
//! The tests come from the module `k8s.io/apiserver`. In a copy of it, the function that connects
//! them to etcd gets its client from `storage.go` instead.

use anyhow::{Context, Result, ensure};
use quorate_support::go::KUBERNETES_MODULES;
use quorate_support::{go, shell};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The Go packages to test: the API server's etcd storage layer and its watch cache.
const PACKAGES: [&str; 2] = ["etcd3", "cacher"];
const TEST_SERVER: &str = "pkg/storage/etcd3/testserver";
const CONNECT: &str = "kubernetes.New(";
const CONNECT_TO_KEYSPACE: &str = "inKeyspace(t, cfg.WatchProgressNotifyInterval)(";

/// Matches the tests that expect consecutive revisions. They run only without a second tenant.
const CONSECUTIVE: &str = "^Test(Compact|CompactConflict|List)$|^TestLists$/./^List$";

/// Runs the tests alone, and then while a second tenant writes to another keyspace.
pub fn run(quorate: &Path) -> Result<()> {
    let module = patched_module()?;
    for package in PACKAGES {
        let dir = module.join("pkg/storage").join(package);
        let build = || go::run(&dir, &["test", "-vet=off", "-c", "-o", "tests"]);
        shell::with_progress(&format!("building the tests of {package}"), build)?;
        for has_neighbor in [false, true] {
            let what = format!("{package}, neighbor: {has_neighbor}");
            let count = shell::with_progress(&what, || test(&dir, quorate, has_neighbor));
            let count = count.context(what.clone())?;
            println!("compat: {what}: {count} tests and subtests passed");
        }
    }
    Ok(())
}

fn patched_module() -> Result<PathBuf> {
    let name = format!("k8s.io/apiserver@{KUBERNETES_MODULES}");
    let cache = go::cache()?;
    let downloaded = go::run(&cache, &["mod", "download", "-json", &name])?;
    let downloaded: Value = serde_json::from_str(&downloaded)?;
    let original = downloaded["Dir"]
        .as_str()
        .context("Go named no directory")?;
    let copy = cache.join(format!("src/apiserver-{KUBERNETES_MODULES}"));
    std::fs::create_dir_all(&copy)?;
    let from = format!("{original}/.");
    let to = copy.to_string_lossy();
    shell::run("cp", &["-R", "--no-preserve=mode", &from, &to])?;
    let server = copy.join(TEST_SERVER).join("test_server.go");
    let source = shell::read(&server)?;
    ensure!(
        source.matches(CONNECT).count() == 1,
        "{} no longer has exactly one `{CONNECT}`: adapt {}",
        server.display(),
        file!()
    );
    std::fs::write(&server, source.replace(CONNECT, CONNECT_TO_KEYSPACE))?;
    let ours = server.with_file_name("quorate.go");
    std::fs::write(ours, include_str!("storage.go"))?;
    Ok(copy)
}

/// Runs one package's Go tests, and returns the number of tests and subtests that passed.
fn test(dir: &Path, quorate: &Path, has_neighbor: bool) -> Result<usize> {
    let mut tests = shell::command(&dir.join("tests").to_string_lossy());
    tests.current_dir(dir).env("QUORATE_BIN", quorate);
    tests.args(["-test.v", "-test.timeout=30m"]);
    if has_neighbor {
        tests.env("QUORATE_NEIGHBOR", "1");
        tests.args(["-test.skip", CONSECUTIVE]);
    }
    let output = tests.output().context("cannot start the tests")?;
    let log = dir.join("tests.log");
    std::fs::write(&log, [&output.stdout[..], &output.stderr].concat())?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let lines_with = |result| Vec::from_iter(printed.lines().filter(|it| it.contains(result)));
    ensure!(
        output.status.success(),
        "tests failed; see {}\n{}",
        log.display(),
        lines_with("--- FAIL: ").join("\n")
    );
    Ok(lines_with("--- PASS: ").len())
}
