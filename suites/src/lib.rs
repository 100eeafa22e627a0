//! The tests and benchmarks that run the `quorate` binary as real processes.
//!
//! Each module is one command of `cargo xtask`. `suites/README.md` says what each one proves. This
//! crate links no product crate, so it can also test released binaries and etcd.

pub mod bench;
pub mod clients;
pub mod compat;
pub mod drills;
pub mod foreign;
pub mod locks;
pub mod outages;
pub mod quickstart;
pub mod rot;
pub mod switch;
pub mod upgrade;
