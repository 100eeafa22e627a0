//! A simulated client that stores its values again with `ignore_value`, and reads them back.
//!
//! Its values are outside the keys that the checker follows. Each transaction also writes one key
//! inside them, which accounts for its revision.

use super::clients::{failure, put};
use super::history::{Answer, Call, Request};
use super::world::World;
use quorate_base::env::sim::Tape;
use quorate_kv::{Interval, Put, RangeRequest, Txn, TxnOp};
use quorate_node::client::Terms;

const PREFIX: &str = "c";
const CHECKED_KEY: &str = "kc";
const KEYS: u8 = 6;
/// The values together are large enough for the smallest revision log buffer not to hold them.
const VALUE_BYTES: usize = 5000;
/// This many writes fill only a small part of a disk.
const WRITES_MAX: u64 = 12;

pub fn run(world: &World, tape: &mut Tape) {
    let mut is_stored = false;
    for count in 0..WRITES_MAX {
        if !world.pause(tape, 2000) {
            return;
        }
        is_stored |= write(world, tape, count, is_stored);
        check(world, tape);
    }
}

fn value(number: u8) -> Vec<u8> {
    vec![number; VALUE_BYTES + usize::from(number)]
}

/// Writes or copies all values in one transaction, and returns whether it was acknowledged.
fn write(world: &World, tape: &mut Tape, count: u64, ignore_value: bool) -> bool {
    let store = |number| {
        let key = format!("{PREFIX}{number}");
        TxnOp::Put(match ignore_value {
            true => Put {
                ignore_value,
                ..Put::new(key, "")
            },
            false => Put::new(key, value(number)),
        })
    };
    let label = format!("copy-{count}+0");
    let checked = TxnOp::Put(put(CHECKED_KEY.to_owned(), &label));
    let txn = Txn {
        success: (0..KEYS).map(store).chain([checked]).collect(),
        ..Txn::default()
    };
    let began_ns = world.threads.now_ns();
    let machine = world.any_machine(tape);
    let answer =
        match machine.ask(|client| async move { client.call(Terms::default()).txn(txn).await }) {
            Some(Ok((revision, _))) => Answer::Put {
                revision: revision.0,
            },
            Some(Err(error)) => failure(&error),
            None => Answer::Unknown("no response".to_owned()),
        };
    let is_acknowledged = answer.is_success();
    let request = Request::Put {
        keys: vec![CHECKED_KEY.to_owned()],
        value: label,
        reading: 0,
    };
    world.calls.lock().push(Call {
        began_ns,
        ended_ns: world.threads.now_ns(),
        request,
        answer,
    });
    is_acknowledged
}

fn check(world: &World, tape: &mut Tape) {
    let machine = world.any_machine(tape);
    let found = machine.ask(|client| async move {
        let all = RangeRequest::new(Interval::prefix(PREFIX.into()));
        let call = client.call(Terms::default());
        call.range(all, |found, _| found.kvs).await.ok()
    });
    for (number, pair) in (0..).zip(found.flatten().unwrap_or_default()) {
        let what = || format!("{} returns a wrong copy of value {number}", machine.name);
        (world.observer).ensure(pair.value == value(number), "state-hash", what);
    }
}
