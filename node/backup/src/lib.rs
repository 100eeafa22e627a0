//! Continuous backup to object storage, restore to any point in time, and standbys.
//!
//! The leader uploads the records of its revision log. They are the same on every member, and the
//! state machine already chains them with a digest. An applied index and the digest at that index
//! form a *position*.
//!
//! ```text
//!   base                        base                  A base is a snapshot at one position.
//!    |                           |
//!    o--log--o--log--o--log--o--log--o--log--o        A log leads from one position to another.
//!                     \
//!                      `--log--o                      An old leader left a side branch.
//! ```
//!
//! A *timeline* is one such tree. Only committed records are uploaded, and the name of a log
//! states both of its ends. Two uploaders can therefore only write the same history twice, and the
//! bucket needs no locks or conditional writes. A leader that cannot continue its timeline starts a
//! new one, which names the old one as its parent.
//!
//! A restore unpacks a base and appends the records of the following logs, up to the target. It
//! runs no server and no clock, and it checks the digest after every log.
//!
//! | Module | Job |
//! |---|---|
//! | `names`, `envelope`, `keys` | The format: object names, object contents and encryption |
//! | `archive`, `catalog` | Reading and writing objects; what a listing says can be restored |
//! | `lineage`, `record`, `branches` | Which timeline is a cluster's, and which ones compete |
//! | `plan`, `prune` | Which objects a restore needs; which ones retention deletes |
//! | `upload` | The threads of a member that write the archive |
//! | `restore`, `verify`, `scratch` | Restores, standbys and trial restores |
//! | `store` | S3, GCS, Azure and directories behind `env::Bucket` |
//!
//! Everything except `store` and `scratch` does its I/O through `quorate_base::env`, so the
//! simulator runs it.
//!
//! `docs/internals/backup.md` gives the reasons for this design and specifies the format.

mod archive;
mod branches;
mod catalog;
mod envelope;
mod error;
mod keys;
mod lineage;
mod names;
mod plan;
pub mod prune;
mod record;
pub mod restore;
mod scratch;
pub mod store;
#[cfg(test)]
mod tests;
pub mod upload;
pub mod verify;

pub use archive::{Archive, Opener};
pub use catalog::{Catalog, Span, Timeline};
pub use error::Error;
pub use keys::Keys;
pub use lineage::{ALIVE_MS, Claim, Kind, Origin};
pub use names::{Base, Log, Point, Position, TimelineName, check_kept_name};
pub use plan::{Selector, Target};
pub use scratch::Scratch;
