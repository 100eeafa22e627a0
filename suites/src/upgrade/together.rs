//! Upgrades all members together, as `docs/upgrades.md` describes for format 1.
//!
//! The old binary is the client on both sides of the upgrade, so its responses must not change.

use super::load::Load;
use super::{BASE_PORT, check_no_error_is_logged, check_old_binary_is_rejected, wait_for_writes};
use anyhow::{Result, ensure};
use quorate_support::client::Client;
use quorate_support::cluster::{Cluster, Server};
use quorate_support::shell;
use serde_json::Value;
use std::path::{Path, PathBuf};

const KEYS: usize = 100;
/// The old binary mistakes a migrated identity file for a damaged one. The manual quotes this text.
const UNREADABLE: &str = "both copies of the identity file are damaged";

/// Upgrades a cluster of the `old` binary, and rolls it back to copies of its data directories.
pub fn run(old: &Path, new: &Server, dir: &Path) -> Result<()> {
    let server = Server {
        program: old.to_owned(),
        ..new.clone()
    };
    let mut cluster = Cluster::start(&server, dir, BASE_PORT)?;
    let clients = [0, 1, 2].map(|slot| Client {
        program: old.to_owned(),
        endpoint: cluster.endpoint(slot),
    });
    write_history(&clients)?;
    let expected = read_state(&clients[0])?;

    stop_all(&mut cluster)?;
    for slot in 0..3 {
        shell::copy_dir(&cluster.data(slot), &copy_of(&cluster, slot))?;
    }
    start_all(&mut cluster, &new.program)?;
    check_state(&clients, &expected, "upgrade")?;

    // The watch starts at the first revision, so it also replays the migrated history.
    let load = Load::new([0, 1, 2].map(|slot| cluster.endpoint(slot)));
    load.during(|| wait_for_writes(&load, KEYS))?;
    check_no_error_is_logged(&cluster)?;
    check_old_binary_is_rejected(&mut cluster, old, &new.program, &[UNREADABLE])?;
    load.compare_hashes()?;

    stop_all(&mut cluster)?;
    for slot in 0..3 {
        std::fs::remove_dir_all(cluster.data(slot))?;
        std::fs::rename(copy_of(&cluster, slot), cluster.data(slot))?;
    }
    start_all(&mut cluster, old)?;
    check_state(&clients, &expected, "rollback")?;
    println!("upgrade: from format 1 and back: keys, history and members kept, hashes equal");
    Ok(())
}

/// Creates all keys, and then overwrites or deletes each one.
fn write_history(clients: &[Client; 3]) -> Result<()> {
    for key in 0..KEYS {
        clients[key % 3].json(&format!("put old/{key} first"))?;
    }
    for key in 0..KEYS {
        let command = if key % 2 == 0 {
            format!("put old/{key} second")
        } else {
            format!("del old/{key}")
        };
        clients[key % 3].json(&command)?;
    }
    Ok(())
}

/// The parts of a member's responses that are the same on all members and in all terms.
#[derive(Debug, PartialEq)]
struct State {
    revision: Value,
    keys: Value,
    /// The keys before any was overwritten or deleted.
    first_keys: Value,
    members: Value,
}

fn read_state(client: &Client) -> Result<State> {
    let mut current = client.json("get old/ --prefix")?;
    let mut first = client.json(&format!("get old/ --prefix --rev={}", KEYS + 1))?;
    let state = State {
        revision: current["header"]["revision"].take(),
        keys: current["kvs"].take(),
        first_keys: first["kvs"].take(),
        members: client.json("member list")?["members"].take(),
    };
    let lists = [&state.keys, &state.first_keys, &state.members];
    let lengths = lists.map(|list| list.as_array().map_or(0, Vec::len));
    ensure!(
        state.revision == 2 * KEYS + 1 && lengths == [KEYS / 2, KEYS, 3],
        "{} lacks revisions, keys or members: {state:?}",
        client.endpoint
    );
    Ok(state)
}

fn check_state(clients: &[Client; 3], expected: &State, step: &str) -> Result<()> {
    for client in clients {
        let state = read_state(client)?;
        ensure!(
            state == *expected,
            "after the {step}, {} has {state:?} instead of {expected:?}",
            client.endpoint
        );
    }
    Ok(())
}

fn copy_of(cluster: &Cluster, slot: usize) -> PathBuf {
    cluster.data(slot).with_extension("copy")
}

fn stop_all(cluster: &mut Cluster) -> Result<()> {
    (0..3).try_for_each(|slot| cluster.stop(slot))
}

fn start_all(cluster: &mut Cluster, program: &Path) -> Result<()> {
    cluster.set_program(program);
    (0..3).try_for_each(|slot| cluster.spawn(slot, &[]))?;
    cluster.wait_healthy()
}
