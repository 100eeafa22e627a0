//! Tests of the format and of the pure decisions. The simulator and the tests of the `quorate`
//! binary cover uploads and restores.

mod lineage;

use crate::catalog::{self, Catalog, Timeline};
use crate::envelope::{self, Rejected};
use crate::lineage::{Kind, Origin};
use crate::names::{Base, Log, Point, Position, TimelineName};
use crate::store::{Access, Location};
use crate::{Archive, Keys, Selector, Target, check_kept_name, plan, prune};
use quorate_base::env::Object;
use std::time::{Duration, UNIX_EPOCH};

const HOUR_MS: u64 = 3_600_000;

fn keys(numbers: &[u8]) -> Keys {
    let lines = numbers.iter().map(|it| format!("{it:064x}\n"));
    Keys::parse(lines.collect::<String>().as_bytes()).unwrap()
}

/// Returns a point whose index, revision and time in seconds all equal `index`.
fn point(index: u64) -> Point {
    Point {
        position: Position {
            index,
            digest: index * 31,
        },
        revision: index,
        unix_ms: index * 1000,
    }
}

fn log(from: u64, to: u64) -> Log {
    Log {
        from: point(from).position,
        to: point(to),
        bytes: 1,
    }
}

fn base(index: u64) -> Base {
    Base {
        at: point(index),
        bytes: 1,
        key: 0,
        id: index,
    }
}

fn name(started_s: u64, cluster: u128) -> TimelineName {
    TimelineName {
        started_s,
        cluster,
        epoch: 1,
        random: 7,
        is_encrypted: false,
    }
}

fn object(name: String) -> Object {
    Object {
        name,
        bytes: 1,
        modified_ms: 0,
    }
}

/// Returns a timeline without origin or claim objects, as Quorate 0.1.1 writes it.
fn timeline(name: TimelineName, bases: &[u64], logs: &[(u64, u64)]) -> Timeline {
    let folder = name.to_string();
    let bases = bases
        .iter()
        .flat_map(|it| [base(*it).name(&folder), base(*it).part(&folder, 0)]);
    let names = bases.chain(logs.iter().map(|(from, to)| log(*from, *to).name(&folder)));
    Timeline::of(name, &Vec::from_iter(names.map(object)))
}

fn catalog(timelines: &[Timeline]) -> Catalog {
    Catalog {
        timelines: timelines.to_vec(),
        ..Catalog::default()
    }
}

fn directory(dir: &tempfile::TempDir) -> Archive {
    let location = Location::new(
        &format!("file://{}/a", dir.path().display()),
        Access::default(),
    );
    location.unwrap().opener()().unwrap()
}

