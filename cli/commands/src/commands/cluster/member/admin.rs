//! `quorate member --admin`: manages members while a switch passes the client port to etcd.

use quorate_api::admin::v1 as pb;
use quorate_api::admin::v1::admin_client::AdminClient;
use quorate_api::admin::v1::change_response::Outcome;
use quorate_api::etcdserverpb::Member;

use super::{MemberCommand, choose, finish, print};
use crate::client::Client;
use crate::client::remedy::naming_admin;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, hex};

const WHAT: &str = "changing the members";

pub async fn run(command: MemberCommand, client: &Client, common: &Common) -> Result<(), Failure> {
    let is_local = matches!(command, MemberCommand::List { serializable: true });
    let (members, expected) = list(client, is_local).await?;
    let resolve = |member| choose(&members, member).map_err(Failure::refused);
    let (response, said) = match &command {
        MemberCommand::List { .. } => {
            return print(&Printer::new(common, Format::Table), None, &members, None);
        }
        MemberCommand::Add {
            peer_urls,
            voter: false,
            ..
        } => {
            let member_id = uuid::Uuid::new_v4().as_u64_pair().0;
            let request = pb::MemberAddRequest {
                member_id,
                peer_urls: peer_urls.clone(),
                name: String::new(),
                expected,
            };
            let call = async |to| AdminClient::new(to).member_add(request).await;
            let said = format!(
                "added learner {0}; start its node, then run `quorate member promote {0}` with the \
                 same --admin",
                hex(member_id)
            );
            (client.write(WHAT, call).await?, said)
        }
        MemberCommand::Promote { member } => {
            let member_id = resolve(member)?;
            let request = pb::MemberPromoteRequest {
                member_id,
                expected,
            };
            let call = async |to| AdminClient::new(to).member_promote(request).await;
            let said = format!("promoted member {} to voter", hex(member_id));
            (client.write(WHAT, call).await?, said)
        }
        MemberCommand::Remove { member } => {
            let member_id = resolve(member)?;
            let request = pb::MemberRemoveRequest {
                member_id,
                expected,
            };
            let call = async |to| AdminClient::new(to).member_remove(request).await;
            let said = format!("removed member {}", hex(member_id));
            (client.write(WHAT, call).await?, said)
        }
        MemberCommand::Add { .. } | MemberCommand::Update { .. } => {
            return Err(Failure::usage(
                "--admin can add a learner, promote it and remove a member. Use those steps.",
            ));
        }
    };
    let why = match response.outcome {
        Some(Outcome::Changed(_)) => {
            // A member that has removed itself can no longer list the others.
            let (members, _) = list(client, true).await.unwrap_or_default();
            return finish(common, None, &members, said);
        }
        Some(Outcome::Refused(refused)) => refused.message,
        Some(Outcome::ConfigChanged(_)) | None => "the membership has just changed".to_owned(),
    };
    Err(Failure::refused(format!(
        "{WHAT}: {why}. Nothing was changed."
    )))
}

/// Returns the members, and the index of that membership.
async fn list(client: &Client, local: bool) -> Result<(Vec<Member>, u64), Failure> {
    let call = async |to| {
        AdminClient::new(to)
            .membership(pb::MembershipRequest { local })
            .await
    };
    let listed = client
        .read("listing the members", call)
        .await
        .map_err(naming_admin)?;
    let members = listed.members.into_iter().map(|member| Member {
        id: member.id,
        is_learner: member.role() == pb::Role::Learner,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
    });
    Ok((members.collect(), listed.config_index))
}
