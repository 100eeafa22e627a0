//! The steps of the search: what each does, when it is possible, and its commands in a script.

use crate::cluster::Cluster;
use crate::damage::Loss;
use crate::show;
use quorate_raft::{Change, Envelope, LogIndex, MemberId, RoleKind};

/// An event that could repeat forever, so a scenario has a budget for it.
#[derive(Clone, Copy)]
pub enum Event {
    /// The election timeout passes.
    Campaign,
    /// A follower has not heard from its leader for so long that it grants votes.
    ForgetLeader,
    LeaderTick,
    Propose,
    Read,
    TransferTo(u64),
    Replace {
        old: u64,
        new: u64,
    },
    Trim,
    /// The member loses any number of its last pending writes, and restarts.
    Crash,
    /// The member restarts without any number of its last entries, or without its state machine.
    Damage,
    /// The member restarts without one entry that has another copy, and knows where its log ended.
    Rot,
    /// The member restarts from the image that the scenario has taken, and a leader reaches it.
    Revert,
    /// A member under repair asks its peers for an entry.
    RepairTick,
    /// A message to the member arrives, and also stays in the network.
    Duplicate,
}

/// A step of one member. A message is named by its position in the network.
#[derive(Clone, Copy)]
pub enum Action {
    Deliver(usize),
    Duplicate(usize),
    CompleteWrite(usize),
    SendSnapshot(MemberId),
    FailSnapshot(MemberId),
    EndRepair,
    Campaign,
    ForgetLeader,
    Tick,
    Propose,
    Read,
    Transfer(MemberId),
    Replace { old: MemberId, new: MemberId },
    Trim,
    Crash { keep: usize },
    Lose(Loss),
    Revert { leader: MemberId },
}

/// Returns the actions that complete the pending work of member `id`. They need no budget.
pub fn pending(cluster: &Cluster, id: MemberId) -> Vec<Action> {
    let mut actions = Vec::from_iter(incoming(cluster, id).map(Action::Deliver));
    actions.extend((0..cluster.unreported(id)).map(Action::CompleteWrite));
    for (_, wanted) in cluster.wanted.iter().filter(|(from, _)| *from == id) {
        actions.push(Action::FailSnapshot(wanted.to));
        if wanted.term == cluster.node(id).term() && cluster.is_up(wanted.to) {
            actions.push(Action::SendSnapshot(wanted.to));
        }
    }
    if cluster.member(id).can_end_repair() {
        actions.push(Action::EndRepair);
    }
    actions
}

fn incoming(cluster: &Cluster, id: MemberId) -> impl Iterator<Item = usize> {
    (0..cluster.network.len()).filter(move |at| cluster.network[*at].to == id)
}

impl Event {
    /// Returns every way in which this event can happen to member `id` now.
    pub fn actions(self, cluster: &Cluster, id: MemberId) -> Vec<Action> {
        let member = cluster.member(id);
        let node = cluster.node(id);
        let leads = node.role() == RoleKind::Leader;
        let has_leader = node.leader().is_some();
        let only_if = |holds: bool, action| Vec::from_iter(holds.then_some(action));
        match self {
            Self::Campaign => only_if(!leads, Action::Campaign),
            Self::ForgetLeader => only_if(has_leader && !leads, Action::ForgetLeader),
            Self::LeaderTick => only_if(leads, Action::Tick),
            Self::Propose => only_if(leads, Action::Propose),
            Self::Read => only_if(has_leader, Action::Read),
            Self::TransferTo(to) => only_if(leads, Action::Transfer(MemberId(to))),
            Self::Replace { old, new } => {
                let [old, new] = [old, new].map(MemberId);
                only_if(leads, Action::Replace { old, new })
            }
            Self::Trim => vec![Action::Trim],
            Self::Rot | Self::Damage if member.damaged.is_some() => Vec::new(),
            Self::Crash => {
                Vec::from_iter((0..=member.writes.len()).map(|keep| Action::Crash { keep }))
            }
            Self::Damage => {
                let indexes = member.disk.entries.iter().map(|entry| entry.id.index);
                let losses = indexes.map(|from| Action::Lose(Loss::From(from)));
                losses.chain([Action::Lose(Loss::State)]).collect()
            }
            Self::Rot => {
                let entries = member.disk.entries.iter().map(|entry| entry.id);
                // The next entry loses its predecessor, so it needs another copy too.
                let spare = entries.clone().filter(|entry| {
                    let mut affected = entries.clone().skip_while(|it| it != entry).take(2);
                    affected.all(|it| cluster.has_other_copy(id, it))
                });
                Vec::from_iter(spare.map(|entry| Action::Lose(Loss::Records(1 << entry.index.0))))
            }
            Self::Revert => {
                let leader = cluster.witness_against_image(id);
                Vec::from_iter(leader.map(|leader| Action::Revert { leader }))
            }
            Self::RepairTick => only_if(node.is_repairing(), Action::Tick),
            Self::Duplicate => incoming(cluster, id).map(Action::Duplicate).collect(),
        }
    }
}

