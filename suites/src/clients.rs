//! `cargo xtask clients`: runs the examples in `examples/` against three members. They use etcd's
//! client libraries.

use anyhow::{Result, ensure};
use quorate_support::cluster::{self, Cluster};
use quorate_support::packages;
use quorate_support::shell;

const BASE_PORT: u16 = 24_790;

/// For each example: its directory, the required program, that program's Debian packages, and the
/// shell command that runs it. `$0` is a scratch directory.
#[rustfmt::skip]
const EXAMPLES: [[&str; 4]; 5] = [
    ["go", "go", "golang-go", "go run ."],
    ["python", "python3", "python3-venv",
        "python3 -m venv --clear $0 && $0/bin/pip install -qr requirements.txt \
         && $0/bin/python main.py"],
    ["grpcio", "python3", "python3-venv",
        "python3 -m venv $0 && $0/bin/pip install -qr requirements.txt && $0/bin/python main.py"],
    ["java", "mvn", "maven default-jdk-headless", "mvn -B -q compile exec:java"],
    ["node", "npm", "npm", "npm ci --silent --ignore-scripts && node main.mjs"],
];

/// Returns the languages of the examples, other than Rust.
pub fn languages() -> [&'static str; 5] {
    EXAMPLES.map(|[language, ..]| language)
}

/// The output that every example must print.
const EXPECTED: &str = "read: hello\nswapped: true\nswapped again: false\nwatched: hello, world\n\
                        keys after the lease: 0\n";

/// Runs the Rust example, and those in `languages`. An empty list selects all languages.
pub fn run(languages: &[String]) -> Result<()> {
    let rust = shell::built("--example", "client")?;
    let folder = shell::target().join("clients");
    let mut cluster = Cluster::start(&cluster::quorate()?, &folder.join("members"), BASE_PORT)?;
    // The path of a socket is limited to about 100 bytes.
    let socket = std::env::temp_dir().join(format!("quorate-{}.sock", std::process::id()));
    let socket = format!("unix://{}", socket.display());
    let urls = format!(
        "--listen-client-urls=http://{},{socket}",
        cluster.endpoint(2)
    );
    cluster.stop(2)?;
    cluster.spawn(2, &[urls])?;
    cluster.wait_healthy()?;
    let mut scripts = vec![("rust", rust)];
    let is_chosen = |[language, ..]: &[&str; 4]| {
        languages.is_empty() || languages.iter().any(|name| name == language)
    };
    let chosen = EXAMPLES.into_iter().filter(is_chosen);
    for [language, program, packages, script] in chosen {
        packages::need(program, packages)?;
        scripts.push((language, format!("cd examples/{language} && {script}")));
    }
    for (language, script) in scripts {
        let mut targets = vec![cluster.endpoint(1)];
        if language == "grpcio" {
            // gRPC's C core sends such a target as the `:authority` of each call.
            targets.extend([format!("ipv4:///{}", cluster.endpoints()), socket.clone()]);
        }
        for target in targets {
            let script = format!("export ENDPOINT={target}; {script}");
            let scratch = folder.join(language);
            let run = || shell::output("sh", &["-c", &script, &scratch.to_string_lossy()]);
            let said = shell::with_progress(language, run)?;
            ensure!(
                said.to_lowercase().contains(EXPECTED),
                "{language} said:\n{said}"
            );
            println!("clients: {language} ok with {target}");
        }
    }
    cluster.stop(2)
}
