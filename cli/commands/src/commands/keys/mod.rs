//! Commands that read, write and watch keys, with their history, leases and locks.

pub mod blame;
pub mod changes;
pub mod compact;
pub mod del;
pub mod diff;
pub mod edit;
pub mod get;
pub mod history;
pub mod lease;
pub mod list;
pub mod lock;
pub mod put;
pub mod top;
pub mod tree;
pub mod txn;
pub mod watch;
