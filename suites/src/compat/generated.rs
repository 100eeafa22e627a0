//! Generates requests for etcd's JSON gateway from a seed.
//!
//! It uses few keys, leases, users and roles, so that requests interact. Some requests of every
//! kind are invalid.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const KEYS: [&[u8]; 9] = [
    b"a", b"a/", b"a/1", b"a/2", b"a0", b"b", b"b\0", b"c", b"\xff",
];
pub const USERS: [&str; 2] = ["ada", "bob"];

pub struct Generator {
    pub state: u64,
    /// The current revision of the store.
    pub revision: i64,
    /// Whether requests may be malformed.
    pub is_sloppy: bool,
    /// The revisions that changed one key more than once.
    pub rewrites: BTreeSet<i64>,
}

impl Generator {
    /// Creates a generator that serves only as a source of random numbers.
    pub const fn new(state: u64) -> Self {
        Self {
            state,
            revision: 0,
            is_sloppy: false,
            rewrites: BTreeSet::new(),
        }
    }

    /// Advances to the next revision, given the watch response that has its events.
    pub fn advance(&mut self, response: &Value) {
        self.revision += 1;
        let events = response["result"]["events"].as_array();
        let mut keys = BTreeSet::new();
        for event in events.into_iter().flatten() {
            if !keys.insert(event["kv"]["key"].as_str()) {
                self.rewrites.insert(self.revision);
            }
        }
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.state >> 33) as usize % limit
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn errs(&mut self) -> bool {
        self.is_sloppy && self.one_in(50)
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn key(&mut self) -> String {
        STANDARD.encode(if self.errs() { b"" } else { self.pick(&KEYS) })
    }

    fn value(&mut self) -> &'static str {
        self.pick(&["", "eA==", "eQ==", "AP8="])
    }

    fn lease(&mut self) -> i64 {
        self.pick(&[1, 2, 3, -4])
    }

    /// Returns a recent or slightly future revision with probability `1 / one_in`, and otherwise 0.
    pub fn revision(&mut self, one_in: usize) -> i64 {
        (self.revision + 2 - self.below(30) as i64).max(0) * i64::from(self.one_in(one_in))
    }

    /// Adds a random `key` and `range_end` to a request.
    pub fn interval(&mut self, mut request: Value) -> Value {
        let [start, end] = [self.pick(&KEYS), self.pick(&KEYS)];
        let (start, end) = match self.below(5) {
            _ if self.errs() => (self.pick(&[b"", start]), end),
            0 => (start, &b"\0"[..]),
            1 | 2 if start != end => (start.min(end), start.max(end)),
            _ => (start, &b""[..]),
        };
        request["key"] = STANDARD.encode(start).into();
        request["range_end"] = STANDARD.encode(end).into();
        request
    }

    fn range(&mut self) -> Value {
        let request = json!({
            "limit": self.pick(&[0, 0, 1, 3, -1]),
            "revision": self.revision(4),
            "sort_order": self.below(3),
            "sort_target": self.pick(&[0, 0, 0, 1, 2, 3, 4]),
            "keys_only": self.one_in(5),
            "count_only": self.one_in(10),
            "min_mod_revision": self.revision(10),
            "max_create_revision": self.revision(10),
        });
        self.interval(request)
    }

    fn put(&mut self, may_ignore: bool) -> Value {
        let [ignore_value, ignore_lease] = [(); 2].map(|()| may_ignore && self.one_in(10));
        json!({
            "key": self.key(),
            "value": if ignore_value && !self.errs() { "" } else { self.value() },
            "lease": self.lease() * i64::from(self.one_in(4) && (!ignore_lease || self.errs())),
            "prev_kv": self.one_in(3),
            "ignore_value": ignore_value,
            "ignore_lease": ignore_lease,
        })
    }

    fn delete(&mut self) -> Value {
        let request = json!({"prev_kv": self.one_in(2)});
        self.interval(request)
    }

    fn compare(&mut self) -> Value {
        let mut compare = match self.below(5) {
            0 => json!({"target": "VERSION", "version": self.below(3)}),
            1 => json!({"target": "CREATE", "create_revision": self.revision(2)}),
            2 => json!({"target": "MOD", "modRevision": self.revision(2).to_string()}),
            3 => json!({"target": "VALUE", "value": self.value()}),
            _ => json!({"target": "LEASE", "lease": self.lease()}),
        };
        compare["result"] = self.below(4).into();
        self.interval(compare)
    }

    fn txn(&mut self, depth: usize) -> Value {
        // With auth on, always compare a key, because etcd lets any client run a txn without keys.
        let count = self.below(3).max((!self.is_sloppy).into());
        let compare: Vec<Value> = (0..count).map(|_| self.compare()).collect();
        let [success, failure] = [(); 2].map(|()| {
            // Several operations could write one key twice, which makes the txn malformed.
            let count = self.below(if self.is_sloppy { 4 } else { 2 });
            let ops = (0..count).map(|_| match self.below(6) {
                0 if depth < 2 => json!({"request_txn": self.txn(depth + 1)}),
                1 => json!({"request_delete_range": self.delete()}),
                2 => json!({"request_range": self.range()}),
                // No `ignore_value`: etcd panics if the same txn has deleted the key.
                _ => json!({"request_put": self.put(false)}),
            });
            ops.collect::<Vec<_>>()
        });
        json!({"compare": compare, "success": success, "failure": failure})
    }

