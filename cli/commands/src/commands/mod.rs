//! The commands. Each module declares the options of its commands and runs them.

use std::collections::BTreeMap;

pub mod backup;
pub mod cluster;
pub mod completion;
pub mod context;
pub mod keys;
pub mod keyspace;
pub mod server;
pub mod shell;
pub mod transfer;
pub mod version;

/// Validates member settings with this binary's flag parser, so that the operator can check a spec.
pub fn member_settings(
    args: &[String],
    env: &BTreeMap<String, String>,
) -> Result<Vec<String>, String> {
    quorate_node::flags::check_command(args, env).map_err(|error| error.message)
}
