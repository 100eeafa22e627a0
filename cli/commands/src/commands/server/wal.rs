//! `quorate wal`: inspects the write-ahead log of a stopped member.
//!
//! This module only declares the options. `launch::wal` runs the command.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Options of `wal`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Example:
  quorate wal inspect .quorate/demo/slot-0/volume/data"
)]
pub struct WalArgs {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: WalCommand,
}

/// The subcommands of `wal`.
#[derive(Debug, Subcommand)]
pub enum WalCommand {
    /// Summarize the log, and verify all stored data.
    #[command(after_help = "\
Example:
  quorate wal inspect .quorate/demo/slot-0/volume/data

The directory is not modified. The exit code is 4 if it is damaged, or if a member
cannot start from it.")]
    Inspect {
        /// The data directory of the member.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
}
