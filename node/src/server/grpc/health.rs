//! `grpc.health.v1`: whether this member serves clients.

use crate::service::{Code, Service, Serving, Status};
use std::collections::BTreeMap;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// The services whose health can be checked. The empty name means the whole node.
const SERVICES: [&str; 4] = [
    "",
    "etcdserverpb.KV",
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
];

pub fn check(
    service: &Service,
    request: &HealthCheckRequest,
) -> Result<HealthCheckResponse, Status> {
    if !SERVICES.contains(&request.service.as_str()) {
        return Err(Status::new(Code::NotFound, "unknown service"));
    }
    Ok(watched(service, &request.service))
}

/// The response of `List`, which tonic-health lacks.
#[derive(prost::Message)]
pub struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

pub fn list(service: &Service) -> HealthListResponse {
    let statuses = SERVICES.map(|name| (name.to_owned(), watched(service, name)));
    HealthListResponse {
        statuses: statuses.into(),
    }
}

/// Returns the response for `Watch`, in which an unknown service is a status and not an error.
pub fn watched(service: &Service, name: &str) -> HealthCheckResponse {
    let status = if !SERVICES.contains(&name) {
        ServingStatus::ServiceUnknown
    } else if service.serving() == Serving::Serving {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    };
    HealthCheckResponse {
        status: status.into(),
    }
}
