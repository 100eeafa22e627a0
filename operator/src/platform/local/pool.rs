//! Runs a manifest that has several clusters, or keyspaces.
//!
//! Each cluster has its own directory, ports and reconcile loop. The set of clusters is fixed for a
//! run, while their specs and the keyspaces follow the manifest.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures_util::future::{LocalBoxFuture, join, join_all};
use tokio::sync::watch;

use super::cluster::BASE_PORT_DEFAULT;
use super::keyspaces::{self, ClusterReport, KeyspaceProgress};
use super::manifest::Manifest;
use super::state::StateFile;
use super::{Ended, Error, Local, Options, Progress, Report, Until, run};
use crate::manifest;

/// The distance between the base ports of two clusters, which leaves room for all their members.
const PORT_STRIDE: u16 = 200;
const CLUSTERS_MAX: usize = 16;

/// The clusters of one manifest.
#[derive(Debug)]
pub struct Pool {
    manifest: Manifest,
    clusters: Vec<Local>,
}

impl Pool {
    /// Returns `None` unless the manifest has several clusters or a keyspace.
    ///
    /// # Errors
    /// Those of [`Local::open`], and [`Error::Manifest`] for an invalid keyspace.
    pub fn open(options: &Options) -> Result<Option<Pool>, Error> {
        let manifest = Manifest::read(&options.manifest, None);
        let file = options.manifest.display().to_string();
        // Leave an unreadable manifest to `Local::open`, which reports the error.
        let Ok(names) = manifest::cluster_names(&file, &manifest.text) else {
            return Ok(None);
        };
        if names.len() > CLUSTERS_MAX {
            let why = format!("{file}: at most {CLUSTERS_MAX} clusters can run locally.");
            return Err(Error::Manifest(why));
        }
        let has_keyspaces = !keyspaces::read(&manifest, &names)
            .map_err(Error::Manifest)?
            .is_empty();
        if names.len() < 2 && !has_keyspaces {
            return Ok(None);
        }
        let mut places = Vec::new();
        for name in &names {
            // Validate the cluster first, because its name becomes part of a path.
            let cluster = super::manifest::parse(&options.manifest, &manifest.text, Some(name));
            cluster.map_err(Error::Manifest)?;
            let dir = dir_of(options.data_dir.as_deref(), name, names.len())?;
            let port = StateFile::of(&dir).load()?.map(|state| state.base_port);
            places.push((dir, port));
        }
        let stored = Vec::from_iter(places.iter().map(|it| it.1));
        let ports = base_ports(&stored, options.base_port);
        let open = |((name, (dir, _)), port): ((&String, (PathBuf, _)), u16)| {
            let options = Options {
                data_dir: Some(dir),
                base_port: Some(port),
                ..options.clone()
            };
            Local::open_named(options, Some(name))
        };
        let clusters = names
            .iter()
            .zip(places)
            .zip(ports)
            .map(open)
            .collect::<Result<_, _>>()?;
        Ok(Some(Pool { manifest, clusters }))
    }

    /// The clusters, in the order of the manifest.
    pub fn clusters(&self) -> &[Local] {
        &self.clusters
    }

