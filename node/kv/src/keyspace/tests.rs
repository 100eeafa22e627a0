//! Tests which names are valid, and which stored keys a keyspace covers.

use super::*;
use crate::types::{Interval, Revision};
use bytes::Bytes;
use proptest::prelude::*;

fn keyspace(name: &str) -> Keyspace {
    Keyspace {
        name: name.into(),
        id: 1,
        generation: 1,
        settings: Settings::default(),
        created: Revision(1),
        routing: Arc::default(),
        stage: Stage::Active,
        arrived_by: 0,
        lineage: Lineage::default(),
        compacted: Revision(-1),
    }
}

/// Keys near the edges of the keyspace `a`.
fn keys() -> impl Strategy<Value = Bytes> {
    let rest = prop::collection::vec(prop::sample::select(&b"\0./0a\xff"[..]), 0..4);
    rest.prop_map(|rest| [b"keyspaces/", &rest[..]].concat().into())
}

proptest! {
    #[test]
    fn range_maps_to_one_keyspace_only_if_all_its_keys_belong_to_it(start in keys(), end in keys(), key in keys()) {
        let range = Interval::Between { start, end };
        match owner_of_range(&range) {
            Owner::One(name) if range.contains(&key) => prop_assert_eq!(owner_of(&key), Some(name)),
            Owner::None => prop_assert!(!range.contains(&key)),
            Owner::One(_) | Owner::Several => {}
        }
    }

    #[test]
    fn keyspace_range_check_rejects_ranges_with_keys_outside_its_prefix(start in keys(), end in keys(), key in keys()) {
        let keyspace = keyspace("a");
        let is_own = keyspace.keys().contains(&key);
        prop_assert_eq!(keyspace.strip(&key).is_some(), is_own);
        let intervals = [
            Interval::Key(start.clone()),
            Interval::From(start.clone()),
            Interval::Between { start, end },
        ];
        for interval in intervals {
            prop_assert!(is_own || !keyspace.covers(&interval) || !interval.contains(&key));
        }
        prop_assert!(keyspace.covers(&keyspace.keys()));
    }
}

#[test]
fn keyspace_name_must_be_a_dns_label_and_client_list_is_limited() {
    let check = |name: &str, clients: &[&str]| {
        let settings = Settings {
            clients: clients.iter().map(|it| Arc::from(*it)).collect(),
            ..Settings::default()
        };
        let name = name.into();
        let generation = 0;
        KeyspaceOp::Set {
            name,
            generation,
            settings,
            routes: None,
        }
        .validate()
    };
    for name in ["a", "0", "shop-2", &"a".repeat(63)] {
        assert_eq!(check(name, &["system:shop, Inc."]), Ok(()), "{name}");
    }
    for name in ["", "-a", "a-", "Shop", "a/b", "a.b", "é", &"a".repeat(64)] {
        assert_eq!(check(name, &[]), Err(KeyspaceError::InvalidName), "{name}");
    }
    let many = Vec::from_iter((0..=CLIENTS_MAX).map(|it| it.to_string()));
    let many = Vec::from_iter(many.iter().map(String::as_str));
    for clients in [&[""][..], &["a\nb"], &[&"a".repeat(257)], &many] {
        assert_eq!(check("a", clients), Err(KeyspaceError::InvalidClients));
    }
    assert_eq!(check("a", &["root"]), Err(KeyspaceError::RootClient));
}
