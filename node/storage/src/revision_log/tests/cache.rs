//! Tests how the log uses the page cache.

use super::harness::{DIR, Machine, small};
use crate::revision_log::{Location, Options, RevisionLog, Scrubbed};
use quorate_base::env::hooked::{HookedDisk, Hooks};
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::SimDisk;
use std::sync::Arc;

const MIB: usize = 1 << 20;

/// Writes values of these sizes, and returns their locations.
fn written(disk: &SimDisk, segment_bytes: usize, sizes: &[usize]) -> (Machine, Vec<Location>) {
    let options = Options {
        segment_bytes: segment_bytes as u64,
        ..small()
    };
    let mut machine = Machine::open_with(disk, options).unwrap();

    let locations = Vec::from_iter(sizes.iter().map(|size| {
        let location = machine.put("k", &vec![7; *size]);
        machine.mark();
        machine.flush().unwrap();
        location
    }));
    (machine, locations)
}

/// A disk without a page cache, which records its reads.
#[derive(Default)]
struct Cold(Mutex<Vec<&'static str>>);

impl Hooks for Cold {
    fn is_cached(&self) -> bool {
        self.0.lock().push("announce");
        false
    }

    fn before_read(&self) {
        self.0.lock().push("wait");
    }
}

#[test]
fn scattered_reads_are_all_announced_before_the_first_is_awaited() {
    let disk = SimDisk::new(0);
    let (_, locations) = written(&disk, MIB, &[2000; 5]);
    let cold = Arc::new(Cold::default());
    let hooked = HookedDisk::wrap(disk.door(), Arc::clone(&cold));
    let (log, _) = RevisionLog::open(hooked, DIR, small(), &mut |_| {}).unwrap();
    let pin = log.reader().pin();

    cold.0.lock().clear();
    let records = pin.read_many(&[4, 0, 2].map(|at| locations[at])).unwrap();
    assert_eq!(records.len(), 3);
    assert_eq!(*cold.0.lock(), [["announce"; 3], ["wait"; 3]].concat());

    assert!(pin.read_cached(locations[1]).is_none());
    assert!(log.reader().damage().is_none() && !log.scrubber().take_suspicion());
}

#[test]
fn warming_reads_the_sealed_segments_up_to_the_memory_limit() {
    let disk = SimDisk::new(0);
    written(&disk, 3000, &[2000; 9]);
    let mut sealed = disk.files();
    sealed.retain(|path| path.ends_with(".rev"));
    sealed.pop();
    let sealed_bytes: usize = sealed.iter().map(|path| disk.bytes(path).len()).sum();

    let cold = Arc::new(Cold::default());
    let hooked = HookedDisk::wrap(disk.door(), Arc::clone(&cold));
    let (log, _) = RevisionLog::open(hooked, DIR, small(), &mut |_| {}).unwrap();

    let warmed = |bytes_max| {
        let mut warmer = log.reader().warmer(bytes_max);
        cold.0.lock().clear();
        let steps = Vec::from_iter(std::iter::from_fn(|| warmer.step(1000)));
        assert_eq!(*cold.0.lock(), vec!["wait"; steps.len()]);
        steps.iter().sum::<u64>()
    };
    assert_eq!([u64::MAX, 6000].map(warmed), [sealed_bytes as u64, 6000]);
}

#[test]
fn scrub_evicts_only_what_it_is_about_to_read() {
    let disk = SimDisk::new(0);
    let sizes = [MIB + 100, 3 * MIB, MIB, MIB, 100];
    let (machine, locations) = written(&disk, 5 * MIB + MIB / 2, &sizes);
    let path = format!("{DIR}/{:08}.rev", locations[0].segment());
    let intact = disk.bytes(&path);

    // The page cache hides each flip: in a small frame, in a large one, and in the trailer.
    for (offset, steps) in [(MIB / 2, 0), (4 * MIB + 50, 1), (intact.len() - 1, 4)] {
        disk.flip_bit(&path, 8 * offset as u64);
        let mut scrubber = machine.log.scrubber();
        if steps > 0 {
            assert!(matches!(scrubber.step(100), Ok(Scrubbed::Read(_))));
            assert!(disk.bytes(&path) == intact, "byte {offset} is still cached");
        }

        let found = (0..=steps).find_map(|_| scrubber.step(100).err());
        assert!(found.is_some_and(|it| it.is_corrupt()), "byte {offset}");
        disk.overwrite(&path, &intact);
    }
}
