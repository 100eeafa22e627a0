//! `quorate member`: lists and changes the cluster membership.
//!
//! A member can be specified by ID or by name. The membership is read first to resolve it, and the
//! change is then sent once.

mod admin;

use clap::{Args, Subcommand};
use quorate_api::client::{Endpoint, Error};
use quorate_api::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, ResponseHeader,
};
use quorate_api::upgrade::v1::VersionsRequest;
use serde_json::{Value, json};
use std::time::Duration;
use tonic::Code;

use crate::client::endpoints::Endpoints;
use crate::client::{Client, boxed, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, Table, header, hex};

/// Options of `member`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate member list
  quorate member add --peer-urls http://10.0.0.4:2380
  quorate member promote 8e9e05c52164694d
  quorate member remove node3

Specify a member by its ID, or by its name if the name is unique."
)]
pub struct MemberArgs {
    /// Use this admin port instead of --endpoints, which lead to etcd during a live switch.
    #[arg(long, global = true, value_name = "LIST", env = "QUORATE_ADMIN", hide_env_values = true, value_parser = Endpoints::parse)]
    admin: Option<Endpoints>,
    #[command(subcommand)]
    command: MemberCommand,
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    /// List the members.
    #[command(after_help = "\
Examples:
  quorate member list
  quorate member list -o json")]
    List {
        /// Read the member's local state, which may be stale.
        #[arg(long)]
        serializable: bool,
    },
    /// Add a member. Then start it with `--initial-cluster-state existing`.
    #[command(after_help = "\
Examples:
  quorate member add --peer-urls http://10.0.0.4:2380            add a learner
  quorate member add --peer-urls http://10.0.0.4:2380 --voter    add a voter

A learner replicates the log but does not count toward the quorum, so adding one is safe. Promote \
it after it catches up. Adding a voter that fails to start can cause a loss of quorum.")]
    Add {
        /// Comma-separated peer URLs of the new member.
        #[arg(
            long,
            value_name = "URLS",
            required = true,
            value_delimiter = ',',
            value_parser = parse_peer_url
        )]
        peer_urls: Vec<String>,
        /// Add the member as a learner. This is the default.
        #[arg(long, conflicts_with = "voter")]
        learner: bool,
        /// Add the member as a voter.
        #[arg(long)]
        voter: bool,
    },
    /// Promote a learner that has caught up to a voter.
    #[command(after_help = "Example:\n  quorate member promote 8e9e05c52164694d")]
    Promote {
        /// ID or name of the learner.
        member: String,
    },
    /// Remove a member permanently. Its ID is never reused.
    #[command(
        alias = "delete",
        after_help = "Example:\n  quorate member remove node3"
    )]
    Remove {
        /// ID or name of the member.
        member: String,
    },
    /// Update a member's peer URLs.
    #[command(after_help = "\
Example:
  quorate member update node3 --peer-urls http://10.0.0.9:2380")]
    Update {
        /// ID or name of the member.
        member: String,
        /// The new peer URLs, separated by commas.
        #[arg(
            long,
            value_name = "URLS",
            required = true,
            value_delimiter = ',',
            value_parser = parse_peer_url
        )]
        peer_urls: Vec<String>,
    },
}

/// Validates a peer URL before it is sent to the cluster.
fn parse_peer_url(url: &str) -> Result<String, String> {
    match Endpoint::parse(url) {
        Ok(peer) if peer.is_secure().is_some() && peer.port() > Some(0) => Ok(peer.url()),
        _ => {
            Err("a peer URL needs a scheme, a host and a port, such as http://10.0.0.4:2380".into())
        }
    }
}

pub async fn run(args: MemberArgs, common: &Common) -> Result<(), Failure> {
    if let Some(admin) = args.admin {
        return admin::run(args.command, &Client::for_admin(common, admin)?, common).await;
    }
    let client = Client::new(common)?;
    match args.command {
        MemberCommand::List { serializable } => {
            let answer = list(&client, !serializable).await?;
            let printer = Printer::new(common, Format::Table);
            print(&printer, answer.header.as_ref(), &answer.members, None)
        }
        MemberCommand::Add {
            peer_urls,
            learner: _,
            voter,
        } => add(&client, common, peer_urls, !voter).await,
        MemberCommand::Promote { member } => promote(&client, common, &member).await,
        MemberCommand::Remove { member } => remove(&client, common, &member).await,
        MemberCommand::Update { member, peer_urls } => {
            update(&client, common, &member, peer_urls).await
        }
    }
}

