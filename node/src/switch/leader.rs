//! Moves a switch forward while this member leads.
//!
//! A deposed leader does no harm. Each of its steps is a compare-and-set on the record, and it
//! lifts only the fences of attempts that can never succeed.

use super::fence::is_from_earlier_epoch;
use super::overdue::{CHECK_TIMEOUT, DRAIN_TIMEOUT};
use super::{Fault, INTERVAL, POLL, Switcher};
use quorate_kv::switch::{Stage, Step, Switch, Takeover};
use quorate_member::Role;
use std::cell::Cell;
use std::time::Duration;

/// What the leader does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Wait,
    /// Keeps the copy's users and history up to date.
    Maintain,
    TakeOver,
    Leave,
    /// Aborts an attempt whose deadline no one watches any longer.
    Abort,
    /// Lifts the fence, and then lets the clients use etcd again.
    Resume,
}

/// Chooses the next action. This leader has inherited or run the attempts up to `handled`.
fn plan(switch: &Switch, handled: u64, is_from_earlier_epoch: bool) -> Next {
    let is_new = switch.attempt > handled;
    match switch.stage {
        // The lost members may have completed it, so only the administrator can decide.
        Stage::Checking | Stage::Holding | Stage::Draining if is_from_earlier_epoch => Next::Wait,
        Stage::Checking if is_new => Next::TakeOver,
        Stage::Draining if is_new => Next::Leave,
        Stage::Checking | Stage::Holding | Stage::Draining => Next::Abort,
        Stage::Aborting => Next::Resume,
        Stage::Mirroring if switch.divergence.is_none() => Next::Maintain,
        _ => Next::Wait,
    }
}

impl Switcher {
    pub(super) async fn lead(&self) {
        loop {
            self.sleep(POLL).await;
            let term = self.setup.handle.status().term;
            let leads = || {
                let status = self.setup.handle.status();
                status.role == Role::Leader && status.term == term
            };
            if leads()
                && let Ok(inherited) = self.current().await
            {
                let work = async {
                    tokio::join!(
                        self.drive(inherited.attempt),
                        self.mirror(),
                        self.tend_fence()
                    )
                };
                self.as_long_as(leads, work).await;
                self.local.lock().problems.clear();
            }
        }
    }

    async fn drive(&self, mut handled: u64) {
        let mut maintenance_ms = 0;
        loop {
            self.poll().await;
            let Ok(switch) = self.record() else { continue };
            let next = plan(
                &switch,
                handled,
                is_from_earlier_epoch(&switch, &self.setup.handle.status()),
            );
            handled = switch.attempt;
            let result = match next {
                Next::Wait => Ok(()),
                Next::Maintain if self.now_ms() < maintenance_ms => continue,
                Next::Maintain => {
                    let result = self.maintain(&switch).await;
                    maintenance_ms = self.now_ms() + INTERVAL.as_millis() as u64;
                    self.stop_if_diverged(result).await
                }
                Next::TakeOver => {
                    self.attempt(&switch, Box::pin(self.take_over(&switch)))
                        .await
                }
                Next::Leave => self.attempt(&switch, self.drain(&switch)).await,
                Next::Abort => {
                    let why = "this cluster has lost its leader during the attempt. Try again";
                    self.step(&switch, Step::Abort(why.to_owned())).await
                }
                Next::Resume => self.resume(&switch).await,
            };
            self.note("leading", result);
        }
    }

    /// Runs an attempt until it has ended, and aborts it if `work` fails.
    async fn attempt(
        &self,
        switch: &Switch,
        work: impl Future<Output = Result<(), Fault>>,
    ) -> Result<(), Fault> {
        let is_running = || {
            self.record()
                .is_ok_and(|now| now.attempt == switch.attempt && now.stage.collects_reports())
        };
        let result = self.as_long_as(is_running, work).await.unwrap_or(Ok(()));
        match self.stop_if_diverged(result).await {
            Ok(()) => Ok(()),
            Err(fault) => self.step(switch, Step::Abort(fault.to_string())).await,
        }
    }

    async fn take_over(&self, switch: &Switch) -> Result<(), Fault> {
        self.require_preconditions(switch).await?;
        self.await_reports(CHECK_TIMEOUT).await?;
        let (url, _) = self.source(switch).await?;
        self.verify(switch, &url).await?;
        self.copy_access(&url).await?;
        // The comparison can take minutes.
        self.require_preconditions(switch).await?;

        let deadline_ms = switch.plan.deadline_ms;
        let awaited = Cell::new(String::new());
        let held = self.hold_and_activate(switch, &url, &awaited);
        let held = self.within(Duration::from_millis(deadline_ms), held).await;
        held.unwrap_or_else(|| {
            Err(Fault::Other(format!(
                "the deadline of {deadline_ms} ms has passed: {}",
                awaited.take()
            )))
        })
    }

    /// The part of an attempt during which the clients wait. It reads no keys. `awaited` always
    /// explains why it has not finished yet.
    async fn hold_and_activate(
        &self,
        switch: &Switch,
        url: &str,
        awaited: &Cell<String>,
    ) -> Result<(), Fault> {
        let slow = |what: &str| awaited.set(format!("{what} took too long. Try a longer deadline"));
        slow("committing the hold");
        self.step(switch, Step::Hold).await?;
        while let Err(missing) = self.check_reports() {
            awaited.set(missing.to_string());
            self.poll().await;
        }
        slow("reading etcd's metrics");
        while !switch.plan.ignores_direct_clients
            && let Some(found) = self.direct_clients().await?
        {
            awaited.set(found);
            self.sleep(POLL).await;
        }

        slow("fencing etcd");
        self.raise_fence(switch, url).await?;
        let revision = self.head(switch, url).await?.revision;
        slow("reading etcd's leases");
        let (leases, is_complete) = self.read_leases(url).await?;
        if !is_complete {
            return Err(Fault::other(
                "etcd's members disagree about a lease. Try again",
            ));
        }
        slow("copying the last revisions");
        self.reach(revision).await;
        slow("checking the fence");
        let auth = self.etcd().auth_status(url).await?;
        self.check_fence(switch, url, revision).await?;
        slow("committing the takeover");
        self.step(
            switch,
            Step::Activate(Takeover {
                revision,
                auth,
                leases,
            }),
        )
        .await
    }

    pub(super) async fn resume(&self, switch: &Switch) -> Result<(), Fault> {
        self.lift_aborted_fences(switch).await?;
        self.step(switch, Step::Resume).await
    }

    async fn drain(&self, switch: &Switch) -> Result<(), Fault> {
        self.await_reports(DRAIN_TIMEOUT).await?;
        self.step(switch, Step::Leave).await
    }

    pub(super) fn check_reports(&self) -> Result<(), Fault> {
        self.record()?
            .check_reports(&self.reader()?.members())
            .map_err(Fault::other)
    }

    async fn await_reports(&self, timeout: Duration) -> Result<(), Fault> {
        self.within(timeout, self.until(|| self.check_reports().is_ok()))
            .await;
        self.check_reports()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_attempt_is_aborted_unless_the_quorum_was_recovered() {
        let at = |stage| Switch {
            stage,
            attempt: 3,
            ..Switch::default()
        };
        assert_eq!(plan(&at(Stage::Checking), 2, false), Next::TakeOver);
        for stage in [Stage::Checking, Stage::Holding, Stage::Draining] {
            assert_eq!(plan(&at(stage), 3, false), Next::Abort);
            assert_eq!(plan(&at(stage), 3, true), Next::Wait);
        }
        assert_eq!(plan(&at(Stage::Leaving), 3, false), Next::Wait);
    }
}
