//! The driver on a disk that fails as the test says, with peers that are the test.

mod disk_jobs;
pub mod install;
mod transfer;