    /// Avoids the revisions that deleted a key and put it again. A compaction at such a revision
    /// makes etcd 3.7.3 lose the key, and exit at the next read of it.
    fn compaction(&mut self) -> Value {
        let mut revision = self.revision(1);
        while self.rewrites.contains(&revision) {
            revision -= 1;
        }
        json!({"revision": revision})
    }

    /// Generates a request, and returns its path after `/v3/` and its body.
    pub fn request(&mut self) -> (&'static str, Value) {
        match self.below(100) {
            0..22 => ("kv/range", self.range()),
            22..44 => ("kv/put", self.put(true)),
            44..48 => ("kv/deleterange", self.delete()),
            48..68 => ("kv/txn", self.txn(0)),
            68 => ("kv/compaction", self.compaction()),
            69..73 => (
                "lease/grant",
                json!({"ID": self.lease(), "TTL": self.pick(&[9000, 99_999, 9_000_000_001_i64])}),
            ),
            73 => ("kv/lease/revoke", json!({"ID": self.lease()})),
            74..77 => (
                "lease/timetolive",
                json!({"ID": self.lease(), "keys": self.one_in(2)}),
            ),
            77..79 => ("lease/keepalive", json!({"ID": self.lease()})),
            79 => (
                self.pick(&[
                    "lease/leases",
                    "cluster/member/list",
                    "maintenance/alarm",
                    "kv/nothing",
                ]),
                json!({}),
            ),
            80..84 => self.election(),
            84..86 => ("watch", self.watch()),
            _ => self.auth(),
        }
    }

    fn watch(&mut self) -> Value {
        let filters = self.pick(&[&[][..], &[], &["NOPUT"], &["NODELETE"]]);
        let start = self.revision(1).min(self.revision) - i64::from(self.errs()) * i64::MAX;
        let create = json!({
            "start_revision": start,
            "prev_kv": self.one_in(2),
            "filters": filters,
            "watch_id": self.below(2),
            "progress_notify": true,
        });
        json!({"create_request": self.interval(create)})
    }

    /// Generates an election or lock request. Each name has only one lease, so no request blocks.
    fn election(&mut self) -> (&'static str, Value) {
        let [name, key] = ["e", "e/1"].map(|text| STANDARD.encode(text));
        let leader = json!({"name": name, "key": key, "rev": self.revision(1).max(1), "lease": 1});
        match self.below(6) {
            0 => (
                "election/campaign",
                json!({"name": name, "lease": 1, "value": self.value()}),
            ),
            1 => (
                "election/proclaim",
                json!({"leader": leader, "value": self.value()}),
            ),
            2 => ("election/resign", json!({"leader": leader})),
            3 => ("election/leader", json!({"name": name})),
            4 => (
                "lock/lock",
                json!({"name": STANDARD.encode("l"), "lease": 2}),
            ),
            _ => ("lock/unlock", json!({"key": key})),
        }
    }

    fn auth(&mut self) -> (&'static str, Value) {
        let user = self.pick(&USERS);
        let role = self.pick(&["r", "s", "t"]);
        let permission = json!({"permType": self.below(3)});
        match self.below(30) {
            0..3 => ("auth/user/add", json!({"name": user, "password": user})),
            3 => (
                self.pick(&["auth/user/delete", "auth/user/changepw"]),
                json!({"name": user, "password": user}),
            ),
            4..6 => ("auth/user/get", json!({"name": user})),
            6..11 => ("auth/user/grant", json!({"user": user, "role": role})),
            11 => ("auth/user/revoke", json!({"name": user, "role": role})),
            12..15 => ("auth/role/add", json!({"name": role})),
            15 => ("auth/role/delete", json!({"role": role})),
            16..18 => ("auth/role/get", json!({"role": role})),
            18..25 => (
                "auth/role/grant",
                json!({"name": role, "perm": self.interval(permission)}),
            ),
            25..28 => ("auth/role/revoke", self.interval(json!({"role": role}))),
            _ => (
                self.pick(&["auth/status", "auth/user/list", "auth/role/list"]),
                json!({}),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compactions_avoid_a_revision_that_changed_a_key_twice() {
        let mut generator = Generator::new(1);
        for keys in [["YQ==", "Yg=="], ["Yg==", "Yg=="], ["Yg==", "Yw=="]] {
            let events = keys.map(|key| json!({"kv": {"key": key}}));
            generator.advance(&json!({"result": {"events": events}}));
        }
        let revisions = (0..1000).filter_map(|_| generator.compaction()["revision"].as_i64());
        assert_eq!(
            revisions.collect::<BTreeSet<_>>(),
            BTreeSet::from([0, 1, 3, 4, 5])
        );
    }
}
