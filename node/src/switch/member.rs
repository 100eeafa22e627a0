//! What every member does during a switch: it routes its clients, and reports in each stage.

use super::fence::may_be_outdated;
use super::preconditions::require_none;
use super::{Fault, Head, INTERVAL, POLL, Room, Route, Switcher};
use futures_util::future::{join_all, select_ok};
use quorate_kv::switch::{Stage, Step, Switch};
use quorate_member::{CatchUp, MemberStatus, Phase};
use std::collections::BTreeMap;

/// Decides where the clients go in a stage. A member that has not caught up since its start may
/// have forgotten that it has promised to hold them. It can serve, because the service checks
/// again.
fn route(stage: Stage, catch_up: CatchUp, urls: Vec<String>) -> Route {
    let may_pass = catch_up == CatchUp::Complete;
    match stage {
        Stage::Active => Route::Serve,
        Stage::Mirroring | Stage::Checking | Stage::Aborting | Stage::Returned
            if may_pass && !urls.is_empty() =>
        {
            Route::Pass(urls)
        }
        _ => Route::Hold,
    }
}

/// Returns the URLs for new connections: those that have passed their probe. If all have failed,
/// our own credentials may be the cause, so clients may try any that is not another cluster.
fn usable(urls: &[String], probes: &BTreeMap<String, Result<Head, Fault>>) -> Vec<String> {
    let all_fail = urls
        .iter()
        .all(|url| probes.get(url).is_some_and(Result::is_err));
    let is_usable = |url: &&String| match probes.get(*url) {
        None | Some(Err(Fault::OtherCluster(_))) => false,
        Some(probe) => probe.is_ok() || all_fail,
    };
    // A client may trust only the preferred member, so a slower probe must not be overtaken.
    let probed = urls.iter().take_while(|url| probes.contains_key(*url));
    probed.filter(is_usable).cloned().collect()
}

/// Rotates the URLs. A client leaves a failed etcd member by trying its other endpoints, so those
/// must not all lead to that member.
fn starting_at(urls: &[String], rank: usize) -> Vec<String> {
    let endless = urls.iter().cycle().skip(rank);
    endless.take(urls.len()).cloned().collect()
}

impl Switcher {
    /// Returns the URLs of the etcd that `switch` refers to.
    pub(super) fn urls<'a>(&'a self, switch: &'a Switch) -> &'a [String] {
        match switch.stage {
            Stage::Returned => &switch.targets,
            _ => &self.setup.urls,
        }
    }

    /// If all members have the same list, each prefers another URL.
    fn preferred_urls(&self, switch: &Switch, status: &MemberStatus) -> Vec<String> {
        let is_shared = self.setup.shares_urls || switch.stage == Stage::Returned;
        let ids = status.members.iter().map(|member| member.id);
        let rank = ids.filter(|id| is_shared && *id < status.member_id).count();
        starting_at(self.urls(switch), rank)
    }

    /// Reads the revision at one URL, which must belong to the cluster of `switch`.
    pub(super) async fn head(&self, switch: &Switch, url: &str) -> Result<Head, Fault> {
        let head = self.etcd().head(url).await?;
        match head.cluster == switch.source {
            true => Ok(head),
            false => Err(Fault::OtherCluster(url.to_owned())),
        }
    }

    /// Returns the etcd member that serves a linearizable read first, and its response.
    pub(super) async fn source(&self, switch: &Switch) -> Result<(String, Head), Fault> {
        let mut reads = Vec::new();
        for url in self.urls(switch) {
            reads.push(Box::pin(async {
                Ok::<_, Fault>((url.clone(), self.head(switch, url).await?))
            }));
        }
        Ok(select_ok(reads).await?.0)
    }

    /// Returns why a client of this node would not reach the store that has the truth.
    pub fn obstacle(&self) -> Option<String> {
        let switch = match self.record() {
            Ok(switch) => switch,
            Err(fault) => return Some(fault.to_string()),
        };
        // A member stays ready during a hold, because load balancers would return to it too late.
        if !matches!(
            switch.stage,
            Stage::Mirroring | Stage::Checking | Stage::Returned
        ) {
            return None;
        }
        let local = self.local.lock();
        if may_be_outdated(&switch, &local.alarms) {
            let why = "this member holds its clients, because etcd has a CORRUPT alarm. Another \
                       cluster may have taken over from it";
            return Some(why.to_owned());
        }
        let mut cause = "it has not responded yet".to_owned();
        for probe in local.probes.values() {
            cause = probe.as_ref().err()?.to_string();
        }
        Some(format!(
            "this member passes its clients through to etcd, which fails: {cause}"
        ))
    }

    pub(super) async fn steer_port(&self, room: impl Fn() -> Room) {
        let mut logged = None;
        loop {
            let room = room();
            self.local.lock().room = room;
            self.steer();
            let is_complete = self.setup.handle.catch_up() == CatchUp::Complete;
            match self.record() {
                Ok(switch) if logged != Some(switch.stage) => {
                    logged = Some(switch.stage);
                    let Switch {
                        stage,
                        attempt,
                        failure,
                        ..
                    } = &*switch;
                    tracing::info!(?stage, attempt, failure, "the switch has a new stage");
                }
                record if is_complete => self.note("routing", record.map(drop)),
                _ => {}
            }
            self.poll().await;
        }
    }

