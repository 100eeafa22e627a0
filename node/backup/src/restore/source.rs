//! The file next to a standby's data that names its source, so that it resumes after a restart.
//!
//! ```text
//! TIMELINE BASE_INDEX URL CHOICE
//! HIGHEST_REVISION KNOWN
//! ```
//!
//! Version 0.1.1 wrote only the first line. `CHOICE` and `KNOWN` can be empty.

use crate::names::TimelineName;
use quorate_base::env::{Disk, OpenMode, read_full};
use quorate_member::remove_tree;
use std::io;

const FILE: &str = "SOURCE";
const BYTES_MAX: usize = 8192;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub timeline: TimelineName,
    /// The applied index of the newest base snapshot at the time the standby's data was built.
    pub base_index: u64,
    /// The URL that the data last came from. It is for messages, and does not identify the data.
    pub url: String,
    /// The timeline that the user has chosen. The standby may have moved on to a later one.
    pub choice: Option<String>,
    /// The newest timeline when the user made `choice`. Only later timelines count as conflicts.
    pub known: Option<TimelineName>,
    /// The highest revision that the standby has seen in the archive.
    pub highest_revision: u64,
}

impl Source {
    pub fn new(timeline: TimelineName, url: String) -> Self {
        Self {
            timeline,
            base_index: 0,
            url,
            choice: None,
            known: None,
            highest_revision: 0,
        }
    }

    pub fn choose(&mut self, choice: Option<String>, newest: Option<TimelineName>) {
        self.known = newest.filter(|_| choice.is_some());
        self.choice = choice;
    }

    /// Returns whether the directory has the file, whether or not it is readable.
    pub fn exists(disk: &dyn Disk, dir: &str) -> io::Result<bool> {
        Ok(disk.exists(dir)? && disk.exists(&format!("{dir}/{FILE}"))?)
    }

    /// Reads the file. The error names the file and its defect.
    pub fn read(disk: &dyn Disk, dir: &str) -> Result<Self, String> {
        let path = format!("{dir}/{FILE}");
        let mut bytes = vec![0; BYTES_MAX];
        let file = disk.open(&path, OpenMode::ReadOnly);
        let path = disk.display(&path);
        match file.and_then(|file| read_full(&*file, &mut bytes, 0)) {
            Ok(len) => Self::parse(&bytes[..len]).ok_or_else(|| format!("{path} is damaged")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(format!("{path} is missing"))
            }
            Err(error) => Err(format!("{path} cannot be read ({error})")),
        }
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        let [timeline, base_index, rest] = Vec::from_iter(lines.next()?.splitn(3, ' '))
            .try_into()
            .ok()?;
        let (url, choice) = rest.rsplit_once(' ')?;
        let timeline = TimelineName::parse(timeline)?;
        let mut source = Self::new(timeline, url.to_owned());
        source.base_index = base_index.parse().ok()?;
        source.choose(
            Some(choice.to_owned()).filter(|choice| !choice.is_empty()),
            Some(timeline),
        );
        if let Some((highest_revision, known)) = lines.next().and_then(|it| it.split_once(' ')) {
            source.highest_revision = highest_revision.parse().ok()?;
            source.known = TimelineName::parse(known);
        }
        Some(source)
    }

    /// Replaces the file atomically.
    pub fn write(&self, disk: &dyn Disk, dir: &str) -> io::Result<()> {
        let text = format!(
            "{} {} {} {}\n{} {}",
            self.timeline,
            self.base_index,
            self.url,
            self.choice.as_deref().unwrap_or_default(),
            self.highest_revision,
            self.known.map(|it| it.to_string()).unwrap_or_default()
        );
        let path = format!("{dir}/{FILE}");
        let next = format!("{dir}/{FILE}.new");
        remove_tree(disk, &next)?;
        let file = disk.open(&next, OpenMode::CreateNew)?;
        file.write_all_at(text.as_bytes(), 0)?;
        file.sync_all()?;
        disk.rename(&next, &path)?;
        disk.sync_dir(dir)
    }

    pub fn remove(disk: &dyn Disk, dir: &str) -> io::Result<()> {
        remove_tree(disk, &format!("{dir}/{FILE}"))
    }
}
