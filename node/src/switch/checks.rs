//! The checks before a takeover. The status shows the same ones that an attempt enforces.
//!
//! Besides the `preconditions` of both directions, they cover what the fence and the mirror need.

use super::mirror::HISTORY_PERCENT_MAX;
use super::preconditions::{Member, alarm_blocker, quota_blocker, require_none, unmet};
use super::{Fault, Gauges, Head, INTERVAL, Switcher};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_api::client::Endpoint;
use quorate_kv::switch::{Plan, Switch};
use quorate_kv::{Alarm, LeaseId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The default deadline of an attempt, for which the status checks.
const DEADLINE_MS: u64 = 2000;
const LAG_MAX: Duration = Duration::from_millis(100);
/// The lag is acceptable if one of this many measurements is.
const LAG_SAMPLES: usize = 20;
/// The number of TTLs that are requested at a time.
const CONCURRENT_LEASES: usize = 50;
const IGNORE: &str = "or use --ignore-direct-clients if no client can reach etcd directly";

/// The result of all checks.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The number of revisions that the copy is behind.
    pub lag: Option<i64>,
    /// What prevents the next step, each with its remedy.
    pub blockers: Vec<String>,
    /// What deserves attention, but prevents nothing.
    pub warnings: Vec<String>,
}

/// What the preconditions need to know about etcd.
#[derive(Default)]
struct Facts {
    /// The alarms, except for the fences that are about to be lifted.
    alarms: Vec<Alarm>,
    voters: BTreeSet<u64>,
    members: Vec<Result<(Head, Gauges), Fault>>,
    keeps_up: bool,
    /// The granted TTLs, or `None` if reading them takes over half of the deadline.
    leases: Option<BTreeMap<LeaseId, u64>>,
}

fn blockers(facts: &Facts, plan: &Plan) -> Vec<String> {
    let mut found = Vec::from_iter(facts.alarms.iter().map(|it| alarm_blocker("etcd", *it)));
    if !facts.keeps_up {
        found.push(format!(
            "the copy is more than {LAG_MAX:?} behind etcd. Wait, or look for a warning in the \
             leader's status"
        ));
    }
    let mut unchecked = facts.voters.clone();
    for member in &facts.members {
        match member {
            Ok((head, gauges)) => {
                unchecked.remove(&head.member);
                let name = format!("etcd's member {:x}", head.member);
                found.extend(quota_blocker(&name, gauges.used_percent));
            }
            Err(fault @ Fault::OtherCluster(_)) => found.push(fault.to_string()),
            Err(_) if plan.ignores_direct_clients => {}
            Err(fault) => found.push(format!(
                "cannot check for direct clients: {fault}. Fix that, {IGNORE}"
            )),
        }
    }
    if !plan.ignores_direct_clients && facts.members.iter().all(Result::is_ok) {
        let unlisted =
            |id| format!("etcd's member {id:x} is not in --switch-from. Add it, {IGNORE}");
        found.extend(unchecked.iter().map(unlisted));
    }
    let shortest = facts
        .leases
        .as_ref()
        .map(|all| all.iter().min_by_key(|(_, ttl)| **ttl));
    match shortest {
        None => found.push(
            "reading etcd's leases takes over half of the deadline. Use a longer one".to_owned(),
        ),
        Some(Some((id, ttl))) if ttl.saturating_mul(500) < plan.deadline_ms => found.push(format!(
            "the lease {:x} has a TTL of {ttl} s, and could expire during an attempt. Use a \
             deadline of at most {}ms",
            id.0,
            ttl * 500
        )),
        Some(_) => {}
    }
    found
}

/// Merges the blockers of etcd's members. One that is down has no clients, so it is ignored unless
/// all are down. Any other member that could not be checked is a blocker.
fn merge_blockers(members: Vec<Result<Vec<String>, Fault>>) -> BTreeSet<String> {
    let are_all_down = members.iter().all(Result::is_err);
    let blockers = |member| match member {
        Ok(blockers) => blockers,
        Err(Fault::Unreachable(_)) if !are_all_down => Vec::new(),
        Err(fault) => vec![fault.to_string()],
    };
    members.into_iter().flat_map(blockers).collect()
}

impl Switcher {
    /// Runs all checks for an attempt with the default settings.
    pub(super) async fn findings(&self, switch: &Switch) -> Findings {
        let plan = Plan {
            deadline_ms: DEADLINE_MS,
            ..Plan::default()
        };
        let mut findings = Findings {
            blockers: self.shared_blockers(switch, &plan).await,
            ..Findings::default()
        };
        if let Ok((_, head)) = self.source(switch).await {
            findings.lag = self
                .reader()
                .ok()
                .map(|ours| (head.revision.0 - ours.revision().0).max(0));
            findings.blockers.extend(self.own_blockers(switch).await);
            let names = self.advertised_names();
            let covers = self.etcd().check_its_tls(&self.setup.urls[0], &names).await;
            findings
                .warnings
                .extend(covers.err().map(|fault| fault.to_string()));
        }
        if self.local.lock().room.used_percent > HISTORY_PERCENT_MAX {
            findings.warnings.push(format!(
                "this store is over {HISTORY_PERCENT_MAX}% full, so it keeps no more history than \
                 etcd, and idle watchers may list again. Raise its quota or its memory limit"
            ));
        }
        findings
    }

