//! The administrator actions and accidents of a drill. Each leaves the production cluster running.

use super::model::{Drill, pause};
use super::{leaving, mistakes, standbys};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::shell;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

type Action = fn(&mut Drill) -> Result<()>;

pub const ACTIONS: [(&str, Action); 24] = [
    ("add a user", Drill::add_user),
    ("kill", kill),
    ("bucket outage", outage),
    ("clock jump", clock_jump),
    ("start with a wrong clock", wrong_clock),
    ("wipe the disks", wipe),
    ("run a clone", clone),
    ("force a new cluster", force_new_cluster),
    ("rehearse a restore", rehearse),
    ("rewind", rewind),
    ("start a standby", standbys::start),
    ("start a standby", standbys::start),
    ("promote", standbys::promote),
    ("change a standby's URL", standbys::change_url),
    ("damage a standby", standbys::damage),
    ("prune", prune),
    ("choose", choose),
    ("damage the archive", damage),
    ("copy the archive", copy_archive),
    ("start etcd on the disk", leaving::swap_binary),
    ("move to etcd and back", leaving::round_trip),
    ("restart with a wrong setting", mistakes::wrong_setting),
    ("save a snapshot during a partition", mistakes::cut_off_save),
    ("restore a snapshot twice", mistakes::restore_twice),
];

const SECOND: Duration = Duration::from_secs(1);

fn text(path: &Path) -> String {
    path.display().to_string()
}

pub fn copy(drill: &mut Drill, from: &Path, to: &Path) -> Result<()> {
    drill.note(&format!("cp -a {} {}", from.display(), to.display()));
    shell::output("cp", &["-a", &text(from), &text(to)]).map(drop)
}

fn kill(drill: &mut Drill) -> Result<()> {
    drill.write()?;
    let member = drill.random.below(drill.production.size());
    drill.production.kill(member);
    drill.production.start_all("")
}

fn outage(drill: &mut Drill) -> Result<()> {
    fs::remove_file(drill.dir.join("mount"))?;
    drill.write()?;
    drill.add_user()?;
    drill.mark()?;
    pause(3 * SECOND);
    for member in 0..drill.production.size() {
        let line = format!(
            "backup status --endpoints={}",
            drill.production.endpoint(member)
        );
        ensure!(
            drill.quorate(&line).is_err(),
            "a member reports OK during an outage"
        );
    }
    drill.add_user()?;
    Ok(symlink("bucket", drill.dir.join("mount"))?)
}

fn wrong_shift(drill: &mut Drill) -> i64 {
    [-43_200, 600, 43_200, 31_536_000][drill.random.below(4)]
}

fn clock_jump(drill: &mut Drill) -> Result<()> {
    let member = drill.random.below(drill.production.size());
    let seconds = wrong_shift(drill);
    drill.note(&format!("# the clock of m{member} is {seconds} s ahead"));
    drill.production.shift_clock(member, seconds)?;
    pause(2 * SECOND);
    if drill.random.below(2) == 0 {
        drill.write()?;
    }
    // A lone member cannot detect a forward clock jump, so it records wrong times.
    drill.has_wrong_times |= drill.production.size() == 1 && seconds > 0;
    drill.production.shift_clock(member, 0)
}

fn wrong_clock(drill: &mut Drill) -> Result<()> {
    let seconds = wrong_shift(drill);
    drill.note(&format!(
        "# m0 starts with a clock that is {seconds} s ahead"
    ));
    for seconds in [seconds, 0] {
        drill.production.kill(0);
        drill.production.shift_clock(0, seconds)?;
        drill.production.start_all("")?;
        drill.write()?;
        pause(SECOND);
    }
    // A lone member cannot detect that its clock is wrong, so it records wrong times.
    drill.has_wrong_times |= drill.production.size() == 1;
    Ok(())
}

/// Writes to a cluster that clients do not use, backs it up, and stops it.
pub fn run_briefly(drill: &mut Drill, site: &mut Cluster, flags: &str) -> Result<()> {
    site.start_all(flags)?;
    for _ in 0..=drill.random.below(8) {
        let line = format!("put other{} x", drill.number());
        drill.insist(&site.endpoints(), &line)?;
    }
    drop(drill.quorate(&format!(
        "backup wait --timeout=10s --endpoints={}",
        site.endpoints()
    )));
    site.kill_all();
    Ok(())
}

/// Restores the production cluster's backup into a new cluster.
fn restore(drill: &mut Drill, options: &str) -> Result<Cluster> {
    let site = drill.site()?;
    let archive = drill.archive();
    drill.quorate(&format!(
        "snapshot restore {archive} {options} {}",
        site.identity(0).join(" ")
    ))?;
    Ok(site)
}

pub fn take_over(drill: &mut Drill, site: Cluster) -> Result<()> {
    drill.production = site;
    drill.production.start_all("")
}

/// The members lose their disks, stay down for eight days, and start empty with the same flags.
fn wipe(drill: &mut Drill) -> Result<()> {
    drill.production.kill_all();
    let mut empty = drill.production.with_size(drill.production.size());
    (0..empty.size()).try_for_each(|member| fs::remove_dir_all(empty.data(member)))?;
    let bucket = text(&drill.dir.join("bucket"));
    let age = [
        "-type",
        "f",
        "-exec",
        "touch",
        "-d",
        "8 days ago",
        "{}",
        "+",
    ];
    shell::output("find", &[&[&*bucket], &age[..]].concat())?;
    run_briefly(drill, &mut empty, "")?;
    let archive = drill.archive();
    let state = drill.state.clone();
    drill.is_right(&archive, "", &state)?;
    let own = format!("--timeline={}", drill.timeline);
    let site = restore(drill, &own).context("the empty cluster has destroyed the backup")?;
    take_over(drill, site)
}

