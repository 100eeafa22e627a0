//! `cargo xtask differential`: sends the same generated requests to etcd and to Quorate, through
//! the JSON gateway.
//!
//! Responses, revisions, status codes and error texts must be equal, and so must the events of a
//! watch on all keys. Auth is enabled for half of the requests. Those come from root, from other
//! users and from unauthenticated clients. A second run compares a keyspace with a whole etcd.

use super::gateway::{Gateway, Response};
use super::generated::{Generator, USERS};
use super::keyspace;
use anyhow::{Context, Result, bail};
use quorate_support::cluster::{self, Cluster, Server};
use quorate_support::etcd;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first port. etcd and Quorate use the same ports in turn, so that they derive the same IDs.
const BASE_PORT: u16 = 26890;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const FLAGS: &[&str] = &[
    "--election-timeout=3000",
    "--bcrypt-cost=4",
    "--watch-progress-notify-interval=100ms",
];
/// Auth is enabled or disabled each time this many requests have been sent.
const ROUND: usize = 500;

/// Options of `cargo xtask differential`.
#[derive(clap::Args)]
pub struct Options {
    /// The number of requests.
    #[arg(long, default_value_t = 4000)]
    pub requests: usize,
    /// The seed from which the requests are generated.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Each request with its response.
pub(super) type Record = Vec<(String, String)>;

/// Fails at the first response that differs between the two servers.
pub fn run(options: &Options) -> Result<()> {
    let Options { requests, seed } = *options;
    let whole = |endpoint, _: &str| play(endpoint, options);
    let confined =
        |endpoint, server: &str| keyspace::play(endpoint, server != "etcd", requests / 4, seed);
    if !(compare("the cluster", requests, whole)? && compare("a keyspace", requests / 4, confined)?)
    {
        bail!("to repeat: cargo xtask differential --seed {seed} --requests {requests}");
    }
    Ok(())
}

/// Plays the requests on both servers, prints the differences, and returns whether there are none.
fn compare(
    target: &str,
    requests: usize,
    play: impl Fn(String, &str) -> Result<Record>,
) -> Result<bool> {
    let etcd = Server {
        name: "etcd",
        program: etcd::oracle()?.etcd,
        first: &[],
        more: FLAGS,
    };
    let quorate = Server {
        more: FLAGS,
        ..cluster::quorate()?
    };
    let dir = std::env::temp_dir().join(format!("quorate-differential-{}", std::process::id()));
    let record = |server: Server| {
        let cluster = Cluster::start(&server, &dir.join(server.name), BASE_PORT)?;
        let context = || {
            format!(
                "{}, whose log ends with:\n{}\n",
                server.name,
                cluster.log_tail(0)
            )
        };
        play(cluster.endpoint(0), server.name).with_context(context)
    };
    let records = record(etcd).and_then(|theirs| Ok((theirs, record(quorate)?)));
    let _ = std::fs::remove_dir_all(&dir);
    let (theirs, ours) = records?;
    // Later requests depend on earlier responses, so stop comparing once the requests differ.
    let comparable = theirs.iter().zip(&ours).take_while(|(a, b)| a.0 == b.0);
    let different: Vec<_> = comparable.filter(|(a, b)| a.1 != b.1).collect();
    for ((request, theirs), (_, ours)) in different.iter().take(20) {
        println!("{request}\n  etcd     {theirs}\n  quorate  {ours}");
    }
    let refused = ours
        .iter()
        .filter(|(_, answer)| !answer.starts_with("200"))
        .count();
    println!(
        "differential: {requests} requests to {target}, {refused} rejected; {} differences from \
         etcd {}",
        different.len(),
        etcd::VERSION
    );
    Ok(theirs == ours)
}

/// The client state and the recorded exchanges for one server.
struct Session {
    gateway: Gateway,
    tokens: BTreeMap<&'static str, String>,
    record: Record,
    revision: i64,
}

/// Opens a watch on all keys, which stays open for a run of this many requests.
pub(super) fn watch_everything(
    gateway: &Gateway,
    token: Option<&String>,
    requests: usize,
) -> Result<Response> {
    let everything =
        json!({"create_request": {"key": "AA==", "range_end": "AA==", "prev_kv": true}});
    let timeout = REQUEST_TIMEOUT + Duration::from_millis(400) * u32::try_from(requests)?;
    let mut all = gateway.post("watch", token, &everything, timeout)?;
    all.message()?;
    Ok(all)
}

fn play(endpoint: String, options: &Options) -> Result<Record> {
    let gateway = Gateway::new(endpoint);
    let mut all = watch_everything(&gateway, None, options.requests)?;
    let mut session = Session {
        gateway,
        tokens: BTreeMap::from([("forger", "abcdefghijklmnop.1".to_owned())]),
        record: Vec::new(),
        revision: 1,
    };
    session.ask(
        "nobody",
        "auth/user/add",
        &json!({"name": "root", "password": "root"}),
    )?;
    session.ask(
        "nobody",
        "auth/user/grant",
        &json!({"user": "root", "role": "root"}),
    )?;
    let mut generator = Generator {
        revision: 1,
        is_sloppy: true,
        ..Generator::new(options.seed)
    };
    for number in 1..=options.requests {
        if number % ROUND == 0 {
            // Send malformed requests only while auth is off. If a request is both malformed and
            // forbidden, etcd reports it as malformed and Quorate as forbidden.
            generator.is_sloppy = !generator.is_sloppy;
            session.ask(
                "root",
                if generator.is_sloppy {
                    "auth/disable"
                } else {
                    "auth/enable"
                },
                &json!({}),
            )?;
            session.log_in("root")?;
        }
        if number % 25 == 0 {
            session.log_in(generator.pick(&USERS))?;
        }
        let who = generator.pick(&[
            "root", "root", "ada", "ada", "bob", "bob", "nobody", "forger",
        ]);
        let (path, body) = generator.request();
        if path == "auth/role/grant" {
            // Revoke before granting: etcd can list a permission twice if it is granted again.
            let mut same = body["perm"].clone();
            same["role"] = body["name"].clone();
            session.ask(who, "auth/role/revoke", &same)?;
        }
        session.ask(who, path, &body)?;
        while generator.revision < session.revision {
            let events = masked("", all.message()?.context("the watch stream closed")?);
            generator.advance(&events);
            session.record.push((
                format!("events of {}", generator.revision),
                format!("200 {events}"),
            ));
        }
    }
    Ok(session.record)
}

impl Session {
    fn log_in(&mut self, user: &'static str) -> Result<()> {
        let answers = self.ask(
            "nobody",
            "auth/authenticate",
            &json!({"name": user, "password": user}),
        )?;
        self.tokens.extend(
            answers[0]["token"]
                .as_str()
                .map(|token| (user, token.to_owned())),
        );
        Ok(())
    }

