//! Requests to the operator. Each command writes one annotation or field.

use clap::Args;
use quorate_operator::{
    ANNOTATION_FORCE_PROMOTION, ANNOTATION_RECOVER_QUORUM, ANNOTATION_REPLACE_MEMBER,
    ANNOTATION_RESTARTED_AT, ANNOTATION_TRANSFER_LEADER, MemberStatus,
};
use serde::Deserialize;
use serde_json::json;

use super::cluster::Cluster;
use super::tunnel::status_of;
use crate::commands::cluster::report::now;
use crate::failure::Failure;
use crate::output::difference::confirm;
use crate::output::{Table, wrapped};

pub async fn restart(cluster: &Cluster) -> Result<(), Failure> {
    cluster.check_awake()?;
    let follows = match cluster.object["spec"]["update"]["strategy"] == "Manual" {
        true => "spec.update.strategy is Manual, so delete each pod when the status names it.",
        false => "The operator restarts the members one by one, the leader last.",
    };
    cluster
        .annotate(ANNOTATION_RESTARTED_AT, &now(), follows)
        .await?;
    cluster.wait_until_started().await;
    Ok(())
}

pub async fn hibernate(cluster: &Cluster) -> Result<(), Failure> {
    let next = "The operator stops all members and keeps their volumes.";
    cluster.set_hibernate(true, next).await
}

pub async fn wake(cluster: &Cluster) -> Result<(), Failure> {
    let next = "The operator starts the members with their data.";
    cluster.set_hibernate(false, next).await
}

pub async fn transfer(cluster: &Cluster, pod: &str) -> Result<(), Failure> {
    let member = cluster.member(pod)?;
    if member.role != "Voter" || !member.ready {
        return Err(Failure::refused(format!(
            "{pod} cannot become the leader, because it is not a ready voter."
        )));
    }
    let request = format!("to={},token={}", member.ordinal, now());
    cluster
        .annotate(
            ANNOTATION_TRANSFER_LEADER,
            &request,
            &format!("{pod} becomes the leader as soon as it has caught up."),
        )
        .await
}

pub async fn replace(cluster: &Cluster, pod: &str, is_confirmed: bool) -> Result<(), Failure> {
    let member = cluster.member(pod)?;
    if voters(cluster).all(|it| it.pod == pod) {
        return Err(Failure::refused(format!(
            "{pod} is the only voter, so there is no member to copy its data from. Set spec.replicas to 3 first."
        )));
    }
    let id = member.member_id.map(String::from).unwrap_or_default();
    let others = voters(cluster)
        .filter(|member| member.ready && member.pod != pod)
        .count();
    println!(
        "{}",
        wrapped(&format!(
            "This removes member {id} in {pod} and deletes its volume. A new member then copies the \
             data from the other voters, of which {others} are ready. The operator waits if the \
             removal would break the quorum."
        ))
    );
    if !is_confirmed {
        confirm("replace it", pod)?;
    }
    let request = format!("ordinal={},id={id}", member.ordinal);
    cluster
        .annotate(
            ANNOTATION_REPLACE_MEMBER,
            &request,
            &format!("The operator now replaces {pod}."),
        )
        .await?;
    cluster.wait_until_started().await;
    Ok(())
}