/// Returns a new cluster whose data directory is a copy of the first production member's.
fn cloned(drill: &mut Drill) -> Result<Cluster> {
    let site = drill.site()?;
    drill.production.kill(0);
    copy(drill, &drill.production.data(0), &site.data(0))?;
    drill.production.start_all("")?;
    Ok(site)
}

fn clone(drill: &mut Drill) -> Result<()> {
    let mut site = cloned(drill)?;
    let is_forced = drill.production.size() > 1 || drill.random.below(2) == 0;
    if drill.random.below(2) == 0 {
        drill.write()?;
    }
    drill.await_backup()?;
    // Start the cloned member with the peer URL of the member that it was copied from.
    let peer = drill.production.peer_url(0);
    let flags = format!("--initial-advertise-peer-urls={peer} --initial-cluster=m0={peer}");
    let forced = if is_forced { "--force-new-cluster" } else { "" };
    run_briefly(drill, &mut site, &format!("{flags} {forced}"))
}

fn force_new_cluster(drill: &mut Drill) -> Result<()> {
    // A linearizable read makes the survivor apply every write.
    drill.insist(&drill.production.endpoint(0), "list key")?;
    drill.production.kill_all();
    drill.production = drill.production.with_size(1);
    drill.production.start_all("--force-new-cluster")
}

fn rehearse(drill: &mut Drill) -> Result<()> {
    let mut site = restore(drill, &format!("--timeline={}", drill.timeline))?;
    run_briefly(drill, &mut site, "")
}

/// Restores the production cluster to a random earlier time, if the archive still covers that time.
fn rewind(drill: &mut Drill) -> Result<()> {
    let mark = drill.marks[drill.random.below(drill.marks.len())].clone();
    drill.production.kill_all();
    let Ok(site) = restore(drill, &format!("--at={}", mark.time)) else {
        return drill.production.start_all("");
    };
    drill.state = mark.state;
    take_over(drill, site)
}

pub fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut all = Vec::from_iter(fs::read_dir(dir)?.flatten().map(|entry| entry.path()));
    all.sort();
    Ok(all)
}

/// Deletes a random timeline from the backup archive, possibly the production cluster's.
fn prune(drill: &mut Drill) -> Result<()> {
    let timelines = entries(&drill.dir.join("bucket/archive"))?;
    let timeline = timelines[drill.random.below(timelines.len())].file_name();
    let timeline = timeline.context("no name")?.display();
    let line = format!(
        "backup prune {} --timeline={timeline} --yes",
        drill.archive()
    );
    drop(
        drill
            .quorate(&line)
            .or_else(|_| drill.quorate(&format!("{line} --force"))),
    );
    // Forget the recorded restore times, because their backup may just have been deleted.
    drill.marks.clear();
    Ok(())
}

fn choose(drill: &mut Drill) -> Result<()> {
    let archive = drill.archive();
    let state = drill.state.clone();
    let chosen = drill.quorate(&format!(
        "backup choose {archive} --timeline={}",
        drill.timeline
    ));
    let is_restored = drill.is_right(&archive, "", &state)?;
    ensure!(
        chosen.is_err() || is_restored,
        "a restore fails after a timeline was chosen"
    );
    Ok(())
}

/// Deletes or corrupts one archive object. After a corruption, it requests a new full backup.
fn damage(drill: &mut Drill) -> Result<()> {
    let timeline = drill.dir.join("bucket/archive").join(&drill.timeline);
    let mut objects = shell::output("find", &[&text(&timeline), "-type", "f"])?;
    objects.truncate(objects.trim_end().len());
    let mut objects = Vec::from_iter(objects.lines());
    objects.sort_unstable();
    let object = objects[drill.random.below(objects.len())];
    if drill.random.below(2) == 0 {
        drill.note(&format!("rm {object}"));
        return Ok(fs::remove_file(object)?);
    }
    drill.note(&format!("echo > {object}"));
    fs::write(object, "\n")?;
    let archive = drill.archive();
    let state = drill.state.clone();
    if !drill.is_right(&archive, "", &state)? {
        let is_verified = drill.quorate(&format!("backup verify {archive}")).is_ok();
        ensure!(
            !is_verified,
            "`backup verify` succeeds, but a plain restore fails"
        );
    }
    drill.insist(&drill.production.endpoints(), "backup wait --new-base")?;
    // Delete the corrupt object, as the manual advises, so that no later restore relies on it.
    drill.note(&format!("rm -f {object}"));
    shell::output("rm", &["-f", object]).map(drop)
}

/// Checks that an archive copy with reversed modification times restores the same data.
fn copy_archive(drill: &mut Drill) -> Result<()> {
    let number = drill.number();
    let to = drill.dir.join(format!("copy{number}"));
    let archive = drill.archive();
    fs::create_dir(&to)?;
    drill.production.kill_all();
    for timeline in entries(&drill.dir.join("bucket/archive"))?.iter().rev() {
        shell::output("cp", &["-r", &text(timeline), &text(&to)])?;
        pause(SECOND / 20);
    }
    let state = drill.state.clone();
    let works = drill.is_right(&archive, "", &state)?;
    ensure!(
        drill.is_right(&text(&to), "", &state)? == works,
        "a copy of the archive restores differently"
    );
    drill.production.start_all("")
}
