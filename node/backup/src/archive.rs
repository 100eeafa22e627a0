//! Reads and writes the objects of one archive, and turns failures into errors that name them.

use crate::catalog::Catalog;
use crate::envelope::{self, Rejected};
use crate::error::Error;
use crate::keys::Keys;
use crate::names::TimelineName;
use bytes::Bytes;
use quorate_base::env::locks::Mutex;
use quorate_base::env::{Bucket, BucketError, Object, Rng};
use quorate_member::metrics::Metrics;
use std::ops::Range;
use std::sync::Arc;

/// The most objects in one delete call, which has a single timeout.
const DELETE_BATCH: usize = 100;

/// Returns the archive with the current credentials and keys.
pub type Opener = Arc<dyn Fn() -> Result<Archive, Error> + Send + Sync>;

/// A backup archive: a bucket with its encryption keys. Cloning is cheap.
#[derive(Clone)]
pub struct Archive {
    /// The URL, for messages.
    pub url: String,
    /// The name of the kept (never expiring) snapshot that the user's URL points to, if any.
    pub kept: Option<String>,
    /// If set, failed downloads are retried for minutes, and the first retry calls this function.
    pub on_retry: Option<fn(&Error)>,
    pub(crate) keys: Keys,
    bucket: Arc<dyn Bucket>,
    metrics: Option<Arc<Metrics>>,
}

impl Archive {
    /// Creates the archive that `bucket` holds.
    pub fn new(url: String, bucket: Arc<dyn Bucket>, keys: Keys) -> Self {
        Self {
            url,
            kept: None,
            on_retry: None,
            keys,
            bucket,
            metrics: None,
        }
    }

    /// Returns an archive that counts its bucket requests in `metrics`.
    pub(crate) fn counted(self, metrics: &Arc<Metrics>) -> Self {
        Self {
            metrics: Some(Arc::clone(metrics)),
            ..self
        }
    }

    pub(crate) fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.url)
            .trim_end_matches('/')
            .to_owned()
    }

    pub(crate) fn damaged(&self, name: &str, why: &'static str) -> Error {
        let object = self.url_of(name);
        Error::Damaged { object, why }
    }

    pub(crate) fn seal(&self, name: &str, plain: &[u8], rng: &Mutex<Box<dyn Rng>>) -> Bytes {
        let mut salt = [0; 32];
        for word in salt.as_chunks_mut().0 {
            *word = rng.lock().next_u64().to_le_bytes();
        }
        envelope::seal(name, plain, &self.keys, salt).into()
    }

    pub(crate) fn put(&self, name: &str, sealed: Bytes) -> Result<(), Error> {
        self.called("put", "write", name, self.bucket.put(name, sealed))
    }

    /// Writes an empty object, whose name carries all of its information.
    pub(crate) fn put_empty(&self, name: &str, rng: &Mutex<Box<dyn Rng>>) -> Result<(), Error> {
        self.put(name, self.seal(name, &[], rng))
    }

    /// Records that timeline `chosen` supersedes each other one, unless that one gets new logs.
    pub fn choose(&self, catalog: &Catalog, chosen: TimelineName) -> Result<(), Error> {
        for other in catalog.timelines.iter().filter(|it| it.name != chosen) {
            let name = catalog.claim(other).name(&chosen.to_string());
            let empty = envelope::seal(&name, &[], &Keys::default(), [0; 32]);
            self.put(&name, empty.into())?;
        }
        Ok(())
    }

    /// Downloads an object, verifies its checksum, and returns its decoded content.
    pub(crate) fn get(&self, name: &str) -> Result<Vec<u8>, Error> {
        let object = self.get_raw(name, None)?;
        envelope::open(name, object.into(), &self.keys).map_err(|rejected| match rejected {
            Rejected::Damaged(why) => self.damaged(name, why),
            Rejected::Unreadable(why) => {
                let object = self.url_of(name);
                Error::Unreadable { object, why }
            }
        })
    }

    pub(crate) fn get_raw(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        match self.called("get", "read", name, self.bucket.get(name, range)) {
            Err(Error::Bucket {
                object,
                source: BucketError::NotFound(_),
                ..
            }) => Err(Error::Missing(format!("{object} is missing"))),
            read => read,
        }
    }

    /// Returns the file's size if the URL names a single file, such as a snapshot.
    pub fn file_bytes(&self) -> Result<Option<u64>, Error> {
        match self.bucket.size("") {
            Err(BucketError::NotFound(_)) => Ok(None),
            size => self.called("get", "read", "", size).map(Some),
        }
    }

    pub(crate) fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        before: Option<&str>,
    ) -> Result<Vec<Object>, Error> {
        let listed = self.bucket.list(folder, after, before);
        let mut objects = self.called("list", "list", folder, listed)?;
        objects.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(objects)
    }

    /// Returns whether listing the object's directory shows the object.
    pub(crate) fn has(&self, name: &str) -> bool {
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        let listed = self.list(folder, None, None);
        listed.is_ok_and(|all| all.iter().any(|it| it.name == name))
    }

    pub(crate) fn children(&self) -> Result<Vec<String>, Error> {
        let mut names = self.called("list", "list", "", self.bucket.children())?;
        names.sort();
        Ok(names)
    }

    /// Returns whether any object exists under the archive's URL. Unlike [`Archive::file_bytes`],
    /// this needs no permission outside the archive's path.
    pub fn has_objects(&self) -> Result<bool, Error> {
        Ok(!self.children()?.is_empty())
    }

    /// Returns the names of the timelines, oldest first.
    pub(crate) fn timelines(&self) -> Result<Vec<TimelineName>, Error> {
        let children = self.children()?;
        Ok(children
            .iter()
            .filter_map(|it| TimelineName::parse(it))
            .collect())
    }

    /// Deletes objects in batches, and calls `deleted` with the size of each batch.
    pub(crate) fn delete(
        &self,
        names: &[String],
        deleted: &mut dyn FnMut(usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for batch in names.chunks(DELETE_BATCH) {
            self.called("delete", "delete", &batch[0], self.bucket.delete(batch))?;
            deleted(batch.len())?;
        }
        Ok(())
    }

    fn called<T>(
        &self,
        call: &str,
        action: &'static str,
        name: &str,
        result: Result<T, BucketError>,
    ) -> Result<T, Error> {
        if let Some(metrics) = &self.metrics {
            let outcome = match &result {
                Ok(_) => "ok",
                Err(BucketError::NotFound(_)) => "not_found",
                Err(BucketError::Denied(_)) => "denied",
                Err(BucketError::Failed(_)) => "failed",
            };
            metrics
                .backup
                .requests
                .with_label_values(&[call, outcome])
                .inc();
        }
        result.map_err(|source| Error::Bucket {
            action,
            object: self.url_of(name),
            source,
        })
    }
}