    pub(super) async fn renew_findings(&self) {
        loop {
            self.sleep(INTERVAL).await;
            let is_wanted = std::mem::take(&mut self.local.lock().wants_findings);
            if is_wanted && let Ok(switch) = self.record() {
                let findings = self.findings(&switch).await;
                self.local.lock().findings = Some(findings);
            }
        }
    }

    pub(super) async fn require_preconditions(&self, switch: &Switch) -> Result<(), Fault> {
        require_none(&self.shared_blockers(switch, &switch.plan).await)
    }

    /// Checks what is the same for all members.
    async fn shared_blockers(&self, switch: &Switch, plan: &Plan) -> Vec<String> {
        if let Some(how) = &switch.divergence {
            return vec![format!(
                "mirroring has stopped, because {how}. Point the clients at etcd, and start over \
                 with empty data directories"
            )];
        }
        let mut found = self.absent_members();
        match self.facts(switch, plan).await {
            Ok(facts) => found.extend(blockers(&facts, plan)),
            Err(fault) => found.push(fault.to_string()),
        }
        found
    }

    pub(super) fn absent_members(&self) -> Vec<String> {
        let status = self.setup.handle.status();
        let absent = status
            .peers
            .iter()
            .filter(|peer| peer.id != status.member_id && !peer.connected);
        absent
            .map(|peer| {
                format!(
                    "member {:x} is not connected. Start it, or stop and remove it",
                    peer.id
                )
            })
            .collect()
    }

    /// Checks whether this member can serve etcd's clients.
    pub(super) async fn own_blockers(&self, switch: &Switch) -> Vec<String> {
        if let Err(shortage) = self.check_room() {
            return vec![shortage.to_string()];
        }

        // etcd's members can differ, so each one that is up must show its rules.
        let own = self.own_member();
        let check = async |url: &String| {
            self.head(switch, url).await?;
            Ok(match self.etcd().rules(url).await {
                Ok(rules) => unmet(rules, &own),
                Err(fault) => vec![fault.to_string()],
            })
        };
        let mut found = merge_blockers(join_all(self.setup.urls.iter().map(check)).await);

        let names = &self.advertised_names() | &self.port.names();
        let tls = self.etcd().check_our_tls(&names).await;
        found.extend(tls.err().map(|fault| fault.to_string()));
        Vec::from_iter(found)
    }

    pub(super) fn own_member(&self) -> Member {
        let has_auth = self.reader().is_ok_and(|it| it.auth().status.enabled);
        let mut rules = self.setup.rules;
        rules.certificates_are_users &= has_auth;

        Member {
            name: "Quorate".to_owned(),
            alarms: self.reader().map(|it| it.alarms()).unwrap_or_default(),
            used_percent: self.local.lock().room.used_percent,
            rules,
        }
    }

    fn advertised_names(&self) -> BTreeSet<String> {
        let status = self.setup.handle.status();
        let own = status
            .members
            .iter()
            .filter(|member| member.id == status.member_id);
        let urls = own
            .flat_map(|member| &member.client_urls)
            .flat_map(|url| Endpoint::parse(url));
        urls.filter(|url| url.is_secure() == Some(true))
            .map(|url| url.host().to_owned())
            .collect()
    }

    async fn facts(&self, switch: &Switch, plan: &Plan) -> Result<Facts, Fault> {
        let (url, _) = self.source(switch).await?;
        let mut facts = Facts {
            alarms: self.etcd().alarms(&url).await?,
            voters: self.etcd().voters(&url).await?,
            ..Facts::default()
        };
        facts
            .alarms
            .retain(|alarm| !switch.owns_fence(alarm.member));
        let members = Vec::from_iter(
            self.setup
                .urls
                .iter()
                .map(|url| self.member_facts(switch, url)),
        );
        facts.members = join_all(members).await;
        let trial = self.within(
            Duration::from_millis(plan.deadline_ms / 2),
            self.read_leases(&url),
        );
        facts.leases = trial.await.transpose()?.map(|(leases, _)| leases);
        for _ in 0..LAG_SAMPLES {
            let revision = self.head(switch, &url).await?.revision;
            facts.keeps_up = self.within(LAG_MAX, self.reach(revision)).await.is_some();
            if facts.keeps_up {
                break;
            }
        }
        Ok(facts)
    }

