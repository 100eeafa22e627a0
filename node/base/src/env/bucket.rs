//! The interface to object storage, which holds backups.
//!
//! It needs no conditional writes and no order of listings, so every store can provide it. Every
//! call has a deadline. A call that fails may still take effect, even later.

use bytes::Bytes;
use std::ops::Range;

/// A flat set of named objects. Names are relative to a URL, and `/` separates their parts.
pub trait Bucket: Send + Sync {
    /// Stores an object atomically and durably. It replaces one of the same name.
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError>;
    /// Reads an object, or a byte range of it. An empty `name` reads the bucket's own URL.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError>;
    /// Returns the size of an object in bytes.
    fn size(&self, name: &str) -> Result<u64, BucketError>;
    /// Lists the objects at any depth below `folder`, in no particular order. With bounds, their
    /// names must sort after `folder/after` and before `folder/before`.
    fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        before: Option<&str>,
    ) -> Result<Vec<Object>, BucketError>;
    /// Returns the distinct first path components of all names, in no particular order.
    fn children(&self) -> Result<Vec<String>, BucketError>;
    /// Deletes objects in any order. An object that does not exist is not an error.
    fn delete(&self, names: &[String]) -> Result<(), BucketError>;
}

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The complete name, including the folder.
    pub name: String,
    /// The size of the object in bytes.
    pub bytes: u64,
    /// The time of the last write, in milliseconds since 1970 by the object store's clock.
    pub modified_ms: u64,
}

/// Why a call to a [`Bucket`] failed. The text quotes the server.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The credentials are invalid or lack a permission.
    #[error("{0}")]
    Denied(String),
    /// Any other failure, including a timeout.
    #[error("{0}")]
    Failed(String),
}
