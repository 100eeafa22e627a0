//! Tests that no command loses the data of a standby, which may be the last copy.

use super::super::harness::{copy, wait_for};
use super::Shell;
use super::accidents::{ARCHIVE, put, start};
use super::live::Standby;
use std::fs;
use std::process::Stdio;

/// Leaves a stopped standby in `data` that has two keys, and an archive `replica` that has one.
/// The source and its archive are lost.
fn last_copy() -> Shell {
    let mut sh = Shell::new();
    let site = start(&mut sh, "source", 1, "");
    put(&sh, "a 1");
    copy(&sh.path(ARCHIVE), &sh.path("replica"));
    put(&sh, "b 2");
    drop(Standby::start(&sh, ARCHIVE, "data"));
    drop(site);
    fs::remove_dir_all(sh.path(ARCHIVE)).expect("it exists");
    sh
}

#[test]
fn standby_keeps_its_data_under_the_url_of_a_lagging_replica() {
    let sh = last_copy();
    let promoted = Standby::start(&sh, "replica", "data").force("the standby's data");
    assert_eq!(promoted["keys"], 2);
}

#[test]
fn damaged_standby_is_named_and_kept_by_every_restore() {
    let sh = last_copy();
    for name in ["SOURCE", "MANIFEST"] {
        let path = sh.path("data/restoring/history").join(name);
        let intact = fs::read(&path).unwrap();
        let assert_is_kept = || {
            for url in [ARCHIVE, "missing/archive", "replica"] {
                let line = format!("backup restore {url} --follow --data-dir data");
                sh.fails(&line, &format!("history/{name}"));
            }
            sh.fails("backup restore replica --data-dir data", "standby");
        };
        fs::write(&path, "").unwrap();
        assert_is_kept();
        fs::remove_file(&path).unwrap();
        assert_is_kept();
        if name == "SOURCE" {
            let salvaged = sh.json("backup restore data/restoring --data-dir salvaged");
            assert_eq!(salvaged["keys"], 2, "the remedy in the message works");
        }
        fs::write(&path, intact).unwrap();
    }
    let promoted = Standby::start(&sh, ARCHIVE, "data").force("Cannot catch up");
    assert_eq!(promoted["keys"], 2);
}

/// Leaves a stopped standby in `data` that has two keys. The archive continues its timeline without
/// the second key, and has a later base. Also returns that timeline.
fn rolled_back_source() -> (Shell, String) {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "source", 1, "");
    let timeline = put(&sh, "shared 1");
    site.kill_all();
    copy(&site.data(0), &sh.path("earlier-disk"));
    copy(&sh.path(ARCHIVE), &sh.path("earlier-archive"));
    site.start_all("").expect("the files and ports are ours");
    put(&sh, "precious 1");
    drop(Standby::start(&sh, ARCHIVE, "data"));

    // The source and its archive are rolled back together, so the timeline continues.
    site.kill_all();
    for (earlier, path) in [
        ("earlier-disk", site.data(0)),
        ("earlier-archive", sh.path(ARCHIVE)),
    ] {
        fs::remove_dir_all(&path).expect("the files and ports are ours");
        fs::rename(sh.path(earlier), path).expect("the files and ports are ours");
    }
    site.start_all("").expect("the files and ports are ours");
    for key in ["x", "y", "z"] {
        assert_eq!(put(&sh, &format!("{key} 1")), timeline);
    }
    sh.ok("backup wait --new-base");
    drop(site);
    (sh, timeline)
}

/// Asserts that the standby rejects the archive at `url` for this cause, and keeps both keys.
fn assert_rejects(sh: &Shell, url: &str, cause: &str) {
    let standby = Standby::start(sh, url, "data");
    let log = || fs::read_to_string(sh.path("data.log")).expect("the standby's log");
    wait_for("the first poll", || {
        log().contains("Warning") || log().contains("Reached")
    });
    assert!(log().contains(cause), "{}", log());
    assert_eq!(standby.force("Cannot catch up")["keys"], 2);
}

#[test]
fn standby_rejects_a_later_base_of_its_timeline_that_lacks_its_writes() {
    let (sh, _) = rolled_back_source();
    assert_rejects(&sh, ARCHIVE, "has different writes");
}

#[test]
fn standby_rejects_a_new_url_whose_logs_do_not_reach_back_to_its_data() {
    let (sh, timeline) = rolled_back_source();
    copy(&sh.path(ARCHIVE), &sh.path("replica"));
    fs::remove_dir_all(sh.path("replica").join(timeline).join("log")).unwrap();
    assert_rejects(&sh, "replica", "do not reach back");
}

#[test]
fn killed_restore_is_not_mistaken_for_a_standby() {
    let sh = last_copy();
    let line = "backup restore replica --data-dir new";
    let partial = sh.path("new/restoring/history/MANIFEST");
    // The restore is short, so it can finish before it is killed.
    wait_for("a restore is killed", || {
        drop(fs::remove_dir_all(sh.path("new")));
        let mut restore = sh.command(line).stdout(Stdio::null()).spawn().unwrap();
        while restore.try_wait().unwrap().is_none() && !partial.exists() {
            std::thread::yield_now();
        }
        restore.kill().and_then(|()| restore.wait()).unwrap();
        partial.exists()
    });
    assert_eq!(sh.json(line)["keys"], 1);
    let entries = fs::read_dir(sh.path("new")).unwrap();
    let names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name()));
    let is_temporary = |name: &std::ffi::OsString| name.to_string_lossy().starts_with("restor");
    assert!(!names.iter().any(is_temporary), "{names:?}");
}
