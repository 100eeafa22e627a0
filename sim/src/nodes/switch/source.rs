//! Makes a simulated cluster look like etcd to a switch. Calls can arrive long after their timeout.

use super::super::machine::Machine;
use super::super::threads::{MachineClock, Process};
use super::super::world::{World, sleep_ms};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_backup::restore::Destination;
use quorate_base::env::sim::Tape;
use quorate_base::env::{Clock, Disk, within};
use quorate_kv::auth::Auth;
use quorate_kv::switch::{AccessRules, Stage};
use quorate_kv::{
    self as kv, Alarm, Exported, Import, Imported, Interval, KeyValue, LeaseId, RangeRequest,
    Reader, Revision,
};
use quorate_member::{Handle, RESTORE_DIR};
use quorate_node::sim::Service;
use quorate_node::sim::switch::{
    Changes, Etcd, Fault, Gauges, Head, Route, Rules, Setup, Switcher,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The connection from the new cluster to etcd. A member's URL is the name of its machine.
#[derive(Clone)]
pub struct Source {
    ours: Weak<World>,
    etcd: Arc<World>,
}

impl Source {
    pub fn new(ours: &Arc<World>, etcd: &Arc<World>) -> Self {
        Self {
            ours: Arc::downgrade(ours),
            etcd: Arc::clone(etcd),
        }
    }

    pub fn switcher(
        self,
        handle: Handle,
        rules: Rules,
        clock: Arc<dyn Clock>,
        disk: Arc<dyn Disk>,
        seed: u64,
    ) -> Arc<Switcher> {
        let mut urls = Vec::from_iter(
            self.etcd
                .machines
                .iter()
                .map(|machine| machine.name.clone()),
        );
        urls.rotate_left(seed as usize % self.etcd.machines.len());
        Switcher::new(Setup {
            urls,
            shares_urls: seed.is_multiple_of(2),
            etcd: Box::new(self),
            handle,
            rules,
            clock,
            seed: Destination::new(disk, RESTORE_DIR, seed),
            // Small entries make ordinary revisions arrive in parts.
            part_bytes: 512 << (seed / 8 % 8),
        })
    }

    /// Runs a client's call on the store that the port of `service` leads to.
    pub async fn route<T: Send + 'static, F: Future<Output = T>>(
        self,
        service: Arc<Service>,
        call: impl FnOnce(Arc<Service>) -> F + Send + 'static,
    ) -> Option<T> {
        let admitted = service.switcher()?.port.admit(None, None).await;
        let Route::Pass(urls) = &admitted.route else {
            return admitted.cut.run_until_cancelled(call(service)).await;
        };
        let url = urls.iter().find(|url| self.machine(url).runs())?;
        admitted
            .cut
            .run_until_cancelled(self.send(url, call))
            .await?
            .ok()
    }

    fn machine(&self, url: &str) -> Arc<Machine> {
        let found = self
            .etcd
            .machines
            .iter()
            .find(|machine| machine.name == url);
        Arc::clone(found.expect("the URLs are the names of these machines"))
    }

    /// Delivers a call after a delay. It starts even if its caller has gone by then.
    fn send<
        T: Send + 'static,
        F: Future<Output = T>,
        C: FnOnce(Arc<Service>) -> F + Send + 'static,
    >(
        &self,
        url: &str,
        call: C,
    ) -> oneshot::Receiver<T> {
        let (mut answer, answered) = oneshot::channel();
        let machine = self.machine(url);
        let mut tape = Tape::new(self.etcd.random());
        let is_late = self.etcd.has_faults() && tape.chance(self.etcd.options.late_calls);
        let delay_ms = tape.between(1, if is_late { 4000 } else { 3 });
        self.etcd.threads.spawn_in(Process::default(), move || {
            sleep_ms(delay_ms);
            machine.serve_admin(|service| async move {
                tokio::select! {
                    biased;
                    result = call(service) => drop(answer.send(result)),
                    () = answer.closed() => {}
                }
            });
        });
        answered
    }

    async fn call<T: Send + 'static, F: Future<Output = Result<T, Fault>>>(
        &self,
        url: &str,
        call: impl FnOnce(Handle) -> F + Send + 'static,
    ) -> Result<T, Fault> {
        let machine = self.machine(url);
        let sent = self.send(url, move |_| {
            call(machine.handle().expect("the call runs in this node"))
        });
        let answer = within(&MachineClock::new(&self.etcd.threads), CALL_TIMEOUT, sent).await;
        answer
            .and_then(Result::ok)
            .ok_or_else(|| Fault::Unreachable(format!("{url} does not respond")))?
    }

    /// Reads linearizably.
    async fn read<T: Send + 'static>(
        &self,
        url: &str,
        read: impl FnOnce(Arc<Reader>) -> Result<T, kv::Error> + Send + 'static,
    ) -> Result<T, Fault> {
        self.call(url, |handle| async move {
            handle.read_barrier().await?;
            Ok(read(open(&handle)?)?)
        })
        .await
    }

    /// Checks that some member has committed the end of the attempt whose fence is being lifted.
    fn check_lifting(&self, id: u64) {
        let Some(ours) = self.ours.upgrade() else {
            return;
        };
        let Some(switch) = super::latest(&ours) else {
            return;
        };
        let is_needed =
            switch.fence() == id && matches!(switch.stage, Stage::Holding | Stage::Active);
        ours.observer.ensure(!is_needed, "switch-fenced", || {
            format!("the fence is lifted in {switch:?}")
        });
    }
}

fn open(handle: &Handle) -> Result<Arc<Reader>, Fault> {
    handle
        .reader()
        .ok_or_else(|| Fault::other("etcd has no state"))
}

