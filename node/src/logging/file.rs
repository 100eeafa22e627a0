//! A log file that is rotated when it is full. The name of a rotated file contains a timestamp.

use crate::flags::Rotation;
use flate2::write::GzEncoder;
use quorate_api::moment;
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_base::env::threads::{Thread, spawn};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const DAY_MS: u64 = 86_400_000;

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    rotation: Option<Rotation>,
    /// The thread that compresses and deletes rotated files.
    tidying: Option<Thread>,
}

impl LogFile {
    pub(super) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(path)?;
        Ok(Self {
            path: path.to_owned(),
            bytes: file.metadata()?.len(),
            file,
            rotation,
            tidying: None,
        })
    }

    fn rotate(&mut self, rotation: Rotation) -> io::Result<()> {
        let path = self.path.clone();
        let now_ms = SystemClock::new().unix_ms();
        let is_free =
            |aside: &PathBuf| !aside.exists() && !aside.with_added_extension("gz").exists();
        let names = (now_ms..).map(|ms| path.with_added_extension(stamp(ms)));
        let aside = names.take(1000).find(is_free);
        let aside = aside.ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(&path, &aside)?;
        let earlier = std::mem::replace(self, Self::open(&path, self.rotation)?).tidying;
        self.tidying = Some(spawn("log-tidying", move || {
            earlier.into_iter().for_each(Thread::join);
            if let Err(error) = tidy(&path, &aside, rotation, now_ms) {
                tracing::warn!(%error, "failed to compress or delete rotated log files");
            }
        })?);
        Ok(())
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(rotation) = self.rotation {
            let mib = if rotation.mib_max == 0 {
                100
            } else {
                rotation.mib_max
            };
            if self.bytes + line.len() as u64 > u64::from(mib) << 20 {
                // If rotation fails, the file keeps growing, so that no line is lost.
                let _ = self.rotate(rotation);
            }
        }
        self.file.write_all(line)?;
        self.bytes += line.len() as u64;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Formats a timestamp for a file name. The names sort chronologically.
fn stamp(unix_ms: u64) -> String {
    moment::shown(unix_ms).replace([':', '.'], "-")
}

fn tidy(path: &Path, newest: &Path, rotation: Rotation, now_ms: u64) -> io::Result<()> {
    // The cleanup after an earlier rotation may have deleted this file.
    if rotation.compress && newest.exists() {
        let packed = File::create(newest.with_added_extension("gz"))?;
        let mut packed = GzEncoder::new(packed, flate2::Compression::fast());
        io::copy(&mut File::open(newest)?, &mut packed)?;
        packed.finish()?.sync_all()?;
        fs::remove_file(newest)?;
    }
    let path = std::path::absolute(path)?;
    let prefix = format!("{}.", path.display());
    let shape = |text: &str| text.replace(|it: char| it.is_ascii_digit(), "0");
    let mut older = Vec::new();
    for entry in fs::read_dir(path.parent().unwrap_or(&path))? {
        let file = entry?.path();
        let name = file.to_str().and_then(|it| it.strip_prefix(&prefix));
        let when = name.map(|name| name.trim_end_matches(".gz").to_owned());
        let when = when.filter(|it| shape(it) == shape(&stamp(0)));
        older.extend(when.map(|when| (when, file)));
    }
    older.sort();
    let oldest = stamp(now_ms.saturating_sub(u64::from(rotation.days_max) * DAY_MS));
    for (rank, (when, file)) in (1..).zip(older.iter().rev()) {
        let is_surplus = rotation.files_max > 0 && rank > rotation.files_max;
        if is_surplus || rotation.days_max > 0 && *when < oldest {
            fs::remove_file(file)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates the files in `beside`, logs enough to fill five files, and lists the directory.
    fn rotated(config: &str, beside: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        for name in beside {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let rotation = serde_json::from_str(config).unwrap();
        let mut log = LogFile::open(&dir.path().join("log"), Some(rotation)).unwrap();
        for _ in 0..5 {
            log.write_all(&[b'x'; 600_000]).unwrap();
        }
        log.tidying.unwrap().join();
        let files = fs::read_dir(&dir).unwrap();
        let names = files.map(|it| it.unwrap().file_name().into_string().unwrap());
        names.collect()
    }

    #[test]
    fn rotation_keeps_maxbackups_files_and_unrelated_files() {
        let names = rotated(
            r#"{"maxsize":1,"maxbackups":2,"compress":true}"#,
            &["log.1"],
        );
        let packed = names.iter().filter(|name| name.ends_with("Z.gz"));
        assert_eq!((packed.count(), names.len()), (2, 4), "{names:?}");
    }

    #[test]
    fn rotated_log_file_beyond_the_maximum_age_is_deleted() {
        let old = format!("log.{}", stamp(DAY_MS));
        let names = rotated(r#"{"maxsize":1,"maxage":1}"#, &[&old]);
        assert!(names.len() == 5 && !names.contains(&old), "{names:?}");
    }
}
