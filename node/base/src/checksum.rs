//! CRC-32C, the checksum of every file and peer message.

use crc_fast::{CrcAlgorithm, Digest};

/// Returns the checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Extends `before`, the checksum of some earlier data, to also cover `bytes`.
pub fn crc32c_append(before: u32, bytes: &[u8]) -> u32 {
    // A CRC-32C is the inverted internal state, so invert `before` to resume from it.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!before));
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bit_by_bit(bytes: &[u8]) -> u32 {
        let step = |state: u32, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78);
        let add = |state: u32, byte: &u8| (0..8).fold(state ^ u32::from(*byte), step);
        !bytes.iter().fold(!0, add)
    }

    #[test]
    fn checksum_matches_bitwise_reference_at_any_length_and_alignment() {
        assert_eq!(bit_by_bit(b"123456789"), 0xe306_9283);
        let bytes = Vec::from_iter((0..70_000_u32).map(|n| (n.wrapping_mul(n) >> 5) as u8));
        for len in (0..1100).chain([4096, 65_537]) {
            let bytes = &bytes[len % 17..][..len];
            let (first, rest) = bytes.split_at(len / 3);
            let expected = bit_by_bit(bytes);
            assert_eq!(crc32c(bytes), expected, "{len} bytes");
            assert_eq!(crc32c_append(crc32c(first), rest), expected, "{len} bytes");
        }
    }
}
