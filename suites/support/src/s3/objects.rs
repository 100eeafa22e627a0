//! Stores the objects of the embedded S3 server in memory.
//!
//! The `s3s-fs` crate is unsuitable: it uses each key as a file name, and our keys are too long.

use s3s::dto::*;
use s3s::{Body, S3, S3Request, S3Response, S3Result, s3_error};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::Mutex;

/// One bucket. A listing always fits into one page.
#[derive(Default)]
pub struct Objects(Mutex<BTreeMap<String, (Object, Vec<u8>)>>);

#[async_trait::async_trait]
impl S3 for Objects {
    async fn put_object(
        &self,
        request: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        let PutObjectInput { key, body, .. } = request.input;
        let mut body = body.map(Body::from).unwrap_or_default();
        let bytes = body.store_all_limited(usize::MAX).await;
        let bytes = bytes.map_err(|_| s3_error!(IncompleteBody))?;
        #[expect(clippy::disallowed_methods, reason = "a server dates its objects")]
        let now = SystemTime::now();
        let version = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let e_tag = Some(ETag::Strong(version.as_nanos().to_string()));
        let object = Object {
            key: Some(key.clone()),
            size: bytes.len().try_into().ok(),
            last_modified: Some(now.into()),
            e_tag: e_tag.clone(),
            ..Object::default()
        };
        self.0.lock().await.insert(key, (object, bytes.into()));
        Ok(S3Response::new(PutObjectOutput {
            e_tag,
            ..PutObjectOutput::default()
        }))
    }

    async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        let all = self.0.lock().await;
        let (object, bytes) = all.get(&request.input.key).ok_or(s3_error!(NoSuchKey))?;
        let len = bytes.len() as u64;
        let range = request.input.range;
        let part = range.map_or(Ok(0..len), |range| range.check(len))?;
        let body = bytes[part.start as usize..part.end as usize].to_vec();
        Ok(S3Response::new(GetObjectOutput {
            content_length: body.len().try_into().ok(),
            content_range: range.map(|_| format!("bytes {}-{}/{len}", part.start, part.end - 1)),
            body: Some(Body::from(body).into()),
            last_modified: object.last_modified.clone(),
            e_tag: object.e_tag.clone(),
            ..GetObjectOutput::default()
        }))
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        let all = self.0.lock().await;
        let (object, _) = all.get(&request.input.key).ok_or(s3_error!(NoSuchKey))?;
        Ok(S3Response::new(HeadObjectOutput {
            content_length: object.size,
            last_modified: object.last_modified.clone(),
            e_tag: object.e_tag.clone(),
            ..HeadObjectOutput::default()
        }))
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = request.input;
        let all = self.0.lock().await;
        let prefix = input.prefix.unwrap_or_default();
        let after = input.start_after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut objects = Vec::new();
        let mut folders = BTreeSet::new();
        for (key, (object, _)) in all.range((after, Bound::Unbounded)) {
            let Some(rest) = key.strip_prefix(&prefix) else {
                continue;
            };
            match input
                .delimiter
                .as_ref()
                .and_then(|end| Some((rest.split_once(end)?.0, end)))
            {
                Some((folder, end)) => drop(folders.insert(format!("{prefix}{folder}{end}"))),
                None => objects.push(object.clone()),
            }
        }
        let folders = folders.into_iter().map(Some);
        Ok(S3Response::new(ListObjectsV2Output {
            contents: Some(objects),
            common_prefixes: Some(folders.map(|prefix| CommonPrefix { prefix }).collect()),
            ..ListObjectsV2Output::default()
        }))
    }

    async fn delete_objects(
        &self,
        request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let mut all = self.0.lock().await;
        let mut deleted = Vec::new();
        for ObjectIdentifier { key, .. } in request.input.delete.objects {
            all.remove(&key);
            deleted.push(DeletedObject {
                key: Some(key),
                ..DeletedObject::default()
            });
        }
        Ok(S3Response::new(DeleteObjectsOutput {
            deleted: Some(deleted),
            ..DeleteObjectsOutput::default()
        }))
    }
}
