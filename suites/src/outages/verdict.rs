//! Decides whether a client has fared worse on Quorate than on etcd. It does no I/O.
//!
//! `docs/internals/benchmarking.md` gives the reasons for the margins.

use super::scenario::{
    Activity, Client, Cut, LARGE_INTERVAL_MS, LARGE_SENDERS, Library, REQUEST_INTERVAL_MS,
    RETRY_TIMEOUT_MS, Role, Round, Route, Scenario, Security, Setting, Step,
};
use anyhow::{Context, Result};
use serde_json::Value;
use std::fmt;

/// The time that chance may add to each fault. An election takes one to two seconds.
const CHANCE_MS: u64 = 2000;
/// A count or a time may also exceed etcd's by this fraction of it.
const SHARE: u64 = 4;
/// How often each connection may be replaced in a fault: to leave a member, and to return to it.
const RECONNECTIONS_PER_FAULT: u64 = 2;
/// A member that is cut off or behind closes each connection that makes a call which needs a
/// quorum, and delays the next handshake by this time.
const HANDSHAKE_DELAY_MS: u64 = 500;
/// The figure that has the time from the last fault to the end of the outage.
const OUTAGE: &str = "milliseconds of outage";

/// Something that is counted for each client. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    EndedWatches,
    MissedEvents,
    LostLeases,
    LostLocks,
    OverwrittenValues,
    FailedRequests,
    Reconnections,
    Recovery,
}

impl Measure {
    const ALL: [Self; 8] = [
        Self::EndedWatches,
        Self::MissedEvents,
        Self::LostLeases,
        Self::LostLocks,
        Self::OverwrittenValues,
        Self::FailedRequests,
        Self::Reconnections,
        Self::Recovery,
    ];

    /// Returns whether a slow binary or a busy machine can make this figure of a client worse.
    fn depends_on_speed(self, client: &Client) -> bool {
        match self {
            Self::EndedWatches | Self::MissedEvents | Self::OverwrittenValues => false,
            // A holder must renew its lease in time, but a waiter's lease outlasts the round.
            Self::LostLocks => client.activity != Activity::AwaitLock,
            Self::LostLeases | Self::FailedRequests | Self::Reconnections | Self::Recovery => true,
        }
    }

    /// Returns the name in the clients' figures.
    pub const fn name(self) -> &'static str {
        match self {
            Self::EndedWatches => "ended watches",
            Self::MissedEvents => "missed events",
            Self::LostLeases => "lost leases",
            Self::LostLocks => "lost locks",
            Self::OverwrittenValues => "overwritten values",
            Self::FailedRequests => "failed requests",
            Self::Reconnections => "reconnections",
            Self::Recovery => "milliseconds to recover",
        }
    }
}

/// Reads one of a client's figures.
pub fn figure(figures: &Value, name: &str) -> Result<u64> {
    let found = figures[name].as_u64();
    found.with_context(|| format!("the clients have not reported the {name}"))
}

/// One way in which a client has fared worse on Quorate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The round's index in the scenario.
    pub round: usize,
    pub client: Client,
    pub measure: Measure,
    /// The figures of Quorate and of etcd in each run.
    pub runs: Vec<[u64; 2]>,
    /// The first errors that the client got from Quorate.
    pub errors: Vec<String>,
}

/// Returns whether a replay logs in for its second watch during the fault. That needs a quorum, and
/// so makes the client move again. Only the Go client logs in for each stream.
fn logs_in_during_fault(client: &Client, round: &Round, setting: &Setting) -> bool {
    let mut early_steps = round.steps.iter().take_while(|step| **step != Step::Fault);
    let has_replayed = early_steps.any(|step| *step == Step::AwaitImport);

    let logs_in = client.library == Library::Go && setting.security == Security::Password;
    client.activity == Activity::Replay && logs_in && !has_replayed
}

/// Returns how often a client may reconnect, because members steer it to the others.
fn reconnections(client: &Client, round: &Round, setting: &Setting) -> u64 {
    let members = setting.members;
    let connections = client.connections(members) as u64;
    let causes =
        (round.faults() + usize::from(logs_in_during_fault(client, round, setting))) as u64;
    let moves = causes * connections * RECONNECTIONS_PER_FAULT;

    // A balancer's clients stay on a member that is cut off, and move only if it falls behind.
    let is_throttle = |step: &Step| matches!(step, Step::Throttle { .. });
    let stays = client.route == Route::Balancer && !round.steps.iter().any(is_throttle);
    if stays || !client.needs_quorum() {
        return moves;
    }

    let affected = match round.steps.contains(&Step::Cut(Cut::All)) {
        true => connections,
        false => client.copies(members) as u64,
    };
    moves + affected * round.network_fault_ms() / HANDSHAKE_DELAY_MS
}

