//! Runs a cluster's lifecycle while its operator is killed repeatedly, and with two concurrent
//! operators. It must reach the same states, bootstrap once, and gain no extra member.

use super::cluster::plain;
use super::lifecycle::{self, QUICK};
use super::load::{Allowed, UnderLoad};
use super::{Kube, chart, containers, now, seconds_since};
use crate::poll;
use anyhow::{Result, anyhow, ensure};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const KILLS: usize = 100;
/// The shortest pause between two kills of the operator. It is shorter than one reconcile.
const PAUSE_MIN_MS: u64 = 200;
const PAUSE_MAX_MS: u64 = 4_000;
/// The minimum number of kills in the short scenario.
const KILLS_SHORT: usize = 5;

/// Kills the operator while a cluster grows and shrinks.
pub fn few_kills(kube: &Kube) -> Result<()> {
    under_kills(kube, "kills", KILLS_SHORT)
}

pub fn many_kills(kube: &Kube) -> Result<()> {
    under_kills(kube, "hundred", KILLS)
}

/// Changes a cluster while the operator is killed at least `kills` times. `namespace` must be
/// unique, because the namespace of an earlier scenario may still be terminating.
fn under_kills(kube: &Kube, namespace: &str, kills: usize) -> Result<()> {
    without_lease(kube, 1, || {
        let load = UnderLoad::create(kube, namespace, &plain("kills", 3, QUICK), 3)?;
        let killer = Killer::start(kube)?;
        let start = now();
        // Always run the scaling steps once, even if few kills are needed.
        lifecycle::scale_all(&load)?;
        while killer.kills() < kills {
            load.step("change a resource", 3, Allowed::ONE_DOWN, lifecycle::update)?;
            if killer.kills() < kills {
                lifecycle::harm_all(kube, &load)?;
            }
            if killer.kills() < kills {
                lifecycle::changes_all(&load)?;
            }
            if killer.kills() < kills {
                lifecycle::scale_all(&load)?;
            }
        }
        let done = killer.stop()?;
        println!(
            "  the operator was killed {done} times in {:.0} s",
            seconds_since(start)
        );
        ensure!(done >= kills, "only {done} kills");
        load.step("without further kills", 3, Allowed::NONE_DOWN, |_| Ok(()))?;
        load.clear()
    })
}

/// Checks that two concurrent operators without leader election manage one cluster correctly.
pub fn two_operators(kube: &Kube) -> Result<()> {
    without_lease(kube, 2, || {
        let load = UnderLoad::create(kube, "two", &plain("two", 3, QUICK), 3)?;
        lifecycle::scale_all(&load)?;
        load.step("change a resource", 3, Allowed::ONE_DOWN, lifecycle::update)?;
        load.step("delete PVC and pod 1", 3, Allowed::ONE_DOWN, |cluster| {
            lifecycle::delete_with_claim(cluster, 1)
        })?;
        load.clear()
    })
}

/// Runs `work` with this many operators and no leader election, and then restores the defaults.
pub fn without_lease<T>(
    kube: &Kube,
    operators: usize,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    chart::upgrade(kube, &["leaderElection.enabled=false"])?;
    // Scale the Deployment directly, because the chart rejects this unsafe configuration.
    chart::scale_operator(kube, operators)?;
    let result = work();
    let restored = chart::upgrade(kube, &["leaderElection.enabled=true"]);
    result.and_then(|value| restored.map(|()| value))
}

/// Kills every operator at random moments until it is stopped or dropped.
pub struct Killer {
    stop: Arc<AtomicBool>,
    kills: Arc<AtomicUsize>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Killer {
    pub fn start(kube: &Kube) -> Result<Self> {
        let kube = kube.clone();
        let (stop, kills): (Arc<AtomicBool>, Arc<AtomicUsize>) = Default::default();
        let stopped = stop.clone();
        let counted = kills.clone();
        let thread = std::thread::spawn(move || {
            let mut moments = RandomPauses(u64::from(std::process::id()) << 32 | 1);
            while !stopped.load(Ordering::Relaxed) {
                std::thread::sleep(moments.next());
                let killed = containers::kill_operators(&kube)?;
                if killed == 0 {
                    // No operator is running yet, so wait for its replacement to start.
                    poll();
                    continue;
                }
                counted.fetch_add(killed, Ordering::Relaxed);
                chart::replace_pods(&kube)?;
            }
            chart::wait_for_operator(&kube)
        });
        Ok(Self {
            stop,
            kills,
            thread: Some(thread),
        })
    }

    fn kills(&self) -> usize {
        self.kills.load(Ordering::Relaxed)
    }

    /// Stops killing, waits for a ready operator, and returns the number of kills.
    pub fn stop(mut self) -> Result<usize> {
        self.join()?;
        Ok(self.kills())
    }

    fn join(&mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.take().map_or(Ok(Ok(())), JoinHandle::join);
        ended.map_err(|_| anyhow!("the thread that kills operators panicked"))?
    }
}

impl Drop for Killer {
    fn drop(&mut self) {
        // The scenario has failed, and reports its own error. The next one needs the operator.
        self.join().ok();
    }
}

/// A linear congruential generator for the pauses between operator kills.
struct RandomPauses(u64);

impl RandomPauses {
    fn next(&mut self) -> Duration {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        Duration::from_millis(PAUSE_MIN_MS + (self.0 >> 33) % (PAUSE_MAX_MS - PAUSE_MIN_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_between_kills_are_bounded_and_vary() {
        let mut moments = RandomPauses(7);
        let pauses: Vec<u128> = (0..100).map(|_| moments.next().as_millis()).collect();
        let bounds = u128::from(PAUSE_MIN_MS)..u128::from(PAUSE_MAX_MS);
        assert!(
            pauses.iter().all(|pause| bounds.contains(pause)),
            "{pauses:?}"
        );
        let middle = u128::from(PAUSE_MIN_MS + PAUSE_MAX_MS) / 2;
        let long = pauses.iter().filter(|pause| **pause > middle).count();
        assert!((25..75).contains(&long), "{long} of 100 are long");
    }
}