    /// Like [`run()`]. `reports` has one entry for each cluster.
    #[inline(never)] // The crate's documentation explains the boxed futures.
    pub fn run<'a>(
        &'a mut self,
        until: Until,
        reports: Vec<Box<dyn Report>>,
        keyspace_report: &'a mut dyn FnMut(KeyspaceProgress<'_>),
        stop: LocalBoxFuture<'a, ()>,
    ) -> LocalBoxFuture<'a, Ended> {
        Box::pin(self.run_and_stop(until, reports, keyspace_report, stop))
    }

    async fn run_and_stop(
        &mut self,
        until: Until,
        reports: Vec<Box<dyn Report>>,
        keyspace_report: &mut dyn FnMut(KeyspaceProgress<'_>),
        stop: LocalBoxFuture<'_, ()>,
    ) -> Ended {
        let names = Vec::from_iter(self.clusters.iter().map(|it| it.name().to_owned()));
        let unseen = |local: &Local| (local.name().to_owned(), ClusterReport::new(local.ports));
        let latest = RefCell::new(BTreeMap::from_iter(self.clusters.iter().map(unseen)));
        let (end, ended) = watch::channel(false);
        let forever = Until {
            converged: false,
            limit: None,
        };
        let clusters = self
            .clusters
            .iter_mut()
            .zip(reports)
            .map(|(local, report)| {
                let mut ended = ended.clone();
                let latest = &latest;
                async move {
                    let stop = async move { drop(ended.wait_for(|it| *it).await) };
                    run(local, forever, &mut Tap { report, latest }, Box::pin(stop)).await
                }
            });
        let keyspaces = keyspaces::run(&mut self.manifest, &names, &latest, until, keyspace_report);
        let supervise = async {
            let ended = tokio::select! {
                ended = keyspaces => ended,
                () = stop => Ended::Stopped,
            };
            end.send_replace(true);
            ended
        };
        join(supervise, join_all(clusters)).await.0
    }
}

/// Returns a cluster's data directory: `--data-dir` itself for a sole cluster, else a subdirectory.
fn dir_of(data_dir: Option<&Path>, name: &str, clusters: usize) -> Result<PathBuf, Error> {
    let Some(dir) = data_dir else {
        return Ok(Path::new(".quorate").join(name));
    };
    match StateFile::of(dir).load()? {
        Some(state) if state.name == name => Ok(dir.to_owned()),
        None if clusters == 1 && !dir.join(name).exists() => Ok(dir.to_owned()),
        _ => Ok(dir.join(name)),
    }
}

/// A cluster keeps the port of its previous run, and a new one takes the next free range.
fn base_ports(stored: &[Option<u16>], wanted: Option<u16>) -> Vec<u16> {
    let mut taken = Vec::from_iter(stored.iter().flatten().copied());
    let first = wanted
        .or(taken.iter().min().copied())
        .unwrap_or(BASE_PORT_DEFAULT);
    let mut choose = |(index, stored): (usize, &Option<u16>)| match (stored, wanted) {
        // `Local::open` rejects a requested port that differs from the stored one.
        (Some(_), Some(wanted)) if index == 0 && !taken.contains(&wanted) => wanted,
        (Some(port), _) => *port,
        (None, _) => {
            let mut free = (first..=u16::MAX).step_by(PORT_STRIDE.into());
            let port = free.find(|port| taken.iter().all(|it| it.abs_diff(*port) >= PORT_STRIDE));
            taken.extend(port);
            port.unwrap_or(u16::MAX)
        }
    };
    stored.iter().enumerate().map(&mut choose).collect()
}

/// Forwards progress reports, and keeps each cluster's latest one for the keyspace reconciler.
struct Tap<'a> {
    report: Box<dyn Report>,
    latest: &'a RefCell<BTreeMap<String, ClusterReport>>,
}

impl Report for Tap<'_> {
    fn progress(&mut self, progress: &Progress<'_>) {
        if let Some(last_report) = self.latest.borrow_mut().get_mut(progress.name) {
            last_report.status = progress.status.clone();
            last_report.is_converged = progress.converged;
        }
        self.report.progress(progress);
    }

    fn trouble(&mut self, why: &str) {
        self.report.trouble(why);
    }

    fn stopping(&mut self) {
        self.report.stopping();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_keeps_its_ports_regardless_of_manifest_order() {
        assert_eq!(base_ports(&[None, None], None), [2379, 2579]);
        assert_eq!(
            base_ports(&[None, Some(5200), Some(5000)], None),
            [5400, 5200, 5000]
        );
        assert_eq!(
            base_ports(&[Some(5200), Some(5000)], Some(5000)),
            [5200, 5000]
        );
    }
}