    fn ask(&mut self, who: &str, path: &str, body: &Value) -> Result<Value> {
        let request = format!("{}: {who} {path} {body}", self.record.len());
        let (status, answers) = exchange(&self.gateway, self.tokens.get(who), path, body)
            .with_context(|| request.clone())?;
        let revision = answers[0]["header"]["revision"]
            .as_str()
            .and_then(|text| text.parse().ok());
        self.revision = self.revision.max(revision.unwrap_or(0));
        self.record.push((
            request,
            format!("{status} {}", masked(path, answers.clone())),
        ));
        Ok(answers)
    }
}

/// Sends one request, and returns the HTTP status and the list of response messages.
pub(super) fn exchange(
    gateway: &Gateway,
    token: Option<&String>,
    path: &str,
    body: &Value,
) -> Result<(u16, Value)> {
    let mut response = gateway.post(path, token, body, REQUEST_TIMEOUT)?;
    let mut answers = Vec::new();
    while let Some(answer) = response.message()? {
        // A watch never closes, so stop at its second message, which has any past events.
        let is_last =
            path == "watch" && (answers.len() == 1 || answer["result"]["canceled"] == true);
        answers.push(answer);
        if is_last {
            break;
        }
    }
    Ok((response.status, answers.into()))
}

/// Removes the parts that may differ: terms, tokens, remaining TTLs, the order of sets, and the
/// duplicate `error` field, which etcd sent up to 3.5 and Quorate still sends.
pub(super) fn masked(path: &str, mut value: Value) -> Value {
    match &mut value {
        Value::Array(all) => all
            .iter_mut()
            .for_each(|item| *item = masked(path, item.take())),
        Value::Object(fields) => fields.retain(|name, field| {
            *field = masked(path, field.take());
            match (name.as_str(), field) {
                ("raft_term" | "token", _) | ("error", Value::String(_)) => false,
                ("TTL", ttl) => path != "lease/timetolive" || ttl == "-1",
                ("keys" | "leases" | "perm", Value::Array(set)) => {
                    set.sort_by_key(Value::to_string);
                    true
                }
                _ => true,
            }
        }),
        _ => {}
    }
    value
}
