//! A watch that resumes on another member without missing or repeating an event.

use super::member::HAS_LEADER;
use super::{Client, Connection, Error, KeyRange, watch};
use crate::etcdserverpb::watch_request::RequestUnion;
use crate::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::mvccpb::Event;
use std::time::Duration;
use tonic::codegen::tokio_stream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

/// The pause before a broken stream is reopened.
const REOPEN_PAUSE: Duration = Duration::from_millis(100);

/// Receives the changes to a key range. Dropping it cancels the watch.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    /// Reopens the watch. Its start revision is the one after the last revision received.
    request: WatchCreateRequest,
    /// The ID of the cluster that created the watch, and the latest revision that it has reported.
    seen: (u64, i64),
    /// `None` after the stream has broken.
    stream: Option<(Streaming<WatchResponse>, Connection)>,
}

impl Client {
    /// Starts a watch on a key or a range in one partition.
    ///
    /// ```no_run
    /// # use quorate_api::{client::{Client, Error}, etcdserverpb::WatchCreateRequest};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let request = WatchCreateRequest { key: "greeting".into(), ..Default::default() };
    /// let mut watch = client.watch(request).await?;
    /// loop {
    ///     for event in watch.next().await? {
    ///         println!("{:?}: {:?}", event.r#type(), event.kv);
    ///     }
    /// }
    /// # }
    /// ```
    pub async fn watch(&self, mut request: WatchCreateRequest) -> Result<Watch, Error> {
        // Progress notifications let an idle watch resume after a compaction. Fragments are off,
        // because a watch cannot resume in the middle of a revision.
        request.progress_notify = true;
        request.fragment = false;
        let request = &request;
        let start = |client| async move {
            let mut watch = Watch {
                client,
                request: request.clone(),
                seen: (0, 0),
                stream: None,
            };
            watch.open().await.map(|()| watch)
        };
        self.routed(&request.key, start).await
    }
}

impl Watch {
    /// Waits for the events of one or more revisions. Canceling the wait loses no event.
    ///
    /// # Errors
    /// It fails if no member resumes the watch within the client's timeout. The kind is
    /// [`super::Kind::Compacted`] if events were lost. Then read the range again, and watch from
    /// the revision after that read. A watch cannot detect a cluster that was wiped or restored,
    /// kept its ID, and has already passed the watch's revision again.
    pub async fn next(&mut self) -> Result<Vec<Event>, Error> {
        loop {
            let Some((stream, _)) = &mut self.stream else {
                tokio::time::sleep(REOPEN_PAUSE).await;
                let probe = KeyRange::one(&KeyRange::from_key(&self.request.key).key).request();
                let now = self.client.range(probe).await?.header.unwrap_or_default();
                if now.cluster_id != self.seen.0 || now.revision < self.seen.1 {
                    return Err(self.client.history_replaced());
                }
                self.open().await?;
                continue;
            };
            let response = match stream.message().await {
                Ok(Some(response)) => response,
                ended => {
                    let status = ended.err().unwrap_or_else(closed);
                    self.stream = None;
                    self.client.current().prefer_next();
                    if !self.client.retries {
                        return Err(self.client.refused(status));
                    }
                    self.client.follow(&status)?;
                    continue;
                }
            };
            if let Some(status) = cancellation(&response) {
                self.stream = None;
                return Err(self.client.refused(status));
            }
            let last = response.events.last().and_then(|event| event.kv.as_ref());
            let progress = response.header.unwrap_or_default().revision;
            let next = last.map_or(progress, |kv| kv.mod_revision) + 1;
            self.request.start_revision = self.request.start_revision.max(next);
            self.seen.1 = self.seen.1.max(progress);
            if !response.events.is_empty() {
                return Ok(response.events);
            }
        }
    }

    async fn open(&mut self) -> Result<(), Error> {
        let request = &self.request;
        let create = |connection| async move {
            let request_union = Some(RequestUnion::CreateRequest(request.clone()));
            let requests = requiring_leader(tokio_stream::once(WatchRequest { request_union }));
            let mut stream = watch(connection).watch(requests).await?.into_inner();
            let created = stream.message().await?.ok_or_else(closed)?;
            let header = created.header.unwrap_or_default();
            cancellation(&created).map_or(Ok(Response::new((stream, header))), Err)
        };
        let ((stream, header), connection) = self.client.open(create).await?;
        if self.request.start_revision == 0 {
            self.request.start_revision = header.revision + 1;
        }
        self.seen = (header.cluster_id, self.seen.1.max(header.revision));
        self.stream = Some((stream, connection));
        Ok(())
    }
}

fn closed() -> Status {
    Status::unavailable("the watch was closed")
}

/// Returns the error with which a member has canceled a watch.
fn cancellation(response: &WatchResponse) -> Option<Status> {
    match response.compact_revision {
        first @ 1.. => Some(Status::out_of_range(format!(
            "etcdserver: mvcc: required revision has been compacted; the history starts at \
             revision {first}"
        ))),
        // etcd formats the reason as a Go gRPC error.
        _ if response.canceled => response
            .cancel_reason
            .rsplit("desc = ")
            .next()
            .map(Status::aborted),
        _ => None,
    }
}

/// Returns a request that a member without a leader rejects. A stream also ends when its member
/// loses the leader, instead of stalling.
pub fn requiring_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let yes = MetadataValue::from_static("true");
    request.metadata_mut().insert(HAS_LEADER, yes);
    request
}
