//! The routing table of a keyspace: which partition stores which keys.
//!
//! The server, the CLI and the operator share these rules, and clients recognize a partition's
//! errors here.

use crate::client::Endpoint;
use crate::keyspace::v1::{Partition, Routes};
use prost::bytes::Bytes;
use std::collections::BTreeSet;

/// The maximum number of partitions in a keyspace, and of endpoints in a partition.
pub const PARTITIONS_MAX: usize = 16;
/// The maximum number of prefixes, summed over all partitions.
pub const PREFIXES_MAX: usize = 256;
const PREFIX_BYTES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 63;
const ENDPOINT_BYTES_MAX: usize = 300;
/// As a key, this is the smallest key. As a range end, it means that the range is unbounded.
const ZERO: &[u8] = &[0];

/// The messages of transient errors. A request that fails with one had no effect.
const TRANSIENT: [&str; 3] = [
    "quorate: this keyspace is moving to another cluster; try again",
    "quorate: this keyspace has moved to another cluster; connect again",
    "quorate: this keyspace is changing the partition of this key; try again",
];
/// The prefixes of error messages that end with the endpoints of another cluster.
const REDIRECTS: [&str; 2] = [
    "quorate: this keyspace has moved to another cluster",
    "quorate: this key belongs to partition ",
];

/// A validated routing table, which maps every key to one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    routes: Routes,
    /// The first key of each range, with the index of its partition. The ranges cover all keys.
    starts: Vec<(Bytes, usize)>,
}

/// The part of a key range that one partition stores, as etcd's `key` and `range_end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The index in [`Table::partitions`].
    pub partition: usize,
    pub key: Bytes,
    pub range_end: Bytes,
}

impl Table {
    /// Validates a table. An error states the cause and the remedy.
    pub fn new(routes: Routes) -> Result<Self, String> {
        check(&routes.partitions)?;
        let all = &routes.partitions;
        let Some(own) = all.iter().position(|it| it.name == routes.partition) else {
            return Err(format!(
                "the table lacks its own partition {:?}",
                routes.partition
            ));
        };
        let default = match is_routed(all) {
            true => all.iter().position(|it| it.prefixes.is_empty()),
            false => None,
        };
        let default = default.unwrap_or(own);
        let mut starts = vec![(Bytes::from_static(ZERO), default)];
        for (prefix, partition) in sorted_prefixes(all) {
            starts.pop_if(|(start, _)| start == prefix);
            starts.push((prefix.clone(), partition));
            starts.extend(prefix_end(prefix).map(|end| (end, default)));
        }
        starts.dedup_by_key(|(_, partition)| *partition);
        Ok(Self { routes, starts })
    }

    pub fn partitions(&self) -> &[Partition] {
        &self.routes.partitions
    }

    /// Returns whether the routing table was read from the partition with this index.
    pub fn is_own(&self, partition: usize) -> bool {
        self.partitions()[partition].name == self.routes.partition
    }

    /// Returns the index of the partition that stores a key.
    pub fn owner(&self, key: &[u8]) -> usize {
        self.starts[self.range_of(key)].1
    }

    fn range_of(&self, key: &[u8]) -> usize {
        let after = self.starts.partition_point(|(start, _)| &start[..] <= key);
        after.saturating_sub(1)
    }

    /// Splits a key range at the bounds of the partitions. The pieces are in key order.
    pub fn split(&self, key: &[u8], range_end: &[u8]) -> Vec<Piece> {
        let first = self.range_of(key);
        let mut pieces = vec![Piece {
            partition: self.starts[first].1,
            key: Bytes::copy_from_slice(key),
            range_end: Bytes::copy_from_slice(range_end),
        }];
        let later = self.starts[first + 1..].iter();
        for (start, partition) in later.take_while(|it| range_end == ZERO || &it.0[..] < range_end)
        {
            let last = pieces.last_mut().expect("there is a first piece");
            let range_end = std::mem::replace(&mut last.range_end, start.clone());
            pieces.push(Piece {
                partition: *partition,
                key: start.clone(),
                range_end,
            });
        }
        pieces
    }
}

/// Returns whether keys are routed by prefix. If not, the application picks a partition itself.
pub fn is_routed(partitions: &[Partition]) -> bool {
    partitions.iter().any(|it| !it.prefixes.is_empty())
}

/// Returns the comma-separated endpoints in an error message that redirects to another cluster.
pub fn redirect(message: &str) -> Option<&str> {
    let is_redirect = REDIRECTS.iter().any(|it| message.starts_with(it));
    let (_, endpoints) = message.rsplit_once("; connect to ")?;
    is_redirect.then_some(endpoints)
}

/// Returns whether an error is temporary, because a keyspace is moving or its routes are changing.
pub fn is_transient(message: &str) -> bool {
    TRANSIENT.contains(&message)
}

/// Validates the partitions of a routing table.
pub fn check(partitions: &[Partition]) -> Result<(), String> {
    if !(1..=PARTITIONS_MAX).contains(&partitions.len()) {
        return Err(format!(
            "a keyspace must have 1 to {PARTITIONS_MAX} partitions"
        ));
    }
    let mut names = BTreeSet::new();
    for Partition {
        name, endpoints, ..
    } in partitions
    {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(format!(
                "a partition name must have 1 to {NAME_BYTES_MAX} lowercase letters, digits and \
                 hyphens"
            ));
        }
        if !names.insert(name) {
            return Err(format!("partition {name} is listed twice; keep one"));
        }
        if endpoints.is_empty() {
            return Err(format!("partition {name} needs an endpoint"));
        }
        check_endpoints(endpoints).map_err(|why| format!("partition {name}: {why}"))?;
    }
    check_prefixes(partitions)
}

