//! Tests that no request of the operator loses a standby's data.
//!
//! They use the two unrelated archives in `node/fixtures/archive-1.tar.gz`, which both end at
//! revision 6. `lagging` is a replica of `plain` that ends at revision 4.

use super::{Destination, Progress, Request, Restorer, Stage};
use crate::plan::{Selector, Target};
use crate::store::{Access, Content, Location};
use quorate_base::env::real::{RealDisk, SystemClock};
use quorate_kv::Import;
use quorate_member::RESTORE_DIR;
use quorate_member::metrics::Metrics;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

const PLAIN: &str = "20261227T094101Z-3f9e52719f7e7687e3aee384d1077ff3-1-c930b218-plain";
const ENCRYPTED: &str = "20261227T094104Z-3f9e52719f7e7687e3aee384d1077ff3-1-c9524fc3-encrypted";

/// An unjoined node whose data directory is `data`, next to the archives.
struct Node {
    restorer: Arc<Restorer>,
    requests: Cell<u32>,
    dir: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let unpack = || {
            let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/archive-1.tar.gz");
            let mut tar = Command::new("tar");
            let status = tar.args(["-xzf", fixture]).current_dir(&dir).status();
            assert!(status.unwrap().success());
        };
        unpack();
        fs::rename(dir.path().join("plain"), dir.path().join("lagging")).unwrap();
        let logs = files(&dir.path().join(format!("lagging/{PLAIN}/log")));
        fs::remove_file(logs.keys().last().unwrap()).unwrap();
        unpack();
        fs::write(dir.path().join("file.db"), "a snapshot").unwrap();
        for name in ["data", "empty"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        let disk = Arc::new(RealDisk::new(dir.path().join("data")));
        let import_no_keys = |_: &str, to: &Destination| {
            let mut import = Import::begin(Arc::clone(&to.disk), to.dir, to.options).unwrap();
            import.flush().map_err(|error| error.to_string())
        };
        let restorer = Restorer::new(
            Destination::new(disk, RESTORE_DIR, 1),
            import_no_keys,
            Arc::new(SystemClock::new()),
            Arc::new(Metrics::default()),
        );
        Self {
            restorer,
            requests: Cell::new(0),
            dir,
        }
    }

    fn standby_of(archive: &str) -> Self {
        let node = Self::new();
        let progress = node.send(archive, follow);
        assert_eq!(progress.stage, Stage::Following, "{progress:?}");
        node.restorer.abort();
        node
    }

    fn data(&self, path: &str) -> PathBuf {
        self.dir.path().join("data").join(path)
    }

    fn url(&self, archive: &str) -> String {
        format!("file://{}/{archive}", self.dir.path().display())
    }

    /// Sends a new request, and returns the result of its first attempt.
    fn send(&self, archive: &str, change: impl FnOnce(&mut Request)) -> Progress {
        let access = Access {
            keys: (archive == "encrypted").then(|| Content::Text(format!("{:064x}", 1))),
            ..Access::default()
        };
        let mut request = Request {
            token: self.requests.replace(self.requests.get() + 1).to_string(),
            url: self.url(archive),
            opener: Location::new(&self.url(archive), access).unwrap().opener(),
            wanted: Selector::default(),
            allows_empty: false,
            follows: false,
            is_forced: false,
            min_revision: 0,
        };
        change(&mut request);
        self.restorer.request(request).unwrap();
        loop {
            match self.restorer.progress().unwrap() {
                progress if progress.stage != Stage::Running => return progress,
                _ => std::thread::yield_now(),
            }
        }
    }

    /// Asserts that a forced promotion gives all data of `plain`.
    #[track_caller]
    fn assert_is_intact(&self) {
        assert_has(&self.send("plain", force), Stage::Ready, PLAIN, 6);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.restorer.abort();
    }
}

#[test]
fn new_cluster_starts_above_the_minimum_revision() {
    let node = Node::new();
    let progress = node.send("plain", |request| request.min_revision = 1000);
    let position = progress.restored.unwrap().point.position.to_string();
    let handover = node.restorer.take(&position).unwrap();
    assert_eq!(handover.raise, super::Raise::Above(1000));
}

fn finish(_: &mut Request) {}

fn follow(request: &mut Request) {
    request.follows = true;
}

fn force(request: &mut Request) {
    request.is_forced = true;
}

fn at(revision: u64) -> impl FnOnce(&mut Request) {
    move |request| request.wanted.target = Target::Revision(revision)
}

fn follow_timeline(name: &str) -> impl FnOnce(&mut Request) {
    move |request| {
        request.follows = true;
        request.wanted.timeline = Some(name.to_owned());
    }
}

