//! Tests the codec's limits and errors. Types that use the codec have their own tests.

use super::*;
use proptest::prelude::*;

fn bytes_of<T: Codec>(value: &T) -> Vec<u8> {
    let mut out = Vec::new();
    value.write(&mut out);
    out
}

fn read<T: Codec>(bytes: &[u8]) -> Result<T, DecodeError> {
    Reader::new(bytes, 100).read_all()
}

/// A list that can be nested to any depth.
#[derive(Debug, PartialEq)]
struct Nest {
    inside: Vec<Nest>,
}

codec! {
    struct Nest { inside }
}

#[test]
fn a_length_beyond_the_input_is_refused_before_anything_is_allocated() {
    let mut huge = bytes_of(&u64::MAX);
    huge.extend_from_slice(&[0; 64]);
    let truncated = DecodeError::Truncated { at: 0 };
    assert_eq!(read::<Bytes>(&huge), Err(truncated));
    assert_eq!(read::<Vec<u64>>(&huge), Err(truncated));
    assert_eq!(read::<BTreeSet<u64>>(&huge), Err(truncated));
}

#[test]
fn item_limit_applies_to_the_sum_of_all_nested_lists() {
    let lists = |len: u64| vec![vec![7_u64; 49], vec![7; len as usize]];
    assert_eq!(read(&bytes_of(&lists(49))), Ok(lists(49)));
    let refused = read::<Vec<Vec<u64>>>(&bytes_of(&lists(50)));
    assert_eq!(refused, Err(DecodeError::TooMany { at: 51 }));
}

#[test]
fn lists_nested_beyond_the_depth_limit_are_rejected() {
    let deep = |levels: usize| {
        let innermost = Nest { inside: Vec::new() };
        (1..levels).fold(innermost, |nest, _| Nest { inside: vec![nest] })
    };
    let read = |nest: &Nest| Reader::new(&bytes_of(nest), usize::MAX).read_all::<Nest>();
    assert!(read(&deep(DEPTH_MAX)).is_ok());
    let refused = read(&deep(DEPTH_MAX + 1));
    assert_eq!(refused, Err(DecodeError::TooMany { at: DEPTH_MAX }));
}

#[test]
fn decoder_rejects_unsorted_sets_duplicate_keys_and_invalid_bools() {
    let order = Err(DecodeError::Order { at: 0 });
    assert_eq!(read::<BTreeSet<u64>>(&[2, 5, 4]), order);
    assert_eq!(read::<BTreeSet<u64>>(&[2, 5, 5]), order);
    assert!(read::<BTreeMap<u64, u64>>(&[2, 5, 1, 5, 2]).is_err());
    assert!(read::<bool>(&[2]).is_err());
}

#[test]
fn decoder_rejects_overlong_numbers_and_invalid_utf8() {
    let overlong = DecodeError::Overlong { at: 0 };
    assert_eq!(read::<u64>(&[0xff; 11]), Err(overlong));
    assert_eq!(read::<u32>(&bytes_of(&(1_u64 << 32))), Err(overlong));
    assert_eq!(
        read::<u64>(&[0x80; 9]),
        Err(DecodeError::Truncated { at: 0 })
    );
    let text = read::<String>(&[1, 0xff]);
    assert_eq!(text, Err(DecodeError::Text { at: 0 }));
}

#[test]
fn sharing_reader_does_not_copy_byte_strings() {
    let input = Bytes::from(bytes_of(&Bytes::from_static(b"value")));
    let shared: Bytes = Reader::sharing(&input, 0).read_all().unwrap();
    assert_eq!(shared.as_ptr(), input[1..].as_ptr());
    assert_eq!(read(&input), Ok(shared));
}

proptest! {
    #[test]
    fn values_round_trip_through_the_codec(
        numbers in any::<(u64, i64, u32)>(),
        text in any::<Option<String>>(),
        map in prop::collection::btree_map(any::<u64>(), any::<bool>(), 0..9),
        outcome in any::<Result<u64, bool>>(),
    ) {
        let (unsigned, signed, short) = numbers;
        let value = ((unsigned, signed), ((short, text), (map, outcome)));
        prop_assert_eq!(read(&bytes_of(&value)), Ok(value));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..99)) {
        let _ = read::<Vec<(String, Option<Bytes>)>>(&bytes);
        let _ = read::<BTreeMap<u64, Nest>>(&bytes);
    }
}