#[derive(Args, Debug)]
pub struct Promotion {
    /// Do not read the rest of the archive. Changes that the standby has not applied are lost.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation with --force.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// Promotes a standby, or changes `--force` for a promotion that still waits for the backup bucket.
pub async fn promote(cluster: &Cluster, promotion: &Promotion) -> Result<(), Failure> {
    cluster.check_awake()?;
    let Some(data) = cluster.status.standby_summary() else {
        return Err(Failure::refused(format!(
            "{} is not a standby that has data. See `kubectl quorate status`.",
            cluster.name
        )));
    };
    println!("{data}");
    if !promotion.force {
        println!("The rest of the archive is restored before the promotion.");
    }
    let warning =
        "Promotion does not stop the source cluster. Make sure that no client writes to it.";
    println!("{}", wrapped(warning));
    if promotion.force && !promotion.yes {
        confirm("promote it without the rest of the archive", &cluster.name)?;
    }
    let forced = cluster.status.cluster_uuid.filter(|_| promotion.force);
    let patch = json!({
        "metadata": {"annotations": {ANNOTATION_FORCE_PROMOTION: forced}},
        "spec": {"bootstrap": {"restore": {"follow": false}}},
    });
    let next = "The operator creates the cluster and adds its members. Set follow to false in your manifest too.";
    let request = "spec.bootstrap.restore.follow=false";
    cluster.patch(&patch, request, &wrapped(next)).await
}

fn voters(cluster: &Cluster) -> impl Iterator<Item = &MemberStatus> {
    cluster
        .status
        .members
        .iter()
        .filter(|member| member.role == "Voter")
}

#[derive(Args, Debug)]
pub struct Recovery {
    /// The pod to recover from [default: the one with the most recent log].
    #[arg(long, value_name = "POD")]
    from: Option<String>,
    /// Do not wait for pods on unreachable nodes. They could then serve as a second cluster.
    #[arg(long)]
    force: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// A member's last log entry and revision, as reported by its `/status`.
#[derive(Clone, Debug, Deserialize)]
struct Held {
    member_id: String,
    last_term: u64,
    last_index: u64,
    revision: i64,
}

/// Reads a member's `/status`. Returns `None` if it does not respond or has an unexpected member
/// ID.
async fn held(cluster: &Cluster, member: &MemberStatus) -> Option<Held> {
    let held: Held = status_of(cluster, &member.pod).await?;
    (format!("{:0>16}", held.member_id) == String::from(member.member_id?)).then_some(held)
}

fn holdings(found: &[(&MemberStatus, Option<Held>)]) -> Table {
    let mut table = Table::new(&["POD", "STATE", "LAST ENTRY", "REVISION"]);
    for (member, held) in found {
        let [entry, revision] = held
            .as_ref()
            .map_or(["no data seen".into(), "-".into()], |log| {
                [
                    format!("{} of term {}", log.last_index, log.last_term),
                    log.revision.to_string(),
                ]
            });
        table.row(vec![
            member.pod.clone(),
            member.state.clone(),
            entry,
            revision,
        ]);
    }
    table
}

pub async fn recover(cluster: &Cluster, recovery: &Recovery) -> Result<(), Failure> {
    cluster.check_awake()?;
    let quorum = cluster.status.quorum.clone().unwrap_or_default();
    if quorum.state == "True" {
        return Err(Failure::refused(format!(
            "{} has a quorum, so there is nothing to recover. To replace one member, use `kubectl quorate replace`.",
            cluster.name
        )));
    }
    let asked = voters(cluster).map(async |member| (member, held(cluster, member).await));
    let found = futures_util::future::join_all(asked).await;
    println!("{}", holdings(&found));
    let with_data = Vec::from_iter(
        found
            .iter()
            .filter_map(|(member, held)| Some((*member, held.as_ref()?))),
    );
    let end = |held: &Held| (held.last_term, held.last_index);
    let eligible = with_data
        .iter()
        .filter(|(member, _)| recovery.from.as_ref().is_none_or(|pod| *pod == member.pod));
    let Some(&(survivor, kept)) = eligible.max_by_key(|(_, held)| end(held)) else {
        return Err(Failure::refused(
            "no selected member responds with its data. Bring one back, or restore a backup (docs/backup.md).",
        ));
    };
    let pod = &survivor.pod;
    let others = found.iter().filter(|(member, held)| {
        member.pod != *pod && held.as_ref().is_none_or(|it| end(it) > end(kept))
    });
    let others = Vec::from_iter(others.map(|(it, _)| it.pod.as_str())).join(", ");
    let lost = match others.as_str() {
        "" => format!("Lost: nothing, because no member holds more than {pod}."),
        others => format!(
            "Lost: every write that was acknowledged after that entry. Only {others} could hold such \
             writes, and it is unknown whether there are any. If you can, bring those members back \
             instead, which loses nothing."
        ),
    };
    let outage = cluster.object["spec"]["recovery"]["minOutage"]
        .as_str()
        .unwrap_or("5m");
    for paragraph in [
        format!(
            "Kept: everything that {pod} holds, up to entry {} (revision {} or later).",
            kept.last_index, kept.revision
        ),
        lost,
        format!(
            "Then: after {outage} without a quorum, {pod} becomes the only member, and the others rejoin with empty volumes."
        ),
    ] {
        println!("{}", wrapped(&paragraph));
    }
    if recovery.dry_run {
        return Ok(());
    }
    ask_for(cluster, recovery, survivor).await
}

async fn ask_for(
    cluster: &Cluster,
    recovery: &Recovery,
    survivor: &MemberStatus,
) -> Result<(), Failure> {
    if !recovery.yes {
        confirm("recover it", &cluster.name)?;
    }
    let force = if recovery.force { ",force=true" } else { "" };
    let request = format!(
        "from={},epoch={}{force}",
        survivor.ordinal,
        cluster.status.epoch.unwrap_or(1)
    );
    cluster
        .annotate(
            ANNOTATION_RECOVER_QUORUM,
            &request,
            "The operator cancels the recovery if the quorum returns before it starts.",
        )
        .await
}
