//! Tests which requests a member still accepts when its quota or its memory is full.

use crate::test_node::until;
use futures_util::FutureExt;
use quorate_kv::auth::{AuthOp, Permission};
use quorate_kv::keyspace::{KeyspaceOp, Limits, Settings};
use quorate_kv::{
    Compact, Compare, CompareResult, CompareTarget, Interval, Put, RangeRequest, Txn, TxnOp,
};
use quorate_node::client::{Bootstrap, Caller, Client, Identity, Terms};
use quorate_node::{Node, NodeConfig, NodeOptions};
use std::fmt::Display;
use tempfile::TempDir;

const QUOTA_BYTES: u64 = 1 << 20;
const ELECTION: &str = "/registry/leases/kube-system/kube-scheduler";
const COMPACTION: &str = "compact_rev_key";

struct Member {
    node: Node,
    root: Client,
    _data: TempDir,
}

impl Member {
    /// Starts a member with the smallest memory limit, which has the smallest reserve.
    async fn start(level: u32, quota_bytes: u64) -> Self {
        let data = TempDir::new().expect("room for a directory");
        let mut options = NodeOptions::from(NodeConfig::managed("lone", data.path().join("data")));
        options.config.max_feature_level = Some(level);
        options.config.hot.quota_backend_bytes = Some(quota_bytes);
        options.config.quota_alarm = true;
        options.config.bcrypt_cost = 4;
        options.memory_limit = Some(128 << 20);
        let node = Node::start_with(options).expect("a free port");
        let root = node.client(user("root"));
        let bootstrap = Bootstrap {
            cluster_uuid: [7; 16],
            member_id: 1,
            peer_urls: Vec::new(),
        };
        root.call(Terms::default())
            .bootstrap(bootstrap)
            .await
            .expect("the directory is empty");
        let has_risen = async || {
            let levels = root.call(Terms::default()).raise_feature_level().await;
            levels.is_ok_and(|(_, current)| current.0 == level)
        };
        until("the feature level to rise", has_risen).await;
        Self {
            node,
            root,
            _data: data,
        }
    }

    async fn change_auth(&self, op: AuthOp) -> bool {
        has_space(self.root.call(Terms::default()).change_auth(op).await)
    }

    async fn enable_auth(&self) {
        let hash = bcrypt::hash_with_salt("secret", 4, [0; 16]);
        let hash = hash.expect("a valid cost").to_string();
        let root = || "root".to_owned();
        for op in [
            AuthOp::AddUser {
                user: root(),
                hash: Some(hash.clone()),
            },
            AuthOp::SetPassword { user: root(), hash },
            AuthOp::GrantRole {
                user: root(),
                role: root(),
            },
            AuthOp::Enable,
        ] {
            assert!(self.change_auth(op).await);
        }
    }

    async fn tenant(&self, name: &str, quota_bytes: u64) -> Client {
        let settings = Settings {
            clients: [name.into()].into(),
            limits: Limits {
                quota_bytes,
                ..Limits::default()
            },
            ..Settings::default()
        };
        let set = KeyspaceOp::Set {
            name: name.into(),
            generation: 0,
            settings,
            routes: None,
        };
        self.root
            .call(Terms::default())
            .change_keyspace(set)
            .await
            .expect("a new name");
        self.node.client(user(name))
    }
}

fn user(name: &str) -> Caller {
    Caller {
        identity: Identity::User(name.into()),
        address: None,
    }
}

/// Returns whether a request was accepted. It may fail only for lack of space.
fn has_space<T>(result: Result<T, impl Display>) -> bool {
    let result = result.map_err(|error| error.to_string());
    let check = |it: &String| assert!(it.contains("database space exceeded"), "{it}");
    result.inspect_err(check).is_ok()
}

async fn put(client: &Client, key: &str, bytes: usize) -> bool {
    has_space(
        client
            .call(Terms::default())
            .put(Put::new(key.to_owned(), vec![0; bytes]))
            .await,
    )
}

/// Writes keys until they are rejected. A large value would raise the alarm with space left.
async fn fill(client: &Client, bytes: usize) {
    assert!(put(client, "ballast", bytes).await);
    let mut number = 0;
    while put(client, &format!("ballast/{number}"), 0).await {
        number += 1;
    }
}

