//! Takes the clients of `cargo xtask outages` through a takeover and the way back. None may fare
//! worse than in a restart of etcd.

use super::histories::AUTH;
use super::pair::{Pair, TIMEOUT, Tools, retry};
use crate::outages;
use crate::outages::clients::Clients;
use crate::outages::routes::Target;
use crate::outages::scenario::{
    Activity, Client, Distance, Library, Load, Role, Round, Route, Scenario, Security, Setting,
    Step,
};
use crate::outages::verdict::{self, Harm, Measure};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Server};
use quorate_support::{shell, wait};
use serde_json::Value;

/// A client must fare worse in this many runs in a row, because elections take a random time.
const RUNS: usize = 3;

const SETTING: Setting = Setting {
    members: 3,
    distance: Distance::Loopback,
    loss_per_mille: 0,
    memory_mib: None,
    security: Security::Tls,
    has_volumes: false,
    checks_readiness: false,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    None,
    Password,
    Jwt,
}

struct Case<'a> {
    tools: &'a Tools,
    programs: &'a outages::tools::Tools,
    source: &'a Server,
    login: Login,
}

pub fn run(tools: &Tools) -> Result<()> {
    let programs = &outages::tools::Tools::install()?;
    for source in &tools.sources {
        for login in [Login::None, Login::Password, Login::Jwt] {
            let name = format!("{}, login: {login:?}", source.name);
            let case = Case {
                tools,
                programs,
                source,
                login,
            };

            let mut harms = case.harms().context(name.clone())?;
            for _ in 1..RUNS {
                if !harms.is_empty() {
                    harms = verdict::confirm(harms, &case.harms().context(name.clone())?);
                }
            }

            let harms = Vec::from_iter(harms.iter().map(Harm::to_string)).join("\n");
            ensure!(harms.is_empty(), "{name}, in (round 1) and back:\n{harms}");
            println!("switch: {name}: no client fares worse than in a restart of etcd");
        }
    }
    Ok(())
}

impl Case<'_> {
    fn harms(&self) -> Result<Vec<Harm>> {
        let token_flag = self.token_flag()?;
        // With the default cost, the logins of so many clients would take both cores for seconds.
        let flags = format!(
            "--bcrypt-cost=4 {}",
            token_flag.as_deref().unwrap_or_default()
        );
        let mut pair = Pair::new(self.tools, self.tools.start_etcd_with(self.source, &flags)?)?;
        pair.flags.extend(token_flag);
        if self.login != Login::None {
            let run = |line| self.tools.control(&pair.etcd, line).map(drop);
            AUTH.into_iter().try_for_each(run)?;
            pair.use_password()?;
        }

        let clients = self.start("restart", &pair.etcd)?;
        restart(&mut pair.etcd)?;
        let restarted = clients.finish()?;

        pair.mirror()?;
        let clients = self.start("in", &pair.ours)?;
        // etcd's metrics count the streams of the last round until it notices their end.
        retry(|| pair.admin("switch finish"))?;
        let there = clients.finish()?;

        let clients = self.start("back", &pair.ours)?;
        pair.leave(self.source)?;
        pair.hand_back()?;
        let back = clients.finish()?;

        let scenario = Scenario {
            setting: SETTING,
            rounds: vec![self.round(); 2],
        };
        let on_etcd: [Value; 2] = [restarted.clone(), restarted];
        let mut harms = verdict::compare(&scenario, true, &[there, back], &on_etcd)?;

        // HTTP/1 needs a connection for each held request. In a restart, those fail instead.
        harms.retain(|harm| {
            (harm.client.library, harm.measure) != (Library::Gateway, Measure::Reconnections)
        });
        Ok(harms)
    }

    fn token_flag(&self) -> Result<Option<String>> {
        if self.login != Login::Jwt {
            return Ok(None);
        }

        let key = self.tools.path("jwt.key");
        shell::output("openssl", &["genrsa", "-traditional", "-out", &key])?;
        Ok(Some(format!(
            "--auth-token=jwt,priv-key={key},sign-method=RS256"
        )))
    }

    fn start(&self, name: &str, cluster: &Cluster) -> Result<Clients> {
        let target = Target {
            cluster,
            leader: 0,
            setting: &SETTING,
            tools: self.programs,
        };
        let password = (self.login != Login::None).then_some("secret");

        let mut clients = Clients::start(name, &self.round(), &target, password)?;
        clients.command("fault")?;
        Ok(clients)
    }

    fn round(&self) -> Round {
        let watch = |is_busy, requires_leader| Activity::Watch {
            is_busy,
            requires_leader,
        };
        let lease = |ttl_s, is_slow| Activity::Lease { ttl_s, is_slow };
        let activities = [
            watch(true, false),
            watch(true, true),
            watch(false, false),
            lease(10, false),
            lease(9, true),
            Activity::HoldLock { ttl_s: 10 },
            Activity::AwaitLock,
            Activity::Requests { timeout_s: 5 },
            Activity::Retries,
            Activity::Nothing,
        ];

        let mut ways = vec![
            (Library::Go, Route::AllMembers),
            (Library::Go, Route::Member(Role::FOLLOWER)),
            (Library::Go, Route::Balancer),
            (Library::Grpcio, Route::Member(Role::LEADER)),
        ];
        // With auth, etcd's gateway rejects a client certificate that has a common name.
        if self.login == Login::None {
            ways.push((Library::Gateway, Route::Member(Role::LEADER)));
            ways.push((Library::Go, Route::Proxy(Role::LEADER)));
        }

        let clients = ways.into_iter().flat_map(|(library, route)| {
            activities.map(|activity| Client {
                activity,
                library,
                route,
            })
        });
        Round {
            leader: None,
            victim: Role::LEADER,
            load: Load::Clients(clients.collect()),
            steps: vec![Step::Fault],
        }
    }
}

/// Restarts all members at the same time, as their service managers would.
fn restart(etcd: &mut Cluster) -> Result<()> {
    (0..etcd.size()).try_for_each(|slot| shell::signal(etcd.pid(slot), "TERM"))?;
    wait::until("etcd to stop", TIMEOUT, || {
        (0..etcd.size()).all(|slot| etcd.exit_status(slot).is_some())
    })?;

    (0..etcd.size()).try_for_each(|slot| etcd.spawn(slot, &[]))?;
    etcd.wait_healthy()
}
