//! Tests that the numbers of authors are reused, and that no change gets a wrong author.

use quorate_base::env::real::RealDisk;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{
    Caller, Command, Compact, DeleteRange, Error, Exported, Identity, Import, Imported, Interval,
    Op, Pruned, Put, RequestId, Revision, Store,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::Options;
use std::ops::Range;
use std::sync::Arc;
use tempfile::TempDir;

struct Member {
    store: Store,
    dir: TempDir,
}

fn options() -> Options {
    Options {
        background: false,
        segment_bytes: 256 << 10,
        ..Options::default()
    }
}

fn pod(number: u32) -> Caller {
    Caller {
        identity: Identity::User("job".into()),
        address: Some(number.to_be_bytes().into()),
    }
}

impl Member {
    fn at(level: FeatureLevel) -> Self {
        let mut member = Self::open(TempDir::new().expect("a directory"));
        member.apply(Caller::NODE, Op::RaiseFeatureLevel(level));
        member
    }

    fn open(dir: TempDir) -> Self {
        let disk = Arc::new(RealDisk::new(dir.path()));
        let (store, _) = Store::open(disk, "log", options()).expect("a good disk");
        Self { store, dir }
    }

    fn apply(&mut self, caller: Caller, op: Op) {
        let counter = self.store.applied().index.0 + 1;
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(counter),
        };
        let command = Command {
            caller,
            ..Command::new(RequestId { member: 1, counter }, op)
        };
        let (_, applied) = self
            .store
            .apply(entry, &command.encode())
            .expect("a good disk");
        applied.result.expect("the command is valid");
        self.store.end_batch();
    }

    fn put(&mut self, key: &str, pods: Range<u32>) {
        for number in pods {
            self.apply(pod(number), Op::Put(Put::new(key.to_owned(), "")));
        }
    }

    /// Compacts all but the latest `retained` revisions.
    fn compact(&mut self, retained: i64) {
        let revision = Revision(self.store.reader().revision().0 + 1 - retained);
        self.apply(
            Caller::NODE,
            Op::Compact(Compact {
                revision,
                physical: false,
            }),
        );
    }

    fn authors(&self, key: &str) -> Vec<Caller> {
        let changes = self.store.reader().history(key.as_bytes(), usize::MAX);
        Vec::from_iter(
            changes
                .expect("a good disk")
                .into_iter()
                .map(|it| it.author),
        )
    }

    fn rewritten_and_restarted(self) -> Self {
        self.store.log().flush_all().expect("a good disk");
        let mut compactor = self.store.compactor();
        while compactor.step(1 << 20).expect("a good disk") == Pruned::Worked {}
        drop((compactor, self.store));
        Self::open(self.dir)
    }

    fn exported_and_imported(&self) -> Self {
        let dir = TempDir::new().expect("a directory");
        let disk = Arc::new(RealDisk::new(dir.path()));
        let mut import = Import::begin(disk, "log", options()).expect("a good disk");
        let visited = self.store.reader().export().visit::<Error>(&mut |item| {
            if let Exported::Record(record) = item {
                import.add(Imported::Record(record)).expect("a good disk");
            }
            Ok(())
        });
        visited.expect("a good disk");
        import.flush().expect("a good disk");
        drop(import);
        Self::open(dir)
    }
}

#[test]
fn full_table_of_authors_keeps_names_until_a_compaction_frees_it() {
    let mut member = Member::at(FeatureLevel::REUSED_AUTHORS);
    member.put("first", 0..1);
    member.put("job", 1..61_440);
    assert!(member.store.reader().has_too_many_authors());
    member.put("late", 70_000..70_001);
    member.compact(1);
    assert!(!member.store.reader().has_too_many_authors());
    member.put("late", 70_001..70_002);
    let name = Caller {
        address: None,
        ..pod(0)
    };
    assert_eq!(member.authors("late"), [pod(70_001), name]);
    assert_eq!(member.authors("first"), [pod(0)]);
}

#[test]
fn authors_are_freed_only_from_feature_level_5() {
    let mut member = Member::at(FeatureLevel::TIMESTAMPS);
    member.put("job", 0..65_536);
    member.compact(2);
    member.put("job", 70_000..70_001);
    assert_eq!(
        member.authors("job"),
        [Caller::UNKNOWN, Caller::UNKNOWN, pod(65_534)]
    );
    member.apply(
        Caller::NODE,
        Op::RaiseFeatureLevel(FeatureLevel::REUSED_AUTHORS),
    );
    member.compact(1);
    member.put("job", 70_000..70_001);
    assert_eq!(member.authors("job"), [pod(70_000), Caller::UNKNOWN]);
}

#[test]
fn members_agree_on_reused_authors_after_rewrites_restarts_and_exports() {
    // One member never prunes its index, and the other is rebuilt from its disk in every round.
    let mut steady = Member::at(FeatureLevel::REUSED_AUTHORS);
    let mut rebuilt = Member::at(FeatureLevel::REUSED_AUTHORS);
    for round in 0..8 {
        let first = round * 900;
        for member in [&mut steady, &mut rebuilt] {
            member.put("job", first..first + 700);
            for number in first + 700..first + 900 {
                member.put(&format!("kept/{number}"), number..number + 1);
            }
            member.put("gone/a", 1..2);
            let delete = DeleteRange {
                interval: Interval::prefix("gone/".into()),
                prev_kv: false,
            };
            member.apply(pod(100_000 + round), Op::DeleteRange(delete));
        }
        rebuilt = rebuilt.rewritten_and_restarted();
        for member in [&mut steady, &mut rebuilt] {
            member.compact(1);
            // These authors return after their numbers were freed.
            member.put("job", 0..50);
        }
        rebuilt = rebuilt.rewritten_and_restarted();
        assert_eq!(steady.store.digest(), rebuilt.store.digest());
        for member in [&steady, &rebuilt, &steady.exported_and_imported()] {
            let jobs = (0..50).rev().chain([first + 699]).map(pod);
            assert_eq!(member.authors("job"), Vec::from_iter(jobs));
            assert_eq!(member.authors("gone/a"), [pod(100_000 + round)]);
            for number in (0..first + 900).filter(|it| it % 900 >= 700) {
                assert_eq!(member.authors(&format!("kept/{number}")), [pod(number)]);
            }
        }
    }
    let rows = steady.store.reader().log().row_count();
    assert!(rows < 4000, "7,200 authors have {rows} rows");
}
