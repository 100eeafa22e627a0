//! Code that the suites, `xtask` and the tests of each crate share. None of it is shipped.

pub mod certificates;
pub mod client;
pub mod cluster;
pub mod conda;
pub mod effort;
pub mod etcd;
pub mod fixtures;
pub mod go;
pub mod http;
pub mod keyspaces;
pub mod notices;
pub mod packages;
pub mod ports;
pub mod process;
pub mod relay;
pub mod releases;
pub mod s3;
pub mod shell;
pub mod static_binary;
pub mod transcript;
pub mod wait;
pub mod wrappers;
