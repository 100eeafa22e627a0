//! Injects machine and network faults, each on a dedicated thread.
//!
//! This module must not know what clients do.

use super::machine::Machine;
use super::network::Dns;
use super::options::Options;
use super::world::{World, sleep_ms};
use super::{crash_states, damage, failover, traps};
use crate::mixture::one_of;
use crate::seed::Edition;
use quorate_base::env::sim::{Fault as DiskFault, Tape};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Terminate,
    LosePower,
    /// Power is lost between two disk operations.
    Stop,
    Suspend,
    FailDisk,
    FillDisk,
    StallDisk,
    Damage,
    LoseData,
    ShiftClock,
}

pub fn start(world: &Arc<World>) {
    world.spawn_daemon(|world, _| world.network.keep_alive());
    // Choose the only machine that may lose durable data, so that the others always have a copy.
    let fragile = world.random() % world.options.voters;
    for (number, _) in world.machines.iter().enumerate() {
        world.spawn_daemon(move |world, tape| supervise(world, &world.machines[number], tape));
        world.spawn(move |world, tape| {
            let machine = &world.machines[number];
            on_machine(world, machine, machine.number == fragile, tape);
        });
        if world.options.traps || world.options.traps_log_reads {
            world.spawn(move |world, tape| traps::set(world, &world.machines[number], tape));
        }
    }
    if world.options.cuts_ms > 0 {
        world.spawn(on_network);
    }
    if world.options.flaps_ms > 0 {
        world.spawn(failover::flap);
    }
    if world.options.holds_ms > 0 {
        world.spawn(hold_connections);
    }
    if world.options.blackouts_ms > 0 {
        world.spawn(blackouts);
    }
    if world.options.starvation {
        world.spawn(starvation);
    }
    if world.options.crash_states {
        world.spawn(crash_states::enumerate);
    }
}

/// Restarts the machine's process after a random delay whenever it is not running.
fn supervise(world: &World, machine: &Arc<Machine>, tape: &mut Tape) {
    loop {
        machine.start();
        sleep_ms(tape.between(1, 3000));
        check_damage(world, machine);
    }
}

pub fn check_damage(world: &World, machine: &Machine) {
    if let Some(damage) = machine.damage() {
        let what = || {
            format!(
                "{} reports damage ({damage}), but none was injected",
                machine.name
            )
        };
        let observer = &world.observer;
        observer.ensure(machine.may_be_damaged(), "no-false-damage", what);
    }
}

fn on_machine(world: &World, machine: &Arc<Machine>, is_fragile: bool, tape: &mut Tape) {
    while world.pause(tape, world.options.calm_ms) {
        if let Some(fault) = draw(&world.options, is_fragile, tape).filter(|_| machine.runs()) {
            world.summary.lock().faults += 1;
            strike(world, machine, fault, tape);
        }
    }
    machine.disk.forget_faults();
    machine.clock.ahead_ms.store(0, Ordering::Relaxed);
}

fn draw(options: &Options, is_fragile: bool, tape: &mut Tape) -> Option<Fault> {
    let weights = [
        (Fault::Kill, options.kills),
        (Fault::Terminate, options.restarts),
        (Fault::LosePower, options.power),
        (Fault::Stop, options.stops),
        (Fault::Suspend, options.suspensions),
        (Fault::FailDisk, options.disk_errors),
        (Fault::FillDisk, options.full_disks),
        (Fault::StallDisk, options.stalls),
        (Fault::Damage, options.damage * u64::from(is_fragile)),
        (Fault::LoseData, options.data_loss * u64::from(is_fragile)),
        (Fault::ShiftClock, options.clocks),
    ];
    let all: u64 = weights.iter().map(|(_, weight)| weight).sum();
    let mut at = tape.below(all.max(1));
    weights.into_iter().find_map(|(fault, weight)| {
        let is_it = at < weight;
        at = at.saturating_sub(weight);
        is_it.then_some(fault)
    })
}

fn strike(world: &World, machine: &Arc<Machine>, fault: Fault, tape: &mut Tape) {
    match fault {
        Fault::Kill => machine.kill(),
        Fault::Terminate => machine.terminate(),
        Fault::LosePower => machine.lose_power(),
        Fault::Stop => loop {
            machine.disk.stop_after(tape.below(120));
            world.pause(tape, 2000);
            machine.lose_power();
            // Sometimes stop the machine again while it recovers or catches up.
            if !tape.chance(400) || !world.pause(tape, 2000) {
                break;
            }
            machine.start();
        },
        Fault::Suspend => machine.suspend(|| _ = world.pause(tape, 15_000)),
        // Inject one error at a time, because two consecutive failures count as damage.
        Fault::FailDisk if machine.disk.has_fault() => {}
        Fault::FailDisk if damage::is_pool_full(world, tape) => damage::fill_pool(world),
        Fault::FailDisk => {
            let faults = [
                DiskFault::ReadFails(tape.below(60)),
                DiskFault::ShortRead,
                DiskFault::SyncFails,
                DiskFault::WriteFails,
            ];
            let fault = one_of(tape, &faults);
            machine.note(&format!("will have a disk error: {fault:?}"));
            machine.disk.inject(fault);
        }
        Fault::FillDisk => {
            let bytes = tape.below(2 << 20);
            machine.note(&format!("has {bytes} bytes free"));
            machine.disk.set_free_bytes(bytes);
            restore_later(world, machine, tape);
        }
        Fault::StallDisk => {
            let ms = one_of(tape, &[150, 1500, 6000]);
            machine.note(&format!("takes {ms} ms per sync"));
            machine.set_sync_us(1000 * ms);
            restore_later(world, machine, tape);
        }
        Fault::Damage => damage::damage_file(world, machine, tape),
        Fault::LoseData => damage::lose_data(world, machine, tape),
        Fault::ShiftClock if world.options.has_true_times() => jump_clock(world, machine, tape),
        Fault::ShiftClock => {
            let ahead_ms = tape.below(200_000).cast_signed() - 100_000;
            machine.note(&format!("has a clock that is {ahead_ms} ms ahead"));
            machine.clock.ahead_ms.store(ahead_ms, Ordering::Relaxed);
        }
    }
}

