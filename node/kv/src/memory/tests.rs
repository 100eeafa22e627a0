//! Compares the estimates for users, roles, sessions and authors with measured memory.

use crate::auth::{Auth, AuthOp, Credentials, Login, Permission, SessionTime, Sessions, User};
use crate::authors::Authors;
use crate::{Caller, Identity, Interval};
use quorate_base::feature_level::FeatureLevel;
use std::process::Command;
use std::sync::Arc;

/// Marks the child process, in which no other test allocates memory.
const ALONE: &str = "QUORATE_TEST_ALONE";

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
    let kib = line.unwrap().split_whitespace().next().unwrap();
    kib.parse::<u64>().unwrap() << 10
}

/// Checks that the estimate that `build` returns covers its memory, and is at most twice as much.
fn assert_covers<T>(build: impl FnOnce() -> (u64, T)) {
    if std::env::var_os(ALONE).is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", std::thread::current().name().unwrap()]);
        let output = child.env(ALONE, "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(" 1 passed"), "{text}");
        return;
    }
    let before = resident_bytes();
    let (estimate, _built) = build();
    let measured = resident_bytes() - before;
    assert!(
        (measured..=2 * measured).contains(&estimate),
        "estimated {estimate} bytes, and measured {measured}"
    );
}

fn credentials(number: u32) -> Credentials {
    Credentials {
        user: format!("user-{number}").into(),
        revision: None,
    }
}

/// Builds roles with permissions for single keys, and users that have the first role.
fn auth(users: u32, roles: u32, permissions: u32, key_bytes: usize) -> Auth {
    let permission = |number: u32| Permission {
        interval: Interval::Key(number.to_be_bytes().repeat(key_bytes / 4).into()),
        reads: true,
        writes: true,
    };
    let mut auth = Auth::default();
    for number in 0..roles {
        // A change clones the permissions, which gives each key a reference count.
        let all = Vec::from_iter((0..permissions).map(permission));
        auth.set_role(&format!("role-{number}"), Some(all.clone()));
    }
    for number in 0..users {
        let user = User {
            hash: Some("h".repeat(60)),
            since: 1,
            roles: ["role-0".to_owned()].into(),
        };
        auth.set_user(&credentials(number).user, Some(Arc::new(user)));
    }
    auth
}

/// Returns the estimate, and both tables that exist during a change.
fn during_change(auth: Auth) -> (u64, [Auth; 2]) {
    let (next, _) = auth
        .changed(&AuthOp::Disable, FeatureLevel::LATEST)
        .unwrap();
    (auth.memory_bytes(), [auth, next])
}

#[test]
fn estimate_covers_users() {
    assert_covers(|| during_change(auth(30_000, 1, 0, 0)));
}

#[test]
fn estimate_covers_small_roles() {
    assert_covers(|| during_change(auth(0, 30_000, 3, 32)));
}

#[test]
fn estimate_covers_long_permissions() {
    assert_covers(|| during_change(auth(0, 50, 1, 500_000)));
}

#[test]
fn estimate_covers_the_merged_permissions_of_active_users() {
    assert_covers(|| {
        let auth = auth(1000, 1, 50, 32);
        for number in 0..1000 {
            auth.rights(&credentials(number)).unwrap();
        }
        during_change(auth)
    });
}

#[test]
fn estimate_covers_sessions() {
    assert_covers(|| {
        let mut sessions = Sessions::default();
        for number in 0..60_000_u32 {
            let login = Login {
                token: number.to_le_bytes().repeat(8).try_into().unwrap(),
                credentials: credentials(number),
                ttl_ms: 1000,
            };
            sessions.add(login, 0, SessionTime::default());
        }
        (sessions.memory_bytes(), sessions)
    });
}

#[test]
fn estimate_covers_authors() {
    assert_covers(|| {
        let mut authors = Authors::default();
        for number in 0..60_000 {
            authors.add(Caller {
                identity: Identity::User(credentials(number).user),
                address: Some(number.to_be_bytes().into()),
            });
        }
        (authors.memory_bytes(), authors)
    });
}
