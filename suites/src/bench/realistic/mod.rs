//! Compares the servers in the setting that people run: with mutual TLS, members in different
//! zones, and cloud disks. `suites/go/realistic/realistic.go` has the loads.

mod restart;
mod writes;

use super::load::Stage;
use super::report::Report;
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;
use quorate_support::relay::{Link, Relay};
use quorate_support::wrappers::with_delays;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The usual round trip between zones.
pub const ROUND_TRIP: Duration = Duration::from_millis(2);
/// The modeled disk then only adds its millisecond. It would count Go's sockets as files.
const UNLIMITED_MEGABYTES_PER_S: u32 = 1_000_000;

/// Three members behind relays that delay their messages. Each sync takes one more millisecond.
pub struct Zones {
    pub cluster: Cluster,
    /// There is one more, for a fourth member.
    _relays: Vec<Relay>,
}

impl Zones {
    /// Starts the members with their files in memory.
    pub fn start(stage: &Stage, which: u16, round_trip: Duration) -> Result<Self> {
        let name = stage.dir.file_name().context("no directory")?;
        Self::start_in(
            stage,
            which,
            round_trip,
            &PathBuf::from("/dev/shm").join(name),
        )
    }

    pub fn start_in(stage: &Stage, which: u16, round_trip: Duration, dir: &Path) -> Result<Self> {
        let server = &stage.servers[usize::from(which)];
        let server = with_delays(server, stage.dir, UNLIMITED_MEGABYTES_PER_S)?;
        let flags = "--quota-backend-bytes=64000000000";
        let layout = stage.layout(true)?;
        let mut cluster = Cluster::stopped(&server, dir, stage.port(which), flags, layout)?;

        let relay = |slot| cluster.relay(slot, Link::Distant(round_trip / 2));
        let relays = (0..=cluster.size()).map(relay).collect::<Result<_>>()?;
        (0..cluster.size()).try_for_each(|slot| cluster.spawn_relayed(slot))?;
        cluster.wait_healthy()?;

        Ok(Self {
            cluster,
            _relays: relays,
        })
    }
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    writes::run(stage, report)?;
    restart::run(stage, report)
}