async fn add(
    client: &Client,
    common: &Common,
    peer_urls: Vec<String>,
    is_learner: bool,
) -> Result<(), Failure> {
    let what = peer_urls.join(",");
    let request = MemberAddRequest {
        peer_urls,
        is_learner,
    };
    let call = rpc!(cluster.member_add(request));
    let answer = client.write(&what, call).await?;
    let added = answer.member.clone().unwrap_or_default();
    let id = hex(added.id);
    // etcd rejects this call at once. Quorate may not respond until a new voter has started.
    let impatient = client.api.clone().with_timeout(Duration::from_secs(1));
    let versions = boxed::query(&impatient, rpc!(upgrade.versions(VersionsRequest {}))).await;
    if matches!(versions, Err(Error::Refused { status, .. }) if status.code() == Code::Unimplemented)
    {
        eprintln!(
            "warning: these endpoints seem to lead to etcd, which a Quorate node cannot join. During \
             a live switch, run `quorate member remove {id}`, and add it again with --admin."
        );
    }
    let said = if is_learner {
        format!("added learner {id}; start its node, then run `quorate member promote {id}`")
    } else if added.is_learner {
        format!("added {id}; start its node now, and it becomes a voter when it has caught up")
    } else {
        format!("added voter {id}; start its node now, because it counts toward the quorum")
    };
    finish(common, answer.header.as_ref(), &answer.members, said)
}

async fn promote(client: &Client, common: &Common, member: &str) -> Result<(), Failure> {
    let id = resolve(client, member).await?;
    let call = rpc!(cluster.member_promote(MemberPromoteRequest { id }));
    let answer = client.write(&format!("member {member}"), call).await?;
    let said = format!("promoted member {} to voter", hex(id));
    finish(common, answer.header.as_ref(), &answer.members, said)
}

async fn remove(client: &Client, common: &Common, member: &str) -> Result<(), Failure> {
    let id = resolve(client, member).await?;
    let call = rpc!(cluster.member_remove(MemberRemoveRequest { id }));
    let answer = client.write(&format!("member {member}"), call).await?;
    let said = format!("removed member {}", hex(id));
    finish(common, answer.header.as_ref(), &answer.members, said)
}

async fn update(
    client: &Client,
    common: &Common,
    member: &str,
    peer_urls: Vec<String>,
) -> Result<(), Failure> {
    let id = resolve(client, member).await?;
    let request = MemberUpdateRequest { id, peer_urls };
    let call = rpc!(cluster.member_update(request));
    let answer = client.write(&format!("member {member}"), call).await?;
    let said = format!("updated member {}", hex(id));
    finish(common, answer.header.as_ref(), &answer.members, said)
}

pub async fn list(client: &Client, linearizable: bool) -> Result<MemberListResponse, Failure> {
    let call = rpc!(cluster.member_list(MemberListRequest { linearizable }));
    client.read("listing the members", call).await
}

/// Returns the client URLs of all members, from the member list of any endpoint.
pub async fn client_endpoints(client: &Client) -> Result<Endpoints, Failure> {
    Ok(endpoints_and_unlisted(client).await?.0)
}

/// Like [`client_endpoints`], and also returns the members that have no usable client URL.
pub async fn endpoints_and_unlisted(client: &Client) -> Result<(Endpoints, Vec<Member>), Failure> {
    // Try a serializable read first, because the URLs are needed most when there is no quorum.
    let answer = match list(client, false).await {
        Ok(answer) => answer,
        Err(_) => list(client, true).await?,
    };
    let endpoints = answer
        .members
        .iter()
        .filter_map(|it| endpoint(client, it))
        .collect();
    let endpoints = Endpoints::from_endpoints(endpoints).ok_or_else(|| {
        Failure::refused(
            "no member advertises a usable client URL. List the members in --endpoints instead.",
        )
    })?;
    let mut unlisted = answer.members;
    unlisted.retain(|member| endpoint(client, member).is_none());
    Ok((endpoints, unlisted))
}

/// Explains why a member from [`endpoints_and_unlisted`] cannot be queried.
pub fn why_unlisted(member: &Member) -> &'static str {
    match member.client_urls.is_empty() {
        true => "it has never started",
        false => "it advertises no usable client URL",
    }
}

/// Returns a member's first client URL that uses TLS if the client does, or else its first one.
pub fn endpoint(client: &Client, member: &Member) -> Option<Endpoint> {
    let urls = member
        .client_urls
        .iter()
        .flat_map(|url| Endpoint::parse(url));
    urls.min_by_key(|url| client.api.uses_tls() && url.is_secure() != Some(true))
}

/// Returns the ID of the member whose ID or name is `wanted`.
pub async fn resolve(client: &Client, wanted: &str) -> Result<u64, Failure> {
    let members = list(client, true).await?.members;
    choose(&members, wanted).map_err(Failure::refused)
}

