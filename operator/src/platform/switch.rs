//! The calls of a live switch from etcd.

use quorate_api::switch::v1 as pb;
use quorate_api::switch::v1::switch_client::SwitchClient;

use super::calls::through;
use super::members::{Addresses, CHANGE_TIMEOUT, Error, MEMBERSHIP_TIMEOUT, Members};
use crate::crd::{KvCluster, SwitchAttempt, SwitchSpec, SwitchStatus};
use crate::desired::Switch;
use crate::ids::Slot;
use crate::observed::{MembershipView, Seen, SwitchView};

/// Reads the switch from the leader, or from the first pod while there is none. A cluster without a
/// switch gets no call.
pub(super) async fn read<A: Addresses>(
    members: Option<&mut Members<A>>,
    cluster: &KvCluster,
    membership: &Seen<MembershipView>,
) -> Option<SwitchView> {
    let spec = cluster.spec.switch();
    let status = cluster
        .status
        .as_ref()
        .filter(|status| status.cluster_uuid.is_some());
    let last = status.and_then(|status| status.switch.as_ref());
    if spec.is_none() && last.is_none_or(|last| last.stage == "Done") {
        return None;
    }
    let slot = through(membership).unwrap_or(Slot(0));
    let call = async |to| {
        SwitchClient::new(to)
            .status(pb::StatusRequest { cached: true })
            .await
    };
    let response = match members {
        Some(members) => members.ask_over(slot, MEMBERSHIP_TIMEOUT, call).await,
        None => Err(Error::Unanswered("no member is running".to_owned())),
    };
    Some(view(
        spec,
        last,
        response.map_err(|error| error.to_string()),
    ))
}

fn view(
    spec: Option<&SwitchSpec>,
    last: Option<&SwitchStatus>,
    response: Result<pb::StatusResponse, String>,
) -> SwitchView {
    let last = last.cloned().unwrap_or_else(|| SwitchStatus {
        stage: "Pending".to_owned(),
        ..SwitchStatus::default()
    });
    let response = match response {
        Ok(response) if response.stage != "Unknown" => response,
        unknown => {
            let why = unknown.map_or_else(|why| why, |response| response.blockers.join("; "));
            let status = SwitchStatus {
                lag: None,
                blockers: vec![format!("the current stage is unknown: {why}")],
                ..last
            };
            return SwitchView {
                status,
                is_current: false,
            };
        }
    };
    // The cluster remembers only the last request, which can also come from the plugin.
    let finish = spec.and_then(|spec| spec.finish.clone());
    let status = SwitchStatus {
        observed_finish: finish
            .filter(|finish| *finish == response.request)
            .or(last.observed_finish),
        last_attempt: (response.attempt > 0).then(|| SwitchAttempt {
            number: response.attempt.cast_signed(),
            failure: Some(response.failure).filter(|failure| !failure.is_empty()),
        }),
        stage: response.stage,
        revision: response.revision,
        lag: response.lag,
        blockers: response.blockers,
        warnings: response.warnings,
        update_time: last.update_time,
    };
    SwitchView {
        status,
        is_current: true,
    }
}

impl<A: Addresses> Members<A> {
    pub(super) async fn finish_switch(&mut self, slot: Slot, wanted: &Switch) -> Result<(), Error> {
        let request = pb::FinishRequest {
            request: wanted.finish.clone().unwrap_or_default(),
            deadline_ms: wanted.deadline_ms,
            ignore_direct_clients: wanted.ignores_direct_clients,
        };
        let call = async |to| SwitchClient::new(to).finish(request).await;
        self.ask_over(slot, CHANGE_TIMEOUT, call).await.map(drop)
    }

    pub(super) async fn forget_etcd(&mut self, slot: Slot) -> Result<(), Error> {
        let call = async |to| SwitchClient::new(to).done(pb::DoneRequest {}).await;
        self.ask_over(slot, CHANGE_TIMEOUT, call).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handled_request_and_the_stage_outlast_other_requests_and_silence() {
        let spec = serde_json::from_str(r#"{"endpoints": [], "finish": "1"}"#).unwrap();
        let response = |stage: &str, request: &str| {
            Ok(pb::StatusResponse {
                stage: stage.into(),
                request: request.into(),
                ..Default::default()
            })
        };
        let mut seen = view(Some(&spec), None, response("Mirroring", ""));
        assert_eq!(seen.status.observed_finish, None);
        for next in [
            response("Holding", "1"),
            response("Holding", "plugin"),
            response("Unknown", ""),
        ] {
            seen = view(Some(&spec), Some(&seen.status), next);
            assert_eq!(seen.status.observed_finish.as_deref(), Some("1"));
            assert_eq!(seen.status.stage, "Holding");
        }
        assert!(!seen.is_current);
    }
}