/// Returns the events from a revision on. It waits a while for the first one.
async fn events(handle: Handle, from: Revision) -> Result<Vec<KeyValue>, Fault> {
    for _ in 0..200 {
        if open(&handle)?.revision() < from {
            sleep_ms(5);
        }
    }
    let mut cursor = open(&handle)?.cursor(from)?;
    let mut changes = Vec::new();
    while cursor.advance(Revision(i64::MAX)) {
        let events =
            cursor
                .events(Interval::From(Bytes::new()))
                .next(usize::MAX, false, &|_| true)?;
        changes.extend(events.into_iter().map(|event| event.kv));
    }
    match handle.status().leader {
        0 => Err(Fault::other("etcd has no leader")),
        _ => Ok(changes),
    }
}

#[tonic::async_trait]
impl Etcd for Source {
    async fn head(&self, url: &str) -> Result<Head, Fault> {
        let member = self.machine(url).number;
        self.read(url, move |reader| {
            Ok(Head {
                cluster: reader.members().cluster.id,
                member,
                revision: reader.revision(),
            })
        })
        .await
    }

    async fn range(&self, url: &str, request: RangeRequest) -> Result<Vec<KeyValue>, Fault> {
        self.read(url, move |reader| Ok(reader.range(&request)?.kvs))
            .await
    }

    async fn watch(&self, url: &str, from: Revision) -> Result<Changes, Fault> {
        let start = (self.clone(), url.to_owned(), from.max(Revision(2)));
        let changes = stream::try_unfold(start, |(source, url, from)| async move {
            let changes = source
                .call(&url, move |handle| events(handle, from))
                .await?;
            let next = changes
                .last()
                .map_or(from, |kv| Revision(kv.mod_revision.0 + 1));
            Ok(Some((changes, (source, url, next))))
        });
        Ok(changes.boxed())
    }

    async fn alarms(&self, url: &str) -> Result<Vec<Alarm>, Fault> {
        self.read(url, |reader| Ok(reader.alarms())).await
    }

    async fn set_alarm(&self, url: &str, alarm: Alarm, raised: bool) -> Result<(), Fault> {
        if !raised {
            self.check_lifting(alarm.member);
        }
        self.call(url, move |handle| async move {
            handle
                .propose(kv::Op::Alarm { alarm, raised })
                .await?
                .result?;
            // Unlike etcd, Quorate still applies an expiry that was in flight, so wait for that.
            handle.propose(kv::Op::Noop).await?;
            Ok(())
        })
        .await
    }

    async fn leases(&self, url: &str) -> Result<Vec<LeaseId>, Fault> {
        self.read(url, |reader| Ok(reader.visible_lease_ids()))
            .await
    }

    async fn granted_ttl(&self, url: &str, id: LeaseId) -> Result<Option<u64>, Fault> {
        self.read(url, move |reader| {
            Ok(reader.lease(id).map(|lease| lease.ttl))
        })
        .await
    }

    async fn auth_status(&self, url: &str) -> Result<(bool, u64), Fault> {
        let status = self.access_rules(url).await?.status;
        Ok((status.enabled, status.revision))
    }

    async fn access_rules(&self, url: &str) -> Result<AccessRules, Fault> {
        let auth = self.read(url, |reader| Ok(reader.auth())).await?;
        let user = |name: String| Some((name.clone(), auth.user(&name).ok()?.clone()));
        Ok(AccessRules {
            status: auth.status,
            users: auth.user_names().into_iter().filter_map(user).collect(),
            roles: auth
                .roles
                .iter()
                .map(|(name, role)| (name.clone(), role.to_vec()))
                .collect(),
        })
    }

    async fn snapshot(&self, url: &str, to: &Destination) -> Result<(), Fault> {
        let packed = self
            .read(url, |reader| {
                let mut packed = Vec::new();
                reader.export().visit(&mut |item| {
                    if let Exported::Record(record) = item {
                        quorate_storage::revision_log::pack_record(&record, &mut packed);
                    }
                    Ok::<_, kv::Error>(())
                })?;
                Ok(packed)
            })
            .await?;
        let mut import =
            Import::begin(Arc::clone(&to.disk), to.dir, to.options).map_err(Fault::other)?;
        for record in
            quorate_storage::revision_log::unpack_records(&packed).expect("they were just packed")
        {
            import.add(Imported::Record(record)).map_err(Fault::other)?;
        }
        import.flush().map_err(Fault::other)
    }

    async fn voters(&self, _: &str) -> Result<BTreeSet<u64>, Fault> {
        Ok(self
            .etcd
            .machines
            .iter()
            .map(|machine| machine.number)
            .collect())
    }

    async fn gauges(&self, _: &str) -> Result<Gauges, Fault> {
        Err(Fault::other("a simulated node serves no HTTP"))
    }

    async fn rules(&self, url: &str) -> Result<Rules, Fault> {
        let machine = self.machine(url);
        let rules = machine
            .program
            .lock()
            .as_ref()
            .map(|it| Rules::of(&it.config));
        rules.ok_or_else(|| Fault::Unreachable(format!("{url} has no program")))
    }

    // The simulated calls need no login and no connection, and the client ports have no TLS.
    async fn check_login(&self, _: &Auth) -> Result<(), Fault> {
        Ok(())
    }

    fn disconnect(&self) {}

    async fn check_its_tls(&self, _: &str, _: &BTreeSet<String>) -> Result<(), Fault> {
        Ok(())
    }

    async fn check_our_tls(&self, _: &BTreeSet<String>) -> Result<(), Fault> {
        Ok(())
    }
}
