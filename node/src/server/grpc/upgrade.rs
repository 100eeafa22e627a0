//! Converts the calls of `quorate.upgrade.v1` from and to their messages.

use super::protobuf::{decode, encode};
use crate::service::{Call, MemberStatus, Standing, Status, name_of};
use bytes::Bytes;
use quorate_api::upgrade::v1 as pb;
use quorate_member::tls::Ports;

pub async fn versions(call: Call<'_>, tls: &Ports, message: Bytes) -> Result<Bytes, Status> {
    let _: pb::VersionsRequest = decode(message)?;
    let standing = call.status().await?;
    encode(&pb::VersionsResponse {
        clock_warning: standing.clock_warning().unwrap_or_default(),
        disk_warning: standing.disk_warning().unwrap_or_default(),
        certificate_warning: tls.expiry_warning().unwrap_or_default(),
        serving: standing.member.serving.as_str().to_owned(),
        health: Some(health(&standing)),
        ..response(&standing.member)
    })
}

fn health(standing: &Standing) -> pb::ClusterHealth {
    let Standing {
        member, verdict, ..
    } = standing;
    let faults = verdict.faults.iter().map(|(id, fault)| pb::MemberFault {
        id: *id,
        name: name_of(member, *id),
        reason: fault.as_str().to_owned(),
    });

    pb::ClusterHealth {
        verdict: verdict.health().as_str().to_owned(),
        summary: verdict.summary(member),
        failures_tolerated: verdict.failures_tolerated,
        faults: faults.collect(),
        backup: verdict.backup.as_str().to_owned(),
    }
}

pub async fn raise_feature_level(call: Call<'_>, message: Bytes) -> Result<Bytes, Status> {
    let _: pb::RaiseFeatureLevelRequest = decode(message)?;
    let (previous, current) = call.raise_feature_level().await?;
    encode(&pb::RaiseFeatureLevelResponse {
        previous_level: previous.0,
        feature_level: current.0,
    })
}

fn response(own: &MemberStatus) -> pb::VersionsResponse {
    let versions = &own.versions;
    let members = own.members.iter().map(|member| {
        let known = versions.members.get(&member.id);
        pb::MemberVersion {
            id: member.id,
            name: member.name.clone(),
            version: known.map(|it| it.version.to_string()).unwrap_or_default(),
            max_feature_level: known.map_or(0, |peer| peer.max_level.0),
        }
    });
    pb::VersionsResponse {
        feature_level: versions.feature_level.0,
        rises_in_seconds: versions.rises_in_s,
        members: members.collect(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..pb::VersionsResponse::default()
    }
}
