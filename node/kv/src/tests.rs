//! Unit tests for small components that the golden scripts do not reliably cover.

use super::interval_set::IntervalSet;
use super::membership::{ClusterInfo, Member, Members};
use super::types::{Interval, Put, Txn, TxnOp};
use super::{Op, quota, validate};
use bytes::Bytes;
use proptest::prelude::*;
use quorate_storage::revision_log::Sizes;

fn intervals() -> impl Strategy<Value = Interval> {
    let key = || prop::collection::vec(0..3u8, 0..3).prop_map(Bytes::from);
    prop_oneof![
        key().prop_map(Interval::Key),
        (key(), key()).prop_map(|(start, end)| Interval::Between { start, end }),
        (prop::bool::weighted(0.1), key()).prop_map(|(from, key)| {
            if from {
                Interval::From(key)
            } else {
                Interval::Key(key)
            }
        }),
    ]
}

proptest! {
    #[test]
    fn interval_set_is_the_union_of_its_intervals(
        first in prop::collection::vec(intervals(), 0..6),
        second in prop::collection::vec(intervals(), 0..6),
        key in prop::collection::vec(0..3u8, 0..4),
    ) {
        let mut set = IntervalSet::default();
        let mut other = IntervalSet::default();
        first.iter().for_each(|interval| set.add(interval));
        second.iter().for_each(|interval| other.add(interval));
        set.add_all(other);
        let expected = first.iter().chain(&second).any(|interval| interval.contains(&key));
        prop_assert_eq!(set.contains(&key), expected);
    }

    #[test]
    fn prefix_range_contains_exactly_the_keys_with_that_prefix(
        prefix in prop::collection::vec(prop::sample::select(vec![0, 1, 0xfe, 0xff]), 0..3),
        key in prop::collection::vec(prop::sample::select(vec![0, 1, 0xfe, 0xff]), 1..5),
    ) {
        let interval = Interval::prefix(Bytes::from(prefix.clone()));
        let begins = key.starts_with(&prefix);
        // A prefix of only 0xff bytes has no successor, so its range has no end.
        prop_assert_eq!(interval.contains(&key), begins);
    }

    #[test]
    fn membership_round_trips_and_truncated_encoding_is_rejected(
        ids in prop::collection::btree_set(1..u64::MAX, 0..4),
        removed in prop::collection::btree_set(any::<u64>(), 0..4),
        text in ".{0,12}",
        learner in any::<bool>(),
        cut in any::<prop::sample::Index>(),
    ) {
        let member = |id: u64| Member {
            id,
            name: text.clone(),
            peer_urls: vec![format!("http://{id}")],
            client_urls: vec![text.clone(), String::new()],
            learner,
            becomes_voter: learner && id.is_multiple_of(2),
        };
        let members = Members {
            cluster: ClusterInfo { uuid: [3; 16], id: 9 },
            members: ids.into_iter().map(|id| (id, member(id))).collect(),
            removed,
            backup_record: text.clone(),
            feature_level: quorate_base::feature_level::FeatureLevel(1 + u32::from(learner)),
        };
        let bytes = members.encode();
        prop_assert!(Members::decode(&bytes[..cut.index(bytes.len())]).is_err());
        prop_assert_eq!(Members::decode(&bytes), Ok(members));
    }
}

fn put(key: &str, value_bytes: usize) -> TxnOp {
    let key = Bytes::from(key.to_owned());
    let value = Bytes::from(vec![0; value_bytes]);
    TxnOp::Put(Put {
        key,
        value,
        ..Put::default()
    })
}

#[test]
fn quota_charges_larger_txn_branch_and_admits_zero_cost_requests() {
    let nested = Txn {
        success: vec![put("ab", 10)],
        ..Txn::default()
    };
    let txn = Op::Txn(Txn {
        success: vec![put("a", 1), TxnOp::Txn(nested)],
        failure: vec![put("a", 300)],
        ..Txn::default()
    });
    let cost = quota::cost(&txn);
    assert_eq!(cost, 256 + 1 + 300);
    let of = |in_use, total| Sizes {
        total,
        in_use,
        dead_always: 128 << 20,
    };
    let full = Err(super::Error::NoSpace);
    let small = of(1_000, 1_000);
    assert!(quota::check(cost, small, 1_558).is_ok());
    assert_eq!(quota::check(cost, small, 1_557), full);
    let dead = 2_000 / 2 + (128 << 20);
    let crowded = of(0, 2_000 - 557 + dead - 1);
    assert!(quota::check(cost, crowded, 2_000).is_ok());
    let crowded = of(0, 2_000 - 557 + dead);
    assert_eq!(quota::check(cost, crowded, 2_000), full);
    let huge = of(u64::MAX, u64::MAX);
    let nothing = quota::cost(&Op::Txn(Txn::default()));
    assert!(quota::check(nothing, huge, 1).is_ok());
}

#[test]
fn validation_rejects_a_txn_that_is_nested_too_deeply() {
    let deep = |levels: usize| {
        (0..levels).fold(Txn::default(), |inner, _| Txn {
            success: vec![TxnOp::Txn(inner)],
            ..Txn::default()
        })
    };
    let most = super::command::TXN_DEPTH_MAX - 1;
    assert!(validate::txn(&deep(most), 1_000).is_ok());
    assert_eq!(
        validate::txn(&deep(most + 1), 1_000),
        Err(super::Error::TooManyOps)
    );
    let decode = |txn| {
        let command = super::Command::new(super::RequestId::default(), Op::Txn(txn));
        super::Command::decode(&Bytes::from_owner(command.encode()))
    };
    assert!(decode(deep(most)).is_ok());
    assert!(decode(deep(most + 1)).is_err());
}

#[test]
fn decoding_rejects_a_small_command_with_too_many_txn_operations() {
    // Each empty operation in this transaction takes one encoded byte, but hundreds in memory.
    let mut bytes = [&[3; 1][..], &[0; 10], &[3, 0]].concat();
    let count = super::command::TXN_ITEMS_MAX + 1;
    let mut length = count;
    while length >= 0x80 {
        bytes.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend(std::iter::repeat_n(0, count + 1));
    let refused = super::Command::decode(&Bytes::from(bytes));
    assert!(
        matches!(
            refused,
            Err(quorate_base::codec::DecodeError::TooMany { .. })
        ),
        "{refused:?}"
    );
}
