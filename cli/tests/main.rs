//! Integration tests that run the `quorate` binary and check its behavior, messages and exit codes.

mod agreement;
mod guard;
mod hostile;
mod mistakes;
mod process;
mod recover;
mod terminal;
mod unknown;
mod up;
mod up_backup;
mod volumes;