/// Returns how many leases a client may lose that it has kept on etcd.
fn lease_margin(on_etcd: &Value, client: &Client, round: &Round) -> Result<u64> {
    let close_calls = figure(on_etcd, "close calls")?;

    // No renewal is confirmed if the client's only member is a follower that receives no packets.
    let is_trapped = match client.route {
        Route::Member(role) | Route::Proxy(role) => {
            role != Role::LEADER && round.steps.contains(&Step::Cut(Cut::To(role)))
        }
        Route::AllMembers | Route::Balancer | Route::Http2(..) => false,
    };
    match is_trapped {
        true => Ok(close_calls + figure(on_etcd, "unconfirmed leases")?),
        false => Ok(close_calls),
    }
}

/// Returns the highest figure on Quorate that is not worse than the client's figures on etcd.
fn limit(
    measure: Measure,
    [on_quorate, on_etcd]: [&Value; 2],
    client: &Client,
    round: &Round,
    setting: &Setting,
) -> Result<u64> {
    let theirs = figure(on_etcd, measure.name())?;
    let copies = client.copies(setting.members) as u64;
    let faults = round.faults() as u64;
    let interval_ms = match client.activity {
        Activity::Retries => RETRY_TIMEOUT_MS + REQUEST_INTERVAL_MS,
        Activity::LargeValues => LARGE_INTERVAL_MS / LARGE_SENDERS as u64,
        _ => REQUEST_INTERVAL_MS,
    };
    // These are the requests of one copy, or the events of its watch, in the time that chance adds.
    let by_chance = faults * CHANCE_MS.div_ceil(interval_ms);

    let margin = match measure {
        // If etcd lets a write return, chance decides how many copies it hits.
        Measure::OverwrittenValues if theirs > 0 => copies,
        Measure::EndedWatches | Measure::OverwrittenValues => 0,
        // If etcd misses events too, their number depends on when its watch was replaced.
        Measure::MissedEvents if theirs > 0 => theirs / SHARE + copies * by_chance,
        Measure::MissedEvents => 0,
        Measure::LostLeases | Measure::LostLocks => lease_margin(on_etcd, client, round)?,
        Measure::FailedRequests if client.activity == Activity::Nothing => 0,
        // A fault that fails few requests on etcd has not reached all copies.
        Measure::FailedRequests => theirs / SHARE + theirs.clamp(by_chance, copies * by_chance),
        Measure::Reconnections => theirs / SHARE + reconnections(client, round, setting),
        // etcd needs seconds to stop, so its clients are without their member for longer.
        Measure::Recovery => {
            let lead = figure(on_etcd, OUTAGE)?.saturating_sub(figure(on_quorate, OUTAGE)?);
            theirs / SHARE + CHANCE_MS + lead
        }
    };
    Ok(theirs + margin)
}

/// Compares the figures of each round that both stores have played. Unless `is_timed` is set, it
/// leaves out those that depend on speed.
pub fn compare(
    scenario: &Scenario,
    is_timed: bool,
    on_quorate: &[Value],
    on_etcd: &[Value],
) -> Result<Vec<Harm>> {
    let mut harms = Vec::new();
    for (index, (ours, theirs)) in on_quorate.iter().zip(on_etcd).enumerate() {
        let round = &scenario.rounds[index];
        for client in round.clients() {
            let ours = &ours[client.to_string()];
            let theirs = &theirs[client.to_string()];
            let errors = ours["errors"].as_array().into_iter().flatten();
            let errors = errors.filter_map(Value::as_str).map(str::to_owned);

            let is_judged = |it: &Measure| is_timed || !it.depends_on_speed(client);
            for measure in Measure::ALL.into_iter().filter(is_judged) {
                let found = figure(ours, measure.name())?;
                if found > limit(measure, [ours, theirs], client, round, &scenario.setting)? {
                    harms.push(Harm {
                        round: index,
                        client: *client,
                        measure,
                        runs: vec![[found, figure(theirs, measure.name())?]],
                        errors: errors.clone().collect(),
                    });
                }
            }
        }
    }
    Ok(harms)
}

