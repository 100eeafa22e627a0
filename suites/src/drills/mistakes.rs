//! The actions in which an administrator forgets a setting, picks a bad member or starts over.

use super::actions::take_over;
use super::model::{Drill, pause};
use anyhow::{Result, ensure};
use quorate_support::shell;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Where an archive's object has the ID of its key, which is 0 for plaintext.
const KEY_ID: std::ops::Range<usize> = 16..24;

/// Restarts a member without its key file or with a mistyped URL, and uses it for a backup.
pub fn wrong_setting(drill: &mut Drill) -> Result<()> {
    let member = drill.random.below(drill.production.size());
    let mistyped = drill.dir.join("mistyped");
    // A single member is the majority, so its new URL is the cluster's.
    let flag = match drill.random.below(2) {
        0 if drill.production.size() > 1 => format!("--backup-url=file://{}", mistyped.display()),
        _ => "--backup-key-file=".to_owned(),
    };
    drill.note(&format!("# m{member} restarts with {flag}"));
    drill.production.kill(member);
    drill.production.start_all(&flag)?;
    drill.write()?;
    let endpoint = drill.production.endpoint(member);
    let keep = format!("backup keep kept{}", drill.number());
    for line in [&keep, "backup wait --new-base"] {
        drop(drill.quorate(&format!("{line} --timeout=10s --endpoints={endpoint}")));
    }
    let strays = if mistyped.exists() {
        files(&mistyped)?
    } else {
        Vec::new()
    };
    ensure!(
        strays.is_empty(),
        "one member has uploaded to a mistyped URL"
    );
    drill.production.kill(member);
    drill.production.start_all("")
}

/// Saves over an earlier snapshot while the first endpoint is cut off. It must be current or fail.
pub fn cut_off_save(drill: &mut Drill) -> Result<()> {
    let site = &drill.production;
    let all = site.endpoints();
    let first = site.endpoint(0);
    if site.size() == 1 {
        return restore_twice(drill);
    }
    drill.production.kill(0);
    drill.write()?;
    drill.insist(&all, "snapshot save saved.db")?;
    let unknown_port = drill.site()?.port(0);
    drill.note("# m0 is cut off");
    drill.production.start_member(
        0,
        &format!("--listen-peer-urls=http://127.0.0.1:{unknown_port}"),
    )?;
    pause(Duration::from_secs(4));
    let endpoints = [&all, &first][drill.random.below(2)];
    let verb = ["save", "export"][drill.random.below(2)];
    drop(drill.quorate(&format!("snapshot {verb} saved.db --endpoints={endpoints}")));
    let status: Value = serde_json::from_str(&drill.quorate("snapshot status saved.db -o json")?)?;
    ensure!(
        status["keys"] == drill.state.keys.len(),
        "a snapshot lacks acknowledged writes"
    );
    drill.production.kill(0);
    drill.production.start_all("")
}

pub fn restore_twice(drill: &mut Drill) -> Result<()> {
    drill.insist(&drill.production.endpoints(), "snapshot save saved.db")?;
    restore_file(drill, "saved.db", 2)
}

/// Replaces production with a file that has its data. All attempts but the last are abandoned.
pub fn restore_file(drill: &mut Drill, file: &str, attempts: usize) -> Result<()> {
    let saved = drill.state.clone();
    for _ in 0..attempts {
        drill.production.kill_all();
        let site = drill.site()?;
        drill.quorate(&format!(
            "snapshot restore {file} {}",
            site.identity(0).join(" ")
        ))?;
        drill.state = saved.clone();
        take_over(drill, site)?;
        drill.write()?;
        drill.write()?;
    }
    Ok(())
}

/// Checks that no log or snapshot of an encrypted archive is plaintext.
pub fn check_encryption(drill: &Drill) -> Result<()> {
    if !drill.is_encrypted() {
        return Ok(());
    }
    // `backup choose` needs no key, and writes only names.
    for path in files(&drill.dir.join("bucket"))?
        .iter()
        .filter(|path| !path.contains("/lineage/"))
    {
        let is_plain = fs::read(path).is_ok_and(|object| object.get(KEY_ID) == Some(&[0; 8]));
        ensure!(
            !is_plain,
            "the encrypted archive has an object in plaintext"
        );
    }
    Ok(())
}

fn files(dir: &Path) -> Result<Vec<String>> {
    let args = [&dir.to_string_lossy(), "-ignore_readdir_race", "-type", "f"];
    Ok(shell::output("find", &args)?
        .lines()
        .map(str::to_owned)
        .collect())
}
