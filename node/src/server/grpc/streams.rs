//! Dispatches streaming calls for both gRPC and the gateway: takes request messages and returns
//! framed responses.
//!
//! Nothing is read or produced until the responses are polled, so a client that stops reading
//! causes no more work.
//!
//! Must not know: HTTP, what a call means.

use super::methods::Rpc;
use super::protobuf::{decode, encode};
use super::{convert, health, watch_wire};
use crate::server::context::Context;
use crate::server::http::reply::{unless, watch_until};
use crate::server::pieces::Answer;
use crate::service::budget::Held;
use crate::service::{Call, Client, Code, Pages, Status, Terms};
use crate::snapshot::{FORMAT_METADATA, Format};
use bytes::Bytes;
use futures_util::future::{self, FutureExt};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::HeaderMap;
use quorate_api::limits::ETCD_STORAGE_VERSION;
use quorate_api::{etcdserverpb as pb, v3electionpb};
use quorate_kv::{LeaseId, Revision};
use std::sync::Arc;
use std::time::Duration;

/// How often a health watch polls the serving status.
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of concurrent keep-alives per stream. Responses stay in request order.
const KEEP_ALIVES_MAX: usize = 256;

/// The snapshot bytes per response message, as in etcd.
const BLOB_BYTES: usize = 32 << 10;

/// A stream of requests, with one message per item.
pub type Requests = BoxStream<'static, Result<Bytes, Status>>;
/// A stream of responses. The first error ends the call.
pub type Answers = BoxStream<'static, Result<Answer, Status>>;
/// A stream of encoded responses, with one or more gRPC frames per item.
type Frames = BoxStream<'static, Result<Bytes, Status>>;

/// The state of a streaming call, which outlives the request that opened it.
pub struct Streamed {
    pub context: Arc<Context>,
    pub client: Client,
    /// Whether this is a keep-alive whose client the member sends away while it is cut off.
    pub may_move: bool,
    pub _held: Held,
}

impl Streamed {
    pub async fn open(
        self,
        rpc: Rpc,
        metadata: &HeaderMap,
        mut requests: Requests,
    ) -> Result<Answers, Status> {
        let this = Arc::new(self);
        let terms = super::terms(metadata, 0);
        let whole = |frames: Frames| frames.map_ok(Answer::from).boxed();
        if rpc == Rpc::HealthWatch {
            let frames = Arc::clone(&this).health(only(&mut requests).await?);
            return Ok(unless(whole(frames), this.context.stopped()));
        }
        if rpc == Rpc::Snapshot {
            // Skip the learner and leader checks: a snapshot must be available without a leader.
            this.client.call(terms).await_start().await?;
            let _: pb::SnapshotRequest = only(&mut requests).await?;
            let named = metadata
                .get(FORMAT_METADATA)
                .and_then(|it| it.to_str().ok());
            let stopped = this.context.stopped();
            let frames = this.snapshot(named.and_then(Format::of_name)).await?;
            return Ok(unless(whole(frames), stopped));
        }
        let ended = this.context.open_stream(this.client.call(terms)).await?;
        let answers = match rpc {
            Rpc::Watch => return this.watch(requests, ended),
            Rpc::LeaseKeepAlive => {
                // End the stream when the keyspace moves, so the client renews in the new cluster.
                let departed = this.client.dismissed();
                // A lease could expire before its stream ends for the lack of a leader.
                let moves_early = terms.needs_leader && this.may_move;
                let cut_off = Arc::clone(&this.context.service).gets_cut_off();
                let answers = unless(whole(this.keep_alive(requests)), departed);
                match moves_early {
                    true => unless(answers, cut_off),
                    false => answers,
                }
            }
            Rpc::RangeStream => whole(this.range(only(&mut requests).await?)?),
            Rpc::Observe => whole(this.observe(only(&mut requests).await?)),
            _ => {
                let text = "quorate: internal error: this method is not a streaming call";
                return Err(Status::new(Code::Internal, text));
            }
        };
        Ok(unless(answers, ended))
    }

