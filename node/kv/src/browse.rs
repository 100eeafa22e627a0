//! Key browsing: lists one level of the key tree, or searches the keys.
//!
//! Both operations do a bounded amount of work. They return one page at a single revision, and the
//! key at which to continue. This module must not know who the caller is, only which keys it may
//! read.

use super::error::Error;
use super::index::{Piece, Survey, Version};
use super::range;
use super::reader::Reader;
use super::state::{CHUNK_ENTRIES, RevisionPin, Shared};
use super::types::{Interval, Revision};
use bytes::Bytes;
use memchr::memmem::Finder;
use std::ops::ControlFlow::{self, Break, Continue};

/// The maximum number of children in one [`Page`].
pub const CHILDREN_MAX: usize = 1_000;
/// A page ends after the key that brings its total key length to this many bytes.
const PAGE_BYTES: usize = 256 << 10;
/// The work budget of one page, which takes a few milliseconds. Visiting one key costs one unit,
/// and so does scanning [`WORK_BYTES`] bytes.
const WORK_MAX: usize = 100_000;
const WORK_BYTES: usize = 128;
/// The fixed work cost of reading a value from disk, however short it is.
const READ_WORK: usize = 64;

/// A request for one page of keys.
#[derive(Clone, Debug, Default)]
pub struct Browse {
    /// The prefix that all listed keys share. Empty selects all keys.
    pub prefix: Bytes,
    /// The key at which to continue: the `next` value of the previous page.
    pub from: Bytes,
    /// The maximum number of children. 0, or a value above [`CHILDREN_MAX`], means that maximum.
    pub limit: usize,
    /// The revision to read at. 0 or less selects the current revision.
    pub revision: Revision,
}

/// One page of a key listing or of search results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The revision that was read. Request it for later pages to get a consistent listing.
    pub revision: Revision,
    /// The results in key order. Can be empty even if more pages follow.
    pub children: Vec<Child>,
    /// The [`Browse::from`] value for the next page, or `None` on the last page.
    pub next: Option<Bytes>,
}

/// One entry of a [`Page`]: a single key, or a prefix that groups keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Child {
    /// The key or, for a group, the prefix that all of its keys share.
    pub key: Bytes,
    /// Whether this entry groups all keys under a prefix that ends in the delimiter.
    pub is_folder: bool,
    /// The number of visible keys in this entry: 1 for a key, a lower bound if `is_partial`.
    pub keys: u64,
    /// The size on disk in bytes, excluding older versions.
    pub bytes: u64,
    /// The revision that last modified the key, or 0 for a group.
    pub mod_revision: Revision,
    /// Whether the work budget ran out before all keys of the group were counted.
    pub is_partial: bool,
}

impl Child {
    fn of(key: &[u8], version: &Version) -> Self {
        Self {
            key: Bytes::copy_from_slice(key),
            keys: 1,
            bytes: version.location.disk_bytes().into(),
            mod_revision: Revision(version.main),
            ..Self::default()
        }
    }
}

impl Reader {
    /// Lists the direct children of a prefix. Only keys in the `visible` ranges are included, which
    /// must be disjoint and sorted.
    pub fn children(
        &self,
        browse: &Browse,
        delimiter: &[u8],
        visible: &[Interval],
    ) -> Result<Page, Error> {
        self.confine(browse.revision.0, || self.list(browse, delimiter, visible))
    }

    fn list(&self, browse: &Browse, delimiter: &[u8], visible: &[Interval]) -> Result<Page, Error> {
        let mut scan = Scan::new(&self.shared, browse, visible)?;
        let delimiter = Finder::new(delimiter);
        let mut next = Some(scan.start());
        while let Some(from) = next.take_if(|_| scan.has_room()) {
            let mut first = None;
            next = scan.keys(&from, |key, version| {
                first = Some(Child::of(key, version));
                Break(())
            });
            let Some(mut child) = first else { break };
            next = match delimiter.find(&child.key[browse.prefix.len()..]) {
                None => Interval::Key(child.key.clone()).end(),
                Some(at) => {
                    let len = browse.prefix.len() + at + delimiter.needle().len();
                    child = scan.folder(Bytes::copy_from_slice(&child.key[..len]));
                    Interval::prefix(child.key.clone()).end()
                }
            };
            scan.add(child);
        }
        Ok(scan.page(next))
    }

    /// Lists the keys that contain `text`. With `in_values`, it also searches their values.
    pub fn search(
        &self,
        browse: &Browse,
        (text, in_values): (&[u8], bool),
        visible: &[Interval],
    ) -> Result<Page, Error> {
        let log = self.shared.log.pin();
        let mut scan = Scan::new(&self.shared, browse, visible)?;
        let text = Finder::new(text);
        let mut next = Some(scan.start());
        while let Some(from) = next.take_if(|_| scan.has_room()) {
            // Values are read without holding the lock, so the scan stops at each candidate key.
            let mut found = None;
            next = scan.keys(&from, |key, version| {
                let is_match = text.find(key).is_some();
                if !is_match && !in_values {
                    return Continue(());
                }
                found = Some((Child::of(key, version), *version, is_match));
                Break(())
            });
            let Some((child, version, mut is_match)) = found else {
                break;
            };
            if !is_match {
                let (value, _) = range::read(&log, &version)?;
                scan.left = scan
                    .left
                    .saturating_sub(READ_WORK + value.len() / WORK_BYTES);
                is_match = text.find(&value).is_some();
            }
            next = Interval::Key(child.key.clone()).end();
            if is_match {
                scan.add(child);
            }
        }
        Ok(scan.page(next))
    }
}

