//! `cargo xtask release-checks`: runs the release list, which has every check that `.ci/run` lacks.
//!
//! Each part is a fixed list of commands that a contributor can also run by hand. A part should
//! take less than an hour on two cores. A check that cannot run fails its part.

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValue;
use quorate_support::{releases, shell, wait};
use std::time::SystemTime;

/// A part of the release list.
struct Part {
    name: &'static str,
    about: &'static str,
    /// Shell commands. They can use `xtask`, and these variables:
    ///
    /// - `SEED`, the first seed of the random checks.
    /// - `TARGET`, cargo's target directory.
    /// - `RELEASES`, the commits of all releases.
    commands: &'static [&'static str],
}

/// The parts that add up their coverage in one file, and so must run on the same machine.
const SIMULATIONS: [&str; 3] = ["core", "nodes", "more-nodes"];

const PARTS: &[Part] = &[
    Part {
        name: "dependencies",
        about: "Checks the locked dependencies for security advisories",
        commands: &["xtask deny --advisories"],
    },
    Part {
        name: "macos",
        about: "Checks that the binary compiles for macOS",
        commands: &["xtask macos"],
    },
    Part {
        name: "core",
        about: "Simulates the Raft core with a million new seeds",
        commands: &[
            r#"rm -f "$TARGET/marks.txt""#,
            r#"xtask sim -- --start $SEED --seeds 1000000 --marks "$TARGET/marks.txt""#,
        ],
    },
    Part {
        name: "search",
        about: "Searches every state of small Raft clusters, with the large budgets",
        commands: &[
            "QUORATE_SEARCH=large cargo test --config=.cargo/simulator.toml --locked \
             -p quorate-raft search::",
        ],
    },
    Part {
        name: "nodes",
        about: "Simulates full nodes with 15,000 new seeds",
        commands: &[
            r#"xtask sim -- --nodes --start $SEED --seeds 15000 --marks "$TARGET/marks.txt""#,
        ],
    },
    Part {
        name: "more-nodes",
        about: "Simulates 15,000 more, and checks the combined coverage of core, nodes and more-nodes",
        commands: &[
            r#"xtask sim -- --nodes --start $((SEED+15000)) --seeds 15000 --marks "$TARGET/marks.txt" --marks-min 100"#,
        ],
    },
    Part {
        name: "repairs",
        about: "Simulates 20,000 short runs that damage every voter",
        commands: &["xtask sim -- --nodes --start $((SEED/50*50+6)) --every 50 --seeds 20000"],
    },
    Part {
        name: "planted",
        about: "Checks that the simulator finds its injected bugs",
        commands: &["xtask sim --planted -- --planted all --seeds 20000"],
    },
    Part {
        name: "scenarios",
        about: "Checks that tests find the injected bugs that seeds cannot reach",
        commands: &["xtask planted-tests"],
    },
    Part {
        name: "exhaustive",
        about: "Runs the slow tests with all their seeds, and with every fault at every step",
        commands: &[
            "QUORATE_TEST_EXHAUSTIVE=1 QUORATE_ALL_FAULTS=1 QUORATE_PASS_SEEDS=1000 \
            cargo test --workspace --locked",
        ],
    },
    Part {
        name: "faults",
        about: "Checks that the operator's tests detect every disabled guard",
        commands: &["xtask faults"],
    },
    Part {
        name: "processes",
        about: "Runs 20 rounds of the tests with real processes, on the release binary",
        // `cargo test --release` would optimize every crate twice, because tests must unwind.
        commands: &[
            "cargo build --release --locked --package quorate",
            r#"QUORATE_BIN="$TARGET/release/quorate" QUORATE_TEST_ROUNDS=20 \
            cargo test --locked --package quorate --test main"#,
        ],
    },
    Part {
        name: "etcd",
        about: "Compares 200,000 generated requests, the Go client and every flag with etcd",
        commands: &[
            "xtask differential --requests 200000 --seed $SEED",
            "xtask compat go-client",
            "xtask compat startup-flags",
        ],
    },
    Part {
        name: "kubernetes-storage",
        about: "Runs the storage tests of the Kubernetes API server against a keyspace",
        commands: &["xtask compat kubernetes-storage"],
    },
    Part {
        name: "buckets",
        about: "Backs up to the emulators of three clouds, and restores from them",
        commands: &["xtask compat buckets"],
    },
    Part {
        name: "drills",
        about: "Runs 30 minutes of drills on new seeds",
        commands: &["xtask drills --seed $SEED --seconds 1800"],
    },
    Part {
        name: "rot",
        about: "Flips bits on every member of 20 clusters whose membership has changed",
        commands: &["xtask rot --seed $SEED --seeds 20"],
    },
    Part {
        name: "outages",
        about: "Compares clients on Quorate and on etcd under the faults of 100 new seeds",
        commands: &["xtask outages --seed $SEED --seeds 100 --jobs 3"],
    },
    Part {
        name: "locks",
        about: "Takes one lock 2,000 times under faults, also with etcd's Go client",
        commands: &["xtask locks"],
    },
    Part {
        name: "switch",
        about: "Switches live from three versions of etcd, with crashes and under an API server",
        commands: &["xtask kube build", "xtask switch"],
    },
    Part {
        name: "foreign",
        about: "Runs tooz's tests, and Patroni under 100 faults",
        commands: &["xtask foreign --faults 100 --seed $SEED"],
    },
    Part {
        name: "clients",
        about: "Runs the example clients in five languages",
        commands: &["xtask clients"],
    },
    Part {
        name: "console",
        about: "Tests the console in both themes, at both widths, and with ten million keys",
        commands: &["xtask console test --all", "xtask console large"],
    },
    Part {
        name: "alerts",
        about: "Checks the panels and alerts in every state, and those of the operator",
        commands: &["xtask chart --states", "xtask chart --live"],
    },
    Part {
        name: "upgrade",
        about: "Runs an upgrade from each release, and a rollback",
        commands: &["for release in $RELEASES; do xtask upgrade $release; done"],
    },
    Part {
        name: "kube-short",
        about: "Runs the short scenarios on Kubernetes, with the release image",
        commands: &["xtask kube test --suite commit,short"],
    },
    Part {
        name: "kube-faults",
        about: "Runs the long scenarios with mistakes and faults",
        commands: &["xtask kube test --suite faults"],
    },
    Part {
        name: "kube-fleets",
        about: "Runs the long scenarios with many clusters, backups or two releases",
        commands: &["xtask kube test --suite fleets"],
    },
    Part {
        name: "kube-platforms",
        about: "Runs the long scenarios with several nodes, IPv6, and Kubernetes on Quorate",
        commands: &["xtask kube test --suite platforms"],
    },
    Part {
        name: "kube-quota",
        about: "Runs a Kubernetes on Quorate with a full quota",
        commands: &["xtask kube test --suite quota"],
    },
    Part {
        name: "dist",
        about: "Builds the release files, and tests each package and the binary in them",
        commands: &[
            "xtask dist --check",
            r#"QUORATE_BIN="$TARGET/dist-staging/quorate" xtask compat"#,
            r#"QUORATE_BIN="$TARGET/dist-staging/quorate" xtask drills --seed $SEED --seconds 120"#,
        ],
    },
    Part {
        name: "packages",
        about: "Compiles the Dockerfile, and runs its binary with Podman, Compose and systemd",
        commands: &["xtask packages --compile"],
    },
    Part {
        name: "fuzz-network",
        about: "Fuzzes each parser of network input for ten minutes",
        commands: &["xtask fuzz request command peer jwt"],
    },
    Part {
        name: "fuzz-files",
        about: "Fuzzes each parser of files for ten minutes",
        commands: &["xtask fuzz wal history snapshot txn"],
    },
    Part {
        name: "bench",
        about: "Measures requests, watches, leases, failovers and bad disks next to etcd",
        commands: &[
            "xtask bench --trials --skip backup: --skip archive: --skip keyspace: --skip size: \
             --skip outage: --skip flood: --skip memory:",
        ],
    },
    Part {
        name: "bench-outages",
        about: "Counts a client's failed requests during outages, next to etcd",
        commands: &["xtask bench --trials --check --only outage:"],
    },
    Part {
        name: "bench-floods",
        about: "Checks that a flood neither disturbs a quiet client nor exhausts a member's memory",
        commands: &[
            "xtask bench --trials --check --trial-rounds 3 --only flood:",
            "xtask bench --trials --check --only memory:",
        ],
    },
    Part {
        name: "bench-features",
        about: "Measures backups and keyspaces",
        commands: &[
            "xtask bench --trials --only backup:",
            "xtask bench --trials --only archive:",
            "xtask bench --trials --only keyspace:",
        ],
    },
    Part {
        name: "bench-size",
        about: "Measures large stores",
        commands: &["xtask bench --million --trials --only size:"],
    },
];

