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

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// Of a page, of each element in it, and of a bucket alike.
const HEADER_BYTES: usize = 16;
const BRANCH: u32 = 1;
const LEAF: u32 = 2;
const DEPTH_MAX: usize = 64;
/// With its overflow: a few of the largest values.
const PAGE_BYTES_MAX: u64 = 128 << 20;
const BAD_PAGE: Error = Error::Damaged("a database page is malformed");

type Visit<'a> = &'a mut dyn FnMut(Bytes, Bytes) -> Result<(), Error>;

pub(super) struct Database {
    file: File,
    meta: Meta,
    /// Bytes that a walk may still read. A tree has no page twice, so this ends a loop.
    budget: u64,
}

/// The first two pages each say where the tree begins; the later one counts.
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
        let fnv = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let is_whole = bytes[..56].iter().fold(0xcbf2_9ce4_8422_2325, fnv) == u64_at(&bytes, 56);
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
        // Going by the other one might silently lose the last transaction.
        let second = Meta::read(&file, first.page_bytes).ok_or(BAD_PAGE)?;
        let meta = if second.transaction > first.transaction {
            second
        } else {
            first
        };
        Ok(Self {
            file,
            meta,
            budget: 0,
        })
    }

    /// Visits keys and values of a bucket in order. Returns whether there is one of this name.
    pub(super) fn each(&mut self, name: &str, visit: Visit<'_>) -> Result<bool, Error> {
        self.budget = self.file.metadata()?.len();
        let (root, mut bucket) = (self.page(self.meta.root)?, None);
        self.walk(&root, 0, &mut |key, value| {
            if key == name {
                bucket = Some(value);
            }
            Ok(())
        })?;
        let Some(bucket) = bucket else {
            return Ok(false);
        };
        let page = match u64_at(&part(&bucket, 0, HEADER_BYTES)?, 0) {
            // A small one holds its only page itself.
            0 => bucket.slice(HEADER_BYTES..),
            id => self.page(id)?,
        };
        self.walk(&page, 0, visit).map(|()| true)
    }

    fn page(&mut self, id: u64) -> Result<Bytes, Error> {
        let offset = id.checked_mul(self.meta.page_bytes).ok_or(BAD_PAGE)?;
        let mut page = vec![0; HEADER_BYTES];
        self.file
            .read_exact_at(&mut page, offset)
            .or(Err(BAD_PAGE))?;
        let bytes = (1 + u64::from(u32_at(&page, 12))) * self.meta.page_bytes;
        if u64_at(&page, 0) != id || bytes > self.budget.min(PAGE_BYTES_MAX) {
            return Err(BAD_PAGE);
        }
        self.budget -= bytes;
        page.resize(bytes as usize, 0);
        self.file
            .read_exact_at(&mut page, offset)
            .or(Err(BAD_PAGE))?;
        Ok(page.into())
    }

    fn walk(&mut self, page: &Bytes, depth: usize, visit: Visit<'_>) -> Result<(), Error> {
        let kind_and_count = u32_at(&part(page, 0, HEADER_BYTES)?, 8);
        for number in 1..=(kind_and_count >> 16) as usize {
            let at = number * HEADER_BYTES;
            let element = part(page, at, HEADER_BYTES)?;
            match kind_and_count & 0xffff {
                BRANCH if depth < DEPTH_MAX => {
                    let child = self.page(u64_at(&element, 8))?;
                    self.walk(&child, depth + 1, visit)?;
                }
                LEAF => {
                    let [distance, key, value] = [4, 8, 12].map(|at| u32_at(&element, at) as usize);
                    visit(
                        part(page, at + distance, key)?,
                        part(page, at + distance + key, value)?,
                    )?;
                }
                _ => return Err(BAD_PAGE),
            }
        }
        Ok(())
    }
}

fn part(page: &Bytes, at: usize, len: usize) -> Result<Bytes, Error> {
    Ok(page.slice_ref(page.get(at..at + len).ok_or(BAD_PAGE)?))
}
