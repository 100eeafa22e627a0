//! The commands of the way back to etcd. The clients wait from the first until the last.

use super::commands::require;
use super::preconditions::{Member, alarm_blocker, require_none, unmet};
use super::{Fault, Switcher};
use futures_util::future::try_join_all;
use quorate_kv::switch::{Stage, Step};
use quorate_kv::{AlarmKind, Export};
use std::collections::BTreeSet;

const RESTORE: &str = "Restore the exported file on every member, with the same --initial-cluster \
                       and without --bump-revision";

impl Switcher {
    /// Starts the way back, unless it has begun. Returns the number of that attempt.
    pub async fn leave(&self) -> Result<u64, Fault> {
        let switch = self.current_after_seed().await?;
        if matches!(switch.stage, Stage::Draining | Stage::Leaving) {
            return Ok(switch.attempt);
        }
        require(&switch, Stage::Active)?;
        require_none(&self.blockers_before_hold().await?)?;

        let epoch = self.setup.handle.status().epoch;
        self.step(&switch, Step::Drain(epoch)).await?;
        Ok(switch.attempt + 1)
    }

    /// Checks what does not depend on the new etcd, which cannot exist yet.
    async fn blockers_before_hold(&self) -> Result<Vec<String>, Fault> {
        let ours = self.reader()?;
        let mut found = self.absent_members();

        // A full store may leave, but the export of a corrupt one could be wrong.
        let alarms = ours.alarms().into_iter();
        let corrupt = alarms.filter(|alarm| alarm.kind == AlarmKind::Corrupt);
        found.extend(corrupt.map(|alarm| alarm_blocker("Quorate", alarm)));

        let login = self.etcd().check_login(&ours.auth()).await;
        found.extend(login.err().map(|fault| fault.to_string()));
        Ok(found)
    }

    /// Returns the final data of a cluster that is leaving.
    pub async fn export(&self) -> Result<Export, Fault> {
        require(&*self.current_after_seed().await?, Stage::Leaving)?;
        Ok(self.reader()?.export())
    }

    /// Sends the clients to a new etcd, if each of its members has this cluster's final data and
    /// can serve them.
    pub async fn return_to(&self, urls: Vec<String>) -> Result<u64, Fault> {
        let switch = self.current_after_seed().await?;
        if switch.stage == Stage::Returned && switch.targets == urls {
            return Ok(switch.attempt);
        }
        require(&switch, Stage::Leaving)?;

        let first = urls
            .first()
            .ok_or_else(|| Fault::other("specify the URLs of the new etcd"))?;
        let members = self.setup.handle.status().members.clone();
        let mut own = members.iter().flat_map(|member| &member.client_urls);
        if let Some(url) = own.find(|url| urls.contains(url)) {
            return Err(Fault::Other(format!(
                "{url} is this cluster's own URL. Specify etcd's"
            )));
        }

        // The new etcd can have the URLs of the old one, or of an earlier attempt.
        self.etcd().disconnect();
        let cluster = self.etcd().head(first).await?.cluster;
        let mut voters = self.etcd().voters(first).await?;

        // The clients are waiting, so the quick checks come before any comparison.
        for url in &urls {
            self.check_identity(url, cluster, &mut voters).await?;
        }
        try_join_all(urls.iter().map(|url| self.check_preconditions(url))).await?;
        for url in &urls {
            let compared = self.compare(url, self.reader()?.revision()).await;
            compared.map_err(|fault| match fault {
                Fault::Compacted => differs(url, "has compacted the exported revision"),
                Fault::Diverged(how) => Fault::Other(format!("{how}. {RESTORE}")),
                other => other,
            })?;
        }

        self.step(&switch, Step::Return(cluster, urls)).await?;
        Ok(switch.attempt)
    }

    /// Takes the member out of `voters`, because separate restores can have the same IDs.
    async fn check_identity(
        &self,
        url: &str,
        cluster: u64,
        voters: &mut BTreeSet<u64>,
    ) -> Result<(), Fault> {
        let head = self.etcd().head(url).await?;
        if head.cluster != cluster || !voters.remove(&head.member) {
            let how = "is not another voter of the first URL's cluster";
            return Err(differs(url, how));
        }

        // The new etcd can be ahead, because its leases have started to expire.
        let ours = self.reader()?;
        if head.revision < ours.revision() {
            let how = format!(
                "is at revision {}, instead of {}",
                head.revision,
                ours.revision()
            );
            return Err(differs(url, &how));
        }

        let auth = ours.auth().status;
        if self.etcd().auth_status(url).await? != (auth.enabled, auth.revision) {
            return Err(differs(url, "has other users or roles"));
        }
        Ok(())
    }

    async fn check_preconditions(&self, url: &str) -> Result<(), Fault> {
        let gauges = self.etcd().gauges(url).await.map_err(|fault| {
            let remedy = "Only the metrics have the quota. Start etcd without \
                          --listen-client-http-urls, until it has the clients";
            Fault::Other(format!("{fault}. {remedy}"))
        })?;
        let receiver = Member {
            name: format!("etcd at {url}"),
            alarms: self.etcd().alarms(url).await?,
            used_percent: gauges.used_percent,
            rules: self.etcd().rules(url).await?,
        };

        require_none(&unmet(self.own_member().rules, &receiver))?;
        self.etcd().check_its_tls(url, &self.port.names()).await
    }
}

fn differs(url: &str, how: &str) -> Fault {
    Fault::Other(format!("{url} {how}. {RESTORE}"))
}
