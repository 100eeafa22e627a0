//! A rolling digest of every change that the state machine has made.
//!
//! Members at the same applied index must have the same digest (`safety.md`: N11, G17). It
//! covers the effects of commands in order, not the requests, and costs one CRC per record.

use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_storage::revision_log::Record;

/// A rolling hash of all records so far. The revision log stores it at the end of each batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(pub u64);

impl Digest {
    /// Folds in the next record.
    pub fn add(&mut self, record: &Record<'_>) {
        match *record {
            Record::Put {
                key,
                value,
                create,
                mod_rev,
                version,
                lease,
                made,
            } => self.fold(
                1,
                [
                    mod_rev.main,
                    mod_rev.sub.into(),
                    create,
                    version,
                    lease.cast_unsigned(),
                    made,
                ],
                key,
                value,
            ),
            Record::Delete { key, mod_rev, made } => {
                let numbers = [mod_rev.main, mod_rev.sub.into(), 0, 0, 0, made];
                self.fold(2, numbers, key, &[]);
            }
            Record::DeleteRange {
                start,
                end,
                keys,
                mod_rev,
                made,
            } => {
                let numbers = [mod_rev.main, mod_rev.sub.into(), keys, 0, 0, made];
                self.fold(5, numbers, start, end);
            }
            Record::Compaction { revision, made } => {
                self.fold(3, [revision, 0, 0, 0, 0, made], &[], &[]);
            }
            Record::Meta { kind, key, bytes } => {
                self.fold(4, [kind as u64, 0, 0, 0, 0, 0], key, bytes);
            }
        }
    }

    fn fold(&mut self, kind: u64, numbers: [u64; 6], key: &[u8], value: &[u8]) {
        // The lengths come first, so that no two records produce the same bytes.
        let lengths = [kind, key.len() as u64, value.len() as u64];
        let mut head = [0; 72];
        let (places, _) = head.as_chunks_mut();
        for (place, number) in places.iter_mut().zip(lengths.iter().chain(&numbers)) {
            *place = number.to_le_bytes();
        }
        let crc = crc32c(&head);
        let crc = crc32c_append(crc, key);
        let crc = crc32c_append(crc, value);
        // Multiplying by an odd number and xor-shifting are reversible, so different digests stay
        // different after the same record is added.
        let mut mixed = self.0 ^ (u64::from(crc) | numbers[0] << 32);
        mixed = (mixed ^ mixed >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = (mixed ^ mixed >> 29)
            .wrapping_mul(0xbf58_476d_1ce4_e5b9)
            .wrapping_add(1);
    }
}
