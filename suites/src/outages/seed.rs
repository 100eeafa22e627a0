//! Turns a seed into a scenario. The same seed always gives the same one.

use super::scenario::{
    Activity, Client, Cut, Distance, Library, Load, Program, Role, Round, Route, Scenario,
    Security, Setting, Step,
};
use crate::compat::Generator;
use std::collections::BTreeSet;

const CLIENTS_PER_ROUND: usize = 50;
/// A multiple of this is about connections: proxies, large fleets and clients that vanish.
const CONNECTIONS_SEEDS: u64 = 5;
/// A seed gets further rounds while they fit into this time.
const SEED_MS: u64 = 50_000;
/// About how long the clients of a round need to start and to recover.
const ROUND_OVERHEAD_MS: u64 = 8000;
/// The lengths of interruptions. Most timeouts are a few seconds, so short ones are more common.
const INTERRUPTIONS_S: [u64; 12] = [1, 2, 3, 3, 4, 5, 6, 8, 10, 14, 20, 30];
/// How long a process stays down. A client's pauses between connection attempts grow with this.
const DOWNTIMES_S: [u64; 5] = [0, 1, 3, 7, 12];
const LONG_FAULTS_S: [u64; 4] = [5, 8, 12, 18];
/// This many values of 100 kB need several watch responses with any memory limit.
const REPLAYED_VALUES: u32 = 60;
const IMPORTED_VALUES_MAX: u32 = 100;

struct Dice(Generator);

