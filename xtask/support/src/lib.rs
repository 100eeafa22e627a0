//! What `xtask` and `e2e` share: commands run in the repository, and programs of other
//! projects, built from their Go modules into a cache. Not for anything that is shipped.

pub mod etcd;
pub mod go;
pub mod shell;
