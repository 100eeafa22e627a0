//! Converts the calls of `quorate.backup.v1`, and the admin call `Restore`, from and to their
//! messages.

use super::methods::Rpc;
use super::protobuf::{decode, encode};
use crate::service::{Call, Status};
use crate::snapshot::BUMP_MAX;
use bytes::Bytes;
use quorate_api::admin::v1 as admin;
use quorate_api::backup::v1 as pb;
use quorate_api::moment::Moment;
use quorate_api::text::excerpt;
use quorate_backup::restore::{Progress, Request, Stage};
use quorate_backup::store::{Access, Content, Credentials, Location};
use quorate_backup::upload::{Health, Keeping, Report};
use quorate_backup::{Point, Selector, Target};

pub async fn answer(call: Call<'_>, rpc: Rpc, message: Bytes) -> Result<Bytes, Status> {
    match rpc {
        Rpc::BackupKeep => keep(call, message).await,
        Rpc::BackupWait => {
            let request: pb::WaitRequest = decode(message)?;
            if request.accept_settings {
                call.accept_backup_settings().await?;
            }
            encode(&state(call.await_backup(request.new_base).await?))
        }
        _ => {
            let _: pb::StatusRequest = decode(message)?;
            encode(&call.backup_status().await?.map(state).unwrap_or_default())
        }
    }
}

async fn keep(call: Call<'_>, message: Bytes) -> Result<Bytes, Status> {
    let request: pb::KeepRequest = decode(message)?;
    let (progress, url) = call.keep_snapshot(&request.name, request.token).await?;
    let mut response = pb::KeepResponse {
        url,
        ..pb::KeepResponse::default()
    };
    match progress {
        Keeping::Running(done, total) => {
            response.uploaded_bytes = done;
            response.total_bytes = total;
        }
        Keeping::Done(base) => {
            response.done = true;
            response.revision = base.at.revision.cast_signed();
            response.uploaded_bytes = base.bytes;
            response.total_bytes = base.bytes;
        }
        Keeping::Failed(_) => {}
    }
    encode(&response)
}

pub fn state((url, report): (String, Report)) -> pb::State {
    let (first, newest) = report
        .bases
        .map(|(first, newest)| (first.at, newest.at))
        .unzip();
    let (timeline, last) = report.end.unzip();
    let first = first.unwrap_or_default();
    let last = last.unwrap_or_default();
    let health = match report.health {
        Health::Unknown => pb::Health::Unspecified,
        Health::Ok => pb::Health::Ok,
        Health::NoBase => pb::Health::NoBase,
        Health::Lagging => pb::Health::Lagging,
        Health::Denied => pb::Health::Denied,
        Health::Unreachable => pb::Health::Unreachable,
        Health::Misconfigured => pb::Health::Misconfigured,
    };
    pb::State {
        url,
        uploads: report.uploads,
        from_leader: true,
        health: health.into(),
        problem: report.problem.unwrap_or_default(),
        timeline: timeline.map(|it| it.to_string()).unwrap_or_default(),
        first_revision: first.revision.cast_signed(),
        first_unix_ms: first.unix_ms,
        last_revision: last.revision.cast_signed(),
        last_unix_ms: last.unix_ms,
        base_unix_ms: newest.map_or(0, |point| point.unix_ms),
        lag_ms: report.lag_ms,
        gap: report.gap.unwrap_or_default(),
        prune_problem: report.prune_problem.unwrap_or_default(),
        encrypted: timeline.is_some_and(|it| it.is_encrypted),
    }
}

pub fn restore_request(asked: admin::RestoreRequest) -> Result<Request, String> {
    let given = |text: String| Some(text).filter(|it| !it.is_empty());
    let entries = Credentials::Entries(asked.credentials.into_iter().collect());
    let is_directory = asked.url.starts_with("file:");
    let access = Access {
        endpoint: given(asked.endpoint),
        region: given(asked.region),
        ca: given(asked.ca).map(Content::Text),
        credentials: match asked.ambient {
            true => Some(Credentials::Ambient),
            false => (!is_directory).then_some(entries),
        },
        keys: given(asked.keys).map(Content::Text),
    };
    let target = match (asked.at.parse(), asked.at.parse()) {
        _ if asked.at.is_empty() => Target::End,
        _ if asked.follow || asked.force => {
            return Err("a standby takes no time or revision".into());
        }
        (Ok(revision @ 1..), _) => Target::Revision(revision),
        (_, Ok(Moment::At(unix_ms))) => Target::Time(unix_ms),
        _ => {
            return Err(format!(
                "{:?} is not a revision or an RFC 3339 time",
                excerpt(&asked.at)
            ));
        }
    };
    let min_revision = u64::try_from(asked.min_revision).ok();
    let min_revision = min_revision
        .filter(|it| *it < BUMP_MAX)
        .ok_or_else(|| format!("the minimum revision must be at least 0, and below {BUMP_MAX}"))?;
    Ok(Request {
        min_revision,
        opener: Location::new(&asked.url, access)?.opener(),
        token: asked.token,
        url: asked.url,
        wanted: Selector {
            target,
            timeline: given(asked.timeline),
            now_ms: None,
        },
        allows_empty: asked.allow_empty,
        follows: asked.follow,
        is_forced: asked.force && !asked.follow,
    })
}

pub fn restore_progress(progress: Progress) -> admin::RestoreProgress {
    let state = match progress.stage {
        Stage::Running => admin::RestoreState::Running,
        Stage::Following => admin::RestoreState::Following,
        Stage::Ready => admin::RestoreState::Ready,
        Stage::Empty => admin::RestoreState::Empty,
        Stage::Failed => admin::RestoreState::Failed,
    };
    let point = progress.restored.as_ref().map(|it| it.point);
    let Point {
        revision, unix_ms, ..
    } = point.unwrap_or_default();
    let timeline = progress.restored.and_then(|it| it.timeline);
    admin::RestoreProgress {
        token: progress.token,
        state: state.into(),
        message: progress.message.unwrap_or_default(),
        done_bytes: progress.bytes.0,
        total_bytes: progress.bytes.1,
        position: point.map(|it| it.position.to_string()).unwrap_or_default(),
        timeline: timeline.map(|it| it.to_string()).unwrap_or_default(),
        revision: revision.cast_signed(),
        unix_ms,
    }
}
