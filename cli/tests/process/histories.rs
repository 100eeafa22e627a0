//! Watches and leases while members are killed and paused. Every watcher receives the same events
//! without gaps or duplicates, and no lease expires early.

use super::harness::{Cluster, http, json, rounds, wait_for};
use super::writers::{Writers, now};
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::mvccpb::event::EventType;
use quorate_api::{client, etcdserverpb as pb};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tonic::transport::Endpoint;

const TTL: Duration = Duration::from_secs(3);
/// A watcher that receives nothing for this long resumes on the next member.
const SILENCE: Duration = Duration::from_millis(300);
const LAST_KEY: &str = "last";

#[derive(Debug, PartialEq)]
struct Event {
    revision: u64,
    key: String,
    is_delete: bool,
}

#[test]
fn watchers_agree_and_no_lease_expires_early_when_any_member_fails() {
    let mut cluster = Cluster::start();
    let ports = [0, 1, 2].map(|slot| cluster.port(slot));
    static STOP: AtomicBool = AtomicBool::new(false);
    let watchers = [0, 1, 2].map(|first| std::thread::spawn(move || watch(ports, first)));
    let holders = ports.map(|port| std::thread::spawn(move || hold(port, &STOP)));
    let writers = Writers::start(&ports);
    let progress = || {
        let before = writers.acknowledged();
        wait_for("writes to go on", || writers.acknowledged() >= before + 100);
    };
    for victim in (0..3).cycle().take(3 * rounds()) {
        cluster.kill(victim);
        progress();
        cluster.spawn(victim);
        cluster.wait_ready(&[victim]);
        cluster.signal((victim + 1) % 3, "STOP");
        progress();
        cluster.signal((victim + 1) % 3, "CONT");
    }
    STOP.store(true, Ordering::Relaxed);
    let acknowledged = writers.stop();
    let promised = holders.map(|holder| holder.join().expect("no holder panics"));
    wait_for("all leases to expire", || {
        let leases = json(ports[0], "POST", "/v3/lease/leases", "{}");
        leases.is_ok_and(|(status, all)| status == 200 && all["leases"].is_null())
    });
    wait_for("the last write", || {
        let put = json(
            ports[0],
            "PUT",
            &format!("/key/{LAST_KEY}"),
            r#"{"value":""}"#,
        );
        put.is_ok_and(|(status, _)| status == 200)
    });
    wait_for("all watchers to hear it", || {
        watchers.iter().all(|watcher| watcher.is_finished())
    });

    let heard = watchers.map(|watcher| watcher.join().expect("no watcher panics"));
    let history = Vec::from_iter(heard[0].iter().map(|(event, _)| event));
    let revisions = history.iter().map(|event| event.revision);
    assert!(revisions.eq((2..).take(history.len())), "{history:?}");
    for other in &heard {
        assert!(other.iter().map(|(event, _)| event).eq(history.clone()));
    }
    for (key, revision) in &acknowledged {
        assert_eq!(history[*revision as usize - 2].key, *key);
    }
    let promised = BTreeMap::from_iter(promised.into_iter().flatten());
    assert!(!promised.is_empty(), "no lease was granted");
    for (key, until) in &promised {
        let all = heard.iter().flatten();
        let ends = all.filter(|(event, _)| event.is_delete && event.key == *key);
        let first = ends.map(|(_, at)| *at).min().expect("its key has gone");
        assert!(first >= *until, "{key} went {:?} early", *until - first);
    }
    println!("{} events, {} leases", history.len(), promised.len());
}

/// Returns every event up to the last write, with the time at which it was received.
fn watch(ports: [u16; 3], first: usize) -> Vec<(Event, Instant)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("a runtime");
    let mut heard = Vec::<(Event, Instant)>::new();
    for port in ports.into_iter().cycle().skip(first) {
        if runtime.block_on(follow(port, &mut heard)).is_some() {
            break;
        }
        std::thread::sleep(Duration::from_millis(5)); // poll interval
    }
    heard
}

/// Resumes the watch after the last event in `heard`. Returns `None` if the member fails before the
/// last write.
async fn follow(port: u16, heard: &mut Vec<(Event, Instant)>) -> Option<()> {
    let create = pb::WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: heard.last().map_or(1, |(last, _)| last.revision + 1) as i64,
        ..Default::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let requests = tokio_stream::once(pb::WatchRequest { request_union });
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).ok()?;
    let mut watch = client::watch(endpoint.connect_lazy());
    let opened = watch.watch(requests.chain(tokio_stream::pending()));
    let mut stream = timeout(10 * SILENCE, opened).await.ok()?.ok()?.into_inner();
    loop {
        for event in timeout(SILENCE, stream.message()).await.ok()?.ok()??.events {
            let is_delete = event.r#type() == EventType::Delete;
            let kv = event.kv.expect("an event has a key");
            let event = Event {
                revision: kv.mod_revision.cast_unsigned(),
                key: String::from_utf8_lossy(&kv.key).into_owned(),
                is_delete,
            };
            heard.push((event, now()));
            if kv.key == LAST_KEY {
                return Some(());
            }
        }
    }
}

/// Writes one leased key after another, and renews each lease 100 times or until a renewal fails.
/// Returns the earliest time at which each key may expire.
fn hold(port: u16, stop: &AtomicBool) -> BTreeMap<String, Instant> {
    let mut promised = BTreeMap::new();
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let key = format!("held-{port}-{number}");
        let sent = now();
        let path = format!("/key/{key}?ttl={}", TTL.as_secs());
        let Ok((200, put)) = json(port, "PUT", &path, r#"{"value":""}"#) else {
            std::thread::sleep(Duration::from_millis(5)); // poll interval
            continue;
        };
        promised.insert(key.clone(), sent + TTL);
        let id = put["lease"].as_str().expect("the ID of its lease");
        for _ in 0..100 {
            let sent = now();
            match http(
                port,
                "POST",
                "/v3/lease/keepalive",
                &format!(r#"{{"ID":"{id}"}}"#),
            ) {
                Ok((200, answer)) if answer.contains("TTL") => {
                    promised.insert(key.clone(), sent + TTL);
                }
                _ => break,
            }
            std::thread::sleep(Duration::from_millis(10)); // poll interval
        }
    }
    promised
}
