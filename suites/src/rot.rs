//! `cargo xtask rot`: flips random bits on every member of a cluster whose membership has changed.
//!
//! Half of the values are written before the change. The members are stopped, damaged and started
//! again, and must then serve every value without help.

use crate::compat::Generator;
use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_support::client::Client;
use quorate_support::cluster::{self, Cluster, Layout};
use quorate_support::{shell, wait};
use std::path::{Path, PathBuf};
use std::time::Duration;

const BASE_PORT: u16 = 24_390;
const BITS: usize = 10;
/// With this many values, two members rarely lose the same one, and three almost never do.
const VALUES: usize = 2000;
const VALUE_BYTES: usize = 10_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `cargo xtask rot`.
#[derive(Args)]
pub struct Options {
    /// The first seed. Even seeds grow a cluster from one member, and odd ones replace two members.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
}

/// Runs one drill for each seed.
pub fn run(options: &Options) -> Result<()> {
    for seed in options.seed..options.seed + options.seeds {
        let mut drill = Drill::start(if seed.is_multiple_of(2) { 1 } else { 3 })?;
        let seconds = drill.run(seed).with_context(|| {
            let logs = drill.slots.iter().map(|slot| drill.cluster.log_tail(*slot));
            format!(
                "seed {seed} has failed:\n{}\n",
                Vec::from_iter(logs).join("\n\n")
            )
        })?;
        println!("rot: seed {seed} has recovered in {seconds:.1} s");
    }
    Ok(())
}

struct Drill {
    cluster: Cluster,
    program: PathBuf,
    /// The slots of the current members.
    slots: Vec<usize>,
}

impl Drill {
    fn start(members: usize) -> Result<Self> {
        let server = cluster::quorate()?;
        let layout = Layout {
            members,
            ..Layout::default()
        };
        let dir = shell::target().join("rot");
        drop(std::fs::remove_dir_all(&dir));

        Ok(Self {
            cluster: Cluster::start_as(&server, &dir, BASE_PORT, "", layout)?,
            program: server.program,
            slots: Vec::from_iter(0..members),
        })
    }

    /// Returns how long the recovery has taken.
    fn run(&mut self, seed: u64) -> Result<f64> {
        self.write(0..VALUES / 2)?;
        let replaces = self.slots.len() == 3;
        for _ in 0..2 {
            self.add()?;
            if replaces {
                self.remove_oldest()?;
            }
        }
        self.write(VALUES / 2..VALUES)?;
        let intact = self.await_agreement()?;

        let mut random = Generator::new(seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        for slot in self.slots.clone() {
            self.cluster.stop(slot)?;
            flip_bits(&self.cluster.data(slot), &mut random)?;
        }

        let began = wait::now();
        for slot in self.slots.clone() {
            self.spawn(slot)?;
        }
        let repaired = self.await_agreement()?;
        ensure!(repaired == intact, "the values have changed");
        Ok(began.elapsed().as_secs_f64())
    }

    fn client(&self, slot: usize) -> Client {
        Client {
            program: self.program.clone(),
            endpoint: self.cluster.endpoint(slot),
        }
    }

    /// Writes each value in an entry of its own, because an entry is repaired as a whole.
    fn write(&self, numbers: std::ops::Range<usize>) -> Result<()> {
        let port = self.cluster.port(self.slots[0]);
        for number in numbers {
            let value = format!("{number:010}").repeat(VALUE_BYTES / 10);
            let value = serde_json::json!({ "value": value }).to_string();
            let path = format!("/key/key-{number}");
            let (status, body) = quorate_support::http::request(port, "PUT", &path, &value)?;
            ensure!(status < 300, "a write has failed with {status}: {body}");
        }
        Ok(())
    }

    fn spawn(&mut self, slot: usize) -> Result<()> {
        let member = |slot: &usize| format!("m{slot}={}", self.cluster.peer_url(*slot));
        let members = Vec::from_iter(self.slots.iter().map(member)).join(",");
        let flags = [
            format!("--initial-cluster={members}"),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.cluster.spawn(slot, &flags)
    }

    /// Repeats a membership command, which is rejected while connections are new.
    fn insist(&self, voter: usize, command: &str) -> Result<()> {
        let client = self.client(voter);
        let mut last = Ok(());

        let waited = wait::until(command, TIMEOUT, || {
            last = client.json(command).map(drop);
            last.is_ok()
        });
        last.and(waited)
    }

    fn add(&mut self) -> Result<()> {
        let slot = self.slots[self.slots.len() - 1] + 1;
        self.insist(
            self.slots[0],
            &format!("member add --peer-urls={}", self.cluster.peer_url(slot)),
        )?;

        self.slots.push(slot);
        self.spawn(slot)?;
        self.insist(self.slots[0], &format!("member promote m{slot}"))?;
        self.cluster.wait_for(slot, TIMEOUT)
    }

    fn remove_oldest(&mut self) -> Result<()> {
        self.insist(self.slots[1], &format!("member remove m{}", self.slots[0]))?;
        self.cluster.kill(self.slots.remove(0));
        Ok(())
    }

    /// Waits until every member is healthy and returns the same values, and returns those.
    fn await_agreement(&self) -> Result<serde_json::Value> {
        let read = |slot: &usize| {
            let is_healthy = quorate_support::http::is_ok(self.cluster.port(*slot), "/health");
            let found = is_healthy.then(|| self.client(*slot).json("get key- --prefix"));
            Some(found?.ok()?["kvs"].take())
        };

        let mut values = Vec::new();
        wait::until("every member to serve every value", TIMEOUT, || {
            values = Vec::from_iter(self.slots.iter().map_while(read));
            values.len() == self.slots.len() && values.iter().all(|it| *it == values[0])
        })?;

        let count = values[0].as_array().map_or(0, Vec::len);
        ensure!(count == VALUES, "only {count} values are left");
        Ok(values.swap_remove(0))
    }
}

/// Flips bits in the used part of the files under `dir`. Every byte is equally likely.
fn flip_bits(dir: &Path, random: &mut Generator) -> Result<()> {
    let mut files = Vec::new();
    for part in ["", "wal", "history"] {
        for entry in std::fs::read_dir(dir.join(part))? {
            let path = entry?.path();
            if path.is_file() {
                files.push((std::fs::read(&path)?, path));
            }
        }
    }
    files.sort_by(|one, other| one.1.cmp(&other.1));

    let used = |bytes: &[u8]| bytes.iter().rposition(|it| *it != 0).map_or(0, |at| at + 1);
    let sizes = Vec::from_iter(files.iter().map(|(bytes, _)| used(bytes)));
    for _ in 0..BITS {
        let mut at = random.below(sizes.iter().sum());
        let mut file = 0;
        while at >= sizes[file] {
            at -= sizes[file];
            file += 1;
        }

        let (bytes, path) = &mut files[file];
        bytes[at] ^= 1 << random.below(8);
        std::fs::write(path, bytes)?;
    }
    Ok(())
}
