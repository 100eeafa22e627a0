//! One member of a cluster, and the handle through which the rest of the node speaks to it.
//!
//! `core` decides, `driver` carries out what it asks for, `life` makes a member of a directory.
//! Must not know: HTTP, gRPC.

mod core;
mod driver;
mod handle;
pub mod ids;
mod life;
mod reply;
mod types;

#[cfg(test)]
use crate::kv;
pub use crate::kv::Member;
pub use driver::history::HISTORY_DIR;
pub use handle::Handle;
pub use life::directory::Directory;
pub use life::error::LifeError;
pub use life::genesis::{WAL_DIR, from_static_list};
pub use life::restore::adopt_history;
pub use life::running::Running;
pub use types::{
    AdminError, Bootstrap, Join, MemberStatus, MembershipView, Phase, Recover, RequestError, Role,
};

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::solo;