    /// Returns a call with default options. The client's options, such as `hasleader`, were checked
    /// when the stream opened, and must not fail later requests during an election.
    fn call(&self) -> Call<'_> {
        self.client.call(Terms::default())
    }

    fn header(&self, revision: Revision) -> Option<pb::ResponseHeader> {
        Some(convert::header(&self.context.service.member(), revision))
    }

    /// Serves a watch stream, which continues after the client has closed its sending side.
    fn watch(
        self: Arc<Self>,
        requests: Requests,
        ended: impl Future<Output = Status> + Send + 'static,
    ) -> Result<Answers, Status> {
        let watches = Arc::new(self.call().watch()?);
        let answers = stream::try_unfold((self, Arc::clone(&watches)), |(this, watches)| async {
            let (responses, lists) = watches.next_in_pieces().await?;
            let context = &this.context;
            let member = context.service.member();
            let bytes_max = context.receive_bytes_max();
            let answers = watch_wire::answers(&this.client, &responses, lists, &member, bytes_max);
            Ok::<_, Status>(Some((answers, (this, watches))))
        });

        let served = Arc::clone(&watches);
        let failure = async move {
            let serve = |message| async { watch_wire::carry_out(decode(message)?, &served).await };
            match requests.try_for_each(serve).await {
                Ok(()) => std::future::pending().await,
                Err(error) => error,
            }
        };
        let ended = future::select(ended.boxed(), failure.boxed());
        let ended = ended.map(|either| either.factor_first().0);
        Ok(watch_until(answers.try_flatten().boxed(), watches, ended))
    }

    /// Serves a keep-alive stream. Requests that arrive together are processed as one batch.
    fn keep_alive(self: Arc<Self>, requests: Requests) -> Frames {
        let batches = stream::unfold((self, requests.fuse()), |(this, mut requests)| async {
            let mut messages = vec![requests.next().await?];
            while messages.len() < KEEP_ALIVES_MAX
                && let Some(Some(message)) = future::poll_immediate(requests.next()).await
            {
                messages.push(message);
            }
            let client = this.client.revalidated().await;
            let answers =
                future::join_all(messages.into_iter().map(|it| this.renew(&client, it))).await;
            drop(client);
            Some((stream::iter(answers), (this, requests)))
        });
        batches.flatten().boxed()
    }

    async fn renew(
        &self,
        client: &Client,
        message: Result<Bytes, Status>,
    ) -> Result<Bytes, Status> {
        let pb::LeaseKeepAliveRequest { id } = decode(message?)?;
        let (revision, ttl) = client
            .call(Terms::default())
            .keep_alive(LeaseId(id))
            .await?;
        let header = self.header(revision);
        let ttl = ttl.unwrap_or(0).cast_signed();
        encode(&pb::LeaseKeepAliveResponse { header, id, ttl })
    }

    fn range(self: Arc<Self>, request: pb::RangeRequest) -> Result<Frames, Status> {
        let bytes_max = self.context.config.max_request_bytes;
        let pages = Pages::new(convert::range(request), bytes_max)?;
        let answers = stream::try_unfold((self, pages), |(this, mut pages)| async {
            if pages.is_done() {
                return Ok(None);
            }
            let page = pages.next(this.call()).await?;
            let header = this.header(page.revision).filter(|_| pages.is_done());
            let range_response = Some(convert::range_result(page, header));
            let frame = encode(&pb::RangeStreamResponse { range_response })?;
            Ok(Some((frame, (this, pages))))
        });
        Ok(answers.boxed())
    }

    async fn snapshot(self: Arc<Self>, format: Option<Format>) -> Result<Frames, Status> {
        let download = self.call().snapshot_as(format).await?;
        let pieces = stream::try_unfold((self, download), |(this, download)| async {
            let Some((mut piece, rest)) = download.next(&this.client).await? else {
                return Ok::<_, Status>(None);
            };
            let behind_bytes = rest.remaining_bytes();
            let frames = (0..piece.len().div_ceil(BLOB_BYTES)).map(move |_| {
                encode(&pb::SnapshotResponse {
                    header: None,
                    blob: piece.split_to(piece.len().min(BLOB_BYTES)),
                    remaining_bytes: behind_bytes + piece.len() as u64,
                    version: ETCD_STORAGE_VERSION.to_owned(),
                })
            });
            Ok(Some((stream::iter(frames), (this, rest))))
        });
        Ok(pieces.try_flatten().boxed())
    }

    fn observe(self: Arc<Self>, request: v3electionpb::LeaderRequest) -> Frames {
        let answers = stream::try_unfold(
            (self, request.name, None),
            |(this, name, last)| async move {
                let call = this.call();
                let (revision, leader) = call.observe(&name, last.as_ref()).await?;
                let header = this.header(revision);
                let kv = Some(convert::key_value(leader.clone()));
                let frame = encode(&v3electionpb::LeaderResponse { header, kv })?;
                Ok(Some((frame, (this, name, Some(leader)))))
            },
        );
        answers.boxed()
    }

    /// Streams the current health status, and then each change.
    fn health(self: Arc<Self>, request: tonic_health::pb::HealthCheckRequest) -> Frames {
        let answers = stream::unfold(
            (self, request.service, None),
            |(this, name, told)| async move {
                loop {
                    let now = health::watched(&this.context.service, &name);
                    if told != Some(now.status) {
                        return Some((encode(&now), (this, name, Some(now.status))));
                    }
                    tokio::time::sleep(HEALTH_INTERVAL).await;
                }
            },
        );
        answers.boxed()
    }
}

async fn only<M: prost::Message + Default>(requests: &mut Requests) -> Result<M, Status> {
    decode(requests.try_next().await?.unwrap_or_default())
}
