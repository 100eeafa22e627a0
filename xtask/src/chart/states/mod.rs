//! `cargo xtask chart --states`: puts real clusters into known states under a real Prometheus, and
//! checks the verdict on their health, the value of each panel and the exact set of alerts.
//!
//! This file causes the states, and `expected.yaml` says what each must show.

pub mod expected;
mod load;
mod verdict;
mod world;

use super::dashboards;
use super::prometheus::Period;
use super::tools::Tools;
use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use load::{Load, Puts};
use quorate_support::keyspaces::Admin;
use quorate_support::relay::Link;
use quorate_support::s3::Key;
use quorate_support::{certificates, cluster, http, shell, wait, wrappers};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use world::{PATIENCE, Setup, World};

type State = fn(Setup<'_>) -> Result<()>;

const STATES: [(&str, State); 25] = [
    ("busy", busy),
    ("idle", |setup| setup.start()?.check()),
    ("rolling restart", rolling_restart),
    ("learner down", learner_down),
    ("voter down", voter_down),
    ("scaling", scaling),
    ("mixed timeouts", mixed_timeouts),
    ("voter frozen", voter_frozen),
    ("voter cut off", |setup| {
        bad_links(setup, &[2], Link::Frozen)
    }),
    ("one slow follower", |setup| {
        bad_links(setup, &[2], Link::Congested(2000))
    }),
    ("two slow followers", two_slow_followers),
    ("leader killed", leader_killed),
    ("no quorum", no_quorum),
    ("NOSPACE alarm", |setup| alarm(setup, "NOSPACE")),
    ("CORRUPT alarm", |setup| alarm(setup, "CORRUPT")),
    ("full quota", full_quota),
    ("full disk", |setup| full_disk(setup, 1)),
    ("one full volume", |setup| full_disk(setup, 3)),
    ("memory pressure", memory_pressure),
    ("stalled disk", |setup| stalled(setup, &[2])),
    ("all disks stalled", |setup| stalled(setup, &[0, 1, 2])),
    ("clock skew", clock_skew),
    ("bad certificates", bad_certificates),
    ("denied bucket", denied_bucket),
    ("full tenant", full_tenant),
];

/// Options of `cargo xtask chart --states`.
#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// Only check the panels and alerts of real clusters, in the states whose names contain TEXT.
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "", value_delimiter = ',')]
    pub states: Option<Vec<String>>,
    /// With `--states`: the puts per second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// With `--states`: leave out the alert for slow requests, which a debug build can raise.
    #[arg(long, requires = "states")]
    unoptimized: bool,
}

pub fn run(tools: &Tools, options: &Options) -> Result<()> {
    let server = cluster::quorate()?;
    let texts = options.states.iter().flatten();
    let is_named = |state: &&(&str, State)| texts.clone().any(|text| state.0.contains(text));
    let chosen = Vec::from_iter(STATES.iter().filter(is_named));
    ensure!(!chosen.is_empty(), "no state has such a name");
    let failed = chosen.into_iter().filter(|(state, cause)| {
        let dir = shell::target().join(format!("states-{}", std::process::id()));
        let backup = format!("--backup-url=file://{}/archive", dir.display());
        let setup = Setup {
            tools,
            state,
            server: server.clone(),
            cli: server.program.clone(),
            dir,
            puts: Puts::small(options.rate),
            is_timed: !options.unoptimized,
            members: 3,
            newcomers: 0,
            flags: format!("{backup} --backup-interval=1s --bcrypt-cost=4"),
        };
        (cause(setup).inspect_err(|error| println!("chart: {state} has FAILED: {error:#}")))
            .is_err()
    });
    let failures = failed.count();
    ensure!(failures == 0, "{failures} states are not shown as expected");
    Ok(())
}

fn post(world: &World<'_>, route: &str, body: &Value) -> Result<bool> {
    let url = format!("http://{}/v3/{route}", world.cluster.endpoint(0));
    Ok(http::agent().post(url).send(body.to_string())?.status() == 200)
}

