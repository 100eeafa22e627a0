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

use std::sync::LazyLock;

/// Returns the path of the binary under test: `QUORATE_BIN`, or else the one that cargo has built.
fn binary() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        std::env::var("QUORATE_BIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_quorate").to_owned())
    });
    &PATH
}
