//! A member rejoins under full write load. The tests check the data it receives and the memory
//! used.
//!
//! They measure bytes and not time: the length of an outage is a number of writes.

use super::harness::{Cluster, http, json, rounds, wait_for_progress};
use quorate_api::etcdserverpb::{PutRequest, RangeRequest, kv_client::KvClient};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

/// The number of initial writes, which fills the members' in-memory log to its limit.
const WRITES_BEFORE: u64 = 6_000;
/// The number of writes per test round while the member is down. With two rounds, the member
/// catches up from the Raft log. With many, it needs a snapshot.
const WRITES_AWAY: u64 = 1_500;
/// The allowed growth of a member's peak memory, in KiB. It covers three copies of the data in
/// flight to a peer (entries, frames and WAL records), and the log that is read at startup.
const GROWTH_KIB_MAX: u64 = 96 << 10;
/// The number of writers, and also of readers. Each read causes a round of heartbeats.
const CLIENTS: usize = 8;

#[derive(Default)]
struct Counts {
    stop: AtomicBool,
    writes: AtomicU64,
    written_bytes: AtomicU64,
}

/// Running clients of one member.
struct Load {
    counts: Arc<Counts>,
    thread: JoinHandle<()>,
}

impl Load {
    fn start(port: u16) -> Self {
        let counts = Arc::<Counts>::default();
        let shared = Arc::clone(&counts);
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime.expect("a runtime").block_on(async {
                let mut clients = tokio::task::JoinSet::new();
                for client in 0..CLIENTS {
                    clients.spawn(write(port, client, Arc::clone(&shared)));
                    clients.spawn(read(port, Arc::clone(&shared)));
                }
                while let Some(ended) = clients.join_next().await {
                    ended.expect("clients do not panic");
                }
            });
        });
        Self { counts, thread }
    }

    fn written_bytes(&self) -> u64 {
        self.counts.written_bytes.load(Ordering::Relaxed)
    }

    fn wait_writes(&self, more: u64) {
        let writes = || self.counts.writes.load(Ordering::Relaxed);
        wait_for_progress("the next write", more, writes);
    }

    fn stop(self) {
        self.counts.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("clients do not panic");
    }
}

async fn connect(port: u16) -> KvClient<tonic::transport::Channel> {
    let client = KvClient::connect(format!("http://127.0.0.1:{port}")).await;
    client.expect("the member serves")
}

/// Overwrites a hundred keys with values of 1 to 10 kB.
async fn write(port: u16, client: usize, counts: Arc<Counts>) {
    let mut kv = connect(port).await;
    for number in 0.. {
        if counts.stop.load(Ordering::Relaxed) {
            return;
        }
        let value = vec![b'x'; 1_000 + number * 997 % 9_001];
        let bytes = value.len() as u64;
        let put = PutRequest {
            key: format!("key-{client}-{}", number % 100).into(),
            value: value.into(),
            ..PutRequest::default()
        };
        if kv.put(put).await.is_ok() {
            counts.writes.fetch_add(1, Ordering::Relaxed);
            counts.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }
}

async fn read(port: u16, counts: Arc<Counts>) {
    let mut kv = connect(port).await;
    while !counts.stop.load(Ordering::Relaxed) {
        let range = RangeRequest {
            key: "nothing".into(),
            ..RangeRequest::default()
        };
        // The reads only generate load, so errors are ignored.
        let _ = kv.range(range).await;
    }
}

/// Returns a string field of a member's `/status` response.
fn status(cluster: &Cluster, slot: usize, field: &str) -> String {
    let (_, status) = json(cluster.port(slot), "GET", "/status", "").expect("the member serves");
    status[field].as_str().expect("text").to_owned()
}

/// Returns the total bytes that the members `others` have sent to `member` since their start.
fn sent_bytes(cluster: &Cluster, others: [usize; 2], member: &str) -> u64 {
    let series = format!("etcd_network_peer_sent_bytes_total{{To=\"{member}\"}} ");
    let sent = |slot: usize| {
        let (_, text) = http(cluster.port(slot), "GET", "/metrics", "").expect("it serves");
        let line = text.lines().find_map(|line| line.strip_prefix(&series));
        line.map_or(0, |bytes| bytes.parse::<u64>().expect("a number"))
    };
    others.into_iter().map(sent).sum()
}

/// Returns a member's resident memory in KiB. `what` is `VmRSS` (current) or `VmHWM` (peak).
fn resident_kib(cluster: &Cluster, slot: usize, what: &str) -> u64 {
    let path = format!("/proc/{}/status", cluster.pid(slot));
    let text = std::fs::read_to_string(path).expect("the process runs");
    let line = text.lines().find_map(|line| line.strip_prefix(what));
    let number = line.and_then(|line| line.split_whitespace().nth(1));
    number.expect("a size").parse().expect("a number")
}

#[derive(Clone, Copy, Debug)]
enum Away {
    Killed,
    Suspended,
}

#[test]
fn returning_member_catches_up_with_bounded_traffic_and_memory() {
    let mut cluster = Cluster::start();
    let leader = (0..3)
        .find(|slot| status(&cluster, *slot, "role") == "leader")
        .expect("members that are ready have a leader");
    let away = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let member = status(&cluster, away, "member_id");
    let load = Load::start(cluster.port(leader));
    load.wait_writes(WRITES_BEFORE);
    for how in [Away::Killed, Away::Suspended] {
        let memory = [0, 1, 2].map(|slot| resident_kib(&cluster, slot, "VmRSS"));
        let sent = sent_bytes(&cluster, [leader, other], &member);
        let written = load.written_bytes();
        match how {
            Away::Killed => cluster.kill(away),
            Away::Suspended => cluster.signal(away, "STOP"),
        }
        for _ in 0..rounds() {
            load.wait_writes(WRITES_AWAY);
        }
        match how {
            Away::Killed => cluster.spawn(away),
            Away::Suspended => cluster.signal(away, "CONT"),
        }
        cluster.wait_ready(&[away]);
        load.wait_writes(WRITES_AWAY);
        let written = load.written_bytes() - written;
        let sent = sent_bytes(&cluster, [leader, other], &member) - sent;
        println!("{how:?}: {written} bytes were written, {sent} sent to the member");
        assert!(
            sent <= 2 * written,
            "{how:?}: {sent} bytes were sent to a member that lacked {written} at most"
        );
        for (slot, before) in memory.into_iter().enumerate() {
            let most = resident_kib(&cluster, slot, "VmHWM");
            println!("{how:?}: m{slot} had {before} KiB, then {most} KiB at most");
            assert!(
                most <= before + GROWTH_KIB_MAX,
                "{how:?}: m{slot} had {before} KiB in memory, then {most} KiB"
            );
        }
    }
    load.stop();
}
