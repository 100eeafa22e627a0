//! S3 servers for the tests and benchmarks of backup.

#[cfg(feature = "s3")]
mod embedded;
#[cfg(feature = "s3")]
mod objects;
mod seaweed;

#[cfg(feature = "s3")]
pub use embedded::Embedded;
pub use seaweed::{Server, program};

use anyhow::Result;
use std::fs::File;
use std::io::Read as _;

/// The bucket that every server has.
pub const BUCKET: &str = "backups";

/// An access key that the server accepts.
#[derive(Clone, Debug)]
pub struct Key {
    /// The value of `AWS_ACCESS_KEY_ID`.
    pub id: String,
    /// The value of `AWS_SECRET_ACCESS_KEY`.
    pub secret: String,
}

impl Key {
    /// Generates a key.
    pub fn random() -> Result<Self> {
        let mut bytes = [0; 16];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        let secret = format!("{:032x}", u128::from_le_bytes(bytes));
        let id = format!("TEST{}", secret[..8].to_uppercase());
        Ok(Self { id, secret })
    }

    /// Returns the content of a file for `--backup-credentials`.
    pub fn file(&self) -> String {
        format!(
            "AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}\n",
            self.id, self.secret
        )
    }
}
