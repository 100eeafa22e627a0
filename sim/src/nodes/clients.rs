//! Simulated clients. Each sends one request at a time to any member and records the response.
//!
//! This module must not know which faults are injected.

use super::history::{Answer, Call, Entry, Keys, Request};
use super::machine::Machine;
use super::options::Options;
use super::revisions::copy_from;
use super::world::{Stage, World};
use crate::violation::{Violation, ensure};
use bytes::Bytes;
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::sleep;
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Interval, KeyValue, Put, RangeRequest,
    RangeResult, Revision, Txn, TxnOp,
};
use quorate_node::client::{Client, Terms};
use quorate_node::sim::{self as service, Code, Piece, Status, errors};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;

/// All keys that clients use.
const ALL: Interval = Interval::From(Bytes::from_static(b"k"));
/// How long a healthy cluster may take to elect a leader, even after several split votes.
const ELECTION_MS_MAX: u64 = 30_000;

pub fn start(world: &Arc<World>) {
    for number in 0..world.options.clients {
        world.spawn(move |world, tape| run(world, number, tape));
    }
    if world.options.transfers_ms > 0 {
        world.spawn(move_leaders);
    }
    if world.options.stop_questions {
        for number in 0..world.machines.len() {
            world.spawn(move |world, tape| {
                while world.has_faults() {
                    ask_to_stop(world, &world.machines[number], tape);
                }
            });
        }
    }
}

fn run(world: &World, number: u64, tape: &mut Tape) {
    let options = &world.options;
    // The client's last view of the keys, which it uses for conditional writes.
    let mut seen = Keys::new();
    let mut machine = world.any_machine(tape);
    let mut intent = tape.next_u64();
    // Values are large until all clients together have filled a sixteenth of a disk.
    let mut room = (options.disk_mib << 20) / 16 / options.clients;
    for count in 0.. {
        // Bursts without a pause make requests overlap and share batches.
        let pause_us = if tape.chance(500) {
            1
        } else {
            1000 * options.pause_ms
        };
        sleep(Duration::from_micros(tape.below(pause_us)));
        if world.stage() == Stage::Quiet {
            return;
        }
        let padding = options.value_bytes.min(room);
        let value = format!("{number}-{count}+{padding}");
        let request = draw(&mut Tape::new(intent), options, &seen, value);
        room = room.saturating_sub(padding * request.written().len() as u64);
        let is_impatient = options.has_impatient_clients && tape.chance(500);
        let timeout = is_impatient.then(|| Duration::from_millis(tape.between(1, 2000)));
        let answer = call_within(world, machine, request, timeout);
        if !answer.is_success() || tape.chance(200) {
            machine = world.any_machine(tape);
        }
        // A failed request is often retried, with a new value that distinguishes the attempts.
        if answer.is_success() || tape.chance(500) {
            intent = tape.next_u64();
        }
        if let Answer::Read { state, .. } = answer {
            seen = state;
        }
    }
}

fn move_leaders(world: &World, tape: &mut Tape) {
    while world.pause(tape, world.options.transfers_ms) {
        // The leadership transfer may fail if the member is not the leader or has no successor.
        world.any_machine(tape).ask_admin(|client| async move {
            client
                .call(Terms::default())
                .transfer_leader(None)
                .await
                .is_ok()
        });
    }
}

/// Asks a member whether it can stop without breaking the quorum. A leader must not count voters
/// that have been down since before its term began.
fn ask_to_stop(world: &World, machine: &Machine, tape: &mut Tape) -> Option<()> {
    let before = machine.status();
    let since_ns = world.threads.now_ns();
    world.pause(tape, 500);
    let before = before?;
    let now = machine.status()?;
    let id = now.member_id;
    let verdict = machine.ask(move |client| async move {
        client.call(Terms::default()).can_stop(id).await.ok()
    })??;
    let options = &world.options;
    let has_fixed_voters = options.changes_ms == 0 && options.data_loss == 0 && !options.operator;
    if verdict.allowed && has_fixed_voters && (1..now.term).contains(&before.term) {
        let machines = world.machines.iter();
        let down = machines
            .filter(|other| other.number != machine.number && other.is_down_since(since_ns));
        let down = down.count() as u64;
        let is_safe = down == 0 || 2 * (down + 1) < options.voters;
        world.observer.ensure(is_safe, "keeps-quorum", || {
            format!(
                "{} reports that it is safe to stop while {down} voters are down",
                machine.name
            )
        });
    }
    Some(())
}

