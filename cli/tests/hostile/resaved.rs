//! Each kind of file is saved again with other encodings, line ends, spacing and key order. The
//! result must be identical. `QUORATE_TEST_ROUNDS` multiplies the number of variants.

use super::member::Member;
use crate::guard;
use crate::process::harness::rounds;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use quorate_api::tls::files;
use quorate_node::flags::{self, CalledAs};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};

/// Saves text as a randomly chosen editor would.
struct Editor(TestRng);

impl Editor {
    fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn shuffled<T>(&mut self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        items.sort_by_cached_key(|_| self.0.next_u32());
        items
    }

    fn save(&mut self, text: &str) -> Vec<u8> {
        let text = format!("{}{}", text.trim_end(), self.pick(&["", "\n", "\n\n"]));
        let text = text.replace('\n', self.pick(&["\n", "\r\n"]));
        let text = format!("{}{text}", self.pick(&["", "\u{feff}"]));
        match self.below(3) {
            0 => text.into_bytes(),
            1 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }

    /// Indents lines, and adds blank lines and trailing spaces.
    fn lines(&mut self, text: &str) -> String {
        let mut space = || self.pick(&["", "  ", "\t", "\n"]);
        text.lines()
            .map(|line| format!("{}{line}{}\n", space(), space()))
            .collect()
    }

    fn json(&mut self, value: &Value) -> String {
        let space = self.pick(&["", " ", "\n  "]);
        match value {
            Value::Object(fields) => {
                let fields = self.shuffled(fields).into_iter();
                let fields = fields.map(|(name, it)| format!("{name:?}: {}", self.json(it)));
                format!("{{{}}}", Vec::from_iter(fields).join(&format!(",{space}")))
            }
            Value::Array(items) => {
                let items = items.iter().map(|it| self.json(it));
                format!("[{space}{}]", Vec::from_iter(items).join(","))
            }
            scalar => scalar.to_string(),
        }
    }

    fn yaml(&mut self, value: &Value, indent: usize) -> String {
        let Value::Object(fields) = value else {
            return format!(" {value}{}", self.pick(&["", "  ", " # note"]));
        };
        let deeper = indent + 1 + self.below(4);
        let fields = self.shuffled(fields).into_iter();
        fields
            .map(|(name, it)| format!("\n{:indent$}{name}:{}", "", self.yaml(it, deeper)))
            .collect()
    }

    fn yaml_or_json(&mut self, value: &Value) -> String {
        match self.below(4) {
            0 => self.json(value),
            _ => format!(
                "{}{}",
                self.pick(&["", "---", "# größe"]),
                self.yaml(value, 0)
            ),
        }
    }
}

/// Asserts that `read` gives the same output, containing `expected`, for every variant of a file.
fn check(expected: &str, write: impl Fn(&mut Editor) -> String, read: impl Fn(&[u8]) -> String) {
    let mut first = None;
    for seed in 0..8 * rounds() {
        let seed_bytes = [seed.to_le_bytes(); 4].concat();
        let mut editor = Editor(TestRng::from_seed(RngAlgorithm::ChaCha, &seed_bytes));
        let text = write(&mut editor);
        let result = read(&editor.save(&text));
        assert!(result.contains(expected), "seed {seed}: {text}\n{result}");
        assert_eq!(
            first.get_or_insert_with(|| result.clone()),
            &result,
            "seed {seed}: {text}"
        );
    }
}

/// Runs a command against the member, and returns all that it prints.
fn run(member: &Member, line: &str, stdin: &[u8]) -> String {
    let line = format!(
        "--endpoints=127.0.0.1:{} --timeout=1m {line}",
        member.client_port()
    );
    let args = Vec::from_iter(line.split(' ').map(str::to_owned));
    let output = guard::run(&args, stdin, &member.aside(""));
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

/// Deletes the keys below `k/`, and returns them with their values.
fn take_keys(member: &Member) -> String {
    run(member, "del k/ --prefix --prev-kv", b"")
}

#[test]
fn manifest_parses_identically_in_any_encoding_and_layout() {
    let cluster = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "KvCluster",
        "metadata": {"name": "a", "labels": {"tier": "n"}, "managedFields": [{"manager": "x"}]},
        "spec": {"replicas": 5, "storage": {"size": "2Gi"}}, "status": {"phase": "Running"},
    });
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [cluster]});
    let dir = tempfile::tempdir().unwrap();
    let write = |editor: &mut Editor| {
        let manifest = [&cluster, &list][editor.below(2)];
        editor.yaml_or_json(manifest)
    };
    check("cluster \"a\", 5 members", write, |bytes| {
        std::fs::write(dir.path().join("m"), bytes).unwrap();
        let output = guard::run(
            &["operator", "check", "m"].map(str::to_owned),
            b"",
            dir.path(),
        );
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    });
}

