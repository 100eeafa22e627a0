//! Reads and restores earlier times while clocks are wrong, and afterwards.

use super::super::harness::wait_for;
use super::Shell;
use super::accidents::{ARCHIVE, describe, put, start};
use quorate_support::cluster::Cluster;
use quorate_support::shell;
use std::fs;
use std::os::unix::fs::symlink;

const YEAR_S: i64 = 31_536_000;

/// Returns the current time, with a few milliseconds of waiting before and after it is read.
fn moment() -> String {
    let tick = || {
        let before = shell::timestamp().expect("date runs");
        wait_for("the next millisecond", || {
            shell::timestamp().is_ok_and(|it| it > before)
        });
    };
    (0..3).for_each(|_| tick());
    let now = shell::timestamp().expect("date runs");
    (0..3).for_each(|_| tick());
    now
}

fn warning(sh: &Shell) -> String {
    sh.json("status")[0]["clock_warning"].to_string()
}

fn jumped_clocks(sh: &Shell) -> usize {
    sh.json("status")
        .to_string()
        .matches("clock is off by")
        .count()
}

/// Returns two sets of CLI arguments: one reads from the cluster, the other from its backup.
fn sources() -> [String; 2] {
    [String::new(), format!("--archive {ARCHIVE}")]
}

#[test]
fn clock_jump_on_one_member_is_reported_and_does_not_affect_timestamps() {
    let mut sh = Shell::new();
    let site = start(&mut sh, "a", 3, "");
    put(&sh, "a before");
    let mut times = Vec::new();
    for (member, years) in (0..3).zip(1..) {
        site.shift_clock(member, years * YEAR_S).unwrap();
        wait_for("the warning", || jumped_clocks(&sh) == 1);
        put(&sh, &format!("a {member}"));
        times.push(moment());
        site.shift_clock(member, 0).unwrap();
        wait_for("the end of the warning", || jumped_clocks(&sh) == 0);
    }
    put(&sh, "a last");
    for (member, time) in times.iter().enumerate() {
        for source in sources() {
            assert_eq!(
                sh.pairs(&format!("--at {time} {source}")),
                format!("a={member}")
            );
        }
    }
    sh.fails("revert a --to 2999-01-01T00:00:00Z", "is in the future");
}

#[test]
fn writes_use_the_new_time_after_slow_clocks_are_corrected() {
    for size in [1, 3] {
        let mut sh = Shell::new();
        let mut site = start(&mut sh, "a", size, "");
        let shift = |site: &Cluster, seconds| {
            (0..size).for_each(|member| site.shift_clock(member, seconds).unwrap());
        };
        site.kill_all();
        shift(&site, -3600);
        site.start_all("").unwrap();
        put(&sh, "a good");
        shift(&site, 0);
        wait_for("the members to agree", || {
            size == 1 || jumped_clocks(&sh) == 0
        });
        let time = moment();
        put(&sh, "a bad");
        for source in sources() {
            assert_eq!(sh.pairs(&format!("--at {time} {source}")), "a=good");
        }
    }
}

#[test]
fn future_timestamp_blocks_reads_by_time_only_until_its_correction() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 3, "");
    put(&sh, "a before");
    let before = moment();
    put(&sh, "a before-too");
    let restart = |site: &mut Cluster, seconds| {
        site.kill_all();
        (0..3).for_each(|member| site.shift_clock(member, seconds).unwrap());
        site.start_all("").unwrap();
    };
    restart(&mut site, YEAR_S);
    put(&sh, "a during");
    let during = moment();
    restart(&mut site, 0);
    wait_for("the correction", || warning(&sh) == "null");
    put(&sh, "a after");
    let after = moment();
    put(&sh, "a last");
    for source in sources() {
        assert_eq!(sh.pairs(&format!("--at {before} {source}")), "a=before");
        sh.fails(&format!("export --at {during} {source}"), "clock was wrong");
        assert_eq!(sh.pairs(&format!("--at {after} {source}")), "a=after");
    }
    assert_eq!(sh.pairs(&format!("--archive {ARCHIVE}")), "a=last");
}

