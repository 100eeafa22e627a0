//! Members that are paused by a signal, which simulates a frozen cgroup or machine.

use super::harness::{Cluster, rounds, wait_for};
use super::writers::{Writers, judge};
use quorate_support::wait;
use std::time::Duration;

/// Returns a pause that exceeds a member's timeout for a hung disk. It is a minute in long runs.
fn pause() -> Duration {
    Duration::from_secs(if rounds() > 2 { 60 } else { 8 })
}

#[test]
fn cluster_resumes_after_all_members_are_paused_under_load() {
    let mut cluster = Cluster::start();
    let ports = [cluster.port(0), cluster.port(1), cluster.port(2)];
    let writers = Writers::start(&ports);
    wait_for("writes to be acknowledged", || writers.acknowledged() > 200);
    (0..3).for_each(|slot| cluster.signal(slot, "STOP"));
    std::thread::sleep(pause()); // the injected fault
    let before = writers.acknowledged();
    (0..3).for_each(|slot| cluster.signal(slot, "CONT"));
    let woken = wait::now();
    cluster.wait_ready(&[0, 1, 2]);
    let ready = woken.elapsed();
    wait_for("writes to go on", || writers.acknowledged() > before);
    println!(
        "suspended for {:?}: all ready after {ready:?}, a write acknowledged after {:?}",
        pause(),
        woken.elapsed()
    );
    for slot in 0..3 {
        assert!(cluster.runs(slot), "m{slot} has exited");
    }
    judge(&writers.stop(), &ports, 2);
}
