//! The commands. Each module declares the options of its commands and runs them.

use std::collections::BTreeMap;

pub mod auth;
pub mod backup;
mod backup_archive;
pub mod bench;
pub mod blame;
pub mod compact;
pub mod completion;
pub mod context;
pub mod del;
pub mod diff;
pub mod edit;
pub mod endpoint_health;
pub mod export;
pub mod feature_level;
pub mod get;
pub mod history;
pub mod import;
pub mod keyspace;
pub mod lease;
pub mod list;
pub mod lock;
pub mod maintenance;
pub mod member;
pub mod migrate;
pub mod move_leader;
pub mod operator;
pub mod operator_run;
pub mod probe;
pub mod put;
pub mod report;
pub mod shell;
pub mod snapshot;
pub mod status;
pub mod sync;
pub mod top;
pub mod tree;
pub mod txn;
pub mod up;
pub mod version;
pub mod wal;
pub mod watch;

/// Validates member settings with this binary's flag parser, so that the operator can check a spec.
pub fn member_settings(settings: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    quorate_node::flags::check_settings(settings).map_err(|error| error.message)
}