    async fn member_facts(&self, switch: &Switch, url: &str) -> Result<(Head, Gauges), Fault> {
        Ok((
            self.head(switch, url).await?,
            self.etcd().gauges(url).await?,
        ))
    }

    /// Returns the granted TTL of each lease, and whether every listed lease still existed.
    pub(super) async fn read_leases(
        &self,
        url: &str,
    ) -> Result<(BTreeMap<LeaseId, u64>, bool), Fault> {
        let ids = self.etcd().leases(url).await?;
        let ttls = stream::iter(ids.clone()).map(|id| self.etcd().granted_ttl(url, id));
        let ttls: Vec<Option<u64>> = ttls.buffered(CONCURRENT_LEASES).try_collect().await?;
        let leases = BTreeMap::from_iter(
            ids.iter()
                .zip(ttls)
                .filter_map(|(id, ttl)| Some((*id, ttl?))),
        );
        let is_complete = leases.len() == ids.len();
        Ok((leases, is_complete))
    }

    /// Describes streams in etcd that are not the mirror's. Their clients would read outdated data
    /// after the takeover, and renew locks that this cluster lets expire.
    pub(super) async fn direct_clients(&self) -> Result<Option<String>, Fault> {
        let urls = &self.setup.urls;
        let watched = self.local.lock().watched.clone();
        let gauges = join_all(urls.iter().map(|url| self.etcd().gauges(url))).await;
        let local = self.local.lock();
        // Two URLs can lead to one member.
        let member = |url: &String| Some(local.probes.get(url)?.as_ref().ok()?.member);
        let own = watched
            .as_ref()
            .filter(|_| local.watched == watched)
            .and_then(member);
        for (url, gauges) in urls.iter().zip(gauges) {
            let streams = gauges?
                .streams
                .saturating_sub(u64::from(own.is_some() && own == member(url)));
            if streams > 0 {
                return Ok(Some(format!(
                    "clients are connected to {url} directly (watch and keep-alive streams: \
                     {streams}). Point them at Quorate, and turn off their endpoint sync. A node \
                     that has started its own mirror instead of joining also counts"
                )));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_kv::AlarmKind;

    fn found(ignores_direct_clients: bool, change: impl Fn(&mut Facts)) -> String {
        let head = Head {
            cluster: 1,
            member: 7,
            revision: Default::default(),
        };
        let mut facts = Facts {
            alarms: Vec::new(),
            voters: [7].into(),
            members: vec![Ok((head, Gauges::default()))],
            keeps_up: true,
            leases: Some([(LeaseId(1), 4)].into()),
        };
        change(&mut facts);
        let plan = Plan {
            deadline_ms: 2000,
            ignores_direct_clients,
            ..Plan::default()
        };
        blockers(&facts, &plan).concat()
    }

    #[test]
    fn each_unmet_precondition_is_named() {
        assert_eq!(found(false, |_| {}), "");
        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member: 7,
        };
        assert!(found(true, |facts| facts.alarms.push(alarm)).contains("NOSPACE"));
        assert!(found(true, |facts| facts.keeps_up = false).contains("behind etcd"));
        assert!(found(true, |facts| facts.leases = None).contains("half of the deadline"));
        assert!(
            found(true, |facts| facts.leases = Some([(LeaseId(1), 3)].into()))
                .contains("at most 1500ms")
        );
        assert!(
            found(true, |facts| facts.members[0]
                .as_mut()
                .unwrap()
                .1
                .used_percent = 81)
            .contains("quota")
        );
        assert!(
            found(true, |facts| facts
                .members
                .push(Err(Fault::OtherCluster("b".into()))))
            .contains("another cluster")
        );
    }

    #[test]
    fn etcd_member_whose_clients_are_unknown_blocks_unless_they_are_ignored() {
        let unlisted: fn(&mut Facts) = |facts| _ = facts.voters.insert(8);
        for change in [unlisted, |facts| {
            facts.members[0] = Err(Fault::other("down"))
        }] {
            assert!(found(false, change).contains("--ignore-direct-clients"));
            assert_eq!(found(true, change), "");
        }
    }

    #[test]
    fn etcd_member_whose_rules_are_unknown_blocks_unless_it_is_down() {
        let merged = |members| Vec::from_iter(merge_blockers(members));
        let down = || Err(Fault::Unreachable("down".to_owned()));
        let cut_off = Err(Fault::other("no leader"));

        assert_eq!(merged(vec![Ok(Vec::new()), down()]), [""; 0]);
        assert_eq!(merged(vec![down(), down()]), ["down"]);
        assert_eq!(merged(vec![Ok(Vec::new()), cut_off]), ["no leader"]);
    }
}