/// Writes new keys until the cluster rejects one.
fn fill(world: &World<'_>, key_bytes: usize, value_bytes: usize) -> Result<()> {
    let value = STANDARD.encode("x".repeat(value_bytes));
    for number in 0.. {
        let key = STANDARD.encode(format!("{number:0key_bytes$}"));
        if !post(world, "kv/put", &json!({"key": key, "value": value}))? {
            break;
        }
    }
    Ok(())
}

/// Checks a loaded cluster with leases and a watcher, also with etcd's own dashboard and alerts.
fn busy(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    for _ in 0..3 {
        world.quorate("lease grant 1000")?;
    }
    let url = format!("http://{}/watch?prefix=k", world.cluster.endpoint(1));
    let watch = http::agent().get(url).config().timeout_global(None).build();
    let mut events = watch.call()?.into_body().into_reader();
    std::thread::spawn(move || std::io::copy(&mut events, &mut std::io::sink()));
    world.check()?;
    for (name, query) in dashboards::mixin() {
        let query = query
            .replace("$__rate_interval", "10s")
            .replace("$cluster", "demo");
        let all = world.prometheus.query(&query, Period::now())?;
        let has_number = all.iter().any(|it| !it.values[0].is_nan());
        ensure!(has_number, "etcd's query {name:?} returns no data");
    }
    Ok(())
}

/// Checks a rolling restart. It always restarts the leader, to cause the most leader changes.
fn rolling_restart(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    let mut waiting = vec![0, 1, 2];
    while !waiting.is_empty() {
        let role = |slot| {
            world::status(&world.cluster.endpoint(slot)).map(|status| status["role"].clone())
        };
        let leader = waiting
            .iter()
            .position(|slot| role(*slot).is_ok_and(|role| role == "leader"));
        let slot = waiting.remove(leader.unwrap_or(0));
        // Space out the restarts, so that no `rate()` window contains two of them.
        std::thread::sleep(Duration::from_secs(expected::RATE_SECONDS + 2));
        world.cluster.stop(slot)?;
        world.cluster.restart(slot)?;
    }
    world.check()
}

fn learner_down(mut setup: Setup<'_>) -> Result<()> {
    setup.newcomers = 1;
    let mut world = setup
        .with("--snapshot-catchup-entries=10")
        .start()?
        .loaded();
    // Wait until the leader has trimmed its log, so that the learner needs a snapshot.
    std::thread::sleep(Duration::from_secs(5));
    let url = world.cluster.peer_url(3);
    wait::until("the learner to be added", PATIENCE, || {
        let line = format!("member add --learner --peer-urls={url}");
        world.quorate(&line).is_ok()
    })?;
    let all = (0..4).map(|slot| format!("m{slot}={}", world.cluster.peer_url(slot)));
    let all = Vec::from_iter(all).join(",");
    world.cluster.start_fourth(&all)?;
    wait::until("the learner's state", PATIENCE, || {
        world::status(&world.cluster.endpoint(3)).is_ok_and(|status| status["keys"] == 100)
    })?;
    wait::until("the learner's name", PATIENCE, || {
        world
            .quorate("member list")
            .is_ok_and(|listed| listed.contains("m3"))
    })?;
    world.cluster.kill(3);
    world.check()
}

fn voter_down(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    world.cluster.kill(2);
    world.check()
}

/// Adds a fourth voter, and removes it again.
fn scaling(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    let line = format!("member add --peer-urls={}", world.cluster.peer_url(3));
    wait::until("the voter to be added", PATIENCE, || {
        world.quorate(&line).is_ok()
    })?;

    let all = (0..4).map(|slot| format!("m{slot}={}", world.cluster.peer_url(slot)));
    world.cluster.start_fourth(&Vec::from_iter(all).join(","))?;
    wait::until("four healthy members", PATIENCE, || {
        let status = world::status(&world.cluster.endpoint(3));
        status.is_ok_and(|status| status["health"]["verdict"] == "healthy")
    })?;

    let status = world::status(&world.cluster.endpoint(3))?;
    let line = format!(
        "member remove {}",
        status["member_id"].as_str().unwrap_or_default()
    );
    wait::until("the voter to be removed", PATIENCE, || {
        world.quorate(&line).is_ok()
    })?;
    world.check()
}

