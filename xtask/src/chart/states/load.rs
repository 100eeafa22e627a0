//! Sends requests at a fixed rate, and reports their outcomes.

use super::expected::{Facts, RATE_SECONDS};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_support::{http, wait};
use serde_json::json;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CLIENTS: u32 = 10;
const KEYS: u32 = 100;

const OUTCOMES: [&str; 3] = ["puts", "gets", "failures"];

#[derive(Default)]
struct Counts {
    /// Successful puts, successful gets, failures, and the microseconds that the puts took.
    ended: [AtomicU64; 4],
    is_over: AtomicBool,
}

/// The puts that a [`Load`] offers.
#[derive(Clone, Copy)]
pub struct Puts {
    pub per_second: u32,
    pub value_bytes: usize,
}

impl Puts {
    pub const fn small(per_second: u32) -> Self {
        Self {
            per_second,
            value_bytes: 1000,
        }
    }
}

/// Clients that each hold one connection. Dropping this stops them.
pub struct Load {
    counts: Arc<Counts>,
    clients: Vec<JoinHandle<()>>,
    readings: VecDeque<(Instant, [u64; 4])>,
}

impl Load {
    /// Sends the puts through the gateway, and a fifth as many gets over plain HTTP.
    /// A client switches to the next endpoint when its member stops.
    pub fn start(endpoints: &[String], puts: Puts, token: Option<&str>) -> Self {
        let counts = Arc::<Counts>::default();
        let clients = (0..CLIENTS).map(|client| {
            let counts = Arc::clone(&counts);
            let endpoints = endpoints.to_vec();
            let token = token.map(str::to_owned);
            std::thread::spawn(move || send(&counts, &endpoints, client, puts, token.as_deref()))
        });
        Self {
            clients: clients.collect(),
            counts,
            readings: VecDeque::new(),
        }
    }

    /// Returns the recent request rates and the mean put `latency`. Call it once a second.
    pub fn facts(&mut self) -> Facts {
        let now = (self.counts.ended.each_ref()).map(|count| count.load(Ordering::Relaxed));
        self.readings.push_back((wait::now(), now));
        let is_old = |reading: &(Instant, _)| reading.0.elapsed().as_secs() >= RATE_SECONDS;
        while self.readings.get(1).is_some_and(is_old) {
            self.readings.pop_front();
        }
        let (since, before) = self.readings[0];
        let rate = |at: usize| (now[at] - before[at]) as f64 / since.elapsed().as_secs_f64();
        let mut facts = Facts::from_iter((0..3).map(|at| (OUTCOMES[at].to_owned(), rate(at))));
        facts.insert("latency".to_owned(), rate(3) / 1e6 / rate(0));
        facts.insert("requests".to_owned(), rate(0) + rate(1) + rate(2));
        facts
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.counts.is_over.store(true, Ordering::Relaxed);
        self.clients
            .drain(..)
            .for_each(|client| drop(client.join()));
    }
}

fn send(counts: &Counts, endpoints: &[String], client: u32, puts: Puts, token: Option<&str>) {
    let agent = http::agent();
    let value = STANDARD.encode("x".repeat(puts.value_bytes));
    let mut endpoints = endpoints.iter().cycle().peekable();
    let interval = Duration::from_secs(1) / puts.per_second;
    let mut due = wait::now() + interval * client;
    let authorization = token.map(|token| ("authorization", token));
    for turn in (0..).take_while(|_| !counts.is_over.load(Ordering::Relaxed)) {
        std::thread::sleep(due.saturating_duration_since(wait::now()));
        due = (due + interval * CLIENTS).max(wait::now());
        let key = format!("k{}", (turn * CLIENTS + client) % KEYS);
        let began = wait::now();
        let url = format!("http://{}", endpoints.peek().map_or("", |it| it.as_str()));
        let mut put = agent
            .post(format!("{url}/v3/kv/put"))
            .header("grpc-timeout", "1S");
        let mut get = agent.get(format!("{url}/key/{key}?serializable"));
        if let Some((name, token)) = authorization {
            put = put.header(name, token);
            get = get.header(name, token);
        }
        let put = put.send(json!({"key": STANDARD.encode(&key), "value": value}).to_string());
        counts.ended[3].fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        let get = (turn % 5 == client % 5).then(|| get.call());
        for (kind, response) in [Some(put), get].into_iter().flatten().enumerate() {
            let status = response.and_then(|mut response| {
                response.body_mut().read_to_vec().map(|_| response.status())
            });
            let is_ok = status
                .as_ref()
                .is_ok_and(|code| *code == 200 || *code == 404);
            counts.ended[if is_ok { kind } else { 2 }].fetch_add(1, Ordering::Relaxed);
            if kind == 0 && status.is_err() {
                endpoints.next();
            }
        }
    }
}