#[derive(clap::Args)]
pub struct Options {
    /// Run only these parts.
    #[arg(value_parser = part_names())]
    parts: Vec<String>,
    /// The first seed of the random checks. By default, each run has new seeds.
    #[arg(long)]
    seed: Option<u64>,
    /// Print the names of the parts, with one line for each machine, and run nothing.
    #[arg(long, conflicts_with_all = ["parts", "seed"])]
    list: bool,
}

fn part_names() -> Vec<PossibleValue> {
    let describe = |part: &Part| PossibleValue::new(part.name).help(part.about);
    PARTS.iter().map(describe).collect()
}

/// Runs the selected parts, also after one has failed, and prints a table of the results.
pub fn run(options: &Options) -> Result<()> {
    if options.list {
        println!("{}", SIMULATIONS.join(" "));
        let others = PARTS
            .iter()
            .filter(|part| !SIMULATIONS.contains(&part.name));
        others.for_each(|part| println!("{}", part.name));
        return Ok(());
    }
    let seed = options.seed.map_or_else(new_seed, Ok)?;
    let is_selected = |part: &&Part| {
        options.parts.is_empty() || options.parts.iter().any(|name| name == part.name)
    };
    let mut table = format!("{:>8}  {:<6}  part\n", "seconds", "result");
    let mut failed = Vec::new();
    for part in PARTS.iter().filter(is_selected) {
        eprintln!("=== {} (--seed {seed})", part.name);
        let start = wait::now();
        let mut result = "ok";
        if !passes(part.commands, seed)? {
            result = "FAILED";
            failed.push(part.name);
        }
        let seconds = start.elapsed().as_secs();
        table += &format!("{seconds:>8}  {result:<6}  {}\n", part.name);
    }
    print!("\n{table}");
    ensure!(
        failed.is_empty(),
        "some parts failed. To repeat them, run `cargo xtask release-checks --seed {seed} {}`",
        failed.join(" ")
    );
    Ok(())
}