/// One member reports its state ten times less often than the others.
fn mixed_timeouts(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    world.cluster.stop(2)?;
    world.cluster.start_member(2, "--election-timeout=10000")?;

    // Its first complete report takes five seconds, which the shortened rules take for minutes.
    std::thread::sleep(Duration::from_secs(10));
    world.began = wait::now();
    world.check()
}

fn voter_frozen(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    shell::signal(world.cluster.pid(2), "STOP")?;
    world.check()
}

/// The links are fast enough to keep the leader, but carry only a part of the writes.
fn two_slow_followers(mut setup: Setup<'_>) -> Result<()> {
    // Do not check the slow-request alert: whether timed-out writes are recorded is random.
    setup.is_timed = false;
    setup.puts.value_bytes = 20_000;
    bad_links(setup, &[1, 2], Link::Congested(100_000))
}

/// Impairs what these members receive from their peers. What they send is not affected.
fn bad_links(setup: Setup<'_>, slots: &[usize], link: Link) -> Result<()> {
    let mut world = setup.start()?;
    let relays = slots.iter().map(|slot| world.cluster.relay_peers(*slot));
    let relays = relays.collect::<Result<Vec<_>>>()?;

    let mut world = world.loaded();
    relays.iter().for_each(|relay| relay.set(link));
    world.check()
}

fn leader_killed(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    std::thread::sleep(Duration::from_secs(3));
    world.cluster.restart(0)?;
    world.check()
}

/// Checks a lost quorum: all members crash, and one restarts with a lower commit index than before.
fn no_quorum(mut setup: Setup<'_>) -> Result<()> {
    // Do not check the slow-request alert: whether timed-out requests are recorded is random.
    setup.is_timed = false;
    let mut world = setup.start()?.loaded();
    std::thread::sleep(Duration::from_secs(15));
    (0..3).for_each(|slot| world.cluster.kill(slot));
    world.cluster.spawn(0, &[])?;
    wait::until("m0", PATIENCE, || {
        world::status(&world.cluster.endpoint(0)).is_ok()
    })?;
    world.check()
}

/// Checks an alarm that outlasts its cause: the data is deleted and compacted, but still on disk.
fn alarm(setup: Setup<'_>, kind: &str) -> Result<()> {
    let mut world = setup.start()?;
    let large = json!({"key": "YQ==", "value": STANDARD.encode("x".repeat(1 << 20))});
    ensure!(post(&world, "kv/put", &large)?, "the put has failed");
    for line in ["del a", "put b x", "compact 4"] {
        world.quorate(line)?;
    }
    world = world.loaded();
    let raise = json!({"action": "ACTIVATE", "memberID": 1, "alarm": kind});
    ensure!(post(&world, "maintenance/alarm", &raise)?, "no alarm");
    world.check()
}

fn full_quota(setup: Setup<'_>) -> Result<()> {
    let world = setup.with("--quota-backend-bytes=4000000").start()?;
    fill(&world, 10, 50_000)?;
    world.loaded().check()
}

/// Fills the volume of the last member.
fn full_disk(mut setup: Setup<'_>, members: usize) -> Result<()> {
    let slot = members - 1;
    let data = setup.dir.join(format!("m{slot}"));
    setup.server = wrappers::on_a_volume(&setup.server, &data)?;
    setup.members = members;
    let mut world = setup.start()?.loaded();

    let status = world::status(&world.cluster.endpoint(slot))?;
    let bytes = status["disk_free_bytes"].as_u64().unwrap_or(0) - (8 << 20);
    let filler = format!(
        "/proc/{}/root{}/filler",
        world.cluster.pid(slot),
        data.display()
    );
    let mut ones = std::io::repeat(1).take(bytes);
    std::io::copy(&mut ones, &mut File::create(filler)?)?;
    world.check()
}

