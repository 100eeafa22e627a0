//! Reads and restores earlier times while clocks are wrong, and afterwards.

use super::super::harness::wait_for;
use super::Shell;
use super::accidents::{ARCHIVE, describe, put, start};
use quorate_support::site;
use std::fs;
use std::os::unix::fs::symlink;

const YEAR_S: i64 = 31_536_000;

/// Returns a time that is clearly between the commands before and after the call.
fn moment() -> String {
    let tick = || {
        let before = site::now().expect("date runs");
        wait_for("the next millisecond", || {
            site::now().is_ok_and(|it| it > before)
        });
    };
    (0..3).for_each(|_| tick());
    let now = site::now().expect("date runs");
    (0..3).for_each(|_| tick());
    now
}

fn warning(sh: &Shell) -> String {
    sh.json("status")[0]["clock_warning"].to_string()
}

#[test]
fn a_brief_jump_of_the_clock_is_reported_and_changes_no_timestamp() {
    let mut sh = Shell::new();
    let site = start(&mut sh, "a", 1, "");
    put(&sh, "a before");
    site.shift_clock(0, YEAR_S).unwrap();
    put(&sh, "a during");
    assert!(warning(&sh).contains("clock is off by"), "{}", warning(&sh));
    let during = moment();
    site.shift_clock(0, 0).unwrap();
    put(&sh, "a after");
    let after = moment();
    put(&sh, "a last");
    assert_eq!(warning(&sh), "null");
    for (time, expected) in [(during, "a=during"), (after, "a=after")] {
        assert_eq!(sh.pairs(&format!("--at {time}")), expected);
        assert_eq!(
            sh.pairs(&format!("--at {time} --archive {ARCHIVE}")),
            expected
        );
    }
    sh.fails("revert a --to 2999-01-01T00:00:00Z", "is in the future");
}

#[test]
fn a_store_with_a_future_timestamp_rejects_only_the_times_before_its_next_write() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 3, "");
    put(&sh, "a before");
    let before = moment();
    put(&sh, "a before-too");
    let restart = |site: &mut site::Site, seconds| {
        site.kill_all();
        (0..3).for_each(|member| site.shift_clock(member, seconds).unwrap());
        site.start_all("").unwrap();
    };
    restart(&mut site, YEAR_S);
    put(&sh, "a during");
    let during = moment();
    restart(&mut site, 0);
    wait_for("the warning", || warning(&sh).contains("in the future"));
    sh.fails(&format!("get a --at {during}"), "clock was wrong");
    wait_for("a corrected timestamp", || {
        sh.ok("put a after");
        warning(&sh) == "null"
    });
    put(&sh, "a after");
    let after = moment();
    put(&sh, "a last");
    for source in [String::new(), format!("--archive {ARCHIVE}")] {
        assert_eq!(sh.pairs(&format!("--at {before} {source}")), "a=before");
        sh.fails(&format!("export --at {during} {source}"), "clock was wrong");
        assert_eq!(sh.pairs(&format!("--at {after} {source}")), "a=after");
    }
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=last");
}

#[test]
fn users_that_change_during_an_outage_are_restored_to_their_time_or_not_at_all() {
    for level in [3, 4] {
        let mut sh = Shell::new();
        let _site = start(&mut sh, "a", 1, &format!("--max-feature-level={level}"));
        put(&sh, "a 1");
        fs::remove_file(sh.path("mount")).unwrap();
        wait_for("the outage", || {
            !sh.output("backup status").status.success()
        });
        sh.ok("user add early --no-password");
        let time = moment();
        sh.ok("user add late --no-password");
        symlink("bucket", sh.path("mount")).unwrap();
        wait_for("the upload", || sh.output("backup wait").status.success());
        let identity = describe(&sh, "b", 1).identity(0);
        let line = format!("snapshot restore {ARCHIVE} --at {time} {identity}");
        match level {
            3 => sh.fails(&line, "have no timestamps"),
            _ => assert_eq!(sh.json(&line)["users"], 1),
        }
    }
}