fn choose(members: &[Member], wanted: &str) -> Result<u64, String> {
    let id = u64::from_str_radix(wanted.strip_prefix("0x").unwrap_or(wanted), 16).ok();
    if let Some(member) = members.iter().find(|member| Some(member.id) == id) {
        return Ok(member.id);
    }
    let named: Vec<u64> = members
        .iter()
        .filter(|member| member.name == wanted)
        .map(|member| member.id)
        .collect();
    match named.as_slice() {
        [one] => Ok(*one),
        [] => {
            let known: Vec<String> = members
                .iter()
                .map(|member| format!("{} ({})", hex(member.id), name(member)))
                .collect();
            let hint = match members.iter().any(|member| member.name.is_empty()) {
                true => " A member has no name until it starts, so try again or use its ID.",
                false => "",
            };
            Err(format!(
                "member {wanted:?} does not exist. The members are {}. Nothing was changed.{hint}",
                known.join(", ")
            ))
        }
        several => {
            let ids: Vec<String> = several.iter().map(|id| hex(*id)).collect();
            Err(format!(
                "{} members are named {wanted:?}: {}. Specify the member by its ID.",
                several.len(),
                ids.join(", ")
            ))
        }
    }
}

/// Prints the result of a change: `said` in the simple format, and the member list otherwise.
fn finish(
    common: &Common,
    head: Option<&ResponseHeader>,
    members: &[Member],
    said: String,
) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Simple);
    print(&printer, head, members, Some(said))
}

fn print(
    printer: &Printer,
    head: Option<&ResponseHeader>,
    members: &[Member],
    said: Option<String>,
) -> Result<(), Failure> {
    match (printer.format(), said) {
        (Format::Json, _) => {
            let members: Vec<Value> = members.iter().map(document).collect();
            printer.json(&json!({ "header": header(head), "members": members }))
        }
        (Format::Table, _) => {
            let mut table = Table::new(&[
                "MEMBER",
                "NAME",
                "ROLE",
                "STARTED",
                "PEER URLS",
                "CLIENT URLS",
            ])
            .optional(&["STARTED"]);
            members.iter().for_each(|member| table.row(cells(member)));
            printer.table(&table)
        }
        (Format::Simple, Some(said)) => printer.line(said),
        (Format::Simple, None) => members
            .iter()
            .try_for_each(|member| printer.line(cells(member).join(", "))),
    }
}

/// Returns a member's name, or a placeholder because a member has no name before its first start.
fn name(member: &Member) -> &str {
    if member.name.is_empty() {
        "not started"
    } else {
        &member.name
    }
}

fn cells(member: &Member) -> Vec<String> {
    let started = if member.name.is_empty() { "no" } else { "yes" };
    let name = if member.name.is_empty() {
        "-"
    } else {
        &member.name
    };
    let client_urls = match member.client_urls.as_slice() {
        [] => "-".to_owned(),
        urls => urls.join(","),
    };
    vec![
        hex(member.id),
        name.to_owned(),
        role(member).to_owned(),
        started.to_owned(),
        member.peer_urls.join(","),
        client_urls,
    ]
}

fn role(member: &Member) -> &'static str {
    if member.is_learner {
        "learner"
    } else {
        "voter"
    }
}

fn document(member: &Member) -> Value {
    json!({
        "id": hex(member.id),
        "name": member.name,
        "role": role(member),
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Vec<Member> {
        [(0xa1, "one"), (0xb2, "two"), (0xc3, "two"), (0xd4, "a1")]
            .map(|(id, name)| Member {
                id,
                name: name.to_owned(),
                ..Member::default()
            })
            .to_vec()
    }

    #[test]
    fn a_member_is_found_by_its_id_before_its_name() {
        assert_eq!(choose(&members(), "a1"), Ok(0xa1));
        assert_eq!(choose(&members(), "0xb2"), Ok(0xb2));
        assert_eq!(choose(&members(), "one"), Ok(0xa1));
    }

    #[test]
    fn unknown_or_ambiguous_member_name_error_lists_the_candidates() {
        let unknown = choose(&members(), "five").unwrap_err();
        assert!(unknown.contains("a1 (one), b2 (two)"), "{unknown}");
        let ambiguous = choose(&members(), "two").unwrap_err();
        assert!(ambiguous.contains("b2, c3"), "{ambiguous}");
    }

    #[test]
    fn peer_urls_need_scheme_and_port() {
        assert_eq!(parse_peer_url("http://a:1/"), Ok("http://a:1".to_owned()));
        for wrong in ["a:1", "http://a", "http://:1", "http://a:1/path"] {
            assert!(parse_peer_url(wrong).is_err(), "{wrong} was accepted");
        }
    }
}
