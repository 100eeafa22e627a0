//! Golden scripts of usage errors. Each records the command, the exit code and the message.

use std::error::Error;
use std::path::Path;

use goldenscript::{Argument, Command, Context, Runner};

/// Runs `quorate ARGS…` in an empty directory; `stdin=` gives its input.
struct Shell {
    dir: tempfile::TempDir,
}

impl Runner for Shell {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = Vec::new();
        let mut stdin = String::new();
        for argument in &command.args {
            match argument {
                Argument::KeyValue(key, value) if key == "stdin" => stdin.clone_from(value),
                Argument::KeyValue(key, value) => args.push(format!("{key}={value}")),
                Argument::Positional(value) => args.push(value.clone()),
                other => return Err(format!("argument {other} is of an unknown kind").into()),
            }
        }
        if command.name != "quorate" {
            return Err(format!("no command {:?}; use quorate", command.name).into());
        }
        let output = crate::guard::run(&args, stdin.as_bytes(), self.dir.path());
        let mut text = format!("exit {}\n", output.status.code().unwrap_or(-1));
        for (name, bytes) in [("out", &output.stdout), ("err", &output.stderr)] {
            for line in String::from_utf8_lossy(bytes).lines() {
                text.push_str(&format!("{name}: {line}\n"));
            }
        }
        Ok(text)
    }
}

fn check(script: &str) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/scripts")
        .join(script);
    goldenscript::run(&mut Shell { dir }, path).expect("the script runs");
}

#[test]
fn wrong_flags_and_arguments_exit_2_and_name_the_remedy() {
    for script in [
        "arguments_keys.txt",
        "arguments_values.txt",
        "arguments_members.txt",
    ] {
        check(script);
    }
}

#[test]
fn wrong_input_is_refused_before_anything_is_sent() {
    check("input.txt");
}

#[test]
fn an_unreachable_cluster_is_named_with_the_endpoints_tried() {
    check("unreachable.txt");
}

#[test]
fn help_subcommand_and_help_flag_print_the_same_text() {
    let run = |words: &[&str]| {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        crate::guard::run(&words, b"", Path::new("."))
    };
    for verb in ["put", "node", "up"] {
        let before = run(&["help", verb]);
        let after = run(&[verb, "--help"]);
        assert_eq!(
            (before.status.code(), after.status.code()),
            (Some(0), Some(0))
        );
        assert!(!before.stdout.is_empty() && before.stdout == after.stdout);
    }
    let unknown = run(&["help", "gte"]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("unrecognized subcommand 'gte'"));
}

#[test]
fn manifest_with_invalid_member_settings_is_rejected() {
    check("manifests.txt");
}

#[test]
fn every_flag_is_accepted_in_a_manifest_unless_the_operator_sets_it_or_has_a_field() {
    let reference = include_str!("../../docs/reference/flags.md");
    let supported = reference.split("\n## ").nth(1).unwrap();
    let mut defaults = Vec::new();
    for row in supported.lines().filter_map(|it| it.strip_prefix("| `--")) {
        let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim_matches([' ', '`'])));
        defaults.push((cells[0], cells[2]));
    }
    assert!(defaults.len() > 100);
    // These flags are checked only if they differ from their defaults.
    let values = [
        ("client-cert-allowed-hostname", "app.example.com"),
        ("client-crl-file", "/crl/client.crl"),
        ("disk-timeout", "5m"),
        ("memory-limit", "512Mi"),
        ("peer-crl-file", "/crl/peer.crl"),
        ("redirect-clients", "false"),
        ("snapshot-format", "etcd"),
    ];
    let dir = tempfile::tempdir().unwrap();
    for (flag, value) in defaults.into_iter().chain(values) {
        let manifest = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: a}}\n\
             spec: {{config: {{{flag}: '{value}'}}}}"
        );
        let args = ["operator", "check", "/dev/stdin"].map(str::to_owned);
        let output = crate::guard::run(&args, manifest.as_bytes(), dir.path());
        let said = String::from_utf8_lossy(&output.stderr);
        let is_reserved = said.contains("set by the operator") || said.contains("dedicated field");
        assert!(output.status.success() || is_reserved, "{flag}: {said}");
    }
}

#[test]
fn variable_does_not_excuse_an_invalid_reloadable_setting() {
    let manifest = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {name: a}\n\
                    spec: {config: {log-level: loud}, env: [{name: ETCD_LOG_LEVEL, value: info}]}";
    let args = ["operator", "check", "/dev/stdin"].map(str::to_owned);
    let dir = tempfile::tempdir().unwrap();
    let output = crate::guard::run(&args, manifest.as_bytes(), dir.path());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("log-level"),
        "{said}"
    );
}

#[test]
fn etcdctl_spellings_that_do_not_work_get_a_hint() {
    check("etcdctl.txt");
}
