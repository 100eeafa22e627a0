//! Implements `env::Bucket` on an `object_store` client, with a deadline for every call.
//!
//! The calls run on one runtime thread per process, and the calling thread waits for them.

use crate::envelope::OBJECT_BYTES_MAX;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _};
use quorate_base::env::threads::wait;
use quorate_base::env::{Bucket, BucketError, Object};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The longest wait for a response, or for the next chunk of a streamed one.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The slowest expected upload rate. An upload's timeout grows with its size at this rate.
const UPLOAD_BYTES_PER_S: u64 = 128 << 10;
/// Threads for file operations. A hung network file system can occupy all of them.
const BLOCKING_THREADS_MAX: usize = 16;
const MESSAGE_CHARS_MAX: usize = 400;

static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("bucket")
        .enable_all()
        .build()
});

#[derive(Clone)]
pub(super) struct Store {
    pub store: Arc<dyn ObjectStore>,
    pub root: Path,
    /// The path of a directory archive. The library would create it readable by every user.
    pub directory: Option<PathBuf>,
}

impl Store {
    fn path(&self, name: &str) -> Result<Path, BucketError> {
        let path = Path::parse(format!("{}/{name}", self.root));
        path.map_err(|error| BucketError::Failed(error.to_string()))
    }

    fn name(&self, path: &Path) -> String {
        let name = path.as_ref().strip_prefix(self.root.as_ref());
        name.unwrap_or_default().trim_start_matches('/').to_owned()
    }

    fn run<T: Send + 'static, F>(&self, call: impl FnOnce(Self) -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>> + Send + 'static,
    {
        let failed = |error: &dyn std::error::Error| BucketError::Failed(error.to_string());
        let runtime = RUNTIME.as_ref().map_err(|error| failed(error))?;
        wait(runtime.spawn(call(self.clone()))).map_err(|error| failed(&error))?
    }
}

impl Bucket for Store {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let path = self.path(name)?;
        let limit = TIMEOUT + Duration::from_secs(bytes.len() as u64 / UPLOAD_BYTES_PER_S);
        self.run(async move |bucket| {
            let put = async {
                if let Some(directory) = bucket.directory {
                    let create = || std::fs::DirBuilder::new().mode(0o700).create(directory);
                    // Ignore errors: the directory usually exists, and the write reports the rest.
                    drop(tokio::task::spawn_blocking(create).await);
                }
                bucket.store.put(&path, bytes.into()).await
            };
            within(limit, put).await.map(drop)
        })
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let path = self.path(name)?;
        let options = GetOptions::new().with_range(range);
        self.run(async move |bucket| {
            let found = within(TIMEOUT, bucket.store.get_opts(&path, options)).await?;
            let len = found.range.end - found.range.start;
            if len > OBJECT_BYTES_MAX {
                return Err(BucketError::Failed(
                    "it is larger than any backup object".to_owned(),
                ));
            }
            let mut pieces = found.into_stream();
            let mut bytes = Vec::with_capacity(len as usize);
            while let Some(piece) =
                within(TIMEOUT, async { pieces.next().await.transpose() }).await?
            {
                bytes.extend_from_slice(&piece);
            }
            Ok(bytes.into())
        })
    }

    fn size(&self, name: &str) -> Result<u64, BucketError> {
        let path = self.path(name)?;
        if path.is_root() {
            return Err(BucketError::NotFound("a bucket is not an object".into()));
        }
        self.run(async move |bucket| Ok(within(TIMEOUT, bucket.store.head(&path)).await?.size))
    }

    fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        before: Option<&str>,
    ) -> Result<Vec<Object>, BucketError> {
        let bound = |name: &str| self.path(&format!("{folder}/{name}"));
        let after = after.map(bound).transpose()?;
        let before = before.map(bound).transpose()?;
        let folder = self.path(folder)?;
        self.run(async move |bucket| {
            let mut listing = match &after {
                Some(after) => bucket.store.list_with_offset(Some(&folder), after),
                None => bucket.store.list(Some(&folder)),
            };
            let mut objects = Vec::new();
            while let Some(meta) =
                within(TIMEOUT, async { listing.next().await.transpose() }).await?
            {
                if before.as_ref().is_none_or(|before| meta.location < *before) {
                    let modified_ms = meta.last_modified.timestamp_millis();
                    objects.push(Object {
                        name: bucket.name(&meta.location),
                        bytes: meta.size,
                        modified_ms: modified_ms.try_into().unwrap_or(0),
                    });
                }
            }
            Ok(objects)
        })
    }

    fn children(&self) -> Result<Vec<String>, BucketError> {
        self.run(async |bucket| {
            let listing = bucket.store.list_with_delimiter(Some(&bucket.root));
            let listed = within(TIMEOUT, listing).await?;
            let objects = listed.objects.iter().map(|meta| &meta.location);
            let paths = listed.common_prefixes.iter().chain(objects);
            let names = paths.map(|path| bucket.name(path));
            Ok(names.filter(|name| !name.is_empty()).collect())
        })
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let paths: Vec<Path> = names
            .iter()
            .map(|it| self.path(it))
            .collect::<Result<_, _>>()?;
        self.run(async move |bucket| {
            let mut results = bucket
                .store
                .delete_stream(stream::iter(paths).map(Ok).boxed());
            loop {
                match within(TIMEOUT, async { results.next().await.transpose() }).await {
                    Ok(Some(_)) | Err(BucketError::NotFound(_)) => {}
                    ended => return ended.map(drop),
                }
            }
        })
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, BucketError> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(|error| classify(&error)),
        Err(_) => Err(BucketError::Failed(format!("no response within {limit:?}"))),
    }
}

pub(super) fn classify(error: &object_store::Error) -> BucketError {
    use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
    let text = summary(&error.to_string());
    // `object_store` reports file errors, among others, as generic errors, so match the text.
    // S3 responds to an expired or malformed session token with HTTP 400.
    let is_denied = [
        "401 Unauthorized",
        "403 Forbidden",
        "Permission denied",
        "ExpiredToken",
        "InvalidToken",
        "TokenRefreshRequired",
    ];
    match error {
        NotFound { .. } if !text.contains("NoSuchBucket") => BucketError::NotFound(text),
        PermissionDenied { .. } | Unauthenticated { .. } => BucketError::Denied(text),
        _ if is_denied.iter().any(|it| text.contains(it)) => BucketError::Denied(text),
        _ => BucketError::Failed(text),
    }
}

/// Extracts the server's message from an error. The rest has timings, which change with every
/// attempt, and the request's URL, which can contain a token.
pub(super) fn summary(text: &str) -> String {
    // rustls reports `InvalidContentType` if the server responds in plaintext.
    if text.contains("InvalidContentType") {
        return "the endpoint does not serve TLS; if it is a plaintext server, use http://".into();
    }
    let text = text
        .rsplit_once(" - HTTP error: ")
        .map_or(text, |(_, cause)| cause);
    let text = text
        .split_once("status code: ")
        .map_or(text, |(_, response)| response);
    let element = |name: &str| text.split_once(&format!("<{name}>"))?.1.split('<').next();
    let text = match (element("Code"), text.split_once(':')) {
        (Some(code), Some((status, _))) => {
            format!(
                "{status}: {code}: {}",
                element("Message").unwrap_or_default()
            )
        }
        _ => text.to_owned(),
    };
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    text.trim_end_matches(['.', ':', ' '])
        .chars()
        .take(MESSAGE_CHARS_MAX)
        .collect()
}
