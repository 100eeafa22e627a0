//! The drill that damages both logs of every voter, and leaves one intact copy of each value.
//!
//! The cluster must recover unaided, also if members crash during their repairs. In a run without
//! feature levels, one voter keeps the old binary and is not damaged.

use super::admin::{self, Change};
use super::history::Request;
use super::machine::Machine;
use super::upgrades::Binary;
use super::world::{World, sleep_ms};
use super::{clients, plain_calls};
use crate::violation::{Violation, ensure};
use bytes::Bytes;
use quorate_base::env::sim::Tape;
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Interval, Revision, Txn, TxnOp,
};
use quorate_node::client::Terms;
use quorate_raft::mark;
use std::cell::RefCell;
use std::sync::Arc;

const RETRIES_MS_MAX: u64 = 120_000;
/// Every member has synced the last write in both logs after this time.
const SETTLE_MS: u64 = 2000;
/// How far before a value a bit can flip. It reaches the header of the value's record in each log.
const REACH_BYTES: u64 = 64;

/// Writes values and damages them. The caller waits until the cluster has healed.
pub fn drill(world: &World) -> Result<(), Violation> {
    let tape = &mut Tape::new(world.random());
    let mut voters = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
    if voters.len() < 3 || voters.iter().any(|it| it.may_be_damaged()) {
        return Ok(());
    }
    if !world.options.has_levels {
        mark!("rot: one voter runs an old version");
        voters.pop();
        for machine in &voters {
            *machine.binary.lock() = Binary::New;
            machine.terminate();
        }
    }
    let padding = tape.between(100, 8000);
    let values = (0..tape.between(4, 30)).map(|_| write(world, &voters[0], padding));
    let mut values = values.collect::<Result<Vec<_>, _>>()?;
    for number in 0..world.options.rot_replacements as usize {
        mark!("rot: a voter is replaced between the writes");
        replace(world, &voters[number])?;
        voters = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
        values.push(write(world, &voters[0], padding)?);
    }
    world.run_for(SETTLE_MS)?;
    is_intact(world)?;
    for machine in &voters {
        machine.harm.lock().is_damaged = true;
    }
    let share = tape.between(100, 600);
    for value in &values {
        let spared = tape.below(voters.len() as u64) as usize;
        for (_, machine) in voters.iter().enumerate().filter(|(at, _)| *at != spared) {
            damage(machine, value, share, tape);
        }
    }
    mark!("rot: every voter is damaged");
    interfere(&voters, tape);
    is_intact(world)
}

/// Removes a voter, and waits until the administrator has added a new one.
fn replace(world: &World, machine: &Machine) -> Result<(), Violation> {
    let old = machine.status().map(|status| status.member_id);

    world.eventually(RETRIES_MS_MAX, || {
        let members = world.members();
        let remains = members.iter().find(|(member, _)| Some(member.id) == old);
        if let Some((member, _)) = remains {
            plain_calls::send(machine, Change::Remove(member.id));
        }
        ensure(remains.is_none(), "removal-succeeds", || {
            format!("{} is still a member", machine.name)
        })?;
        admin::has_settled(world)
    })
}

/// Writes a new value through a member, and returns it once it is acknowledged.
pub fn write(world: &World, machine: &Machine, padding: u64) -> Result<String, Violation> {
    let written = RefCell::new(String::new());
    world.eventually(RETRIES_MS_MAX, || {
        let value = format!("rot-{}+{padding}", world.calls.lock().len());
        written.replace(value.clone());
        let put = Request::Put {
            keys: vec![format!("k{}", world.random() % 4)],
            value,
            reading: 0,
        };
        let answer = clients::call(world, machine, put);
        ensure(answer.is_success(), "serves", || {
            format!("{} responds with {answer:?}", machine.name)
        })
    })?;
    Ok(written.take())
}

/// Flips a bit in each record of `value`, with a chance of `share` in 1,000.
fn damage(machine: &Machine, value: &str, share: u64, tape: &mut Tape) {
    for file in machine.disk.files() {
        if !file.ends_with(".wal") && !file.ends_with(".rev") || !tape.chance(share) {
            continue;
        }
        let bytes = machine.disk.durable(&file).unwrap_or_default();
        let wanted = value.as_bytes();
        // Comparing the first byte saves a call of `memcmp` at almost every offset.
        let is_wanted = |window: &[u8]| window[0] == wanted[0] && window == wanted;
        if let Some(start) = bytes.windows(wanted.len()).position(is_wanted) {
            let at = start - tape.below(REACH_BYTES) as usize;
            machine.note(&format!(
                "is damaged at byte {at} of {file}, in the record of {value}"
            ));
            machine.disk.flip(&file, at, 0);
        }
    }
}

/// Restarts members, cuts their power, and sends commands that need the damaged values.
fn interfere(voters: &[Arc<Machine>], tape: &mut Tape) {
    if tape.chance(600) {
        voters.iter().for_each(|machine| machine.kill());
    }
    for _ in 0..tape.below(8) {
        let machine = tape.pick(voters).expect("there are several voters");
        if tape.chance(400) {
            compare_values(machine);
            continue;
        }
        machine.disk.stop_after(tape.below(200));
        machine.start();
        sleep_ms(tape.between(1, 3000));
        machine.lose_power();
    }
}

/// Sends a write that changes nothing, but that every member must read all values for.
pub fn compare_values(machine: &Machine) {
    let txn = Txn {
        compare: vec![Compare {
            interval: Interval::From(Bytes::from_static(b"k")),
            target: CompareTarget::Value(Bytes::new()),
            result: CompareResult::NotEqual,
        }],
        success: vec![TxnOp::DeleteRange(DeleteRange {
            interval: Interval::Key(Bytes::from_static(b"k-absent")),
            prev_kv: false,
        })],
        failure: Vec::new(),
    };
    machine.ask(move |client| async move { client.call(Terms::default()).txn(txn).await.is_ok() });
}

/// Waits until every member has synced the same revision, and reads all of its values.
pub fn is_intact(world: &World) -> Result<(), Violation> {
    world.eventually(RETRIES_MS_MAX, || {
        let members = world.members().into_iter();
        let states = Vec::from_iter(members.map(|(_, machine)| {
            let read = machine.reader().and_then(|reader| {
                let hash = reader.hash_kv(Revision(0)).ok()?.hash;
                let is_synced = reader.log().durable().1 >= reader.revision().0.cast_unsigned();
                is_synced.then_some(hash)
            });
            (read, machine.damage())
        }));
        let agree = states
            .iter()
            .all(|state| state.0.is_some() && *state == (states[0].0, None));
        ensure(agree, "repairs", || {
            format!("the members' hashes and damage are {states:?}")
        })
    })
}