    fn steer(&self) {
        // Read the status first, so that the record is at least as recent as its read barrier.
        let status = self.setup.handle.status();
        let switch = self.setup.handle.reader().map(|reader| reader.switch());
        self.port.set_route(match (status.phase, switch) {
            // The service tells the clients why such a node is not a member.
            (Phase::Removed | Phase::Stale | Phase::Fenced, _) => Route::Serve,
            (_, Some(Some(switch))) => {
                let local = self.local.lock();
                let mut urls = usable(&self.preferred_urls(&switch, &status), &local.probes);
                // Writes would fail until the fence is lifted, which normally takes only a moment.
                let awaits_lifting =
                    switch.stage == Stage::Aborting && local.stuck_abort != Some(switch.attempt);
                if awaits_lifting || may_be_outdated(&switch, &local.alarms) {
                    urls.clear();
                }
                route(switch.stage, status.catch_up, urls)
            }
            (_, Some(None)) => Route::Hold,
            // A snapshot replaces the state. No other store can take over without our report.
            (_, None) => return,
        });
    }

    /// Fails if the alarms cannot be read, because they can show that another cluster has taken
    /// over.
    async fn probe(&self, switch: &Switch, url: &str) -> Result<Head, Fault> {
        let head = self.head(switch, url).await?;
        let alarms = self.etcd().alarms(url).await?;
        self.local.lock().alarms = alarms;
        Ok(head)
    }

    pub(super) async fn probe_etcd(&self) {
        loop {
            let needs_etcd = |stage: Stage| stage.mirrors() || stage == Stage::Returned;
            let Some(switch) = self.record().ok().filter(|switch| needs_etcd(switch.stage)) else {
                self.sleep(POLL).await;
                continue;
            };
            // On the way back, the same URLs can lead to a new etcd.
            self.etcd().disconnect();
            let probe = async |url: &String| loop {
                let head = self.probe(&switch, url).await;
                self.local.lock().probes.insert(url.clone(), head);
                self.sleep(INTERVAL).await;
            };
            let is_same = || {
                self.record()
                    .ok()
                    .is_none_or(|now| now.stage.mirrors() == switch.stage.mirrors())
            };
            self.as_long_as(is_same, join_all(self.urls(&switch).iter().map(probe)))
                .await;
            self.local.lock().probes.clear();
            self.local.lock().alarms.clear();
        }
    }

    pub(super) async fn report_stages(&self) {
        loop {
            self.poll().await;
            let id = self.setup.handle.status().member_id;
            let is_due =
                |switch: &Switch| switch.stage.collects_reports() && !switch.reported.contains(&id);
            let Some(switch) = self.record().ok().filter(|switch| is_due(switch)) else {
                continue;
            };
            let is_current = || {
                self.record()
                    .is_ok_and(|now| (now.attempt, now.stage) == (switch.attempt, switch.stage))
            };
            if let Some(Err(_)) = self
                .as_long_as(is_current, self.report_stage(&switch, id))
                .await
            {
                // The leader names a member whose report does not arrive.
                self.sleep(POLL).await;
            }
        }
    }

    async fn report_stage(&self, switch: &Switch, id: u64) -> Result<(), Fault> {
        if switch.stage != Stage::Checking {
            self.until(|| self.port.holds_all()).await;
        } else if let Err(blocker) = require_none(&self.own_blockers(switch).await) {
            return self
                .step(switch, Step::Abort(format!("member {id:x}: {blocker}")))
                .await;
        }
        self.step(switch, Step::Report(id, switch.stage)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarted_member_passes_nothing_through_before_a_read_barrier() {
        let urls = vec!["a".to_owned()];
        for catch_up in [CatchUp::Pending, CatchUp::Blocked, CatchUp::LocalOnly] {
            assert_eq!(route(Stage::Mirroring, catch_up, urls.clone()), Route::Hold);
        }
        assert_eq!(
            route(Stage::Mirroring, CatchUp::Complete, urls.clone()),
            Route::Pass(urls)
        );
    }

    #[test]
    fn members_with_the_same_urls_prefer_different_ones() {
        let urls = ["a", "b", "c"].map(String::from);
        let orders = [0, 1, 2, 3].map(|rank| starting_at(&urls, rank).concat());
        assert_eq!(orders, ["abc", "bca", "cab", "abc"]);
    }

    #[test]
    fn clients_avoid_failed_members_and_never_reach_another_cluster() {
        let urls = ["a", "b"].map(String::from);
        let usable =
            |probes: &[_]| usable(&urls, &urls.iter().cloned().zip(probes.to_vec()).collect());
        let works = Ok(Head {
            cluster: 1,
            member: 1,
            revision: Default::default(),
        });
        let fails = Err(Fault::other("denied"));
        assert_eq!(usable(&[fails.clone(), works]), ["b"]);
        assert_eq!(
            usable(&[Err(Fault::OtherCluster("a".into())), fails]),
            ["b"]
        );
        assert!(usable(&[]).is_empty());
    }
}
