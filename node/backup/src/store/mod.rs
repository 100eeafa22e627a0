//! The real buckets: S3 and compatible servers, GCS, Azure and directories.
//!
//! `location` checks the settings, `secrets` reads their files and `credentials` parses those.
//! `providers` builds a client on `http`, and `bucket` adapts that to `env::Bucket`. This is the
//! only part of the crate that does its own I/O.

mod bucket;
mod credentials;
mod http;
mod location;
mod providers;
mod secrets;
#[cfg(test)]
mod tests;

pub use location::{Access, Content, Credentials, Location, Provider};

use crate::archive::{Archive, Opener};
use crate::error::Error;
use bucket::Store;
use http::Http;
use quorate_base::env::locks::Mutex;
use secrets::Secrets;
use std::sync::Arc;

impl Location {
    /// Returns a function that opens the archive with the current content of its files. It keeps
    /// the client and its connections until the credentials or the CA change.
    pub fn opener(self) -> Opener {
        let cached: Mutex<Option<(Secrets, Store)>> = Mutex::default();
        Arc::new(move || {
            let keys = secrets::keys(&self).map_err(Error::Setting)?;
            let secrets = Secrets::read(&self).map_err(Error::Setting)?;
            let known = cached.lock().clone().filter(|(old, _)| *old == secrets);
            let store = match known {
                Some((_, store)) if self.provider != Provider::Directory => store,
                _ => self.connect(&secrets).map_err(Error::Setting)?,
            };
            *cached.lock() = Some((secrets, store.clone()));
            let mut archive = Archive::new(self.url.clone(), Arc::new(store), keys);
            archive.kept.clone_from(&self.kept);
            Ok(archive)
        })
    }

    fn connect(&self, secrets: &Secrets) -> Result<Store, String> {
        let (store, root) = match self.provider {
            Provider::Directory => providers::directory(self)?,
            _ => {
                for name in secrets.entries.iter().flat_map(|it| &it.ignored) {
                    tracing::warn!(
                        name,
                        "the bucket's credentials have an entry that is ignored"
                    );
                }
                let http = Http::new(secrets.ca.as_deref(), secrets.entries.is_none())?;
                providers::build(self, secrets, http)?
            }
        };
        let is_directory = self.provider == Provider::Directory;
        let directory = is_directory.then(|| format!("/{}", self.path).into());
        Ok(Store {
            store,
            root,
            directory,
        })
    }
}
