//! The actions that involve a standby: promotions, changed URLs and damage to its directory.

use super::actions::{copy, entries, run_briefly, take_over};
use super::model::{Drill, PATIENCE, State};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::process::Process;
use quorate_support::{shell, wait};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// A `snapshot restore --follow`, which is killed when this is dropped.
pub struct Standby {
    child: Process,
    log: PathBuf,
}

impl Standby {
    /// Follows `source` into the directory of `site`. Returns `None` if the command exits instead.
    fn start(drill: &mut Drill, site: &Cluster, source: &str) -> Result<Option<Self>> {
        let log = log_path(site);
        let line = format!(
            "snapshot restore {source} --follow {}",
            site.identity(0).join(" ")
        );
        let mut command = drill.command(&line);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let child = command
            .stderr(File::create(&log)?)
            .spawn()
            .map(Process::from)?;
        let mut standby = Self { child, log };
        let has_exited = standby.exits_or_logs("Following")?;
        Ok((!has_exited).then_some(standby))
    }

    /// Waits until the command has exited or logged `text`. Returns whether it has exited.
    fn exits_or_logs(&mut self, text: &str) -> Result<bool> {
        let mut has_exited = false;
        wait::try_until("the standby", PATIENCE, || {
            has_exited = self.child.try_wait()?.is_some();
            Ok(has_exited || shell::read(&self.log)?.contains(text))
        })?;
        Ok(has_exited)
    }

    /// Requests the promotion. Returns false if the standby cannot catch up and is not forced.
    fn promote(mut self, is_forced: bool) -> Result<bool> {
        shell::signal(self.child.id(), "USR1")?;
        if !self.exits_or_logs("Cannot catch up")? {
            if !is_forced {
                return Ok(false);
            }
            shell::signal(self.child.id(), "USR1")?;
            self.exits_or_logs("Promoted")?;
        }
        ensure!(
            self.child.wait()?.success(),
            "the promotion has failed: {}",
            shell::read(&self.log)?
        );
        Ok(true)
    }
}

fn log_path(site: &Cluster) -> PathBuf {
    site.dir().join("standby.log")
}

/// Starts a standby, or restarts the one that runs.
pub fn start(drill: &mut Drill) -> Result<()> {
    let site = match drill.standby.take() {
        Some((standby, site)) => {
            drop(standby);
            site
        }
        None => drill.site()?,
    };
    // A standby exits if the archive has competing histories (timelines).
    let standby = Standby::start(drill, &site, &drill.archive())?;
    drill.standby = standby.map(|standby| (standby, site));
    Ok(())
}

/// Promotes the standby. Unless the promotion is forced, the standby must have every write.
pub fn promote(drill: &mut Drill) -> Result<()> {
    if drill.standby.is_none() {
        start(drill)?;
        drill.write()?;
        drill.await_backup()?;
    }
    let Some((standby, site)) = drill.standby.take() else {
        return Ok(());
    };
    drill.production.kill_all();
    if !standby.promote(false)? {
        return drill.production.start_all("");
    }
    take_over(drill, site)?;
    check_has_every_write(drill, &drill.production.endpoints())
}

/// Restarts a standby with the URL of an archive that lacks some of its data.
pub fn change_url(drill: &mut Drill) -> Result<()> {
    let url = wrong_url(drill)?;
    let (site, options) = stopped_standby(drill)?;
    let standby = Standby::start(drill, &site, &format!("{url} {options}"))?;
    check_promotion(drill, standby, site)
}

/// Empties or deletes one file of a stopped standby, and restarts it with a wrong URL. It must
/// resume with all of its data, or exit and keep every file.
pub fn damage(drill: &mut Drill) -> Result<()> {
    let url = wrong_url(drill)?;
    let (site, options) = stopped_standby(drill)?;
    let dir = site.data(0).join("restoring/history");
    let intact = files(&dir)?;
    let chosen = intact.iter().nth(drill.random.below(intact.len()));
    let (path, content) = chosen.context("the standby has no files")?;
    if drill.random.below(2) == 0 {
        drill.note(&format!("rm {}", path.display()));
        fs::remove_file(path)?;
    } else {
        drill.note(&format!("truncate -s 0 {}", path.display()));
        fs::write(path, "")?;
    }
    let damaged = files(&dir)?;
    let source = format!("{url} {options}");
    let mut standby = Standby::start(drill, &site, &source)?;
    if standby.is_none() {
        let log = shell::read(&log_path(&site))?;
        ensure!(
            files(&dir).is_ok_and(|found| found == damaged),
            "a damaged standby has changed its files: {log}"
        );
        ensure!(
            log.contains(&*path.to_string_lossy()),
            "the standby does not name the damaged file: {log}"
        );
        drill.note(&format!("# {} is repaired", path.display()));
        fs::write(path, content)?;
        standby = Standby::start(drill, &site, &source)?;
    }
    check_promotion(drill, standby, site)
}

/// Returns the URL of a lagging replica, of another cluster's archive, or of no archive.
fn wrong_url(drill: &mut Drill) -> Result<String> {
    let number = drill.number();
    let dir = drill.dir.join(format!("other{number}"));
    let url = format!("file://{}", dir.display());
    match drill.random.below(4) {
        0 => {
            drill.production.kill_all();
            copy(drill, &drill.dir.join("bucket/archive"), &dir)?;
            drill.production.start_all("")?;
        }
        1 => {
            let mut unrelated = drill.site()?;
            run_briefly(drill, &mut unrelated, &format!("--backup-url={url}"))?;
        }
        2 => fs::create_dir(&dir)?,
        _ => return Ok(format!("{url}/mistyped")),
    }
    Ok(url)
}

/// Returns a stopped standby that has every write, including a new one, and its options.
fn stopped_standby(drill: &mut Drill) -> Result<(Cluster, String)> {
    drill.write()?;
    drill.await_backup()?;
    let site = drill.site()?;
    let archive = drill.archive();
    if drill.random.below(2) == 0 && Standby::start(drill, &site, &archive)?.is_some() {
        return Ok((site, String::new()));
    }
    let options = format!("--timeline={}", drill.timeline);
    let standby = Standby::start(drill, &site, &format!("{archive} {options}"))?;
    ensure!(
        standby.is_some(),
        "the cluster's timeline cannot be followed: {}",
        shell::read(&log_path(&site))?
    );
    Ok((site, options))
}

/// Checks that a standby has resumed, and that a forced promotion gives every write.
fn check_promotion(drill: &mut Drill, standby: Option<Standby>, mut site: Cluster) -> Result<()> {
    let log = shell::read(&log_path(&site))?;
    let standby = standby.with_context(|| format!("the standby does not resume: {log}"))?;
    standby.promote(true)?;
    // Keep this cluster out of the production cluster's archive.
    site.start_all(&format!("--backup-url=file://{}/own", site.dir().display()))?;
    check_has_every_write(drill, &site.endpoints())
}

fn check_has_every_write(drill: &mut Drill, endpoints: &str) -> Result<()> {
    let users = drill.insist(endpoints, "user list")?["users"]
        .as_array()
        .map_or(0, Vec::len);
    let found = State {
        keys: drill.keys(&format!("--endpoints={endpoints}"))?,
        users: users as u64,
    };
    ensure!(
        found == drill.state,
        "the promoted standby has wrong data: {found:?} instead of {:?}",
        drill.state
    );
    Ok(())
}

/// Returns the files in a directory, with their content.
fn files(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let paths = entries(dir)?.into_iter().filter(|path| path.is_file());
    paths
        .map(|path| Ok((path.clone(), fs::read(path)?)))
        .collect()
}
