//! Runs continuous backup and a standby against a faulty bucket, and checks the archive.
//!
//! The archive is copied at random moments. At the end, each copy is restored to random points, and
//! the results are compared with the checker's copy of every revision.

use super::bucket::SimBucket;
use super::clients::{entry, interval};
use super::history::{Answer, Keys};
use super::machine::Machine;
use super::revisions::copy_from;
use super::threads::BEGINNING_MS;
use super::world::{Stage, World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_backup::restore::{Destination, Restored, Standby, restore};
use quorate_backup::upload::{Health, Report, Tuning};
use quorate_backup::{
    Archive, Catalog, Error, Selector, Span, Target, Timeline, TimelineName, verify,
};
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::{SimDisk, Tape};
use quorate_base::env::{Bucket as _, Rng};
use quorate_kv::RangeRequest;
use quorate_node::client::Terms;
use quorate_node::config::{Backup, InitialMember, InitialState, Start};
use quorate_node::sim::Status;
use std::fmt::Display;
use std::sync::Arc;

const URL: &str = "s3://simulated";
/// How long a healed bucket and cluster may take to archive everything.
const CATCH_UP_MS_MAX: u64 = 400_000;

/// The backup destination and tuning that the members of a run use.
#[derive(Clone)]
pub struct Store {
    pub archive: Archive,
    pub tuning: Tuning,
}

pub struct Backups {
    bucket: Arc<SimBucket>,
    keys: quorate_backup::Keys,
    retention_ms: Option<u64>,
    /// Copies of the archive that were taken during the fault phase.
    copies: Mutex<Vec<Archive>>,
    standby: Mutex<Option<(Standby, Destination)>>,
}

/// The last log index that was seen in one backup timeline, an unbroken history in the archive.
struct Seen {
    at_ms: u64,
    /// When the oldest object of the timeline was written.
    written_ms: u64,
    timeline: TimelineName,
    index: u64,
}

impl Backups {
    /// Enables continuous backup in every machine's node configuration.
    pub fn start(world: &Arc<World>) -> Arc<Self> {
        let options = &world.options;
        let mut tape = Tape::new(world.random());
        let mut one_of = |values: &[u64]| *tape.pick(values).expect("there are values");
        let key = format!("{:064x}", options.seed);
        let keys = quorate_backup::Keys::parse(key.as_bytes())
            .ok()
            .filter(|_| one_of(&[0, 1]) > 0);
        let latency_ms = one_of(&[1, 20, 200]);
        let backups = Arc::new(Self {
            bucket: SimBucket::new(
                &world.threads,
                options.seed,
                options.bucket_failures,
                latency_ms,
            ),
            keys: keys.unwrap_or_default(),
            retention_ms: Some(one_of(&[0, 6000, 15_000])).filter(|millis| *millis > 0),
            copies: Mutex::default(),
            standby: Mutex::default(),
        });
        let tuning = Tuning {
            log_bytes: one_of(&[1, 2000, 100_000]) as usize,
            part_bytes: one_of(&[4096, 100_000]) as usize,
            heartbeat_ms: 3000,
            survey_ms: one_of(&[4000, 60_000]),
            base_age_ms: one_of(&[4000, 12_000, 600_000]),
            base_logs: 100,
            base_pause_ms: 2000,
        };
        let settings = Backup {
            url: URL.to_owned(),
            interval_ms: one_of(&[250, 1000, 3000]),
            retention_ms: backups.retention_ms,
            ..Backup::default()
        };
        for machine in &world.machines {
            let mut program = machine.program.lock();
            let program = program
                .as_mut()
                .expect("the administrator has configured it");
            let archive = backups.archive(&backups.bucket);
            program.config.backup = Some(settings.clone());
            program.store = Some(Store { archive, tuning });
        }
        if options.seed % 2 == 1 {
            world.spawn(hurry);
        }
        let actors: [fn(&Self, &World, &mut Tape); 3] = [Self::outages, Self::audit, Self::follow];
        for actor in actors {
            let backups = Arc::clone(&backups);
            world.spawn(move |world, tape| actor(&backups, world, tape));
        }
        backups
    }

    fn archive(&self, bucket: &Arc<SimBucket>) -> Archive {
        Archive::new(URL.to_owned(), Arc::clone(bucket) as _, self.keys.clone())
    }

    /// Lists the archive as it is now.
    pub fn catalog(&self) -> Result<Catalog, Violation> {
        Catalog::read(&self.archive(&self.bucket.freeze())).map_err(failed("the listing"))
    }

    /// Returns the timeline that was started last. Call it only after a successful backup.
    pub fn newest_timeline(&self) -> Result<Timeline, Violation> {
        self.catalog()?.timelines.pop().ok_or_else(|| Violation {
            property: "archive-reaches",
            what: "the archive is empty after a successful backup".to_owned(),
        })
    }

    /// Restores the archive as it is now, without naming a timeline, and checks the restored keys.
    pub fn restore_copy(&self, world: &World, target: Target) -> Result<Restored, Violation> {
        let copy = self.archive(&self.bucket.freeze());
        let into = destination(&SimDisk::new(0), &mut Tape::new(world.random()));
        let selector = Selector {
            target,
            timeline: None,
            now_ms: Some(world.unix_ms()),
        };
        let restored = restore(&copy, &selector, &into, &mut |_, _| Ok(()));
        let restored = restored.map_err(failed(format!("the restore of {target}")))?;
        compare(world, &into, &restored)?;
        Ok(restored)
    }

    /// Injects bucket outages. The last may outlast all other faults, until [`Backups::check`].
    fn outages(&self, world: &World, tape: &mut Tape) {
        while world.options.bucket_outages_ms > 0
            && world.pause(tape, world.options.bucket_outages_ms)
        {
            let is_down = tape.chance(500);
            world.observer.note(|| format!("bucket is down: {is_down}"));
            self.bucket.set_down(is_down);
        }
    }

    /// Checks the archive's listing against what the members report, and against earlier listings.
    fn audit(&self, world: &World, tape: &mut Tape) {
        let mut seen = Vec::new();
        let mut was_short = false;
        while world.pause(tape, 1500) {
            let reports = Vec::from_iter(world.machines.iter().filter_map(|it| it.backup_report()));
            let copy = self.archive(&self.bucket.freeze());
            let catalog = Catalog::read(&copy).expect("a copy never fails");
            was_short |= world.machines.iter().any(|it| is_short_of_space(it));
            let kept = self.check_kept(world, &catalog, &mut seen);
            let reported = reports.iter().try_for_each(|report| {
                self.check_gap(world, &catalog, report, was_short)?;
                check_reached(&catalog, report)
            });
            if let Err(Violation { property, what }) = kept.and(reported) {
                world.observer.ensure(false, property, || what);
            }
            if tape.chance(80) {
                self.copies.lock().push(copy);
            }
        }
    }

    /// Checks that every log index once seen in the archive stays restorable during the retention.
    fn check_kept(
        &self,
        world: &World,
        catalog: &Catalog,
        seen: &mut Vec<Seen>,
    ) -> Result<(), Violation> {
        let cutoff_ms = self.retention_ms.map_or(0, |retention_ms| {
            world.now_ms().saturating_sub(retention_ms)
        });
        // Retention deletes a superseded timeline (backup history) entirely, instead of in parts.
        let is_alone = self.bucket.folders().len() == 1;
        seen.retain(|sample| {
            cutoff_ms
                < if is_alone {
                    sample.at_ms
                } else {
                    sample.written_ms
                }
        });
        let spans = Vec::from_iter(
            catalog
                .timelines
                .iter()
                .map(|timeline| (timeline, timeline.spans())),
        );
        for Seen {
            at_ms,
            timeline,
            index,
            ..
        } in &*seen
        {
            let found = spans
                .iter()
                .filter(|(it, _)| it.name == *timeline)
                .flat_map(|entry| &entry.1);
            let has =
                |span: &Span| (span.from.position.index..=span.to.position.index).contains(index);
            ensure(found.clone().any(has), "archive-keeps", || {
                let found = Vec::from_iter(found);
                format!("index {index} of {timeline} was restorable at {at_ms} ms; now: {found:?}")
            })?;
        }
        for (timeline, spans) in &spans {
            seen.extend(spans.last().map(|span| Seen {
                at_ms: world.now_ms(),
                written_ms: self.bucket.created_ms(&timeline.name.to_string()),
                timeline: timeline.name,
                index: span.to.position.index,
            }));
        }
        Ok(())
    }

    /// Checks that a gap in the backup archive has a valid cause, such as damage or a full disk.
    fn check_gap(
        &self,
        world: &World,
        catalog: &Catalog,
        report: &Report,
        was_short: bool,
    ) -> Result<(), Violation> {
        let Some(gap) = &report.gap else {
            return Ok(());
        };
        let options = &world.options;
        let folders = self.bucket.folders();
        let is_harmed =
            options.damage + options.data_loss + options.disk_errors + options.full_disks > 0;
        // A gap is legitimate if several leaders have started the first backup concurrently.
        let is_established = catalog.timelines.iter().any(|timeline| {
            let name = timeline.name.to_string();
            !timeline.bases.is_empty()
                && folders.len() <= 2
                && folders[0] == name
                && gap.contains(&name)
        });
        let is_forced =
            is_harmed || options.traps || options.traps_log_reads || was_short || !is_established;
        ensure(is_forced, "gap-only-when-forced", || gap.clone())
    }

    /// Runs a standby, whose machine loses power now and then.
    fn follow(&self, world: &World, tape: &mut Tape) {
        let disk = SimDisk::new(tape.next_u64());
        let archive = self.archive(&self.bucket);
        let to = destination(&disk, tape);
        let mut standby = Standby::new(to.clone(), URL.to_owned(), None);
        let revision = |standby: &Standby| standby.restored().map(|it| it.point.revision);
        while world.stage() == Stage::Faults {
            sleep_ms(tape.between(1, 4000));
            if let Err(error) = standby.poll(&archive, tape.chance(300), &mut |_, _| Ok(())) {
                let is_expected = !matches!(error, Error::Damaged { .. } | Error::Storage(_));
                world.observer.ensure(is_expected, "archive-true", || {
                    format!("the standby: {error}")
                });
            }
            if tape.chance(100) {
                let before = revision(&standby);
                drop(standby);
                disk.crash();
                standby = Standby::new(to.clone(), URL.to_owned(), None);
                world
                    .observer
                    .ensure(revision(&standby) == before, "standby-resumes", || {
                        format!(
                            "it had revision {before:?}, and resumed at {:?}",
                            revision(&standby)
                        )
                    });
            }
        }
        *self.standby.lock() = Some((standby, to));
    }

    /// Heals the bucket, waits for the archive to catch up, and restores it.
    pub fn check(&self, world: &World) -> Result<(), Violation> {
        self.bucket.heal();
        let tape = &mut Tape::new(world.random());
        let members = world.members();
        let (_, machine) = tape.pick(&members).expect("the cluster has members");
        let last = copy_from(world, machine).cast_unsigned();
        await_backup(world, machine)?;
        let copy = self.archive(&self.bucket.freeze());
        let mut copies = self.copies.lock().clone();
        copy_from(world, machine);
        let (mut standby, to) = self.standby.lock().take().expect("its thread has ended");
        catch_up(&mut standby, &to, &copy).map_err(failed("the standby's last poll"))?;
        let promoted = standby.finish().map_err(failed("the promotion"))?;
        ensure(promoted.point.revision >= last, "archive-reaches", || {
            format!(
                "the standby has {}, but the cluster has revision {last}",
                promoted.point
            )
        })?;
        compare(world, &to, &promoted)?;
        let to = destination(&SimDisk::new(0), tape);
        let verified = verify::verify(&copy, None, tape.chance(100), &to, &mut |_, _| Ok(()));
        compare(
            world,
            &to,
            &verified.map_err(failed("the verification"))?.restored,
        )?;
        if tape.chance(250) {
            self.check_recreated(world, machine, tape)?;
        }
        check_reads(world, machine, tape)?;
        copies.push(copy);
        copies
            .iter()
            .try_for_each(|copy| check_restores(world, copy, tape))
    }

    /// Starts a new cluster with an empty disk, on a copy of the bucket. It must report the old
    /// cluster's backups, and must neither delete nor supersede them.
    fn check_recreated(
        &self,
        world: &World,
        old: &Machine,
        tape: &mut Tape,
    ) -> Result<(), Violation> {
        let bucket = self.bucket.freeze();
        let machine = old.fork(SimDisk::new(0), tape.next_u64());
        let archive = self.archive(&bucket);
        let store = old.program.lock().clone().and_then(|program| program.store);
        let list = || {
            let folders = bucket.children().expect("a copy never fails").into_iter();
            Vec::from_iter(
                folders
                    .flat_map(|it| bucket.list(&it, None, None))
                    .flatten(),
            )
        };
        let before = list();
        machine.disk.set_capacity(64 << 20);
        if let Some(program) = &mut *machine.program.lock() {
            program.store = store.map(|store| Store {
                archive: archive.clone(),
                ..store
            });
            program.config.start = Start::Static {
                initial_cluster: vec![InitialMember {
                    name: program.config.name.clone(),
                    peer_url: program.config.advertise_peer_urls[0].clone(),
                }],
                state: InitialState::New,
                token: "simulated".to_owned(),
            };
        }
        machine.start();
        // A member without peers waits a minute before it deletes expired backups.
        let ran = world.run_for(80_000);
        let report = machine.backup_report();
        machine.kill();
        ran?;
        let after = list();
        let to = destination(&SimDisk::new(0), tape);
        let restored = restore(&archive, &Selector::default(), &to, &mut |_, _| Ok(()));
        let is_safe = before
            .iter()
            .all(|object| after.iter().any(|kept| kept.name == object.name))
            && report
                .as_ref()
                .is_some_and(|it| it.health == Health::Misconfigured)
            && matches!(restored, Err(Error::Target(_)));
        ensure(is_safe, "archive-keeps", || {
            format!("a recreated cluster reports {report:?}, and a restore gives {restored:?}")
        })
    }
}

/// Requests an immediate backup from random members, which makes followers upload too.
fn hurry(world: &World, tape: &mut Tape) {
    while world.pause(tape, 8000) {
        request_backup(world.any_machine(tape));
    }
}

/// Makes the call of `quorate backup wait`. Returns `None` if there is no response.
pub fn request_backup(machine: &Machine) -> Option<Result<(), Status>> {
    machine.ask(|client| async move {
        let call = client.call(Terms::default());
        call.await_backup(false).await.map(drop)
    })
}

/// Waits until a member reports that all earlier writes can be restored.
pub fn await_backup(world: &World, machine: &Machine) -> Result<(), Violation> {
    world.eventually(CATCH_UP_MS_MAX, || {
        let waited = request_backup(machine);
        ensure(matches!(waited, Some(Ok(()))), "archive-reaches", || {
            let report = machine.backup_report();
            format!("{waited:?}; {} reports {report:?}", machine.name)
        })
    })
}

fn is_short_of_space(machine: &Machine) -> bool {
    let space = machine.disk.door().space();
    space.is_ok_and(|space| space.free_bytes < space.total_bytes / 4)
}

fn failed(what: impl Display) -> impl FnOnce(Error) -> Violation {
    move |error| Violation {
        property: "archive-true",
        what: format!("{what} failed: {error}"),
    }
}

fn destination(disk: &SimDisk, tape: &mut Tape) -> Destination {
    disk.set_capacity(64 << 20);
    Destination::new(disk.door(), "restored", tape.next_u64())
}

/// Makes the standby catch up with the archive. If retention has deleted the backup history that it
/// followed, restarts it with `--timeline`, as an administrator would.
fn catch_up(standby: &mut Standby, to: &Destination, archive: &Archive) -> Result<(), Error> {
    let Err(error) = standby.catch_up(archive, &mut |_, _| Ok(())) else {
        return Ok(());
    };
    let catalog = Catalog::read(archive)?;
    let own = standby.restored().and_then(|it| it.timeline);
    let is_linked =
        |other: &Timeline| Some(other.name) == own || other.origin.and_then(|it| it.parent) == own;
    if catalog.timelines.iter().any(is_linked) || !error.to_string().contains("--timeline") {
        return Err(error);
    }
    let choice = catalog.timelines.last().map(|it| it.name.to_string());
    *standby = Standby::new(to.clone(), URL.to_owned(), choice);
    standby.catch_up(archive, &mut |_, _| Ok(()))
}

/// Checks that the latest backup timeline contains all that a member reports as archived.
fn check_reached(catalog: &Catalog, report: &Report) -> Result<(), Violation> {
    let (Some((name, end)), Some(_), Some(newest)) =
        (report.end, report.bases, catalog.timelines.last())
    else {
        return Ok(());
    };
    let reached = newest.spans().last().map(|span| span.to.position.index);
    ensure(
        newest.name != name || reached >= Some(end.position.index),
        "archive-reaches",
        || format!("a member reports {end:?} in {name}, which reaches index {reached:?}"),
    )
}

/// Restores a random revision and a random time from each restorable period of the archive.
fn check_restores(world: &World, archive: &Archive, tape: &mut Tape) -> Result<(), Violation> {
    let catalog = Catalog::read(archive).map_err(failed("the listing"))?;
    for timeline in &catalog.timelines {
        for Span { from, to } in timeline.spans() {
            let revision = Target::Revision(tape.between(from.revision, to.revision));
            let time = world
                .options
                .has_true_times()
                .then(|| Target::Time(tape.between(from.unix_ms, to.unix_ms)));
            for target in [revision].into_iter().chain(time) {
                let into = destination(&SimDisk::new(0), tape);
                let timeline = Some(timeline.name.to_string());
                let restored = restore(
                    archive,
                    &Selector {
                        target,
                        timeline,
                        now_ms: None,
                    },
                    &into,
                    &mut |_, _| Ok(()),
                );
                if restored
                    .as_ref()
                    .is_err_and(|error| error.to_string().contains("below feature level 4"))
                {
                    continue;
                }
                let restored = restored.map_err(failed(format!("the restore of {target}")))?;
                check_target(world, target, restored.point.revision)?;
                compare(world, &into, &restored)?;
            }
        }
    }
    Ok(())
}

/// Checks that the running cluster maps random timestamps to the right revisions.
fn check_reads(world: &World, machine: &Machine, tape: &mut Tape) -> Result<(), Violation> {
    let Some(reader) = machine.reader().filter(|_| world.options.has_true_times()) else {
        return Ok(());
    };
    let now_ms = world.unix_ms();
    let unix_ms = tape.between(BEGINNING_MS.cast_unsigned(), now_ms);
    match reader.revision_at(unix_ms, now_ms) {
        Ok(revision) if revision <= reader.compact_revision() => Ok(()),
        Ok(revision) => check_target(world, Target::Time(unix_ms), revision.0.cast_unsigned()),
        Err(between) => ensure(false, "archive-true", || {
            format!("{unix_ms} is {between:?}")
        }),
    }
}

/// Checks a restored revision. A time target must include every write that was acknowledged before
/// it, and none that was sent after it.
pub fn check_target(world: &World, target: Target, restored: u64) -> Result<(), Violation> {
    let what = || format!("{target} was restored as revision {restored}");
    let Target::Time(unix_ms) = target else {
        return ensure(target == Target::Revision(restored), "archive-true", what);
    };
    let at_ms = unix_ms - BEGINNING_MS.cast_unsigned();
    world.calls.lock().iter().try_for_each(|call| {
        let Answer::Put { revision } = call.answer else {
            return Ok(());
        };
        let is_right = match revision.cast_unsigned() <= restored {
            true => call.began_ns / 1_000_000 <= at_ms,
            false => call.ended_ns / 1_000_000 >= at_ms,
        };
        ensure(is_right, "archive-true", || {
            format!("{}, but {call} made {revision}", what())
        })
    })
}

fn compare(world: &World, at: &Destination, restored: &Restored) -> Result<(), Violation> {
    let read = || -> Result<(i64, Keys), Error> {
        let found = at
            .open()?
            .reader()
            .range(&RangeRequest::new(interval(None)))?;
        Ok((found.revision.0, found.kvs.iter().map(entry).collect()))
    };
    let (revision, keys) = read().map_err(failed("reading the restored data"))?;
    let expected = world.revisions.lock().get(&revision).cloned();
    let is_true =
        revision == restored.point.revision.cast_signed() && expected.as_ref() == Some(&keys);
    ensure(is_true, "archive-true", || {
        format!(
            "{} has revision {revision} with {keys:?}, expected {expected:?}",
            restored.point
        )
    })
}