#[test]
fn resaved_config_and_settings_files_are_read_identically() {
    let config = json!({
        "name": "größe", "listen-client-urls": "https://127.0.0.1:1", "max-txn-ops": 7,
        "client-transport-security": {"cert-file": "c", "key-file": "k"},
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    let args = [format!("--config-file={}", file.path().display())];
    check(
        "name: \"größe\"",
        |editor| editor.yaml_or_json(&config),
        |bytes| {
            std::fs::write(&file, bytes).unwrap();
            format!("{:?}", flags::parse(CalledAs::Etcd, &args, &[].into()))
        },
    );
    let write = |editor: &mut Editor| {
        let lines = editor.shuffled(["log-level = debug", "# größe", "console=off"]);
        editor.lines(&lines.join("\n"))
    };
    check("\"debug\"", write, |bytes| {
        format!("{:?}", quorate_api::settings::read(bytes))
    });
}

#[test]
fn pem_files() {
    let issued = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
    let blocks = [
        issued.cert.pem(),
        issued.signing_key.serialize_pem(),
        "größe\n".to_owned(),
    ];
    let write = |editor: &mut Editor| {
        let text = editor.shuffled(blocks.clone()).concat();
        editor.lines(&text)
    };
    check(&format!("{:?}", issued.cert.der()), write, |bytes| {
        let key = files::private_key("k", bytes).map(|it| it.secret_der().to_vec());
        format!(
            "{:?} {:?}",
            files::certificates("c", bytes).unwrap(),
            key.unwrap()
        )
    });
}

#[test]
fn contexts_file_parses_identically_in_any_encoding_and_layout() {
    let contexts = json!({"current": "a", "contexts": {"a": {"endpoints": "h:1", "user": "jörg"}}});
    let file = tempfile::NamedTempFile::new().unwrap();
    check(
        "jörg",
        |editor| editor.json(&contexts),
        |bytes| {
            std::fs::write(&file, bytes).unwrap();
            let mut list = guard::quorate();
            let output = list
                .args(["context", "list"])
                .env("QUORATE_CONTEXTS", file.path())
                .output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        },
    );
}

#[test]
fn import_input_parses_identically_in_any_encoding_and_layout() {
    let member = Member::with_a_key();
    let samples = [
        json!([{"keys": 1, "revision": 2}, {"key": "k/a", "value": "ö\r\n", "version": 1}]),
        json!([{"header": {"cluster_id": 1}, "kvs": [{"key": "ay9h", "value": "w7YNCg=="}]}]),
        json!([{"key": "k/a", "flags": 0, "value": "w7YNCg=="}]),
    ];
    let write = |editor: &mut Editor| {
        let sample = &samples[editor.below(samples.len())];
        match (editor.below(2), sample.as_array()) {
            (0, Some(items)) => items.iter().map(|it| editor.json(it) + "\n").collect(),
            _ => editor.json(sample),
        }
    };
    check("k/a\nö\r\n\n", write, |bytes| {
        run(&member, "import", bytes) + &take_keys(&member)
    });
}

#[test]
fn import_warns_about_empty_input() {
    let member = Member::with_a_key();

    for input in ["", " \n", "[]"] {
        let said = run(&member, "import", input.as_bytes());
        assert!(said.contains("the input has no keys"), "{input:?}: {said}");
    }
}

#[test]
fn an_import_with_a_value_that_is_too_large_writes_nothing() {
    let member = Member::with_a_key();
    let line = |key, len| {
        format!(
            "{}\n",
            json!({"key": format!("k/{key}"), "value": "x".repeat(len)})
        )
    };
    let input = String::from_iter((1..=150).map(|key| line(key, 1))) + &line(0, 1_600_000);
    let said = run(&member, "import", input.as_bytes());
    assert!(
        said.contains("line 151") && said.contains("--max-request-bytes"),
        "{said}"
    );
    assert_eq!(take_keys(&member), "0\n");
}

#[test]
fn timestamps_and_lock_keys_from_the_cli_can_be_reused_verbatim() {
    let member = Member::with_a_key();
    run(&member, "put before later", b"");
    let history = run(&member, "history before -o simple", b"");
    let times = history
        .split_whitespace()
        .filter(|word| word.ends_with('Z'));
    let read = |time| {
        run(
            &member,
            &format!("get before --print-value-only --at {time}"),
            b"",
        )
    };
    let value = |printed: String| {
        printed
            .split("Reading the state at")
            .next()
            .map(str::to_owned)
    };
    assert_eq!(
        Vec::from_iter(times.map(read).filter_map(value)),
        ["later", "kept"]
    );
    let key = run(&member, r"lock DOM\job -- printenv QUORATE_LOCK_KEY", b"");
    assert!(key.starts_with(r"DOM\job/"), "{key}");
}

#[test]
fn resaved_txn_and_shell_scripts_are_read_identically() {
    let member = Member::with_a_key();
    for (command, start) in [("txn", "if version k/a = 0\nthen\n"), ("shell", "")] {
        let write = |editor: &mut Editor| {
            let value = editor.pick(&[r#"'{"ö": 1}'"#, r#""{\"\u{f6}\": 1}" # note"#]);
            editor.lines(&format!("{start}put k/a {value}"))
        };
        check("k/a\n{\"ö\": 1}\n", write, |bytes| {
            run(&member, command, bytes) + &take_keys(&member)
        });
    }
}

#[test]
fn password_on_stdin_is_read_identically_in_any_encoding() {
    let member = Member::with_a_key();
    for line in [
        "user add root",
        "user grant-role root root",
        "user add ada",
        "auth enable",
    ] {
        assert!(run(&member, line, b"r").contains("OK"), "{line}");
    }
    let passwords = std::cell::Cell::new(0);
    let write = |_: &mut Editor| format!("größe{}", passwords.replace(passwords.get() + 1) + 1);
    check("roles", write, |bytes| {
        run(&member, "--user=root:r user passwd ada", bytes);
        run(
            &member,
            &format!("--user=ada:größe{} -o json user get ada", passwords.get()),
            b"",
        )
    });
}

#[test]
fn http_bodies() {
    let member = Member::with_a_key();
    for (request, body) in [
        ("PUT /key/k/a", json!({"value": "ö"})),
        ("POST /v3/kv/put", json!({"key": "ay9h", "value": "w7Y=\n"})),
    ] {
        check(
            "k/a\nö\n",
            |editor| editor.json(&body),
            |bytes| {
                let mut stream =
                    std::net::TcpStream::connect(("127.0.0.1", member.client_port())).unwrap();
                let head = format!(
                    "{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n",
                    bytes.len()
                );
                stream
                    .write_all(&[head.as_bytes(), bytes].concat())
                    .unwrap();
                stream.read_to_end(&mut Vec::new()).unwrap();
                take_keys(&member)
            },
        );
    }
}
