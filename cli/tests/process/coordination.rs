//! The `watch`, `lease`, `lock` and authentication commands on a three-member cluster.

use super::harness::{Cluster, http, wait_for};
use super::shell::{output, spawn};

#[test]
fn watch_resumes_and_lease_expires_after_their_member_is_killed() {
    let mut cluster = Cluster::start();
    let watch = spawn(
        &cluster,
        "quorate watch job --rev 1 --count 2 >seen; cat seen",
    );
    output(spawn(
        &cluster,
        "quorate put job mine --lease $(quorate lease grant 6)",
    ));
    let seen = cluster.dir.path().join("seen");
    wait_for("the put", || {
        std::fs::read_to_string(&seen).is_ok_and(|seen| seen.contains("mine"))
    });
    cluster.kill(0);
    assert_eq!(output(watch), "PUT job mine DELETE job  ");
}

#[test]
fn lock_serializes_commands_and_gives_increasing_fencing_tokens() {
    let cluster = Cluster::start();
    let work =
        r#"mkdir inside; "$0" status >&2; echo $QUORATE_LOCK_REVISION >>tokens; rmdir inside"#;
    let script = format!(r#"quorate lock l --ttl 60 -- sh -ec '{work}' "$0" 2>/dev/null"#);
    [(); 5]
        .map(|()| spawn(&cluster, &script))
        .into_iter()
        .for_each(|child| _ = output(child));
    assert_eq!(
        output(spawn(
            &cluster,
            "sort -ncu tokens; wc -l <tokens; quorate lease list"
        )),
        "5 "
    );
}

#[test]
fn watch_and_lock_waiter_fail_over_and_survive_the_frozen_member_waking() {
    let cluster = Cluster::start();
    let exists = |name| cluster.dir.path().join(name).exists();
    output(spawn(&cluster, "quorate put l/first held"));
    let watch = spawn(
        &cluster,
        "quorate watch l/ --prefix --rev 1 --count 3 >seen",
    );
    let work = r#"touch holds; "$0" watch end --rev 1 --count 1; "$0" get $QUORATE_LOCK_KEY"#;
    let script = format!(r#""$0" lock l --ttl 600 -- sh -ec '{work}' "$0""#);
    let waiter = spawn(&cluster, &script);
    let seen = || std::fs::read_to_string(cluster.dir.path().join("seen")).unwrap_or_default();
    wait_for("both at the first member", || {
        seen().matches("PUT").count() == 2
    });

    cluster.signal(0, "STOP");
    wait_for("the release", || {
        http(cluster.port(1), "DELETE", "/key/l/first", "").is_ok_and(|(status, _)| status < 500)
    });
    output(watch);
    wait_for("the waiter's turn", || exists("holds"));
    cluster.signal(0, "CONT");
    wait_for("a write by the woken member", || {
        http(cluster.port(0), "PUT", "/key/end", r#"{"value":""}"#)
            .is_ok_and(|(status, _)| status < 300)
    });
    output(waiter);
}

#[test]
fn lock_exits_on_command_exit_key_deletion_or_timeout() {
    let script = r#"
        quorate lock l -- sh -c 'exit 7' 2>/dev/null || echo $?
        quorate lock l -- sh -c '"$0" del $QUORATE_LOCK_KEY; exec sleep 600' "$0" 2>&1 |
            grep -o 'no longer the holder'
        quorate lock l -- "$0" lock l --timeout 3s 2>&1 | grep -o 'not acquired'"#;
    assert_eq!(
        output(spawn(&Cluster::start(), script)),
        "7 no longer the holder not acquired "
    );
}

#[test]
fn user_is_limited_to_the_permissions_of_its_roles() {
    let script = "
        { echo secret | quorate user add root; echo other | quorate user add ada
          quorate role add app; quorate role grant-permission app readwrite app/ --prefix
          quorate user grant-role root root; quorate user grant-role ada app; quorate auth enable
        } >/dev/null
        quorate auth status
        quorate put app/a 1 2>&1 | grep -o 'Authentication is enabled'
        export QUORATE_USER=ada QUORATE_PASSWORD=other
        quorate put app/a 1; quorate user get ada; quorate history app/a | grep -o ada
        quorate watch b 2>&1 | grep -o 'permission denied'
        quorate snapshot save backup.db 2>&1 | grep -o 'needs the root role'
        for probe in status endpoint-health; do
          (unset QUORATE_USER; quorate $probe 2>&1) | grep -o 'Log in with --user'
          quorate --user root $probe 2>&1 | grep -o QUORATE_PASSWORD
        done
        quorate --user root:secret user grant-role ada apps 2>&1 | grep -o 'quorate role list'
        quorate --user root:secret user list";
    assert_eq!(
        output(spawn(&Cluster::start(), script)),
        "enabled Authentication is enabled OK app ada permission denied \
         needs the root role Log in with --user QUORATE_PASSWORD Log in with --user \
         QUORATE_PASSWORD quorate role list ada root "
    );
}