/// The state of a page that is being built.
struct Scan<'a> {
    shared: &'a Shared,
    browse: &'a Browse,
    visible: &'a [Interval],
    revision: i64,
    _pin: RevisionPin<'a>,
    /// The exclusive end of the prefix's key range, or `None` if it is unbounded.
    end: Option<Bytes>,
    /// The remaining work budget, in the units of [`WORK_MAX`].
    left: usize,
    children: Vec<Child>,
    key_bytes: usize,
}

impl<'a> Scan<'a> {
    fn new(shared: &'a Shared, browse: &'a Browse, visible: &'a [Interval]) -> Result<Self, Error> {
        let state = shared.state.read();
        let revision = state.resolve(browse.revision.0)?;
        Ok(Self {
            shared,
            browse,
            visible,
            revision,
            _pin: shared.pin(&state, revision),
            end: Interval::prefix(browse.prefix.clone()).end(),
            left: WORK_MAX,
            children: Vec::new(),
            key_bytes: 0,
        })
    }

    fn start(&self) -> Bytes {
        (&self.browse.from).max(&self.browse.prefix).clone()
    }

    fn has_room(&self) -> bool {
        let limit = match self.browse.limit {
            limit @ 1..CHILDREN_MAX => limit,
            _ => CHILDREN_MAX,
        };
        self.children.len() < limit && self.key_bytes < PAGE_BYTES && self.left > 0
    }

    fn add(&mut self, child: Child) {
        self.key_bytes += child.key.len();
        self.children.push(child);
    }

    fn page(mut self, next: Option<Bytes>) -> Page {
        // Check for another key, so that a page that ends at the last key has no `next`.
        self.left = 0;
        let next = next.filter(|from| {
            let mut has_more = false;
            let paused = self.keys(from, |_, _| {
                has_more = true;
                Break(())
            });
            has_more || paused.is_some()
        });
        Page {
            revision: Revision(self.revision),
            children: self.children,
            next,
        }
    }

    /// Passes the keys from `from` on to `take` until it breaks. Returns the key at which to
    /// continue if the page's work budget runs out first.
    fn keys(
        &mut self,
        from: &[u8],
        mut take: impl FnMut(&[u8], &Version) -> ControlFlow<()>,
    ) -> Option<Bytes> {
        let end = self.end.clone();
        let revision = self.revision;
        let survey = Survey {
            from,
            end: end.as_deref(),
            revision,
            takes_sums: false,
        };
        self.run(survey, |piece| match piece {
            Piece::One(entry) => match entry.at(revision) {
                Some(version) => take(entry.key(), version),
                None => Continue(()),
            },
            Piece::Many { .. } => unreachable!("sums were not requested"),
        })
    }

    fn folder(&mut self, key: Bytes) -> Child {
        let end = Interval::prefix(key.clone()).end();
        let revision = self.revision;
        let survey = Survey {
            from: &key,
            end: end.as_deref(),
            revision,
            takes_sums: true,
        };
        let mut all_keys = 0;
        let mut all_bytes = 0;
        let rest = self.run(survey, |piece| {
            let (keys, bytes) = piece.totals(revision);
            all_keys += keys;
            all_bytes += bytes;
            Continue(())
        });
        Child {
            key,
            is_folder: true,
            keys: all_keys.max(1),
            bytes: all_bytes,
            mod_revision: Revision(0),
            is_partial: rest.is_some(),
        }
    }

    /// Passes the keys or subtree totals of the visible ranges to `take`, unlocking between chunks.
    fn run(
        &mut self,
        survey: Survey<'_>,
        mut take: impl FnMut(Piece<'_>) -> ControlFlow<()>,
    ) -> Option<Bytes> {
        let is_before =
            |interval: &Interval| interval.start() < survey.from && !interval.contains(survey.from);
        for visible in &self.visible[self.visible.partition_point(is_before)..] {
            let visible_end = visible.end();
            let end = survey.end.into_iter().chain(visible_end.as_deref()).min();
            let mut from = Bytes::copy_from_slice(survey.from.max(visible.start()));
            if end.is_some_and(|end| from >= end) {
                break;
            }
            loop {
                let mut chunk = 0;
                let mut paused = None;
                let part = Survey {
                    from: &from,
                    end,
                    ..survey
                };
                let flow = self.shared.state.read().index.survey(part, |piece| {
                    if let Piece::One(entry) = &piece {
                        if chunk >= CHUNK_ENTRIES {
                            paused = Some(Bytes::copy_from_slice(entry.key()));
                            return Break(());
                        }
                        chunk += 1 + entry.key().len() / WORK_BYTES;
                    }
                    take(piece)
                });
                self.left = self.left.saturating_sub(chunk);
                match paused {
                    Some(key) if self.left == 0 => return Some(key),
                    Some(key) => from = key,
                    None if flow.is_break() => return None,
                    None => break,
                }
            }
        }
        None
    }
}
