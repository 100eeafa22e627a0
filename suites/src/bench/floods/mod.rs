//! Measures what one runaway client does to other clients, and to a member's memory.

mod alone;
mod full_member;
mod generator;
mod memory;
mod neighbor;
mod top;

use super::load::{ETCD, Stage};
use super::report::Report;
use anyhow::Result;
use generator::Generator;
use quorate_support::cluster::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flood {
    LargePuts,
    /// Large puts that share their user and their connections with the quiet requests.
    Shared,
    SmallPuts,
    Lists,
    Watches,
    CanceledCalls,
    Logins,
    Connections,
    WatchStreams,
    KeepAliveStreams,
    CanceledBursts,
    StalledWatchers,
    StalledGateway,
}

/// The floods that work as fast as the members allow, and therefore have a throughput.
const BUSY: [Flood; 6] = [
    Flood::LargePuts,
    Flood::SmallPuts,
    Flood::Lists,
    Flood::Watches,
    Flood::CanceledCalls,
    Flood::Logins,
];

impl Flood {
    const fn title(self) -> &'static str {
        match self {
            Self::LargePuts => "large puts",
            Self::Shared => "shared connection",
            Self::SmallPuts => "small puts",
            Self::Lists => "lists",
            Self::Watches => "watches",
            Self::CanceledCalls => "canceled calls",
            Self::Logins => "logins",
            Self::Connections => "connections",
            Self::WatchStreams => "watch streams",
            Self::KeepAliveStreams => "keep-alive streams",
            Self::CanceledBursts => "canceled bursts",
            Self::StalledWatchers => "stalled watchers",
            Self::StalledGateway => "stalled gateway",
        }
    }

    /// Returns the generator's name for the flood.
    fn command(self) -> String {
        self.title().replace(' ', "-")
    }
}

/// Runs the `flood:` rows, and with `--trials` also the `alone:` and `memory:` rows.
pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    let generator = Generator::default();
    neighbor::run(stage, &generator, report)?;
    if stage.options.trials {
        alone::run(stage, &generator, report)?;
        memory::run(stage, &generator, report)?;
    }
    Ok(())
}

/// Starts three members with authentication.
fn start(stage: &Stage, generator: &Generator, which: u16, flood: Flood) -> Result<Cluster> {
    // Without a limit, Quorate's budgets would depend on the machine.
    let flags = match (which, flood) {
        (ETCD, _) => "",
        (_, Flood::Connections) => "--memory-limit=256Mi",
        _ => "--memory-limit=1Gi",
    };
    let cluster = stage.start_with(which, flags)?;
    generator.set_up(&cluster)?;
    Ok(cluster)
}