#[test]
fn future_timestamp_stays_untrusted_after_real_time_passes_it() {
    let mut sh = Shell::new();
    let mut site = start(&mut sh, "a", 3, "");
    put(&sh, "a before");
    let shift = |site: &Cluster, seconds| {
        (0..3).for_each(|member| site.shift_clock(member, seconds).unwrap());
        wait_for("the members to agree", || jumped_clocks(&sh) == 0);
    };
    shift(&site, 300);
    put(&sh, "a during");
    let during = moment();
    shift(&site, 0);
    wait_for("the correction", || {
        !sh.json("status").to_string().contains("in the future")
    });
    sh.ok("backup wait --new-base");
    site.kill_all();
    (0..3).for_each(|member| site.shift_clock(member, 600).unwrap());
    site.start_all("").unwrap();
    for source in sources() {
        sh.fails(&format!("export --at {during} {source}"), "clock was wrong");
    }
}

#[test]
fn future_timestamp_causes_a_warning_below_feature_level_4() {
    let mut sh = Shell::new();
    let mut site = describe(&sh, "a", 1);
    sh.endpoints = site.endpoints();
    for seconds in [YEAR_S, 0] {
        site.kill_all();
        site.shift_clock(0, seconds).unwrap();
        site.start_all("--max-feature-level=3").unwrap();
        wait_for("a write", || sh.output("put a 1").status.success());
    }
    assert!(warning(&sh).contains("in the future"), "{}", warning(&sh));
}

#[test]
fn future_timestamp_in_a_snapshot_does_not_set_the_restored_revision() {
    let mut sh = Shell::new();
    let mut site = describe(&sh, "a", 1);
    sh.endpoints = site.endpoints();
    site.shift_clock(0, YEAR_S).unwrap();
    site.start_all("").unwrap();
    wait_for("a write", || sh.output("put a 1").status.success());
    sh.ok("snapshot save saved.db");
    site.kill_all();
    let mut highest = 0;
    for name in ["b", "c"] {
        let mut site = describe(&sh, name, 1);
        let identity = site.identity(0).join(" ");
        sh.ok(&format!("snapshot restore saved.db {identity}"));
        sh.endpoints = site.endpoints();
        site.start_all("").unwrap();
        wait_for("a read", || sh.output("get a").status.success());
        let revision = sh.json("put a 2")["header"]["revision"].as_i64().unwrap();
        assert!(revision > highest, "{revision} is not above {highest}");
        highest = revision;
    }
}

#[test]
fn restore_by_time_omits_users_added_later_or_fails_at_feature_level_3() {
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
        let identity = describe(&sh, "b", 1).identity(0).join(" ");
        let line = format!("snapshot restore {ARCHIVE} --at {time} {identity}");
        match level {
            3 => sh.fails(&line, "have no timestamps"),
            _ => assert_eq!(sh.json(&line)["users"], 1),
        }
    }
}

#[test]
fn the_moment_before_the_removal_of_a_keyspace_can_be_restored() {
    let mut sh = Shell::new();
    // The long backup interval puts the write and the keyspace removal in one archived log object.
    let site = start(&mut sh, "a", 1, "--backup-interval=1h --bcrypt-cost=4");
    quorate_support::keyspaces::Admin::enable(site.endpoint(0)).unwrap();
    let root = |line: &str| sh.ok(&format!("{line} --user=root:root"));
    root("backup wait");
    root("keyspace add shop --client=shop");
    root("put keyspaces/shop/a 1");
    let time = moment();
    root("keyspace remove shop --delete-keys");
    root("backup wait");
    let identity = describe(&sh, "b", 1).identity(0).join(" ");
    let line = format!("snapshot restore {ARCHIVE} --at {time} {identity}");
    assert_eq!(sh.json(&line)["keys"], 1);
}
