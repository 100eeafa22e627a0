//! Golden tests of the on-disk format.
//!
//! An accidental format change fails here. An intended one appears in the diff of `golden/`, with
//! its version number. Set `UPDATE_GOLDEN=1` to rewrite the files.

use super::harness::{Machine, small};
use crate::revision_log::{MetaKind, Options};
use quorate_base::checksum::crc32c;
use quorate_base::env::sim::SimDisk;

/// Formats a hex dump with 16 bytes per line.
fn dump(bytes: &[u8]) -> String {
    let line = |(at, line): (usize, &[u8])| {
        let hex: Vec<String> = line.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{:06x}  {}\n", at * 16, hex.join(" "))
    };
    bytes.chunks(16).enumerate().map(line).collect()
}

fn check(name: &str, bytes: &[u8]) {
    let path = format!(
        "{}/src/revision_log/tests/golden/{name}",
        env!("CARGO_MANIFEST_DIR")
    );
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, dump(bytes)).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    assert_eq!(dump(bytes), golden, "the format of {name} has changed");
}

/// Creates a log with one record of each kind, in a sealed segment.
fn one_of_each(disk: &SimDisk) -> Machine {
    let options = Options {
        segment_bytes: 240,
        ..small()
    };
    let mut machine = Machine::open_with(disk, options).unwrap();
    machine.put("key", b"value");
    machine.delete("key");
    machine.delete_range("a", "z");
    machine.row(MetaKind::Alarm, "row", b"bytes");
    machine.compact(1);
    machine.mark();
    machine.flush().unwrap();
    machine
}

#[test]
fn sealed_segment_encoding_matches_the_golden_file() {
    let disk = SimDisk::new(0);
    one_of_each(&disk);
    check("segment.txt", &disk.bytes("log/00000001.rev"));
}

#[test]
fn manifest_and_watermark_encodings_match_the_golden_files() {
    let disk = SimDisk::new(0);
    one_of_each(&disk);
    check("manifest.txt", &disk.bytes("log/MANIFEST"));
    check("watermark.txt", &disk.bytes("log/WATERMARK")[..0x38]);
}

#[test]
fn snapshot_manifest_encoding_matches_the_golden_file() {
    let machine = one_of_each(&SimDisk::new(0));
    let snapshot = machine
        .log
        .snapshotter()
        .take(|_| b"meta".to_vec())
        .unwrap();
    check("snapshot.txt", &snapshot.manifest());
}

#[test]
fn newer_revision_log_format_is_rejected_with_a_version_error() {
    let disk = SimDisk::new(0);
    one_of_each(&disk);
    let mut bytes = disk.bytes("log/MANIFEST");
    bytes[8] = 2;
    let end = bytes.len() - 4;
    let crc = crc32c(&bytes[..end]);
    bytes[end..].copy_from_slice(&crc.to_le_bytes());
    disk.overwrite("log/MANIFEST", bytes);
    let error = Machine::open(&disk).err().unwrap().to_string();
    assert!(error.contains("MANIFEST has format version 2"), "{error}");
}
