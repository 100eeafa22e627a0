//! Reads the buckets of a bbolt file, which is etcd's database: a B+tree of little-endian pages.
//!
//! The file is untrusted.
//!
//! Must not know: what etcd stores in the buckets.

use super::error::Error;
use bytes::Bytes;
use quorate_base::codec::{u32_at, u64_at};
use std::fs::File;
use std::os::unix::fs::FileExt;

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;
/// The size of a page header, of each element header in a page, and of a bucket header.
pub(super) const HEADER_BYTES: usize = 16;
pub(super) const BRANCH: u32 = 1;
pub(super) const LEAF: u32 = 2;
const DEPTH_MAX: usize = 64;
/// The maximum size of a page with its overflow pages. It fits a few of the largest values.
const PAGE_BYTES_MAX: u64 = 128 << 20;
const BAD_PAGE: Error = Error::Damaged("a database page is malformed");

pub(super) struct Database {
    file: File,
    meta: Meta,
}

/// The keys and values of a bucket, in order.
pub(super) struct Rows<'d> {
    database: &'d Database,
    /// The pages from the root down, each with the number of its elements that were visited.
    path: Vec<(Bytes, usize)>,
    /// The bytes that may still be read. It stops a cycle of pages in a corrupt file.
    budget: u64,
}

/// A bbolt meta page, which points to the root. A file has two, and the newer one is used.
struct Meta {
    page_bytes: u64,
    root: u64,
    transaction: u64,
}

impl Meta {
    fn read(file: &File, offset: u64) -> Option<Self> {
        let mut bytes = [0; 64];
        file.read_exact_at(&mut bytes, offset + HEADER_BYTES as u64)
            .ok()?;
        let is_whole = checksum(&bytes[..56]) == u64_at(&bytes, 56);
        let is_known = (u32_at(&bytes, 0), u32_at(&bytes, 4)) == (MAGIC, VERSION);
        (is_whole && is_known).then(|| Self {
            page_bytes: u32_at(&bytes, 8).into(),
            root: u64_at(&bytes, 16),
            transaction: u64_at(&bytes, 48),
        })
    }
}

impl Database {
    pub(super) fn open(file: File) -> Result<Self, Error> {
        let first = Meta::read(&file, 0).ok_or(Error::Unknown)?;
        // Both meta pages must be valid. Using only one might silently lose the last transaction.
        let second = Meta::read(&file, first.page_bytes).ok_or(BAD_PAGE)?;
        let meta = if second.transaction > first.transaction {
            second
        } else {
            first
        };
        Ok(Self { file, meta })
    }

    /// Returns whether the file has only its initial transactions, so etcd has not modified it.
    pub(super) const fn is_unchanged(&self) -> bool {
        self.meta.transaction <= 1
    }

    /// Returns the rows of a bucket, or `None` if the file has no bucket of this name.
    pub(super) fn rows(&self, name: &str) -> Result<Option<Rows<'_>>, Error> {
        let mut rows = Rows {
            database: self,
            path: Vec::new(),
            budget: self.file.metadata()?.len(),
        };
        rows.descend(self.meta.root)?;
        while let Some((key, bucket)) = rows.next()? {
            if key == name {
                rows.path.clear();
                match u64_at(&part(&bucket, 0, HEADER_BYTES)?, 0) {
                    // A small bucket stores its only page inline.
                    0 => rows.path.push((bucket.slice(HEADER_BYTES..), 0)),
                    id => rows.descend(id)?,
                }
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }

    /// Visits the rows of a bucket, if the file has it.
    pub(super) fn each(
        &self,
        name: &str,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut rows = self.rows(name)?;
        while let Some((key, value)) = rows.as_mut().map_or(Ok(None), Rows::next)? {
            visit(key, value)?;
        }
        Ok(())
    }
}

impl Rows<'_> {
    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, Error> {
        while let Some((page, visited)) = self.path.last_mut() {
            let kind_and_count = u32_at(&part(page, 0, HEADER_BYTES)?, 8);
            if *visited == (kind_and_count >> 16) as usize {
                self.path.pop();
                continue;
            }
            *visited += 1;
            let at = *visited * HEADER_BYTES;
            let element = part(page, at, HEADER_BYTES)?;
            match kind_and_count & 0xffff {
                BRANCH => self.descend(u64_at(&element, 8))?,
                LEAF => {
                    let [distance, key, value] = [4, 8, 12].map(|at| u32_at(&element, at) as usize);
                    let value = part(page, at + distance + key, value)?;
                    return Ok(Some((part(page, at + distance, key)?, value)));
                }
                _ => return Err(BAD_PAGE),
            }
        }
        Ok(None)
    }

    fn descend(&mut self, id: u64) -> Result<(), Error> {
        let Database { file, meta } = self.database;
        let offset = id.checked_mul(meta.page_bytes).ok_or(BAD_PAGE)?;
        let mut page = vec![0; HEADER_BYTES];
        file.read_exact_at(&mut page, offset).or(Err(BAD_PAGE))?;
        let bytes = (1 + u64::from(u32_at(&page, 12))) * meta.page_bytes;
        let fits = bytes <= self.budget.min(PAGE_BYTES_MAX) && self.path.len() <= DEPTH_MAX;
        if u64_at(&page, 0) != id || !fits {
            return Err(BAD_PAGE);
        }
        self.budget -= bytes;
        page.resize(bytes as usize, 0);
        file.read_exact_at(&mut page, offset).or(Err(BAD_PAGE))?;
        self.path.push((page.into(), 0));
        Ok(())
    }
}

/// Returns the FNV-1a hash that protects a meta page.
pub(super) fn checksum(bytes: &[u8]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

fn part(page: &Bytes, at: usize, len: usize) -> Result<Bytes, Error> {
    Ok(page.slice_ref(page.get(at..at + len).ok_or(BAD_PAGE)?))
}
