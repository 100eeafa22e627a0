//! The known damage of an open log, and what its repair still needs.
//!
//! ```text
//! a read fails -> survey the segment -> a peer supplies the values -> the compactor rewrites it
//! ```
//!
//! Reads use a supplied value at once. The active segment has no footer to survey, so it is rebuilt
//! from the WAL (`replay.rs`). This module must not know how values reach this member.

use super::compact::KeyIndex;
use super::frame;
use super::manifest::Listed;
use super::read::LogReader;
use super::record::{Location, Record, Revision, Stored};
use super::scan::Opened;
use super::segment;
use super::survey::{Lost, Origin, Survey};
use crate::error::Error;
use quorate_base::env::OpenMode;
use quorate_base::env::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The damaged segments of a log, by number.
#[derive(Default)]
pub(super) struct Damage(Mutex<BTreeMap<u32, Damaged>>);

struct Damaged {
    description: String,
    survey: Option<Arc<Survey>>,
}

/// What a log needs in order to become intact.
#[derive(Debug, Default)]
pub struct Needs {
    /// Whether the active segment must be rebuilt from the WAL.
    pub replay: bool,
    /// Whether a sealed segment has lost more than single values can replace.
    pub snapshot: bool,
    /// The values that must come from another member.
    pub values: Vec<WantedValue>,
}

/// A put whose value is damaged.
#[derive(Debug)]
pub struct WantedValue {
    /// The key that was written.
    pub key: Vec<u8>,
    /// The revision of the put.
    pub revision: Revision,
    /// The time of the put, in milliseconds since 1970.
    pub stamp_ms: u64,
    /// The record without its value, for [`super::find_values`].
    pub head: Arc<[u8]>,
}

impl WantedValue {
    /// Decodes the head of a put.
    pub fn of_head(head: &Arc<[u8]>) -> Option<Self> {
        match frame::decode_put(head)? {
            Record::Put {
                key, mod_rev, made, ..
            } => Some(Self {
                key: key.to_vec(),
                revision: mod_rev,
                stamp_ms: made >> 16,
                head: Arc::clone(head),
            }),
            _ => None,
        }
    }

    fn of(lost: &Arc<Lost>) -> Option<Self> {
        let is_wanted = lost.header.kind == frame::Kind::Put && lost.is_wanted();
        is_wanted.then(|| Self::of_head(&lost.head))?
    }
}

impl Damage {
    pub fn note(&self, segment: u32, error: &Error) {
        self.0.lock().entry(segment).or_insert_with(|| {
            let description = error.without_remedy();
            tracing::error!(
                damage = description,
                "this member's revision log is damaged"
            );
            Damaged {
                description,
                survey: None,
            }
        });
    }

    /// Forgets a segment that is no longer part of the log. Returns whether it was damaged.
    pub fn remove(&self, segment: u32) -> bool {
        self.0.lock().remove(&segment).is_some()
    }

    pub fn contains(&self, segment: u32) -> bool {
        self.0.lock().contains_key(&segment)
    }

    pub fn set_survey(&self, segment: u32, survey: Option<Arc<Survey>>) {
        self.0
            .lock()
            .entry(segment)
            .and_modify(|damaged| damaged.survey = survey);
    }

    fn survey(&self, segment: u32) -> Option<Arc<Survey>> {
        self.0.lock().get(&segment)?.survey.clone()
    }

    /// Returns the repaired copy of a damaged record.
    pub fn patch(&self, location: Location) -> Option<Stored> {
        self.survey(location.segment())?
            .lost_at(location)?
            .record
            .get()
            .cloned()
    }

    /// Returns the survey of a damaged segment if it has every record that `index` still needs.
    pub fn rewritable(&self, segment: u32, index: &KeyIndex<'_>) -> Option<Arc<Survey>> {
        let survey = self.survey(segment)?;

        // A lost value that the key index no longer holds does not have to be supplied.
        for lost in &survey.lost {
            if WantedValue::of(lost)
                .is_some_and(|wanted| !(index.is_live)(&wanted.key, wanted.revision))
            {
                lost.is_obsolete.store(true, Ordering::Release);
            }
        }

        is_complete(&survey).then_some(survey)
    }
}

fn is_complete(survey: &Survey) -> bool {
    !survey.lost.iter().any(|lost| lost.is_wanted())
}

impl LogReader {
    /// Describes the first segment that is known to be damaged, until all are repaired.
    pub fn damage(&self) -> Option<String> {
        let damaged = self.shared.damage.0.lock();
        damaged
            .values()
            .next()
            .map(|damage| damage.description.clone())
    }

    /// Returns the numbers of the segments that are known to be damaged.
    pub fn damaged_segments(&self) -> Vec<u32> {
        self.shared.damage.0.lock().keys().copied().collect()
    }

    /// Reads the damaged segments that cannot be rewritten yet. Their damage may have changed.
    pub fn survey_damage(&self) -> Needs {
        let _pin = self.pin();
        let damaged = self.damaged_segments();
        let segments = self.shared.manifest.lock().segments.clone();

        let mut needs = Needs::default();
        let mut lost_bytes = 0;
        for id in damaged {
            match segments.iter().find(|it| it.id == id) {
                // The segment is no longer part of the log.
                None => _ = self.shared.damage.remove(id),
                Some(active) if active.len == 0 => needs.replay = true,
                Some(sealed) => {
                    let lost = self.survey_again(sealed).map(|it| it.lost.clone());
                    needs.snapshot |= lost.is_none();
                    for lost in lost.unwrap_or_default() {
                        // Values stay in memory until the rewrite, so a snapshot replaces more.
                        match lost_bytes < self.shared.options.tail_bytes_max {
                            true => needs.values.extend(WantedValue::of(&lost)),
                            false => needs.snapshot = true,
                        }
                        lost_bytes += u64::from(lost.location.disk_bytes());
                    }
                }
            }
        }
        needs
    }

    /// Surveys a damaged segment and stores the result, unless its last survey needs no more
    /// values. Returns `None` if the file cannot be opened, or a record cannot be accounted for.
    fn survey_again(&self, listed: &Listed) -> Option<Arc<Survey>> {
        let shared = &self.shared;
        let earlier = shared.damage.survey(listed.id);
        if earlier.as_deref().is_some_and(is_complete) {
            return earlier;
        }

        let path = segment::path(&shared.dir, listed.id);
        let file = shared.disk.open(&path, OpenMode::ReadOnly).ok()?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let mut survey = Survey::of_damaged(&opened, listed).ok()?;

        // Keep the values that were supplied to the earlier survey.
        for lost in &mut survey.lost {
            if let Some(known) = earlier.as_ref().and_then(|it| it.lost_at(lost.location)) {
                *lost = Arc::clone(known);
            }
        }

        let survey = Arc::new(survey);
        shared
            .damage
            .set_survey(listed.id, Some(Arc::clone(&survey)));
        Some(survey)
    }

    /// Accepts the body of a put: its head, and then its value. Returns whether it was missing.
    pub fn supply(&self, body: &[u8], origin: Origin) -> bool {
        let segments = self.damaged_segments().into_iter();
        let mut surveys = segments.filter_map(|id| self.shared.damage.survey(id));
        surveys.any(|survey| survey.lost.iter().any(|lost| lost.complete(body, origin)))
    }
}
