//! Writes a bbolt file as a stream, from keys that arrive in order.
//!
//! Each leaf is written when it is full, so the leaves of different buckets can alternate. The
//! branches and the root follow at the end. The first pages name the root, so the caller needs one
//! run to find the [`Layout`], and a second one to write the file.
//!
//! Must not know: what etcd stores in the buckets.

use super::bolt::{BRANCH, HEADER_BYTES, LEAF, MAGIC, VERSION, checksum};
use super::error::Error;

pub(super) const PAGE_BYTES: usize = 4096;
/// A leaf spans several pages, so that little of its last page stays empty.
const LEAF_BYTES: usize = 8 * PAGE_BYTES;
/// The most children of a branch page. That many revision keys fit into one page.
const CHILDREN_MAX: usize = 120;
const META: u32 = 4;
const FREELIST: u32 = 16;
/// The two meta pages are followed by the list of free pages, which is empty.
const FREELIST_PAGE: u64 = 2;
/// Marks a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 1;

/// Where the tree of a file starts, and how long the file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    pub fn bytes(self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    /// Returns the pages that precede the output of a [`Writer`].
    pub fn first_pages(self) -> Vec<u8> {
        let mut out = Vec::new();
        // A new bbolt file has the transaction IDs 0 and 1. Any later write uses a higher one.
        for transaction in [0, 1] {
            page_header(&mut out, transaction, META, 0, 1);
            let start = out.len();
            let words = [MAGIC, VERSION, PAGE_BYTES as u32, 0];
            out.extend(words.into_iter().flat_map(u32::to_le_bytes));
            let numbers = [self.root, 0, FREELIST_PAGE, self.pages, transaction];
            out.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
            out.extend(checksum(&out[start..]).to_le_bytes());
            out.resize(out.len().next_multiple_of(PAGE_BYTES), 0);
        }
        page_header(&mut out, FREELIST_PAGE, FREELIST, 0, 1);
        out.resize(out.len().next_multiple_of(PAGE_BYTES), 0);
        out
    }
}

/// The elements of one page. A branch has page numbers in place of values.
#[derive(Default)]
struct Node {
    /// The length of each key, with the length of its value or the number of its child.
    elements: Vec<(usize, u64)>,
    data: Vec<u8>,
}

impl Node {
    fn bytes(&self) -> usize {
        (1 + self.elements.len()) * HEADER_BYTES + self.data.len()
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.elements.push((key.len(), value.len() as u64));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }
}

/// A page that was written, with its first key.
type Child = (Vec<u8>, u64);

#[derive(Default)]
pub(super) struct Bucket {
    leaf: Node,
    written: Vec<Child>,
}

pub(super) struct Writer<'a> {
    sink: &'a mut dyn FnMut(&[u8]) -> Result<(), Error>,
    next_page: u64,
    page: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub fn new(sink: &'a mut dyn FnMut(&[u8]) -> Result<(), Error>) -> Self {
        Self {
            sink,
            next_page: FREELIST_PAGE + 1,
            page: Vec::new(),
        }
    }

    /// Adds a key, which must be greater than all others in the bucket.
    pub fn put(&mut self, bucket: &mut Bucket, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let bytes = bucket.leaf.bytes() + HEADER_BYTES + key.len() + value.len();
        if bytes > LEAF_BYTES && !bucket.leaf.elements.is_empty() {
            bucket.written.push(self.write(&mut bucket.leaf, LEAF, 0)?);
        }
        bucket.leaf.push(key, value);
        Ok(())
    }

    /// Completes the file. The buckets must be ordered by name.
    pub fn finish<'n>(
        mut self,
        buckets: impl IntoIterator<Item = (&'n str, Bucket)>,
    ) -> Result<Layout, Error> {
        let mut directory = Node::default();
        for (name, bucket) in buckets {
            let root = self.close(bucket)?;
            let sequence = 0;
            let value = [root, sequence].map(u64::to_le_bytes);
            directory.push(name.as_bytes(), value.as_flattened());
        }
        let (_, root) = self.write(&mut directory, LEAF, IS_BUCKET)?;
        let pages = self.next_page;
        Ok(Layout { root, pages })
    }

    /// Writes the last leaf and the branches of a bucket, and returns its root.
    fn close(&mut self, mut bucket: Bucket) -> Result<u64, Error> {
        let mut level = bucket.written;
        level.push(self.write(&mut bucket.leaf, LEAF, 0)?);
        while level.len() > 1 {
            let count = level.len();
            let branches = level.len().div_ceil(CHILDREN_MAX);
            let mut parents = Vec::new();
            for at in 0..branches {
                let mut branch = Node::default();
                for (key, page) in &level[at * count / branches..(at + 1) * count / branches] {
                    branch.elements.push((key.len(), *page));
                    branch.data.extend_from_slice(key);
                }
                parents.push(self.write(&mut branch, BRANCH, 0)?);
            }
            level = parents;
        }
        Ok(level[0].1)
    }

    /// Writes a node and empties it.
    fn write(&mut self, node: &mut Node, kind: u32, flags: u32) -> Result<Child, Error> {
        let id = self.next_page;
        let pages = node.bytes().div_ceil(PAGE_BYTES);
        let count = node.elements.len();
        let page = &mut self.page;
        page.clear();
        page_header(page, id, kind, count, pages);
        let mut offset = (1 + count) * HEADER_BYTES;
        for &(key_bytes, number) in &node.elements {
            let distance = (offset - page.len()) as u32;
            let key = key_bytes as u32;
            let words = match kind {
                BRANCH => [distance, key, number as u32, (number >> 32) as u32],
                _ => [flags, distance, key, number as u32],
            };
            page.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
            offset += key_bytes + if kind == LEAF { number as usize } else { 0 };
        }
        page.extend_from_slice(&node.data);
        page.resize(pages * PAGE_BYTES, 0);
        (self.sink)(page)?;
        self.next_page += pages as u64;
        let first_key = node.data[..node.elements.first().map_or(0, |element| element.0)].to_vec();
        node.elements.clear();
        node.data.clear();
        Ok((first_key, id))
    }
}

fn page_header(out: &mut Vec<u8>, id: u64, kind: u32, count: usize, pages: usize) {
    out.extend(id.to_le_bytes());
    let words = [kind | (count as u32) << 16, pages as u32 - 1];
    out.extend(words.into_iter().flat_map(u32::to_le_bytes));
}