impl Action {
    /// Runs the action on member `id`. A rejected request is a possible outcome like any other.
    pub fn run(self, cluster: &mut Cluster, id: MemberId) {
        match self {
            Self::Deliver(at) => {
                let envelope = cluster.network.remove(at).unwrap();
                cluster.deliver(envelope);
            }
            Self::Duplicate(at) => _ = cluster.deliver(cluster.network[at].clone()),
            Self::CompleteWrite(position) => cluster.complete(id, position),
            Self::SendSnapshot(to) => _ = cluster.send_snapshot(id, to, cluster.node(id).term()),
            Self::FailSnapshot(to) => cluster.snapshot_sent(id, to, Err(())),
            Self::EndRepair => cluster.repaired(id),
            Self::Campaign => cluster.campaign(id),
            Self::ForgetLeader => cluster.forget_leader(id),
            Self::Tick => cluster.tick(id),
            Self::Propose => _ = cluster.propose(id, &["x"]),
            Self::Read => _ = cluster.read(id),
            Self::Transfer(to) => _ = cluster.transfer(id, to),
            Self::Replace { old, new } => {
                let changes = [Change::AddVoter(new), Change::Remove(old)];
                let expected = cluster.node(id).status().membership_index;
                _ = cluster.change(id, &changes, expected, "");
            }
            Self::Trim => cluster.trim(id, LogIndex(u64::MAX)),
            Self::Crash { keep } => {
                cluster.crash(id, keep);
                cluster.restart(id);
            }
            Self::Lose(loss) => {
                cluster.crash(id, 0);
                cluster.start_damaged(id, loss);
            }
            Self::Revert { leader } => {
                cluster.crash(id, 0);
                cluster.revert(id);
                cluster.reach(leader, id);
            }
        }
    }

    /// Returns the commands of a script that do the same as [`Action::run`].
    pub fn commands(self, cluster: &Cluster, id: MemberId) -> String {
        match self {
            Self::Deliver(at) => format!("deliver {}", selector(cluster, at)),
            Self::Duplicate(at) => format!("deliver {} keep=yes", selector(cluster, at)),
            Self::CompleteWrite(position) => {
                let writes = cluster.member(id).writes.iter();
                let write = writes.filter(|write| !write.reported).nth(position);
                format!("persist {id} write={}", write.unwrap().persist.id.0)
            }
            Self::SendSnapshot(to) => format!("send-snapshot {id} to={to}"),
            Self::FailSnapshot(to) => format!("snapshot-failed {id} to={to}"),
            Self::EndRepair => format!("repaired {id}"),
            Self::Campaign => format!("campaign {id}"),
            Self::ForgetLeader => format!("forget-leader {id}"),
            Self::Tick => format!("tick 1 on={id} alone=yes"),
            Self::Propose => format!("propose {id} x"),
            Self::Read => format!("read {id} as=r"),
            Self::Transfer(to) => format!("transfer {id} to={to}"),
            Self::Replace { old, new } => format!("change {id} voter={new} remove={old}"),
            Self::Trim => format!("trim {id}"),
            Self::Crash { keep } => format!("crash {id} keep={keep}\nrestart {id}"),
            Self::Lose(loss) => format!("crash {id}\ndamage {id} {}", loss.arguments()),
            Self::Revert { leader } => {
                format!("crash {id}\nrevert {id}\ncounts {leader}\ndeliver to={id} kind=counted")
            }
        }
    }
}

/// Returns the arguments that select exactly the message at this position.
fn selector(cluster: &Cluster, at: usize) -> String {
    let key = |envelope: &Envelope| (envelope.from, envelope.to, show::kind(&envelope.message));
    let (from, to, kind) = key(&cluster.network[at]);
    let earlier = cluster.network.range(..at);
    match earlier
        .filter(|other| key(other) == (from, to, kind))
        .count()
    {
        0 => format!("from={from} to={to} kind={kind} count=1"),
        skip => format!("from={from} to={to} kind={kind} skip={skip} count=1"),
    }
}
