//! Fixtures that the tests of this crate share with the tests of the server and the fuzz targets.

pub mod frames;
pub mod pki;
pub mod solo;