impl Dice {
    fn new(seed: u64) -> Self {
        // Without this mixing, consecutive seeds would make related choices.
        let spread = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mixed = (spread ^ (spread >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        Self(Generator::new(mixed ^ (mixed >> 29)))
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit)
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Waits for one of these numbers of seconds, and up to half a second more.
    fn wait(&mut self, choices_s: &[u64]) -> Step {
        let ms = 1000 * self.pick(choices_s) + 100 * self.below(6) as u64;
        Step::Wait { ms }
    }
}

pub fn scenario(seed: u64) -> Scenario {
    let mut dice = Dice::new(seed);
    let setting = setting(&mut dice);
    if seed.is_multiple_of(CONNECTIONS_SEEDS) {
        return connections(&mut dice, setting);
    }

    let mut rounds = vec![round(&mut dice, &setting)];
    for _ in 0..3 {
        rounds.push(round(&mut dice, &setting));
        if planned_ms(&rounds) > SEED_MS {
            rounds.pop();
        }
    }
    Scenario { setting, rounds }
}

/// Restarts a member behind HTTP/2 proxies, and then one with a fleet. Finally, clients vanish.
fn connections(dice: &mut Dice, mut setting: Setting) -> Scenario {
    let victim = dice.pick(&[Role::LEADER, Role::FOLLOWER]);
    let on_victim = Route::Member(victim);
    let crowd = |activity| {
        let crowd = Client {
            activity,
            library: Library::Go,
            route: on_victim,
        };
        [ordinary_clients(on_victim), vec![crowd]].concat()
    };
    // etcd would need minutes for the logins of a fleet.
    if setting.security == Security::Password {
        setting.security = Security::Anonymous;
    }

    let mut proxied = Vec::new();
    for route in [Program::Haproxy, Program::Nginx].map(|it| Route::Http2(it, victim)) {
        proxied.extend(ordinary_clients(route));
        proxied.push(Client {
            activity: Activity::LargeValues,
            library: Library::Go,
            route,
        });
    }

    let mut restart = || {
        let end = dice.pick(&[Step::Stop(victim), Step::Kill(victim)]);
        let downtime = dice.wait(&DOWNTIMES_S[..3]);
        vec![
            dice.wait(&[3, 4]),
            Step::Fault,
            end,
            downtime,
            Step::Start(victim),
        ]
    };
    let [first, second] = [restart(), restart()];
    let values = REPLAYED_VALUES;
    let mut vanishing = vec![Step::Fault, Step::Vanish, Step::Import { values }];
    vanishing.extend([Step::AwaitImport, dice.wait(&[3, 5])]);

    let rounds = [
        (proxied, first),
        (crowd(Activity::Fleet), second),
        (crowd(Activity::Vanishing), vanishing),
    ];
    let rounds = rounds.map(|(clients, steps)| Round {
        leader: Some(dice.below(setting.members)),
        victim,
        load: Load::Clients(clients),
        steps,
    });
    Scenario {
        setting,
        rounds: rounds.to_vec(),
    }
}

/// Returns a few gRPC clients that watch, renew and write through one route.
fn ordinary_clients(route: Route) -> Vec<Client> {
    let activities = [
        Activity::Watch {
            is_busy: true,
            requires_leader: false,
        },
        Activity::Lease {
            ttl_s: 10,
            is_slow: false,
        },
        Activity::Requests { timeout_s: 5 },
        Activity::Nothing,
    ];
    let with = |library| {
        activities.map(|activity| Client {
            activity,
            library,
            route,
        })
    };
    [with(Library::Go), with(Library::Grpcio)].concat()
}

fn planned_ms(rounds: &[Round]) -> u64 {
    let steps = rounds.iter().flat_map(|round| &round.steps);
    let waits = steps.map(|step| match step {
        Step::Wait { ms } => *ms,
        _ => 0,
    });
    waits.sum::<u64>() + ROUND_OVERHEAD_MS * rounds.len() as u64
}

fn setting(dice: &mut Dice) -> Setting {
    Setting {
        members: dice.pick(&[3, 3, 5]),
        distance: dice.pick(&[Distance::Loopback, Distance::Zones, Distance::Regions]),
        loss_per_mille: dice.pick(&[0, 0, 1, 10]),
        memory_mib: Some(dice.pick(&[256, 256, 1024, 4096])),
        security: dice.pick(&[Security::Anonymous, Security::Password, Security::Tls]),
        has_volumes: true,
        checks_readiness: dice.one_in(2),
    }
}

fn round(dice: &mut Dice, setting: &Setting) -> Round {
    let members = setting.members;
    let victim = dice.pick(&[Role::LEADER, Role::FOLLOWER]);

    let mut steps = Vec::new();
    if dice.one_in(4) {
        let values = REPLAYED_VALUES;
        steps.extend([Step::Import { values }, Step::AwaitImport]);
    }
    steps.push(dice.wait(&[1, 2, 3, 4, 5]));
    if !dice.one_in(3) {
        steps.push(Step::Compact);
    }

    steps.push(Step::Fault);
    steps.extend(match dice.below(16) {
        0..=5 => interruption(dice, victim),
        6..=7 => repeated_interruptions(dice, victim),
        8..=9 => slow_link(dice, victim),
        10..=11 => lost_quorum(dice, victim, members),
        12..=13 => restart(dice, victim),
        14 => full_volume(dice, victim),
        _ => role_change(dice, victim),
    });

    let has_import = steps.iter().any(|it| matches!(it, Step::Import { .. }));
    Round {
        leader: Some(dice.below(members)),
        victim,
        load: Load::Clients(clients(dice, victim, setting, has_import)),
        steps,
    }
}

fn cut(dice: &mut Dice, victim: Role) -> Step {
    Step::Cut(dice.pick(&[
        Cut::Member(victim),
        Cut::Member(victim),
        Cut::Member(victim),
        Cut::From(victim),
        Cut::To(victim),
        Cut::Between(Role::LEADER, Role::FOLLOWER),
        Cut::All,
        Cut::All,
    ]))
}

fn interruption(dice: &mut Dice, victim: Role) -> Vec<Step> {
    let length = dice.wait(&INTERRUPTIONS_S);
    vec![cut(dice, victim), length, Step::Reconnect]
}

fn repeated_interruptions(dice: &mut Dice, victim: Role) -> Vec<Step> {
    let once = [cut(dice, victim), dice.wait(&[1, 2, 3]), Step::Reconnect];

    let mut steps = once.to_vec();
    for _ in 0..dice.pick(&[1, 2]) {
        steps.push(dice.wait(&[2, 3]));
        if dice.one_in(2) {
            steps.push(Step::Compact);
        }
        steps.push(Step::Fault);
        steps.extend(once);
    }
    steps
}

/// Imports about as much as the link carries while it is slow, so that the member falls behind.
fn slow_link(dice: &mut Dice, victim: Role) -> Vec<Step> {
    let mbit_per_s = dice.pick(&[2, 8]);
    let seconds = dice.pick(&LONG_FAULTS_S);
    let values = IMPORTED_VALUES_MAX.min(mbit_per_s * seconds as u32 * 10 / 8);
    vec![
        Step::Throttle {
            member: victim,
            mbit_per_s,
        },
        Step::Import { values },
        dice.wait(&[seconds]),
        Step::Reconnect,
    ]
}

/// Kills the smallest majority, which includes the leader if that is the victim.
fn lost_quorum(dice: &mut Dice, victim: Role, members: usize) -> Vec<Step> {
    let majority = (victim.0..).take(members / 2 + 1).map(Role);

    let mut steps = Vec::from_iter(majority.clone().map(Step::Kill));
    steps.push(dice.wait(&DOWNTIMES_S[1..]));
    steps.extend(majority.map(Step::Start));
    steps
}

fn restart(dice: &mut Dice, victim: Role) -> Vec<Step> {
    let end = dice.pick(&[Step::Stop(victim), Step::Kill(victim)]);
    vec![end, dice.wait(&DOWNTIMES_S), Step::Start(victim)]
}

/// The import makes the data grow. Until then, a store may still have space in its own files.
fn full_volume(dice: &mut Dice, victim: Role) -> Vec<Step> {
    vec![
        Step::FillVolume(victim),
        Step::Import {
            values: REPLAYED_VALUES,
        },
        dice.wait(&LONG_FAULTS_S),
        Step::FreeVolume(victim),
    ]
}

/// Moves the leadership, and soon afterwards cuts off the old or the new leader.
fn role_change(dice: &mut Dice, victim: Role) -> Vec<Step> {
    vec![
        Step::MoveLeader(Role::FOLLOWER),
        dice.wait(&[0, 1, 2]),
        Step::Fault,
        Step::Cut(Cut::Member(victim)),
        dice.wait(&INTERRUPTIONS_S[..8]),
        Step::Reconnect,
    ]
}

fn clients(dice: &mut Dice, victim: Role, setting: &Setting, has_import: bool) -> Vec<Client> {
    let mut clients = BTreeSet::new();
    if has_import {
        // Each replay moves megabytes, so there are few of them.
        let routes = [Route::Proxy(victim), Route::Member(victim)];
        clients.extend(routes.map(|route| Client {
            activity: Activity::Replay,
            library: dice.pick(&[Library::Go, Library::Grpcio]),
            route,
        }));
    }

    while clients.len() < CLIENTS_PER_ROUND {
        let any_member = Role(dice.below(setting.members));
        let client = Client {
            activity: activity(dice),
            library: dice.pick(&[Library::Go, Library::Go, Library::Grpcio, Library::Gateway]),
            route: dice.pick(&[
                Route::Member(victim),
                Route::Member(victim),
                Route::Member(any_member),
                Route::AllMembers,
                Route::Balancer,
                Route::Proxy(victim),
            ]),
        };
        if client.is_possible(setting.security) {
            clients.insert(client);
        }
    }
    Vec::from_iter(clients)
}

fn activity(dice: &mut Dice) -> Activity {
    match dice.below(12) {
        0..=3 => Activity::Watch {
            is_busy: dice.one_in(2),
            requires_leader: dice.one_in(3),
        },
        4 => Activity::Lease {
            ttl_s: dice.pick(&[5, 10, 15]),
            is_slow: false,
        },
        5 => Activity::Lease {
            ttl_s: dice.pick(&[8, 9]),
            is_slow: true,
        },
        6 => Activity::HoldLock {
            ttl_s: dice.pick(&[10, 15]),
        },
        7 => Activity::AwaitLock,
        8 => Activity::Requests {
            timeout_s: dice.pick(&[2, 5]),
        },
        9..=10 => Activity::Retries,
        _ => Activity::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scenarios() -> impl Iterator<Item = Scenario> {
        (0..200).map(scenario)
    }

    #[test]
    fn outage_seed_always_gives_the_same_scenario() {
        assert_eq!(scenario(7), scenario(7));
        let texts = BTreeSet::from_iter(scenarios().map(|it| it.to_string()));
        assert_eq!(texts.len(), 200);
    }

    #[test]
    fn outage_seeds_cover_every_setting_fault_and_client() {
        let mut text = String::new();
        for scenario in scenarios() {
            text += &scenario.to_string();
            let clients = scenario.rounds.iter().flat_map(Round::clients);
            text.extend(clients.map(Client::to_string));
        }

        let expected = "3 members|5 members|on loopback|in zones|in regions| 0% loss| 1% loss|\
            256 MiB|4096 MiB|anonymous|passwords|mutual TLS|checks /readyz|checks the port|\
            cut off the leader; wait 1.|cut off follower 1; wait 30|cut off all|packets from|\
            packets to|separate|Mbit/s|kill follower 1; kill follower 2|stop the leader|\
            kill the leader; wait|fill the volume|s; compact; cut|let follower 1 lead|\
            busy watch (Go, on the leader)|quiet watch that requires a leader (JSON, all|\
            watch from the past (Go, grpc-proxy|fast renewals (grpcio, load balancer)|\
            slow renewals|lock holder|lock waiter|requests with|retried puts|idle client|\
            large values (Go, HAProxy|(grpcio, nginx|fleet of 900|that vanish|clients vanish";
        for part in expected.split('|') {
            assert!(text.contains(part), "{part}");
        }
    }

    #[test]
    fn outage_seed_takes_less_than_a_minute() {
        for scenario in scenarios() {
            assert!(planned_ms(&scenario.rounds) <= SEED_MS, "{scenario}");
        }
    }

    #[test]
    fn every_round_of_an_outage_seed_undoes_its_faults() {
        for round in scenarios().flat_map(|scenario| scenario.rounds) {
            let open_faults = round.steps.iter().map(|step| match step {
                Step::Cut(_) | Step::Throttle { .. } | Step::FillVolume(_) => 1,
                Step::Stop(_) | Step::Kill(_) => 1,
                Step::Reconnect | Step::FreeVolume(_) | Step::Start(_) => -1,
                _ => 0,
            });
            assert_eq!(open_faults.sum::<i32>(), 0, "{:?}", round.steps);
            assert!(round.faults() > 0);
        }
    }

    #[test]
    fn clients_of_an_outage_round_have_distinct_names() {
        for round in scenarios().flat_map(|scenario| scenario.rounds) {
            let names = BTreeSet::from_iter(round.clients().iter().map(Client::to_string));
            assert_eq!(names.len(), round.clients().len());
        }
    }
}