/// Returns the files in a directory, with their content.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| Some((path.clone(), fs::read(path).ok()?));
    paths.filter_map(read).collect()
}

#[track_caller]
fn assert_has(progress: &Progress, stage: Stage, timeline: &str, revision: u64) {
    assert_eq!(progress.stage, stage, "{progress:?}");
    let restored = progress.restored.as_ref().unwrap();
    let found = restored.timeline.map(|name| name.to_string());
    assert_eq!(found.as_deref(), Some(timeline), "{progress:?}");
    assert_eq!(restored.point.revision, revision, "{progress:?}");
}

/// Asserts that a request has failed, and that the message has `cause` and the remedy.
#[track_caller]
fn assert_fails(progress: &Progress, cause: &str) {
    assert_eq!(progress.stage, Stage::Failed, "{progress:?}");
    let message = progress.message.as_ref().unwrap();
    assert!(message.contains(cause), "{message}");
    assert!(message.contains("delete"), "{message}");
}

#[test]
fn standby_keeps_its_data_under_a_url_that_lacks_it() {
    for (archive, cause) in [
        ("lagging", "(revision 4)"),
        ("encrypted", "does not have the standby's timeline"),
        ("empty", "does not have the standby's timeline"),
        ("file.db", "is a snapshot"),
        ("plain/kept/early", "is a snapshot"),
    ] {
        let node = Node::standby_of("plain");
        let following = node.send(archive, follow);
        assert_has(&following, Stage::Following, PLAIN, 6);
        assert!(following.message.is_some(), "{archive}");
        assert_fails(&node.send(archive, finish), cause);
        node.assert_is_intact();
    }
}

#[test]
fn standby_under_a_wrong_url_advises_checking_the_url() {
    for archive in ["encrypted", "empty"] {
        let node = Node::standby_of("plain");
        let message = node.send(archive, follow).message.unwrap();
        assert!(message.contains("Check the URL"), "{message}");
        assert!(!message.contains("restore another point"), "{message}");
    }
}

#[test]
fn standby_that_cannot_restore_a_new_choice_keeps_its_data() {
    let node = Node::standby_of("plain");
    let parts = node.dir.path().join(format!("encrypted/{ENCRYPTED}/parts"));
    fs::remove_dir_all(parts).unwrap();
    let progress = node.send("encrypted", follow_timeline(ENCRYPTED));
    assert_has(&progress, Stage::Following, PLAIN, 6);
    let message = progress.message.unwrap();
    assert!(message.contains("The standby keeps its data"), "{message}");
}

#[test]
fn standby_is_promoted_by_force_under_a_new_url() {
    let node = Node::standby_of("plain");
    assert_has(&node.send("empty", force), Stage::Ready, PLAIN, 6);
}

#[test]
fn standby_appends_from_a_replica_without_downloading_a_base() {
    let node = Node::standby_of("lagging");
    fs::remove_dir_all(node.dir.path().join(format!("plain/{PLAIN}/parts"))).unwrap();
    let following = node.send("plain", follow);
    assert_has(&following, Stage::Following, PLAIN, 6);
    assert_eq!(following.message, None);
    let source = fs::read_to_string(node.data("restore/SOURCE")).unwrap();
    assert!(source.contains(&node.url("plain")), "{source}");
}

#[test]
fn point_in_time_replaces_a_standby_only_if_it_contains_its_data() {
    let node = Node::standby_of("plain");
    assert_fails(&node.send("plain", at(3)), "Remove `at`");
    assert_fails(&node.send("encrypted", at(6)), "does not continue");
    let with_own_timeline = |request: &mut Request| {
        request.wanted.target = Target::Revision(3);
        request.wanted.timeline = Some(PLAIN.to_owned());
    };
    assert_fails(&node.send("plain", with_own_timeline), "Remove `at`");
    node.assert_is_intact();

    let behind = Node::standby_of("lagging");
    assert_has(&behind.send("plain", at(5)), Stage::Ready, PLAIN, 5);
}

#[test]
fn standby_is_not_discarded_for_an_empty_cluster() {
    let node = Node::standby_of("plain");
    for target in [Target::End, Target::Revision(3)] {
        let progress = node.send("empty", |request| {
            request.allows_empty = true;
            request.wanted.target = target;
        });
        assert_fails(&progress, "standby");
    }
    let error = node.restorer.discard().unwrap_err().to_string();
    assert!(error.contains("holds the data of a standby"), "{error}");
    node.assert_is_intact();
}

