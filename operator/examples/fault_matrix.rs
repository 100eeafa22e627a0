//! Prints the fault matrix as `docs/internals/fault-matrix.md`. With `--proofs`, prints one line
//! (hazard, bug, test) for each test that must fail while an injected bug is enabled.
//!
//! `cargo xtask fix` writes the document, CI compares it, and `cargo xtask faults` runs the proofs.

// A variant of `rows::Seed` is unused while `SEEDS` has no entry of that kind.
#[allow(dead_code, reason = "the same file serves the tests")]
#[path = "../src/tests/matrix/rows.rs"]
mod rows;

use rows::{HAZARDS, ROWS, Row, SEEDS, Seed, Test};

const HEAD: &str = "# The fault matrix

This page lists the numbered hazards that can affect the operator and its clusters, and the tests that trigger them.
It is generated from `operator/src/tests/matrix/rows.rs` by `cargo xtask fix`.

- **Guard** is the mechanism that prevents the harm.
- **Injected bug** names a patch in `operator/injected-bugs.txt` that disables the guard. `cargo xtask faults` builds a copy of the
  operator with all patches, enables one at a time, and checks that the corresponding test fails. A dash means that the guard is in
  the node or in the structure of the code.
- **Seed** is the first random run that also finds the bug: `plan` for the planner's model, and `pass` for Kubernetes. To replay it, run
  `QUORATE_PLAN_SEED=7 cargo test -p quorate-operator cluster_converges` or
  `QUORATE_PASS_SEED=7 cargo test -p quorate-operator cluster_on_kubernetes`.

With `QUORATE_TEST_EXHAUSTIVE=1`, `operator/src/tests/kubernetes/passes.rs` also injects faults into every write and every call of a
cluster's lifecycle. Otherwise it uses every fourth one. The
faults are a crash before or after the effect, a lost reply, 409, 429, 503 after a successful write, and member calls that are
rejected, delayed or lost.

| | What could happen | Guard | Fault | Test | Injected bug | Seed |
|---|---|---|---|---|---|---|
";

fn main() -> std::process::ExitCode {
    match std::env::args().nth(1).as_deref() {
        None => print!("{}", document()),
        Some("--proofs") => print!("{}", proofs()),
        Some(other) => {
            eprintln!("fault_matrix: unknown option {other:?}; the only option is --proofs");
            return std::process::ExitCode::from(2);
        }
    }
    std::process::ExitCode::SUCCESS
}

fn document() -> String {
    assert_eq!(ROWS.len(), usize::from(HAZARDS), "a row for each hazard");
    let mut text = HEAD.to_owned();
    for row in ROWS {
        text.push_str(&line(row));
    }
    text
}

fn line(row: &Row) -> String {
    let faults: Vec<&str> = row.faults.iter().map(|fault| fault.words()).collect();
    let tests: Vec<String> = row.proofs.iter().map(|proof| place(proof.test)).collect();
    let bugs: Vec<String> = row
        .proofs
        .iter()
        .map(|proof| proof.bug.map_or("–".to_owned(), |bug| format!("`{bug}`")))
        .collect();
    let mut seeds = Vec::new();
    for (bug, seed) in SEEDS {
        if row.proofs.iter().any(|proof| proof.bug == Some(*bug)) {
            seeds.push(match seed {
                Seed::Plan(number) => format!("plan {number}"),
                Seed::Pass(number) => format!("pass {number}"),
            });
        }
    }
    if seeds.is_empty() {
        seeds.push("fixed".to_owned());
    }
    format!(
        "| H{} | {} | {} | {} | {} | {} | {} |\n",
        row.hazard,
        row.what,
        row.guard,
        faults.join(", "),
        tests.join("<br>"),
        bugs.join("<br>"),
        seeds.join("<br>"),
    )
}

fn place(test: Test) -> String {
    match test {
        Test::Script(name) => format!("`operator/tests/scripts/{name}.txt`"),
        Test::In(file, "") => format!("`{file}`"),
        Test::In(file, name) => format!("`{file}::{name}`"),
    }
}

fn proofs() -> String {
    let mut text = String::new();
    for row in ROWS {
        for proof in row.proofs {
            let Some(bug) = proof.bug else { continue };
            let test = place(proof.test).replace('`', "");
            text.push_str(&format!("H{}\t{bug}\t{test}\n", row.hazard));
        }
    }
    for (bug, seed) in SEEDS {
        let (kind, number) = match seed {
            Seed::Plan(number) => ("plan", number),
            Seed::Pass(number) => ("pass", number),
        };
        text.push_str(&format!("seed\t{bug}\t{kind} {number}\n"));
    }
    text
}
