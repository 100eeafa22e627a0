//! Interrupts the restore of a snapshot file.

use super::super::harness::{Cluster, wait_for};
use super::Shell;
use rustix::process::{Pid, Signal, kill_process};
use std::path::PathBuf;
use std::process::Stdio;

fn entries(sh: &Shell) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(&sh.dir).expect("it exists");
    Vec::from_iter(entries.map(|it| it.expect("an entry").path()))
}

#[test]
fn an_interrupted_restore_of_a_file_leaves_no_directory() {
    let mut sh = Shell::new();
    let cluster = Cluster::start_with("");
    sh.endpoints = cluster.endpoints();
    sh.ok("put a 1");
    sh.ok("snapshot save file.db");
    drop(cluster);
    // The restore is short, so it can finish before the signal arrives.
    wait_for("a restore is interrupted", || {
        let mut command = sh.command("snapshot restore file.db --data-dir new");
        let mut restore = command.stdout(Stdio::null()).spawn().unwrap();
        while restore.try_wait().unwrap().is_none() {
            if entries(&sh)
                .iter()
                .any(|it| it.join("restoring/history").exists())
            {
                kill_process(Pid::from_child(&restore), Signal::INT).unwrap();
                break;
            }
        }
        let status = restore.wait().unwrap();
        let has_finished = std::fs::remove_dir_all(sh.path("new")).is_ok();
        assert_eq!(entries(&sh), [sh.path("file.db")], "after {status}");
        assert!(has_finished || status.code() == Some(130), "{status}");
        !has_finished
    });
}
