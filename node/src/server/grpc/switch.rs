//! Converts the calls of `quorate.switch.v1` from and to their messages.

use crate::snapshot::write_etcd;
use crate::switch::remote::check_urls;
use crate::switch::{Fault, Report, Switcher};
use quorate_api::switch::v1 as pb;
use quorate_api::switch::v1::switch_server::{Switch, SwitchServer};
use quorate_base::env::threads::{spawn, wait_for};
use quorate_kv::switch::Plan;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// An export ends if its client reads nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

type Answer<T> = Result<Response<T>, Status>;

pub struct SwitchService {
    switcher: Arc<Switcher>,
    has_client_tls: bool,
}

pub fn switch_server(switcher: Arc<Switcher>, has_client_tls: bool) -> SwitchServer<SwitchService> {
    SwitchServer::new(SwitchService {
        switcher,
        has_client_tls,
    })
}

fn failed(fault: Fault) -> Status {
    match fault {
        Fault::Unconfirmed(_) => Status::unavailable(fault.to_string()),
        _ => Status::failed_precondition(fault.to_string()),
    }
}

fn attempt(result: Result<u64, Fault>) -> Answer<pb::AttemptResponse> {
    result
        .map(|attempt| Response::new(pb::AttemptResponse { attempt }))
        .map_err(failed)
}

#[tonic::async_trait]
impl Switch for SwitchService {
    async fn status(&self, request: Request<pb::StatusRequest>) -> Answer<pb::StatusResponse> {
        let Report {
            stage,
            switch,
            revision,
            findings,
            passing,
        } = self.switcher.report(request.get_ref().cached).await;
        let switch = Arc::unwrap_or_clone(switch.unwrap_or_default());
        Ok(Response::new(pb::StatusResponse {
            stage,
            revision: revision.0,
            lag: findings.lag,
            verified_revision: switch.verified.0,
            attempt: switch.attempt,
            request: switch.plan.request,
            failure: switch.failure.unwrap_or_default(),
            blockers: findings.blockers,
            warnings: findings.warnings,
            passing,
        }))
    }

    async fn finish(&self, request: Request<pb::FinishRequest>) -> Answer<pb::AttemptResponse> {
        let request = request.into_inner();
        let plan = Plan {
            request: request.request,
            deadline_ms: request.deadline_ms,
            ignores_direct_clients: request.ignore_direct_clients,
            ..Plan::default()
        };
        attempt(self.switcher.finish(plan).await)
    }

    async fn abort(&self, _: Request<pb::AbortRequest>) -> Answer<pb::AttemptResponse> {
        attempt(self.switcher.abort().await)
    }

    async fn done(&self, _: Request<pb::DoneRequest>) -> Answer<pb::AttemptResponse> {
        attempt(self.switcher.done().await)
    }

    async fn leave(&self, _: Request<pb::LeaveRequest>) -> Answer<pb::AttemptResponse> {
        attempt(self.switcher.leave().await)
    }

    type ExportStream = ReceiverStream<Result<pb::ExportResponse, Status>>;

    async fn export(&self, _: Request<pb::ExportRequest>) -> Answer<Self::ExportStream> {
        let export = self.switcher.export().await.map_err(failed)?;
        let (pieces, received) = mpsc::channel(1);
        spawn("switch-export", move || {
            let send = |piece| wait_for(&mut pin!(pieces.send(piece)), STALL_TIMEOUT)?.ok();
            let written = write_etcd(&export, &mut |blob, _| {
                let sent = send(Ok(pb::ExportResponse { blob }));
                sent.ok_or_else(|| std::io::Error::other("the client has stopped reading").into())
            });
            if let Err(error) = written {
                send(Err(Status::aborted(format!(
                    "the export has failed: {error}"
                ))));
            }
        })?;
        Ok(Response::new(ReceiverStream::new(received)))
    }

    async fn return_to(
        &self,
        request: Request<pb::ReturnToRequest>,
    ) -> Answer<pb::AttemptResponse> {
        let urls = request.into_inner().urls;
        check_urls(&urls, self.has_client_tls).map_err(Status::invalid_argument)?;
        attempt(self.switcher.return_to(urls).await)
    }
}