/// Builds the transaction with which kube-apiserver creates or updates a key.
async fn guarded(client: &Client, key: &str, bytes: usize) -> Txn {
    let interval = Interval::Key(key.to_owned().into());
    let get = RangeRequest::new(interval.clone());
    let found = client
        .call(Terms::default())
        .range(get.clone(), |mut it, _| it.kvs.pop())
        .await;
    let current = found.expect("reads need no space").unwrap_or_default();
    let target = match key {
        COMPACTION => CompareTarget::Version(current.version),
        _ => CompareTarget::Mod(current.mod_revision),
    };
    Txn {
        compare: vec![Compare {
            interval,
            target,
            result: CompareResult::Equal,
        }],
        success: vec![TxnOp::Put(Put::new(key.to_owned(), vec![b'1'; bytes]))],
        failure: vec![TxnOp::Range(get)],
    }
}

async fn update(client: &Client, key: &str, bytes: usize) -> bool {
    let result = client
        .call(Terms::default())
        .txn(guarded(client, key, bytes).await)
        .await;
    has_space(result.inspect(|(_, it)| assert!(it.succeeded)))
}

/// Updates the keys in turn until all of them are rejected.
async fn flood(client: &Client, keys: &[String]) {
    for _ in 0..1000 {
        let mut is_any_accepted = false;
        for key in keys {
            is_any_accepted |= update(client, key, 4000).await;
        }
        if !is_any_accepted {
            return;
        }
    }
    panic!("the reserve has no limit");
}

#[tokio::test]
async fn full_quota_accepts_only_guarded_updates_and_only_from_level_5() {
    for level in [4, 5] {
        let member = Member::start(level, QUOTA_BYTES).await;
        let root = &member.root;
        assert!(put(root, ELECTION, 400).await);
        fill(root, 1_040_000).await;
        assert_eq!(
            root.call(Terms::default()).alarms().await.unwrap().1.len(),
            1
        );
        assert!(!update(root, COMPACTION, 100).await);
        for (key, bytes) in [
            (ELECTION, 400),
            (ELECTION, 500),
            (COMPACTION, 1),
            (COMPACTION, 9),
        ] {
            assert_eq!(update(root, key, bytes).await, level == 5, "{key}");
        }
        assert!(!put(root, ELECTION, 400).await);
        assert!(!update(root, ELECTION, 5000).await);
        assert!(!update(root, "/registry/leases/kube-system/new", 400).await);
        let changes: [fn(&mut Txn, TxnOp); 4] = [
            |txn, other| txn.success.push(other),
            |txn, other| txn.success = vec![other],
            |txn, other| txn.failure = vec![other],
            |txn, _| txn.compare[0].result = CompareResult::Less,
        ];
        for change in changes {
            let mut txn = guarded(root, ELECTION, 400).await;
            change(&mut txn, TxnOp::Put(Put::new("other", "")));
            assert!(!has_space(root.call(Terms::default()).txn(txn).await));
        }
    }
}

#[tokio::test]
async fn floods_of_guarded_updates_spare_elections_and_compaction() {
    let member = Member::start(5, QUOTA_BYTES).await;
    let root = &member.root;
    let maps = (0..20).map(|it| format!("/registry/configmaps/{it}/a"));
    let nodes = (0..20).map(|it| format!("/registry/leases/kube-node-lease/{it}"));
    let keys = Vec::from_iter(maps.chain(nodes));
    let runaway = ["/registry/leases/kube-system/runaway".to_owned()];
    for key in keys.iter().chain(&runaway) {
        assert!(put(root, key, 4000).await);
    }
    let quiet = [ELECTION, "/registry/leases/shop/operator", COMPACTION];
    for key in quiet {
        assert!(put(root, key, 9).await);
    }
    fill(root, 865_000).await;
    flood(root, &keys).await;
    flood(root, &runaway).await;
    for key in quiet.repeat(100) {
        assert!(update(root, key, 9).await, "{key}");
    }

    let stored = root
        .call(Terms::default())
        .status()
        .await
        .unwrap()
        .stored
        .unwrap();
    assert!(stored.in_use_bytes < QUOTA_BYTES + (4 << 20));
    let compact = Compact {
        revision: stored.revision,
        physical: true,
    };
    root.call(Terms::default()).compact(compact).await.unwrap();
    for _ in 0..100 {
        assert!(
            update(root, &runaway[0], 4000).await,
            "the reserve is free again"
        );
    }
}

