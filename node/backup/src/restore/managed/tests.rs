//! Tests of a restorer whose URL names a snapshot file.

use super::{Destination, Progress, Request, Restorer, Stage};
use crate::plan::{Selector, Target};
use crate::store::{Access, Location};
use quorate_base::env::hooked::{HookedDisk, Hooks, Operation};
use quorate_base::env::locks::Mutex;
use quorate_base::env::real::{RealDisk, SystemClock};
use quorate_base::env::threads::spawn;
use quorate_kv::Import;
use quorate_member::RESTORE_DIR;
use quorate_member::metrics::Metrics;
use std::io;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

/// Notes, at each removal of a file, whether the state of a restorer is locked.
#[derive(Default)]
struct Spy {
    restorer: Mutex<Weak<Restorer>>,
    was_locked: Mutex<Vec<bool>>,
}

impl Hooks for Spy {
    fn around<T>(
        &self,
        operation: Operation<'_>,
        _: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if matches!(operation, Operation::Remove)
            && let Some(restorer) = self.restorer.lock().upgrade()
        {
            let (sender, progress) = mpsc::sync_channel(1);
            spawn("identity", move || drop(sender.send(restorer.progress())))?;
            let is_locked = progress.recv_timeout(Duration::from_secs(10)).is_err();
            self.was_locked.lock().push(is_locked);
        }
        run()
    }
}

struct Node {
    restorer: Arc<Restorer>,
    spy: Arc<Spy>,
    dir: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("file.db"), "a snapshot").unwrap();
        let spy = Arc::<Spy>::default();
        let disk = HookedDisk::wrap(Arc::new(RealDisk::new(dir.path())), Arc::clone(&spy));
        let to = Destination::new(disk, RESTORE_DIR, 1);
        let import_no_keys = |_: &str, to: &Destination| {
            let mut import = Import::begin(Arc::clone(&to.disk), to.dir, to.options).unwrap();
            import.flush().map_err(|error| error.to_string())
        };
        let clock = Arc::new(SystemClock::new());
        let metrics = Arc::new(Metrics::default());
        let restorer = Restorer::new(to, import_no_keys, clock, metrics);
        Self { restorer, spy, dir }
    }

    /// Requests the file, and returns the result of the first attempt.
    fn restore(&self, target: Target, follows: bool) -> Progress {
        let url = format!("file://{}/file.db", self.dir.path().display());
        let request = Request {
            token: format!("{target:?} {follows}"),
            opener: Location::new(&url, Access::default()).unwrap().opener(),
            url,
            wanted: Selector {
                target,
                ..Selector::default()
            },
            allows_empty: true,
            follows,
            is_forced: false,
            min_revision: 0,
        };
        self.restorer.request(request).unwrap();
        loop {
            match self.restorer.progress().unwrap() {
                progress if progress.stage != Stage::Running => return progress,
                _ => std::thread::yield_now(),
            }
        }
    }
}

#[test]
fn snapshot_file_restore_rejects_target_and_follow_options() {
    let node = Node::new();
    for (target, follows, field) in [
        (Target::Revision(7), false, "at"),
        (Target::Time(7000), false, "at"),
        (Target::End, true, "follow"),
    ] {
        let Progress { stage, message, .. } = node.restore(target, follows);
        assert_eq!(stage, Stage::Failed, "{message:?}");
        let expected = format!("is a snapshot file, which has only one state. Remove `{field}`");
        assert!(
            message.as_ref().unwrap().ends_with(&expected),
            "{message:?}"
        );
    }
    assert_eq!(node.restore(Target::End, false).stage, Stage::Ready);
}

#[test]
fn restore_progress_is_readable_while_old_copies_are_deleted() {
    let node = Node::new();
    let restored = node.restore(Target::End, false).restored.unwrap();
    let old = node.dir.path().join("restore.old");
    std::fs::create_dir(&old).unwrap();
    *node.spy.restorer.lock() = Arc::downgrade(&node.restorer);
    let position = restored.point.position.to_string();
    node.restorer.take(&position).unwrap();
    assert!(!old.exists());
    assert_eq!(*node.spy.was_locked.lock(), [false]);
}
