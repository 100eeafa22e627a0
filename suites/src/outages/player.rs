//! Plays a scenario on one new cluster, in the namespaces of this process.

use super::clients::Clients;
use super::members::{self, Members};
use super::network::Network;
use super::routes::Target;
use super::scenario::{Cut, Role, Round, Scenario, Setting, Step, VANISHING_HOST};
use super::tools::Tools;
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

struct Player<'a> {
    setting: &'a Setting,
    tools: &'a Tools,
    members: Members,
    network: Network,
    /// The member from which the roles are counted.
    leader: usize,
}

/// Returns the figures of the clients in each round. It logs each step to standard error.
pub fn play(
    scenario: &Scenario,
    quorate: Option<&Path>,
    tools: &Tools,
    dir: &Path,
) -> Result<Vec<Value>> {
    let setting = &scenario.setting;
    let ports = members::peer_ports(setting.members);
    let network = Network::create(setting, dir, &ports, &tools.delayer)?;
    let mut player = Player {
        setting,
        tools,
        members: Members::start(scenario, quorate, tools, dir)?,
        network,
        leader: 0,
    };

    let rounds = (1..).zip(&scenario.rounds).map(|(number, round)| {
        let name = format!("round-{number}");
        player.play_round(&name, round).context(name)
    });
    let figures = rounds.collect::<Result<_>>()?;

    // A member of a fixed event may have been removed, or may still be catching up.
    if scenario.rounds.iter().all(|round| round.leader.is_some()) {
        player.members.await_all()?;
    }
    Ok(figures)
}

fn log(what: &str) -> Result<()> {
    eprintln!("{} {what}", shell::timestamp()?);
    Ok(())
}

impl Player<'_> {
    fn play_round(&mut self, name: &str, round: &Round) -> Result<Value> {
        self.members.await_all()?;
        if let Some(slot) = round.leader {
            self.members.move_leader(slot)?;
            self.members.await_all()?;
        }
        self.leader = self.members.leader()?;

        log(&format!("{name} starts, and m{} leads", self.leader))?;
        let target = Target {
            cluster: &self.members.cluster,
            leader: self.leader,
            setting: self.setting,
            tools: self.tools,
        };
        let mut clients = Clients::start(name, round, &target, self.members.password.as_deref())?;

        for step in &round.steps {
            log(&step.to_string())?;
            self.execute(*step, &mut clients)
                .with_context(|| step.to_string())?;
        }

        log("the outage is over")?;
        let figures = clients.finish()?;
        log("the clients have stopped")?;
        Ok(figures)
    }

    fn execute(&mut self, step: Step, clients: &mut Clients) -> Result<()> {
        let leader = self.leader;
        let size = self.setting.members;
        let slot = |role: Role| (leader + role.0) % size;
        let members = &mut self.members;
        let network = &mut self.network;

        match step {
            Step::Wait { ms } => std::thread::sleep(Duration::from_millis(ms)),
            Step::FindLeader => self.leader = members.leader()?,
            Step::Fault => clients.command("fault")?,
            Step::Cut(cut) => network.cut(&links(cut, slot))?,
            Step::Throttle { member, mbit_per_s } => network.throttle(slot(member), mbit_per_s)?,
            Step::Reconnect => network.reconnect()?,
            Step::ResetConnections(member) => {
                network.sever(slot(member), "REJECT --reject-with tcp-reset")?;
            }
            Step::SilenceConnections(member) => network.sever(slot(member), "DROP")?,
            Step::SilenceDns => network.silence_dns()?,
            Step::Vanish => Network::remove_host(VANISHING_HOST)?,
            Step::Stop(member) => members.stop(slot(member))?,
            Step::Kill(member) => members.cluster.kill(slot(member)),
            Step::Start(member) => members.cluster.spawn(slot(member), &[])?,
            Step::AwaitHealth(member) => members.await_health(slot(member))?,
            Step::Freeze(member) => shell::signal(members.cluster.pid(slot(member)), "STOP")?,
            Step::Thaw(member) => shell::signal(members.cluster.pid(slot(member)), "CONT")?,
            Step::StallDisk(member) => members.stall_disk(slot(member))?,
            Step::ResumeDisk(member) => members.resume_disk(slot(member))?,
            Step::FillVolume(member) => members.fill_volume(slot(member))?,
            Step::FreeVolume(member) => members.free_volume(slot(member))?,
            Step::MoveLeader(member) => members.move_leader(slot(member))?,
            Step::Remove { member, through } => members.remove(slot(member), slot(through))?,
            Step::Add { member, through } => members.add(slot(member), slot(through))?,
            Step::Compact => clients.command("compact")?,
            Step::Import { values } => clients.command(&format!("import {values}"))?,
            Step::AwaitImport => clients.command("await-import")?,
        }
        Ok(())
    }
}

/// Returns the senders and receivers whose packets a cut drops. `None` stands for every member.
fn links(cut: Cut, slot: impl Fn(Role) -> usize) -> Vec<(Option<usize>, Option<usize>)> {
    let only = |role| Some(slot(role));
    match cut {
        Cut::Member(member) => vec![(only(member), None), (None, only(member))],
        Cut::From(member) => vec![(only(member), None)],
        Cut::To(member) => vec![(None, only(member))],
        Cut::Between(one, other) => vec![(only(one), only(other)), (only(other), only(one))],
        Cut::All => vec![(None, None)],
    }
}
