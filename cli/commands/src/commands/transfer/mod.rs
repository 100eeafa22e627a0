//! Commands that copy many keys to or from files, directories and other clusters.

pub mod directory;
pub mod export;
pub mod import;
pub mod migrate;
pub mod sync;