fn draw(tape: &mut Tape, options: &Options, seen: &Keys, value: String) -> Request {
    let key = format!("k{}", tape.below(options.keys));
    let newest = seen.values().map(|entry| entry.modified).max().unwrap_or(0);
    let earlier = tape.between(0, newest.cast_unsigned()).cast_signed();
    let at = if tape.chance(300) { earlier } else { 0 };
    match tape.below(10) {
        0..3 => Request::Put {
            keys: vec![key],
            value,
            reading: 0,
        },
        3 => Request::Put {
            keys: (0..options.keys).map(|key| format!("k{key}")).collect(),
            value,
            reading: at,
        },
        4 => Request::Delete {
            key: tape.chance(800).then_some(key),
        },
        5..7 => Request::Swap {
            modified: seen.get(&key).map_or(0, |entry| entry.modified),
            key,
            value,
        },
        _ => Request::Read {
            key: tape.chance(300).then_some(key),
            at,
            serializable: tape.chance(200),
        },
    }
}

/// Sends a request to one member, and records the response.
pub fn call(world: &World, machine: &Machine, request: Request) -> Answer {
    call_within(world, machine, request, None)
}

/// Like [`call`], for a client that gives up after `timeout`.
pub fn call_within(
    world: &World,
    machine: &Machine,
    request: Request,
    timeout: Option<Duration>,
) -> Answer {
    if machine.status().is_none() {
        return Answer::Refused("connection refused".to_owned());
    }
    let began_ns = world.threads.now_ns();
    let sent = request.clone();
    let caller = machine.caller.lock().clone();
    let answer = machine.serve(move |service| async move {
        let client = service.client(caller);
        let answer = match timeout {
            Some(timeout) => service.within(timeout, answer(&client, sent)).await,
            None => answer(&client, sent).await,
        };
        answer.unwrap_or_else(|error| failure(&error))
    });
    let answer = answer.unwrap_or_else(|| Answer::Unknown("no response".to_owned()));
    world.calls.lock().push(Call {
        began_ns,
        ended_ns: world.threads.now_ns(),
        request,
        answer: answer.clone(),
    });
    answer
}

/// Writes through a member of a healed cluster, and returns the new revision. It retries, because
/// an election may still be running.
pub fn write_key(world: &World, machine: &Machine) -> Result<u64, Violation> {
    let written = Cell::new(0);
    world.eventually(ELECTION_MS_MAX, || {
        let put = Request::Put {
            keys: vec!["k0".to_owned()],
            value: format!("drill-{}+0", world.calls.lock().len()),
            reading: 0,
        };
        let answer = call(world, machine, put);
        if let Answer::Put { revision } = answer {
            written.set(revision.cast_unsigned());
        }
        ensure(answer.is_success(), "serves", || {
            format!("{} responds with {answer:?}", machine.name)
        })
    })?;
    copy_from(world, machine);
    Ok(written.get())
}

/// Classifies an error as a definite rejection or an unknown outcome.
pub fn failure(error: &Status) -> Answer {
    let is_open = matches!(
        error.code,
        Code::Unavailable | Code::Unknown | Code::DeadlineExceeded | Code::Internal
    );
    let is_certain = !is_open || *error == errors::NO_LEADER;
    let text = error.message.to_string();
    if is_certain {
        Answer::Refused(text)
    } else {
        Answer::Unknown(text)
    }
}

