//! Tests of the revision log, on an in-memory disk that can lose, tear and corrupt data.

mod cache;
mod compaction;
mod crash;
mod damage;
mod format;
mod full_disk;
mod harness;
mod model;
mod repair;
mod snapshots;
mod tail;
mod unreadable;