/// Returns the index of the base and the ends of the logs that a restore reads, or the error.
fn planned(timelines: &[Timeline], target: Target) -> String {
    let wanted = Selector {
        target,
        ..Selector::default()
    };
    match plan::plan(
        &directory(&tempfile::tempdir().unwrap()),
        &catalog(timelines),
        &wanted,
    ) {
        Ok(plan) => {
            let ends = Vec::from_iter(plan.logs.iter().map(|it| it.to.revision));
            format!("{} {ends:?}", plan.base.at.revision)
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn object_names_round_trip_and_noncanonical_forms_are_rejected() {
    let timeline = name(1_800_000_000, 0xab);
    let log = log(1, 2);
    let base = base(3);
    let folder = timeline.to_string();
    assert_eq!(
        folder,
        "20270115T080000Z-000000000000000000000000000000ab-1-00000007-plain"
    );
    assert_eq!(TimelineName::parse(&folder), Some(timeline));
    assert_eq!(Log::parse(&folder, &log.name(&folder)), Some(log));
    assert_eq!(Base::parse(&folder, &base.name(&folder)), Some(base));
    assert_eq!(TimelineName::parse(&folder.replace("ab", "AB")), None);
    assert_eq!(
        Log::parse(&folder, &format!("{} copy", log.name(&folder))),
        None
    );
    assert_eq!(
        Log::parse(&folder, &log.name(&folder).replace("-2-", "-02-")),
        None
    );
    assert_eq!(Log::parse(&folder, &self::log(2, 1).name(&folder)), None);
    for invalid in ["", "..", "a/b", "-a", "é", &"a".repeat(101)] {
        assert!(check_kept_name(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn modified_or_renamed_backup_object_is_reported_as_damaged() {
    for keys in [Keys::default(), keys(&[1])] {
        let object = envelope::seal("name", b"some content", &keys, [9; 32]);
        assert_eq!(
            envelope::open("name", object.clone(), &keys).unwrap(),
            b"some content"
        );
        let is_damaged = |name, bytes| {
            matches!(
                envelope::open(name, bytes, &keys),
                Err(Rejected::Damaged(_))
            )
        };
        assert!(is_damaged("other", object.clone()));
        for at in 0..object.len() {
            let mut flipped = object.clone();
            flipped[at] ^= 1;
            assert!(
                is_damaged("name", flipped) && is_damaged("name", object[..at].to_vec()),
                "{at}"
            );
        }
        let shows_content = object.windows(7).any(|it| it == b"content");
        assert_eq!(shows_content, keys.writing_id() == 0);
    }
}

#[test]
fn backups_are_encrypted_with_first_key_and_decrypted_with_any_key() {
    let object = envelope::seal("name", b"x", &keys(&[1, 2]), [9; 32]);
    assert!(envelope::open("name", object.clone(), &keys(&[3, 1])).is_ok());
    let Err(Rejected::Unreadable(why)) = envelope::open("name", object, &keys(&[2])) else {
        panic!("the second key did not encrypt");
    };
    assert!(why.contains(&keys(&[1]).ids()), "{why}");
}

#[test]
fn encryption_key_file_is_parsed_in_all_supported_encodings() {
    let base64 = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE=";
    let text = format!(
        "\u{feff}# current\r\n\r\n  \"{base64}\"  # since May\r\n{:064X}",
        0xab
    );
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for file in [text.as_bytes(), &utf16] {
        assert_eq!(Keys::parse(file).unwrap().ids(), keys(&[1, 0xab]).ids());
    }
    let expected = Keys::parse("fb".repeat(32).as_bytes()).unwrap().ids();
    let url_safe = format!("{}-_s", "-_v7".repeat(10));
    let wrapped = format!("{}\nfbfb\n", "fb".repeat(30));
    for file in [url_safe.as_bytes(), wrapped.as_bytes(), &[0xfb; 32]] {
        assert_eq!(Keys::parse(file).unwrap().ids(), expected);
    }
    let why = Keys::parse(b"\nsecret").err().unwrap();
    assert!(why.contains("line 2") && !why.contains("secret"), "{why}");
    assert!(Keys::parse(b"# nothing").is_err());
}

#[test]
fn restore_log_chain_skips_dead_ends_and_can_start_inside_a_log() {
    let timeline = timeline(
        name(1, 1),
        &[],
        &[(1, 3), (3, 5), (3, 4), (4, 7), (5, 6), (8, 9)],
    );
    let route = |start| catalog::route(point(start).position, &timeline.logs);
    assert_eq!(route(2), [log(1, 3), log(3, 4), log(4, 7)]);
    assert_eq!(route(5), [log(3, 5), log(4, 7)]);
}

#[test]
fn restore_starts_at_the_latest_snapshot_and_reads_only_needed_logs() {
    let all = [timeline(name(1, 1), &[2, 6], &[(1, 4), (4, 7), (7, 9)])];
    assert_eq!(planned(&all, Target::End), "6 [7, 9]");
    assert_eq!(planned(&all, Target::Revision(2)), "2 [4]");
    assert_eq!(planned(&all, Target::Revision(5)), "2 [4, 7]");
    assert_eq!(planned(&all, Target::Time(6500)), "6 [7]");
    assert!(planned(&all, Target::Revision(1)).contains("before the first point"));
    assert!(planned(&all, Target::Time(9001)).contains("after the last point"));
}

#[test]
fn only_a_revision_far_from_the_archive_is_taken_for_a_unix_time() {
    let start = 3_180_000_000_000;
    let all = [timeline(name(1, 1), &[start], &[(start, start + 5)])];
    let has_hint = |number| planned(&all, Target::Revision(number)).contains("Unix time");
    assert!(has_hint(1_799_024_789) && has_hint(1_799_024_789_000));
    assert!(!has_hint(start + 6) && !has_hint(7));
}

#[test]
fn restore_rejects_gaps_and_ambiguous_targets() {
    let holed = [timeline(name(1, 1), &[1], &[(1, 3), (5, 7)])];
    assert!(planned(&holed, Target::End).contains("breaks off at"));
    let first = timeline(name(1, 1), &[1], &[(1, 5)]);
    let after_gap = [first.clone(), timeline(name(2, 1), &[8], &[(8, 9)])];
    assert_eq!(planned(&after_gap, Target::End), "8 [9]");
    assert!(planned(&after_gap, Target::Revision(6)).contains("is in a gap"));
    let created_again = [first.clone(), timeline(name(2, 1), &[1], &[(1, 3)])];
    assert!(planned(&created_again, Target::End).contains("competing histories"));
    assert!(planned(&created_again, Target::Revision(2)).contains("is in both"));
    assert_eq!(planned(&created_again, Target::Revision(4)), "1 [5]");
    let cloned = [first, timeline(name(2, 2), &[1], &[(1, 6), (6, 7)])];
    assert!(planned(&cloned, Target::End).contains("competing histories"));
}

#[test]
fn retention_deletes_only_own_backups_old_by_bucket_and_member_clock() {
    let dir = tempfile::tempdir().unwrap();
    let archive = directory(&dir);
    let names = [name(1, 1), name(2, 1), name(3, 1)];
    let [unrelated, old, own] = names.map(|it| it.to_string());
    let at = |index, hour| {
        let mut base = base(index);
        base.at.unix_ms = hour * HOUR_MS;
        base
    };
    let origin = Origin {
        kind: Kind::Continued,
        parent: Some(names[1]),
        revision: 1,
        unix_ms: 2 * HOUR_MS,
    };
    let claim = catalog(&[]).claim(&timeline(names[1], &[1], &[(1, 1)]));
    // Each object with the hour in which it was written, and whether it stays.
    let objects = [
        (base(1).name(&unrelated), 1, true),
        (base(1).name(&old), 1, false),
        (base(1).name("kept/first"), 1, true),
        (origin.name(&own), 2, true),
        (claim.name(&own), 2, true),
        (at(2, 2).name(&own), 2, false),
        (base(2).part(&own, 0), 2, false),
        (log(2, 3).name(&own), 3, false),
        (base(4).part(&own, 0), 4, false),
        (at(5, 50).name(&own), 50, true),
        (base(5).part(&own, 0), 50, true),
        (log(3, 6).name(&own), 51, true),
        // Base 6 has no parts. Base 7 is old only by upload time, base 8 only by its name's time.
        (at(6, 60).name(&own), 60, true),
        (at(7, 95).name(&own), 70, true),
        (base(7).part(&own, 0), 70, true),
        (at(8, 80).name(&own), 900, true),
        (base(8).part(&own, 0), 900, true),
        (base(9).part(&own, 0), 99, true),
        (at(10, 100).name(&own), 100, true),
    ];
    let path = |name: &str| dir.path().join("a").join(name);
    write_at_hours(&dir, &objects.clone().map(|(name, hour, _)| (name, hour)));
    let current = names[2];
    let newest = at(10, 100);
    let deleted = prune::expire(&archive, current, &newest, 10 * HOUR_MS, &mut |_, _| Ok(()));
    for (name, _, stays) in objects {
        assert_eq!(path(&name).exists(), stays, "{name}");
    }
    assert_eq!(deleted.unwrap(), 5);
}

#[test]
fn retention_keeps_earlier_backups_right_after_a_forced_recovery() {
    for (recovered_ms, expected) in [(100 * HOUR_MS - 60_000, 0), (50 * HOUR_MS, 3)] {
        let dir = tempfile::tempdir().unwrap();
        let archive = directory(&dir);
        let original = name(1, 1);
        let own = TimelineName {
            epoch: 2,
            ..name(2, 1)
        };
        let origin = Origin {
            kind: Kind::Continued,
            parent: Some(original),
            revision: 1,
            unix_ms: recovered_ms,
        };
        let claim = catalog(&[]).claim(&timeline(original, &[1, 2], &[]));
        let mut newest = base(3);
        let folders = [original, own].map(|it| it.to_string());
        newest.at.unix_ms = 100 * HOUR_MS;
        let objects = [
            (base(1).name(&folders[0]), 1),
            (base(2).name(&folders[0]), 2),
            (base(2).part(&folders[0], 0), 2),
            (origin.name(&folders[1]), 99),
            (claim.name(&folders[1]), 99),
            (newest.name(&folders[1]), 100),
        ];
        write_at_hours(&dir, &objects);
        let deleted = prune::expire(&archive, own, &newest, 10 * HOUR_MS, &mut |_, _| Ok(()));
        assert_eq!(deleted.unwrap(), expected);
    }
}

#[test]
fn retention_deletes_a_timeline_only_together_with_its_parent() {
    // The second timeline was started at hour 900 by a fast clock, and the third at hour 50.
    // With a later epoch, the second timeline follows a forced recovery.
    for (epoch, last_upload_hour, stay) in [(1, 2, false), (1, 99, true), (2, 2, false)] {
        let dir = tempfile::tempdir().unwrap();
        let archive = directory(&dir);
        let mut names = [1, 2, 3].map(|started_s| name(started_s, 1));
        names[1].epoch = epoch;
        names[2].epoch = epoch;
        let folders = names.map(|name| name.to_string());
        let mut newest = base(3);
        newest.at.unix_ms = 100 * HOUR_MS;
        let mut objects = vec![
            (base(1).name(&folders[0]), last_upload_hour),
            (base(2).name(&folders[1]), 3),
            (newest.name(&folders[2]), 100),
        ];
        for (child, kind, hour) in [(1, Kind::Continued, 900), (2, Kind::Retimed, 50)] {
            let origin = Origin {
                kind,
                parent: Some(names[child - 1]),
                revision: 1,
                unix_ms: hour * HOUR_MS,
            };
            objects.push((origin.name(&folders[child]), 3));
            for earlier in &names[..child] {
                let claim = catalog(&[]).claim(&timeline(*earlier, &[2], &[]));
                objects.push((claim.name(&folders[child]), 3));
            }
        }
        write_at_hours(&dir, &objects);
        prune::expire(
            &archive,
            names[2],
            &newest,
            10 * HOUR_MS,
            &mut |_, _| Ok(()),
        )
        .unwrap();
        let left = folders.map(|folder| !archive.list(&folder, None, None).unwrap().is_empty());
        assert_eq!(left, [stay, stay, true]);
    }
}

fn write_at_hours(dir: &tempfile::TempDir, objects: &[(String, u64)]) {
    for (name, hour) in objects {
        directory(dir).put(name, "x".into()).unwrap();
        let file = std::fs::File::open(dir.path().join("a").join(name)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_millis(hour * HOUR_MS))
            .unwrap();
    }
}
