//! Lets `cargo test -p CRATE` reuse the dependencies that `cargo xtask test` has built.
//!
//! Cargo enables only the features that the selected packages need, so each selection would build
//! its own variant of tokio, rustls and the rest. This empty crate depends on every third-party
//! crate of the workspace, and each of our crates lists it as a dev-dependency. Release builds and
//! programs that embed a member do not include it.