/// Validates the endpoint URLs of a partition, to which clients are redirected.
pub fn check_endpoints(endpoints: &[String]) -> Result<(), String> {
    let is_url = |url: &String| {
        let parsed = Endpoint::parse(url);
        url.len() <= ENDPOINT_BYTES_MAX
            && parsed.is_ok_and(|endpoint| endpoint.is_secure().is_some() && !url.ends_with('/'))
    };
    if endpoints.len() > PARTITIONS_MAX || !endpoints.iter().all(is_url) {
        return Err(format!(
            "give at most {PARTITIONS_MAX} endpoints, each as https://HOST:PORT or http://HOST:PORT"
        ));
    }
    Ok(())
}

/// Validates the prefixes of partitions.
pub fn check_prefixes(partitions: &[Partition]) -> Result<(), String> {
    let prefixes = sorted_prefixes(partitions);
    let is_valid = |(prefix, _): &(&Bytes, usize)| (1..=PREFIX_BYTES_MAX).contains(&prefix.len());
    if prefixes.len() > PREFIXES_MAX || !prefixes.iter().all(is_valid) {
        return Err(format!(
            "a keyspace can have at most {PREFIXES_MAX} prefixes, each of 1 to {PREFIX_BYTES_MAX} \
             bytes"
        ));
    }
    if let Some(pair) = prefixes
        .windows(2)
        .find(|pair| pair[1].0.starts_with(pair[0].0))
    {
        let [short, long] = [pair[0].0, pair[1].0].map(|prefix| prefix.escape_ascii());
        return Err(format!(
            "the prefix \"{short}\" contains the prefix \"{long}\"; remove one of them"
        ));
    }
    let defaults = partitions.iter().filter(|it| it.prefixes.is_empty());
    if !prefixes.is_empty() && defaults.count() != 1 {
        return Err(
            "exactly one partition must have no prefixes, so that it stores all other keys".into(),
        );
    }
    Ok(())
}

fn sorted_prefixes(partitions: &[Partition]) -> Vec<(&Bytes, usize)> {
    let numbered = partitions.iter().enumerate();
    let prefixes = numbered.flat_map(|(at, owner)| owner.prefixes.iter().map(move |it| (it, at)));
    let mut prefixes = Vec::from_iter(prefixes);
    prefixes.sort();
    prefixes
}

/// Returns the first key after all keys with a prefix, if there is one.
pub(crate) fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(prefixes: &[&[&'static [u8]]]) -> Result<Table, String> {
        let partitions = prefixes.iter().enumerate().map(|(at, all)| Partition {
            name: format!("p{at}"),
            endpoints: vec![format!("https://p{at}:2379")],
            prefixes: all.iter().copied().map(Bytes::from_static).collect(),
        });
        Table::new(Routes {
            partition: "p0".to_owned(),
            partitions: partitions.collect(),
        })
    }

    #[test]
    fn splitting_a_range_assigns_each_key_once_to_its_partition() {
        let prefixes: [&[&[u8]]; 3] = [&[b"a", b"b\xff"], &[], &[b"\0", b"ba", b"c", b"\xff"]];
        let table = table(&prefixes).unwrap();
        let bytes = [0, 1, b'a', b'b', b'c', b'd', 0xff];
        let pairs = bytes.iter().flat_map(|a| bytes.map(|b| vec![*a, b]));
        let keys = Vec::from_iter(pairs.chain(bytes.map(|it| vec![it])));
        let contains = |start: &[u8], end: &[u8], key: &[u8]| match end {
            [] => key == start,
            _ => start <= key && (end == ZERO || key < end),
        };
        for (start, end) in keys.iter().flat_map(|a| keys.iter().map(move |b| (a, b))) {
            for end in [&end[..], &[]] {
                let pieces = table.split(start, end);
                for key in &keys {
                    let has = |all: &&[&[u8]]| all.iter().any(|it| key.starts_with(it));
                    let owner = prefixes.iter().position(has).unwrap_or(1);
                    assert_eq!(table.owner(key), owner);
                    let found = pieces
                        .iter()
                        .filter(|it| contains(&it.key, &it.range_end, key));
                    let expected = contains(start, end, key).then_some(owner);
                    assert!(
                        found.map(|it| it.partition).eq(expected),
                        "{start:?} {end:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn without_prefixes_a_partition_stores_every_key() {
        let pieces = table(&[&[], &[]]).unwrap().split(ZERO, ZERO);
        assert!(matches!(&pieces[..], [it] if it.partition == 0 && it.range_end == ZERO));
    }

    #[test]
    fn routing_table_with_ambiguous_prefixes_or_bad_urls_is_rejected() {
        let error = |prefixes: &[&[&'static [u8]]]| table(prefixes).unwrap_err();
        assert!(error(&[&[], &[b"a/"], &[b"a/b"]]).contains("\"a/\" contains the prefix \"a/b\""));
        assert!(error(&[&[], &[b"a", b"a"]]).contains("contains the prefix"));
        assert!(error(&[&[b"a"], &[b"b"]]).contains("exactly one"));
        assert!(error(&[&[], &[], &[b"b"]]).contains("exactly one"));
        assert!(error(&[&[], &[b""]]).contains("each of 1 to"));
        for url in [
            "a:1",
            "http://a",
            "http://a\r\nb:1",
            "http://a:1/x",
            "http://a,b:1",
        ] {
            assert!(check_endpoints(&[url.to_owned()]).is_err(), "{url}");
        }
    }
}
