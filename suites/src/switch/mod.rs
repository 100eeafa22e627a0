//! `cargo xtask switch`: switches real etcd clusters to Quorate, with mutual TLS and under load.

mod clients;
mod crashes;
mod guards;
mod histories;
mod load;
mod pair;
mod pauses;
mod preconditions;
mod restores;

use anyhow::{Context, Result};
use clap::ValueEnum as _;
use pair::Tools;
use quorate_support::cluster::Server;
use quorate_support::etcd;

/// A group of checks that can run alone.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Part {
    /// Compares generated histories with those of etcd 3.5, 3.6 and 3.7.
    Histories,
    /// Checks that a direct client, a wrong CA and a stopped member each fail an attempt.
    Blockers,
    /// Checks in both directions that a store with lower limits does not get the clients.
    Preconditions,
    /// Goes in and back, and compares each client's losses with a restart of etcd (needs root).
    Clients,
    /// Makes mistakes that must neither give clients two stores nor hold them forever.
    Guards,
    /// Kills the command and each store's leader in every stage.
    Crashes,
    /// Starts members on directories that etcdutl has restored.
    Restores,
    /// Measures the seeding and both pauses with 10,000 and 100,000 keys.
    Sizes,
    /// Switches an API server in and back five times (needs `cargo xtask kube build`).
    Kubernetes,
}

/// Runs the short checks that belong to every comparison with etcd. Returns their number.
pub fn briefly(etcd: &Server) -> Result<usize> {
    let tools = Tools::prepare(vec![etcd.clone()])?;
    let checks = [
        histories::compare_one(&tools, etcd, true).map(drop),
        preconditions::run(&tools),
        restores::run(&tools),
    ];
    checks.into_iter().map(|check| check.map(|()| 1)).sum()
}

/// Runs these parts, or all of them if none is given.
pub fn run(parts: &[Part]) -> Result<()> {
    let tools = Tools::prepare(etcd::switch_sources()?)?;
    let parts = if parts.is_empty() {
        Part::value_variants()
    } else {
        parts
    };
    for part in parts {
        let run = match part {
            Part::Histories => histories::compare,
            Part::Blockers => crashes::blockers,
            Part::Preconditions => preconditions::run,
            Part::Clients => clients::run,
            Part::Guards => guards::run,
            Part::Crashes => crashes::in_every_stage,
            Part::Restores => restores::run,
            Part::Sizes => pauses::sizes,
            Part::Kubernetes => pauses::kubernetes,
        };
        run(&tools).with_context(|| format!("{part:?}"))?;
    }
    Ok(())
}