pub async fn answer(client: &Client, request: Request) -> Result<Answer, Status> {
    let call = client.call(Terms::default());
    Ok(match request {
        Request::Put {
            keys,
            value,
            reading,
        } => {
            let revision = write(call, &keys, &value, reading).await?.0;
            Answer::Put { revision }
        }
        Request::Delete { key } => {
            let delete = DeleteRange {
                interval: interval(key),
                prev_kv: false,
            };
            let (revision, result) = call.delete_range(delete).await?;
            Answer::Deleted {
                revision: revision.0,
                count: result.deleted,
            }
        }
        Request::Swap {
            key,
            modified,
            value,
        } => {
            let compare = Compare {
                interval: Interval::Key(key.clone().into()),
                target: CompareTarget::Mod(Revision(modified)),
                result: CompareResult::Equal,
            };
            let txn = Txn {
                compare: vec![compare],
                success: vec![TxnOp::Put(put(key, &value))],
                failure: Vec::new(),
            };
            let (revision, result) = call.txn(txn).await?;
            Answer::Swapped {
                revision: revision.0,
                succeeded: result.succeeded,
            }
        }
        Request::Read {
            key,
            at,
            serializable,
        } => {
            let request = RangeRequest {
                revision: Revision(at),
                serializable,
                ..RangeRequest::new(interval(key))
            };
            let mut lists = OnceLock::new();
            let mut result = call
                .in_pieces(&lists)
                .range(request, |result, _| result)
                .await?;
            for mut list in lists.take().unwrap_or_default().lists {
                result.kvs.clear();
                while let Some(Piece::Pairs(pairs)) = list.next_piece()? {
                    result.kvs.extend(pairs);
                }
            }
            read(&result)
        }
    })
}

fn read(result: &RangeResult) -> Answer {
    let entries = result.kvs.iter().map(entry);
    Answer::Read {
        revision: result.revision.0,
        state: entries.collect(),
    }
}

pub fn entry(kv: &KeyValue) -> (String, Entry) {
    let entry = Entry {
        value: unpadded(&kv.value),
        created: kv.create_revision.0,
        modified: kv.mod_revision.0,
        version: kv.version,
    };
    (text(&kv.key), entry)
}

/// Writes one key, or several at once.
async fn write(
    call: service::Call<'_>,
    keys: &[String],
    value: &str,
    reading: i64,
) -> Result<Revision, Status> {
    if let ([key], 0) = (keys, reading) {
        return Ok(call.put(put(key.clone(), value)).await?.0);
    }
    let all = keys.iter().map(|key| put(key.clone(), value));
    let read = (reading > 0).then(|| {
        TxnOp::Range(RangeRequest {
            revision: Revision(reading),
            ..RangeRequest::new(ALL)
        })
    });
    let txn = Txn {
        success: all.map(TxnOp::Put).chain(read).collect(),
        ..Txn::default()
    };
    Ok(call.txn(txn).await?.0)
}

pub fn put(key: String, value: &str) -> Put {
    Put {
        key: key.into(),
        value: padded(value).into(),
        ..Put::default()
    }
}

pub fn interval(key: Option<String>) -> Interval {
    key.map_or(ALL, |key| Interval::Key(key.into()))
}

/// Expands a value's short form `name+N` by appending N dots. The history records the short form.
fn padded(value: &str) -> Vec<u8> {
    let dots = value
        .split_once('+')
        .and_then(|(_, dots)| dots.parse::<u16>().ok());
    let mut bytes = value.as_bytes().to_vec();
    bytes.resize(value.len() + usize::from(dots.unwrap_or(0)), b'.');
    bytes
}

fn unpadded(bytes: &[u8]) -> String {
    let value = text(bytes.split(|byte| *byte == b'.').next().unwrap_or_default());
    if padded(&value) == bytes {
        value
    } else {
        format!("{value}, damaged")
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
