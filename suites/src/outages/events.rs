//! The fixed scenarios of the outage benchmark. In each, one event happens to one of three members.

use super::scenario::{Cut, Distance, Load, Role, Round, Scenario, Security, Setting, Step};
use clap::ValueEnum;

const RESTARTS: usize = 20;
/// The number of values of 100 kB that a member misses before a slow catch-up.
const MISSED_VALUES: u32 = 150;
/// Quorate needs about this long to receive them on the slow link. etcd may never catch up.
const CATCH_UP: Step = wait(25);
/// How long the client continues after an event. A lease that is no longer renewed expires by then.
const AFTERMATH: Step = wait(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Event {
    Restarts,
    Removal,
    Replacement,
    SlowCatchUp,
    RestartWithoutDns,
    ResetConnections,
    SilentConnections,
    Partition,
    StalledDisk,
    Freeze,
    FreezeWithPings,
}

const fn wait(seconds: u64) -> Step {
    Step::Wait { ms: 1000 * seconds }
}

pub fn scenario(event: Event, is_on_leader: bool, is_tls: bool) -> Scenario {
    let (victim, other) = match is_on_leader {
        true => (Role::LEADER, Role::FOLLOWER),
        false => (Role::FOLLOWER, Role::LEADER),
    };
    let setting = Setting {
        members: 3,
        distance: Distance::Loopback,
        loss_per_mille: 0,
        memory_mib: None,
        security: match is_tls {
            true => Security::Tls,
            false => Security::Anonymous,
        },
        has_volumes: false,
        checks_readiness: false,
    };

    // etcd rejects a membership change in the first five seconds.
    let changes_members = matches!(event, Event::Removal | Event::Replacement);
    let mut steps = vec![wait(if changes_members { 6 } else { 2 })];
    steps.extend([Step::FindLeader, Step::Fault]);
    steps.extend(faults(event, victim, other));

    let has_pings = event == Event::FreezeWithPings;
    let rounds = vec![Round {
        leader: None,
        victim,
        load: Load::Steady { has_pings },
        steps,
    }];
    Scenario { setting, rounds }
}

fn faults(event: Event, member: Role, through: Role) -> Vec<Step> {
    let stop = Step::Stop(member);
    let start = Step::Start(member);
    let remove = Step::Remove { member, through };
    let await_health = Step::AwaitHealth(member);

    match event {
        Event::Restarts => {
            let restart = [Step::FindLeader, stop, start, await_health, wait(1)];
            [restart.repeat(RESTARTS), vec![AFTERMATH]].concat()
        }
        Event::Removal => vec![remove, AFTERMATH],
        Event::Replacement => vec![
            remove,
            Step::Add { member, through },
            await_health,
            AFTERMATH,
        ],
        Event::SlowCatchUp => vec![
            stop,
            Step::Import {
                values: MISSED_VALUES,
            },
            Step::AwaitImport,
            Step::Throttle {
                member,
                mbit_per_s: 8,
            },
            start,
            CATCH_UP,
            AFTERMATH,
        ],
        Event::RestartWithoutDns => vec![Step::SilenceDns, stop, start, AFTERMATH],
        Event::ResetConnections => vec![Step::ResetConnections(member), AFTERMATH],
        Event::SilentConnections => vec![Step::SilenceConnections(member), AFTERMATH],
        Event::Partition => vec![Step::Cut(Cut::Member(member)), wait(30), Step::Reconnect],
        Event::StalledDisk => vec![
            Step::StallDisk(member),
            wait(1),
            Step::Stop(through),
            Step::Start(through),
            Step::Fault,
            wait(20),
            Step::ResumeDisk(member),
        ],
        Event::Freeze | Event::FreezeWithPings => {
            vec![Step::Freeze(member), wait(30), Step::Thaw(member)]
        }
    }
}