#[tokio::test]
async fn update_whose_condition_fails_uses_no_reserve() {
    let member = Member::start(5, QUOTA_BYTES).await;
    let root = &member.root;
    assert!(put(root, "a", 4000).await);
    let outdated = guarded(root, "a", 4000).await;
    fill(root, 1_036_000).await;
    assert!(update(root, "a", 4000).await);
    for _ in 0..200 {
        assert!(
            !root
                .call(Terms::default())
                .txn(outdated.clone())
                .await
                .unwrap()
                .1
                .succeeded
        );
    }
}

#[tokio::test]
async fn full_keyspace_accepts_guarded_updates_but_cannot_grow_by_them() {
    let member = Member::start(5, QUOTA_BYTES).await;
    member.enable_auth().await;
    let shop = &member.tenant("shop", 100_000).await;
    assert!(put(shop, ELECTION, 400).await);
    fill(shop, 95_000).await;
    for number in 0..4 {
        assert_eq!(
            update(shop, &format!("ballast/{number}"), 4000).await,
            number < 2
        );
    }
    assert!(update(shop, "ballast/0", 4000).await);
    assert!(update(shop, ELECTION, 500).await);
    assert!(update(shop, COMPACTION, 1).await);
    assert!(!put(shop, ELECTION, 400).await);
    assert!(
        member
            .root
            .call(Terms::default())
            .alarms()
            .await
            .unwrap()
            .1
            .is_empty()
    );
}

#[tokio::test]
async fn tenant_cannot_use_up_the_reserve_of_its_neighbor() {
    let member = Member::start(5, QUOTA_BYTES).await;
    member.enable_auth().await;
    let shop = &member.tenant("shop", 0).await;
    let blog = &member.tenant("blog", 0).await;
    let keys = Vec::from_iter((0..10).map(|it| format!("{ELECTION}/{it}/a")));
    for key in &keys {
        assert!(put(shop, key, 4000).await);
    }
    assert!(put(blog, ELECTION, 400).await);
    fill(&member.root, 995_000).await;
    flood(shop, &keys).await;
    for _ in 0..100 {
        assert!(update(blog, ELECTION, 400).await);
    }
    assert!(update(blog, COMPACTION, 1).await);
}

#[tokio::test]
async fn roles_fill_the_memory_but_spare_elections_logins_and_recovery() {
    let member = Member::start(5, 1 << 30).await;
    let root = &member.root;
    assert!(put(root, ELECTION, 400).await);
    let permission = Permission {
        interval: Interval::Key(vec![b'k'; 1 << 20].into()),
        reads: true,
        writes: true,
    };
    let permit = |role: u32| AuthOp::Permit {
        role: role.to_string(),
        permission: permission.clone(),
    };
    let add = |role: u32| AuthOp::AddRole {
        role: role.to_string(),
    };
    let mut roles = 0;
    while member.change_auth(add(roles)).await && member.change_auth(permit(roles)).await {
        roles += 1;
        assert!(roles <= 42, "the state has 42 MiB");
    }
    assert!(!member.change_auth(permit(0)).await);
    assert!(!put(root, "a", 1).await);
    assert!(update(root, ELECTION, 400).await);
    assert!(update(root, COMPACTION, 1).await);

    member.enable_auth().await;
    root.call(Terms::default())
        .authenticate("root", "secret".into())
        .await
        .unwrap();
    assert!(
        member
            .change_auth(AuthOp::DeleteRole { role: "0".into() })
            .await
    );
    assert!(put(root, "a", 1).await);
}

#[tokio::test]
async fn canceled_writes_still_count_toward_a_keyspaces_quota() {
    let member = Member::start(5, 100 * QUOTA_BYTES).await;
    member.enable_auth().await;
    let shop = member.tenant("shop", 65_536).await;

    // A write that is canceled before its proposal is dropped, so one is canceled only afterward.
    let mut proposed = Box::pin(put(&shop, "proposed", 10_000));
    (&mut proposed).now_or_never();
    for number in 0..200 {
        put(&shop, &number.to_string(), 10_000).now_or_never();
    }
    // This put is applied after those that were proposed.
    assert!(put(&member.root, "last", 1).await);
    drop(proposed);

    let status = shop.call(Terms::default()).status().await.unwrap();
    let keys = status.stored.unwrap().keys;
    assert!((1..=6).contains(&keys), "{keys}");
}