/// Returns the suspected harms that another run has shown again, with the figures of both.
pub fn confirm(suspected: Vec<Harm>, again: &[Harm]) -> Vec<Harm> {
    let subject = |harm: &Harm| (harm.round, harm.client, harm.measure);
    let confirmed = suspected.into_iter().filter_map(|mut harm| {
        let repeated = again.iter().find(|it| subject(it) == subject(&harm))?;
        harm.runs.extend(&repeated.runs);
        Some(harm)
    });
    confirmed.collect()
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let side = |store: usize| {
            Vec::from_iter(self.runs.iter().map(|run| run[store].to_string())).join(", ")
        };
        let round = self.round + 1;
        let name = self.measure.name();

        write!(f, "  round {round}, {}: {name}: ", self.client)?;
        write!(f, "{} on Quorate, and {} on etcd", side(0), side(1))?;
        self.errors
            .iter()
            .try_for_each(|error| write!(f, "\n      {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::scenario::Load;
    use super::super::seed;
    use super::*;
    use serde_json::json;

    const ON_LEADER: Client = Client {
        activity: Activity::Requests { timeout_s: 2 },
        library: Library::Go,
        route: Route::Member(Role::LEADER),
    };
    const BALANCED: Client = Client {
        route: Route::Balancer,
        ..ON_LEADER
    };

    /// Returns three members with one client and one fault.
    fn scenario(client: Client) -> Scenario {
        let mut scenario = seed::scenario(0);
        scenario.setting.members = 3;
        scenario.rounds[0].load = Load::Clients(vec![client]);
        scenario.rounds[0].steps = vec![Step::Fault];
        scenario
    }

    /// Returns the figures of one round, in which all but the given ones are zero.
    fn figures(client: Client, given: &[(&str, u64)]) -> [Value; 1] {
        let mut figures = json!({"close calls": 0, OUTAGE: 0});
        for measure in Measure::ALL {
            figures[measure.name()] = json!(0);
        }
        for (name, value) in given {
            figures[name] = json!(value);
        }
        [json!({client.to_string(): figures})]
    }

    fn harms(client: Client, ours: &[(&str, u64)], theirs: &[(&str, u64)]) -> Vec<Harm> {
        let [ours, theirs] = [ours, theirs].map(|given| figures(client, given));
        compare(&scenario(client), true, &ours, &theirs).unwrap()
    }

    /// Returns the lowest figure that counts as worse than etcd's.
    fn first_worse(client: Client, measure: Measure, theirs: u64) -> u64 {
        let name = measure.name();
        let is_worse = |ours: &u64| !harms(client, &[(name, *ours)], &[(name, theirs)]).is_empty();
        (theirs..).find(is_worse).unwrap()
    }

    #[test]
    fn one_loss_that_etcd_avoids_is_worse() {
        for &measure in &Measure::ALL[..5] {
            assert_eq!(first_worse(BALANCED, measure, 0), 1, "{measure:?}");
        }
        assert_eq!(first_worse(BALANCED, Measure::EndedWatches, 2), 3);
    }

    #[test]
    fn counts_and_times_have_their_stated_margins() {
        assert_eq!(first_worse(ON_LEADER, Measure::FailedRequests, 0), 5);
        assert_eq!(first_worse(ON_LEADER, Measure::FailedRequests, 40), 55);
        assert_eq!(first_worse(BALANCED, Measure::FailedRequests, 0), 5);
        assert_eq!(first_worse(BALANCED, Measure::FailedRequests, 40), 63);
        assert_eq!(first_worse(ON_LEADER, Measure::Reconnections, 0), 3);
        assert_eq!(first_worse(ON_LEADER, Measure::Recovery, 4000), 7001);
        assert_eq!(first_worse(ON_LEADER, Measure::MissedEvents, 20), 30);
        assert_eq!(first_worse(BALANCED, Measure::OverwrittenValues, 1), 5);
    }

    #[test]
    fn only_a_direct_client_that_needs_a_quorum_may_reconnect_in_a_partition() {
        let mut scenario = scenario(ON_LEADER);
        let mut round = scenario.rounds.remove(0);
        let wait = Step::Wait { ms: 10_000 };
        let cut = Step::Cut(Cut::Member(Role::LEADER));
        round.steps = vec![wait, Step::Fault, cut, wait, Step::Reconnect, wait];
        let watcher = Client {
            activity: Activity::Watch {
                is_busy: true,
                requires_leader: false,
            },
            ..ON_LEADER
        };

        assert_eq!(reconnections(&ON_LEADER, &round, &scenario.setting), 22);
        assert_eq!(reconnections(&watcher, &round, &scenario.setting), 2);
        assert_eq!(reconnections(&BALANCED, &round, &scenario.setting), 6);
    }

    #[test]
    fn replay_may_move_once_more_only_if_it_logs_in_during_the_fault() {
        let limit = |library, security, steps: &[Step]| {
            let replay = Client {
                activity: Activity::Replay,
                library,
                ..ON_LEADER
            };
            let mut scenario = scenario(replay);
            scenario.setting.security = security;
            scenario.rounds[0].steps = steps.to_vec();
            reconnections(&replay, &scenario.rounds[0], &scenario.setting)
        };
        let during = [Step::Fault, Step::AwaitImport];
        let before = [Step::AwaitImport, Step::Fault];

        assert_eq!(limit(Library::Go, Security::Password, &during), 4);
        assert_eq!(limit(Library::Go, Security::Password, &before), 2);
        assert_eq!(limit(Library::Go, Security::Tls, &during), 2);
        assert_eq!(limit(Library::Grpcio, Security::Password, &during), 2);
    }

    #[test]
    fn shorter_outage_counts_toward_the_recovery() {
        let ours = [(Measure::Recovery.name(), 5000), (OUTAGE, 1000)];
        assert_eq!(harms(ON_LEADER, &ours, &[(OUTAGE, 4000)]), []);
        assert_eq!(harms(ON_LEADER, &ours, &[(OUTAGE, 3999)]).len(), 1);
    }

    #[test]
    fn idle_client_may_not_fail_its_only_request() {
        let idle = Client {
            activity: Activity::Nothing,
            ..ON_LEADER
        };
        assert_eq!(first_worse(idle, Measure::FailedRequests, 0), 1);
    }

    #[test]
    fn lease_that_etcd_has_only_just_kept_may_be_lost() {
        let on_etcd = [("close calls", 1)];
        assert_eq!(harms(BALANCED, &[("lost leases", 1)], &on_etcd), []);
        assert_eq!(harms(BALANCED, &[("lost leases", 2)], &on_etcd).len(), 1);
    }

    #[test]
    fn unconfirmed_lease_may_be_lost_only_on_a_follower_that_receives_no_packets() {
        let on_etcd = json!({"close calls": 0, "unconfirmed leases": 1});
        let mut round = scenario(ON_LEADER).rounds.remove(0);
        let [leader, follower] = [Role::LEADER, Role::FOLLOWER];

        for (route, cut, expected) in [
            (Route::Member(follower), Cut::To(follower), 1),
            (Route::Proxy(follower), Cut::To(follower), 1),
            (Route::AllMembers, Cut::To(follower), 0),
            (Route::Balancer, Cut::To(follower), 0),
            (Route::Member(Role(2)), Cut::To(follower), 0),
            (Route::Member(leader), Cut::To(leader), 0),
            (Route::Member(follower), Cut::From(follower), 0),
            (Route::Member(follower), Cut::Member(follower), 0),
        ] {
            round.steps = vec![Step::Fault, Step::Cut(cut)];
            let margin = lease_margin(&on_etcd, &Client { route, ..ON_LEADER }, &round);
            assert_eq!(margin.unwrap(), expected, "{route:?} with {cut:?}");
        }
    }

    #[test]
    fn harm_is_confirmed_only_if_the_same_measure_is_worse_again() {
        let first = harms(ON_LEADER, &[("lost leases", 1), ("reconnections", 9)], &[]);
        let second = harms(ON_LEADER, &[("lost locks", 1), ("reconnections", 8)], &[]);

        let confirmed = Vec::from_iter(confirm(first, &second).iter().map(Harm::to_string));
        let expected = "  round 1, requests with a timeout of 2 s (Go, on the leader): \
                        reconnections: 9, 8 on Quorate, and 0, 0 on etcd";
        assert_eq!(confirmed, [expected]);
    }

    #[test]
    fn untimed_comparison_judges_only_what_speed_cannot_change() {
        let judged = |activity| {
            let client = Client {
                activity,
                ..ON_LEADER
            };
            let ours = figures(client, &Measure::ALL.map(|it| (it.name(), 9999)));
            let harms = compare(&scenario(client), false, &ours, &figures(client, &[]));
            Vec::from_iter(harms.unwrap().iter().map(|harm| harm.measure.name()))
        };

        let always = ["ended watches", "missed events", "overwritten values"];
        assert_eq!(judged(Activity::HoldLock { ttl_s: 10 }), always);
        assert!(judged(Activity::AwaitLock).contains(&"lost locks"));
    }

    #[test]
    fn client_without_figures_is_an_error() {
        let ours = figures(BALANCED, &[]);
        assert!(compare(&scenario(ON_LEADER), true, &ours, &ours).is_err());
    }
}
