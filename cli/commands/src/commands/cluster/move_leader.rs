//! `quorate move-leader`: transfers leadership to another voting member.

use clap::Args;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use quorate_api::etcdserverpb::MoveLeaderRequest;
use serde_json::json;

use super::{member, status};
use crate::client::endpoints::Endpoints;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, hex};

/// Options of `move-leader`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate move-leader node2
  quorate move-leader 8e9e05c52164694d

The command finds the leader through --endpoints. The leader transfers leadership after the \
target member has caught up.")]
pub struct MoveLeaderArgs {
    /// ID or name of the voting member that should become the leader.
    #[arg(value_name = "MEMBER")]
    member: String,
}

pub async fn run(args: &MoveLeaderArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let target_id = member::resolve(&client, &args.member).await?;
    let (leader, endpoint) = leader(&client).await?;
    if leader != target_id {
        let at_leader = client.with_endpoints(&endpoint.0)?;
        let call = rpc!(maintenance.move_leader(MoveLeaderRequest { target_id }));
        at_leader
            .write(&format!("member {}", args.member), call)
            .await?;
    }
    let printer = Printer::new(common, Format::Simple);
    let from = hex(leader);
    let to = hex(target_id);
    match printer.format() {
        Format::Json => printer.json(&json!({ "from": from, "to": to })),
        _ if from == to => printer.line(format!("member {to} is already the leader")),
        _ => printer.line(format!("leadership moved from {from} to {to}")),
    }
}

/// Returns the leader's member ID and its client endpoints.
async fn leader(client: &Client) -> Result<(u64, Endpoints), Failure> {
    let mut leader = 0;
    let endpoints = client.endpoints().0;
    let ask = |endpoint| async move { (endpoint, status::of_member(client, endpoint).await) };
    let mut answers = FuturesUnordered::from_iter(endpoints.iter().map(ask));
    while let Some((endpoint, answer)) = answers.next().await {
        let Some(answer) = answer.ok().filter(|it| it.leader != 0) else {
            continue;
        };
        leader = answer.leader;
        let own = answer.header.as_ref().map_or(0, |header| header.member_id);
        if own == leader {
            return Ok((leader, Endpoints(vec![endpoint.clone()])));
        }
    }
    if leader == 0 {
        return Err(Failure::refused(format!(
            "no endpoint reports a leader (tried {}). Wait for the election, or start the \
             members that are down.",
            client.endpoints()
        )));
    }
    let members = member::list(client, true).await?.members;
    let members = members.iter().filter(|member| member.id == leader);
    let endpoints = members
        .filter_map(|it| member::endpoint(client, it))
        .collect();
    let endpoints = Endpoints::from_endpoints(endpoints).ok_or_else(|| {
        Failure::refused(format!(
            "the leader, member {}, does not advertise a usable client URL. Add its address to \
             --endpoints.",
            hex(leader)
        ))
    })?;
    Ok((leader, endpoints))
}
