//! Fixtures that the tests of this crate share with the tests of the server.

pub mod pki;
pub mod solo;
