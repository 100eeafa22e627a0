//! Tests the bounds of the tables and the ranking of their rows.

use super::names::prefix_of;
use super::*;

const MINUTE_NS: u64 = 60_000_000_000;

fn source(user: &str, address: u32) -> Source {
    Source {
        owner: Owner::user(user, None),
        address: Some(Host::new(address.to_be_bytes())),
    }
}

fn reads(count: u64) -> Charge {
    Charge::new(Activity::Read, count, 0)
}

fn work_of<K: Copy + Eq>(table: &Table<K>, user: &str) -> u64 {
    let rows = table
        .rows()
        .filter(|row| row.owner.name.as_bytes() == user.as_bytes());
    rows.map(|row| row.counters.work).sum()
}

/// Adds a charge for each of 10,000 users, which fills all tables.
fn fill(load: &Load, charge: Charge, now_ns: u64) {
    for number in 0..10_000 {
        load.add(
            &source(&format!("user-{number}"), number),
            b"key",
            charge,
            now_ns,
        );
    }
}

#[test]
fn heavy_client_is_counted_exactly_among_a_million_addresses_and_prefixes() {
    let load = Load::new(0);
    for number in 0..1_000_000 {
        let now_ns = u64::from(number) * 10_000;
        load.add(
            &source("spread", number),
            &number.to_be_bytes(),
            reads(1),
            now_ns,
        );
        if number >= 500_000 && number % 100 == 0 {
            load.add(&source("heavy", 1), b"hot/", reads(2), now_ns);
        }
    }
    let tables = load.tables.lock();
    assert_eq!(work_of(&tables.clients, "heavy"), reads(10_000).work);
    assert_eq!(work_of(&tables.prefixes, "heavy"), reads(10_000).work);
    assert_eq!(work_of(&tables.users, "spread"), reads(1_000_000).work);
}

#[test]
fn full_tables_use_less_than_one_mebibyte() {
    let load = Load::new(0);
    fill(&load, reads(1), 0);
    assert_eq!(
        load.count_rows(|_| true),
        CLIENTS_MAX + USERS_MAX + PREFIXES_MAX
    );
    let Tables {
        clients,
        users,
        prefixes,
    } = &*load.tables.lock();
    let bytes = clients.allocated_bytes() + users.allocated_bytes() + prefixes.allocated_bytes();
    assert!(bytes < 1 << 20, "{bytes} bytes");
}

#[test]
fn past_load_does_not_displace_current_load() {
    let load = Load::new(0);
    for address in 0..10_000 {
        load.add(
            &source("past", address),
            b"",
            reads(u64::from(address) * 1000),
            0,
        );
    }
    for address in (0..200).cycle().take(2000) {
        load.add(&source("current", address), b"", reads(1), 2 * MINUTE_NS);
    }
    assert_eq!(
        work_of(&load.tables.lock().clients, "current"),
        reads(2000).work
    );
}

#[test]
fn duration_of_an_evicted_row_is_not_charged_to_its_successor() {
    let load = Load::new(0);
    let slots = load.add(&source("evicted", 1), b"a/", reads(1), 0);
    fill(&load, reads(10), 1);
    load.add_time(slots, Activity::Read, 5);
    let tables = load.tables.lock();
    let mut totals = tables
        .clients
        .rows()
        .flat_map(|row| row.counters.activities());
    assert!(totals.all(|(_, totals)| totals.time_us == 0));
}

#[test]
fn even_a_slow_flood_outranks_a_hundred_small_writes() {
    let quiet = Charge::new(Activity::Write, 100, 100 * 500);
    for (activity, count, bytes) in [
        (Activity::Write, 1, 1 << 20),
        (Activity::Write, 200, 0),
        (Activity::Read, 2, 2 << 20),
        (Activity::Watch, 200, 0),
        (Activity::Event, 2000, 0),
        (Activity::Incomplete, 300, 0),
        (Activity::Login, 5, 0),
        (Activity::Connection, 20, 0),
    ] {
        assert!(
            Charge::new(activity, count, bytes).work > quiet.work,
            "{activity:?}"
        );
    }
}

#[test]
fn owners_differ_by_full_name_keyspace_and_kind() {
    let long = |end: &str| Owner::user(&("x".repeat(100) + end), None);
    assert!(long("a") != long("b"));
    assert!(Owner::user("ada", Some(1)) != Owner::user("ada", Some(2)));
    assert!(Owner::user("ada", None) != Owner::labeled("ada"));
}

#[test]
fn prefix_has_at_most_two_levels_and_a_bounded_length() {
    assert_eq!(prefix_of(b"/registry/pods/default/a"), b"/registry/pods/");
    assert_eq!(prefix_of(b"jobs/17"), b"jobs/");
    assert_eq!(prefix_of(b"/flat"), b"/flat");
    assert_eq!(prefix_of(b""), b"");
    assert_eq!(prefix_of(&[b'x'; 1000]).len(), 64);
}