fn memory_pressure(mut setup: Setup<'_>) -> Result<()> {
    setup.members = 1;
    let world = setup.with("--memory-limit=128Mi").start()?;
    fill(&world, 60_000, 0)?;
    world.loaded().check()
}

fn stalled(mut setup: Setup<'_>, slots: &[usize]) -> Result<()> {
    // Do not check the slow-request alert: whether timed-out writes are recorded is random.
    setup.is_timed &= slots.len() == 1;
    setup.server = wrappers::with_delays(&setup.server, &setup.dir, 0)?;
    let mut world = setup.with("--disk-timeout=10m").start()?.loaded();
    for slot in slots {
        fs::write(world.cluster.data(*slot).with_extension("delay"), "600000")?;
    }
    world.check()
}

fn clock_skew(setup: Setup<'_>) -> Result<()> {
    let mut world = setup.start()?.loaded();
    world.cluster.add_clocks()?;
    world.cluster.shift_clock(2, 3600)?;
    world.cluster.restart(2)?;
    world.check()
}

/// The CA has expired, a new key does not match its certificate, and clients keep failing.
fn bad_certificates(mut setup: Setup<'_>) -> Result<()> {
    setup.members = 1;
    let dir = setup.dir.join("certificates");
    certificates::create(&dir)?;
    let file = |name: &str| dir.join(name).display().to_string();
    let ca = file("ca.crt");
    let key = file("ca.key");
    let expired = ["x509", "-in", &ca, "-signkey", &key, "-days", "0"];
    fs::write(&ca, shell::output("openssl", &expired)?)?;
    let mut world = setup.start()?;
    let secure = format!("https://127.0.0.1:{}", world.cluster.port(0) + 2);
    let mut flags = certificates::member_flags(&dir)[..3].to_vec();
    let plain = world.cluster.endpoint(0);
    flags.push(format!("--listen-client-urls=http://{plain},{secure}"));
    world.cluster.kill(0);
    world.cluster.spawn(0, &flags)?;
    world.cluster.wait_healthy()?;
    fs::copy(file("client.key"), file("server.key"))?;
    let program = world.setup.server.program.display().to_string();
    let other_ca = file("peer-ca.crt");
    let put = [
        "put",
        "a",
        "b",
        "--endpoints",
        &secure,
        "--cacert",
        &other_ca,
    ];
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) && shell::output(&program, &put).is_err() {
                std::thread::sleep(Duration::from_millis(200));
            }
        });
        let checked = world.check();
        is_over.store(true, Relaxed);
        checked
    })
}

/// Checks the panels and alerts while the backup bucket denies every request.
fn denied_bucket(setup: Setup<'_>) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let file = setup.dir.join("credentials");
    let endpoint = listener.local_addr()?;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            drop(stream.write_all(b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n"));
        }
    });
    fs::create_dir_all(&setup.dir)?;
    fs::write(&file, Key::random()?.file())?;
    let flags = format!(
        "--backup-url=s3://backups/demo --backup-endpoint=http://{endpoint} --backup-credentials={}",
        file.display()
    );
    setup.with(&flags).start()?.loaded().check()
}

/// One tenant is at its quota, another at its rate limit, and a third is suspended.
fn full_tenant(setup: Setup<'_>) -> Result<()> {
    // A burst may include the largest request, which would postpone the throttling by a minute.
    let mut world = setup.with("--max-request-bytes=16384").start()?;
    let endpoint = [world.cluster.endpoint(0)];
    let admin = Admin::enable(endpoint[0].clone())?;
    for (prefix, settings) in [
        ("full_", json!({"quota_bytes": 50_000})),
        ("slow_", json!({"write_bytes_per_second": 10_000})),
        ("halted_", json!({"suspended": true})),
    ] {
        let name = prefix.trim_end_matches('_');
        admin.add_keyspace(name, settings)?;
        let load = Load::start(&endpoint, Puts::small(30), Some(&admin.log_in(name)?));
        world.loads.push((prefix, load));
    }
    let load = Load::start(&endpoint, Puts::small(30), Some(&admin.log_in("root")?));
    world.loads.push(("", load));
    world.check()
}