#[test]
fn only_a_new_choice_of_another_timeline_replaces_a_standby() {
    let node = Node::new();
    // This prefix matches the timelines of both archives.
    for archive in ["plain", "lagging", "encrypted"] {
        let progress = node.send(archive, follow_timeline("2026"));
        assert_has(&progress, Stage::Following, PLAIN, 6);
    }
    let own = node.send("lagging", follow_timeline(PLAIN));
    assert_has(&own, Stage::Following, PLAIN, 6);
    let other = node.send("encrypted", follow_timeline(ENCRYPTED));
    assert_has(&other, Stage::Following, ENCRYPTED, 6);
}

#[test]
fn unreadable_standby_is_named_and_kept_until_it_is_repaired() {
    for name in ["SOURCE", "MANIFEST"] {
        for is_deleted in [false, true] {
            let node = Node::standby_of("plain");
            let path = node.data(&format!("restore/{name}"));
            let intact = fs::read(&path).unwrap();
            match is_deleted {
                true => fs::remove_file(&path).unwrap(),
                false => fs::write(&path, "").unwrap(),
            }
            let before = files(&node.data("restore"));
            for archive in ["plain", "encrypted", "empty"] {
                assert_fails(&node.send(archive, follow), name);
            }
            assert_fails(&node.send("plain", at(3)), name);
            assert_fails(&node.send("file.db", finish), name);
            node.restorer.discard().unwrap_err();
            assert_eq!(files(&node.data("restore")), before);
            fs::write(&path, intact).unwrap();
            node.assert_is_intact();
        }
    }
}

#[test]
fn standby_with_a_damaged_source_file_is_promoted_by_force() {
    let node = Node::standby_of("plain");
    fs::write(node.data("restore/SOURCE"), "").unwrap();
    let progress = node.send("empty", force);
    assert_eq!(progress.stage, Stage::Ready, "{progress:?}");
    assert_eq!(progress.restored.unwrap().point.revision, 6);
}

#[test]
fn standby_that_lost_its_revision_log_stops_until_its_directory_is_deleted() {
    let node = Node::standby_of("plain");
    for path in files(&node.data("restore")).keys() {
        if !path.ends_with("SOURCE") {
            fs::remove_file(path).unwrap();
        }
    }
    assert_fails(&node.send("plain", force), "is empty");
    node.restorer.abort();
    fs::remove_dir_all(node.data("restore")).unwrap();
    assert_has(&node.send("plain", follow), Stage::Following, PLAIN, 6);
}

#[test]
fn standby_survives_an_interrupted_swap_or_promotion() {
    for dir in ["restore.new", "restore.old", "history"] {
        let node = Node::standby_of("plain");
        fs::rename(node.data("restore"), node.data(dir)).unwrap();
        node.restorer.discard().unwrap_err();
        assert_fails(&node.send("plain", at(3)), "Remove `at`");
        node.assert_is_intact();
    }
}

#[test]
fn standby_resumes_from_the_source_file_of_each_release() {
    // Version 0.1.1 wrote only the first line.
    for (second_line, highest_revision) in [("", 4), ("\n9 ", 9)] {
        let node = Node::standby_of("lagging");
        let text = format!("{PLAIN} 4 {} {second_line}", node.url("plain"));
        fs::write(node.data("restore/SOURCE"), text).unwrap();
        let resumed = node.send("plain", force);
        assert_has(&resumed, Stage::Ready, PLAIN, 4);
        assert_eq!(resumed.restored.unwrap().highest_revision, highest_revision);
        assert_has(&node.send("plain", follow), Stage::Following, PLAIN, 6);
    }
}

#[test]
fn restore_of_one_point_is_replaced_by_a_corrected_request() {
    let node = Node::new();
    assert_has(&node.send("plain", at(5)), Stage::Ready, PLAIN, 5);
    assert_has(&node.send("plain", at(2)), Stage::Ready, PLAIN, 2);
    for snapshot in ["file.db", "plain/kept/early"] {
        assert_eq!(node.send(snapshot, finish).stage, Stage::Ready);
    }
    node.restorer.discard().unwrap();
    assert_eq!(fs::read_dir(node.data("")).unwrap().count(), 0);
}

#[test]
fn standby_that_replaced_a_restored_point_is_kept_without_its_source_file() {
    let node = Node::new();
    assert_has(&node.send("plain", at(2)), Stage::Ready, PLAIN, 2);
    assert_has(&node.send("plain", follow), Stage::Following, PLAIN, 6);
    fs::remove_file(node.data("restore/SOURCE")).unwrap();
    assert_fails(&node.send("lagging", follow), "SOURCE is missing");
}