/// Sets the clock of a running member wrong for a few seconds.
fn jump_clock(world: &World, machine: &Machine, tape: &mut Tape) {
    if machine.status().is_none_or(|it| it.applied == 0) {
        return;
    }
    // Jump forward only if a peer has the correct time. Otherwise, the member would trust the jump.
    let is_contradicted = machine.number == 0 && machine.time().is_some_and(|time| time.is_settled);
    let sign = if tape.chance(500) && is_contradicted {
        1
    } else {
        -1
    };
    let jump_ms = sign * 10_i64.pow(tape.between(4, 10) as u32);
    machine.note(&format!("has a clock that jumps by {jump_ms} ms"));
    machine.clock.jump_ms.store(jump_ms, Ordering::Relaxed);
    world.pause(tape, 8000);
    machine.clock.jump_ms.store(0, Ordering::Relaxed);
}

fn restore_later(world: &World, machine: &Machine, tape: &mut Tape) {
    world.pause(tape, 5000);
    machine.note("has a healthy disk again");
    machine.restore_device(&world.options);
}

fn starvation(world: &World, tape: &mut Tape) {
    while world.has_faults() {
        world.summary.lock().faults += 1;
        let machine = world.any_machine(tape);
        machine.starve(|| _ = world.pause(tape, 4000));
    }
}

fn blackouts(world: &World, tape: &mut Tape) {
    while world.pause(tape, world.options.blackouts_ms) {
        world.summary.lock().faults += 1;
        for machine in &world.machines {
            machine.lose_power();
        }
    }
}

fn on_network(world: &World, tape: &mut Tape) {
    let network = &world.network;
    let machines = &world.machines;
    while world.pause(tape, world.options.cuts_ms) {
        world.summary.lock().faults += 1;
        network.heal();
        // Split the machines into two sides, in one direction or both, or cut random links.
        let side = tape.below(1 << machines.len());
        let is_inside = |machine: &Machine| (side >> machine.number) & 1 == 1;
        let shape = tape.below(10);
        let mut cuts = String::new();
        for from in machines {
            for to in machines.iter().filter(|to| to.number != from.number) {
                let is_cut = match shape {
                    0..3 => is_inside(from) != is_inside(to),
                    3 => is_inside(from) && !is_inside(to),
                    4..6 => tape.chance(300),
                    _ => false,
                };
                if is_cut {
                    network.cut(from.address, to.address);
                    cuts += &format!(" {}->{}", from.name, to.name);
                }
            }
        }
        world.observer.note(|| format!("network: cut [{cuts} ]"));
        if shape == 6 {
            world.observer.note(|| "network: bits flipped".to_owned());
            network.corrupt();
        } else if shape == 7 {
            world
                .observer
                .note(|| "network: all connections reset".to_owned());
            network.reset();
        } else if shape > 7 && world.options.edition >= Edition::AVAILABILITY {
            disturb_connections(world, shape == 8, tape);
        }
    }
    network.heal();
}

fn hold_connections(world: &World, tape: &mut Tape) {
    while world.pause(tape, world.options.holds_ms) {
        world.summary.lock().faults += 1;
        let ms = tape.between(300, 3000);
        let note = || format!("network: some connections are delayed for {ms} ms");
        world.observer.note(note);
        world.network.hold(Duration::from_millis(ms), tape);
    }
}

/// Silences or resets all open connections, often while DNS is down or one link is slow.
fn disturb_connections(world: &World, is_silent: bool, tape: &mut Tape) {
    let network = &world.network;
    let dns = one_of(tape, &[Dns::Works, Dns::Fails, Dns::IsSilent]);
    network.set_dns(dns);
    let candidate = world.any_machine(tape);
    let slow = tape.chance(300).then_some(candidate);
    if let Some(machine) = slow {
        machine.note("has a slow link");
        network.throttle(machine.address, tape.between(5_000, 100_000));
    }
    let note = || format!("network: connections lost (silently: {is_silent}), DNS: {dns:?}");
    world.observer.note(note);
    match is_silent {
        true => network.silence(),
        false => network.reset(),
    }
}