/// Returns a seed that is far from those of earlier runs.
#[expect(clippy::disallowed_methods, reason = "each run needs new seeds")]
fn new_seed() -> Result<u64> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    Ok(now.as_secs() * 1000)
}

/// Runs all commands, and returns whether each succeeded.
fn passes(commands: &[&str], seed: u64) -> Result<bool> {
    let releases = releases::RELEASES.map(|release| release.commit).join(" ");
    let mut has_passed = true;
    for command in commands {
        eprintln!("$ {command}");
        let script = format!("xtask() {{ cargo --quiet xtask \"$@\"; }}; {command}");
        let status = shell::command("bash")
            .args(["-euc", &script])
            .env("SEED", seed.to_string())
            .env("TARGET", shell::target())
            .env("RELEASES", &releases)
            .status()
            .context("cannot start bash")?;
        has_passed &= status.success();
    }
    Ok(has_passed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cli, fuzz};
    use clap::Parser;

    /// Returns the arguments of each call of `xtask` in the list.
    fn calls() -> Vec<String> {
        let commands = PARTS.iter().flat_map(|part| part.commands);
        let calls = commands.filter_map(|command| command.split_once("xtask "));
        calls.map(|(_, args)| args.to_owned()).collect()
    }

    #[test]
    fn every_command_of_the_release_list_is_valid() {
        for call in calls() {
            let call = call.replace("$SEED", "1");
            let call = call.replace("$release; done", releases::LATEST.commit);
            let parsed = Cli::try_parse_from(["xtask"].into_iter().chain(call.split(' ')));
            assert!(parsed.is_ok(), "{call}");
        }
    }

    #[test]
    fn release_list_has_every_fuzz_target() {
        let calls = calls();
        let fuzzed = calls.iter().filter_map(|call| call.strip_prefix("fuzz "));
        let fuzzed: Vec<&str> = fuzzed.flat_map(|names| names.split(' ')).collect();
        for (target, _) in fuzz::TARGETS {
            assert!(fuzzed.contains(&target), "{target}");
        }
    }

    #[test]
    fn part_fails_if_any_command_fails_or_cannot_run() {
        assert!(passes(&["true", "test $SEED = 7"], 7).unwrap());
        assert!(!passes(&["false", "true"], 7).unwrap());
        assert!(!passes(&["no-such-program"], 7).unwrap());
        assert!(!passes(&["for step in false true; do $step; done"], 7).unwrap());
    }
}
