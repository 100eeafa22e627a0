//! Converts the members' counters to rates, adds them up and sorts them.

use std::collections::BTreeMap;

use clap::ValueEnum;
use quorate_api::inspect::v1::{LoadResponse, LoadRow};

/// The measure by which rows are ranked.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Order {
    Load,
    Requests,
    Bytes,
    Time,
}

/// The subject of a row. The fields by which its list is not grouped are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub user: String,
    pub keyspace: String,
    pub address: String,
    pub prefix: Vec<u8>,
}

/// Amounts per second.
#[derive(Clone, Copy, Default)]
pub struct Rate {
    pub requests: f64,
    pub bytes: f64,
    pub seconds: f64,
}

impl Rate {
    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.bytes += other.bytes;
        self.seconds += other.seconds;
    }
}

/// The load of one subject.
#[derive(Default)]
pub struct Usage {
    /// The members' estimate of their work per second.
    pub work: f64,
    pub total: Rate,
    pub activities: BTreeMap<String, Rate>,
}

#[derive(Default)]
pub struct List(BTreeMap<Subject, Usage>);

#[derive(Default)]
pub struct Ranking {
    pub clients: List,
    pub users: List,
    pub addresses: List,
    pub prefixes: List,
}

impl Ranking {
    /// Adds one member's load between two readings.
    pub fn add(&mut self, before: &LoadResponse, after: &LoadResponse) {
        let seconds = (after.uptime_us - before.uptime_us) as f64 / 1e6;
        let whole = |row: &LoadRow| Subject {
            user: row.user.clone(),
            keyspace: row.keyspace.clone(),
            address: row.address.clone(),
            prefix: row.prefix.to_vec(),
        };
        let address = |row: &LoadRow| Subject {
            address: row.address.clone(),
            ..Subject::default()
        };
        self.clients
            .add(&before.clients, &after.clients, seconds, whole);
        self.users.add(&before.users, &after.users, seconds, whole);
        self.addresses
            .add(&before.clients, &after.clients, seconds, address);
        self.prefixes
            .add(&before.prefixes, &after.prefixes, seconds, whole);
    }

    /// Returns a row's part of all visible load, from 0 to 1.
    pub fn share(&self, usage: &Usage) -> f64 {
        let total: f64 = self.users.0.values().map(|it| it.work).sum();
        usage.work / total.max(usage.work).max(f64::MIN_POSITIVE)
    }
}

impl List {
    fn add(
        &mut self,
        before: &[LoadRow],
        after: &[LoadRow],
        seconds: f64,
        subject: impl Fn(&LoadRow) -> Subject,
    ) {
        let before = BTreeMap::from_iter(before.iter().map(|row| (row.id, row)));
        let rate =
            |now: u64, old: Option<u64>| now.saturating_sub(old.unwrap_or(0)) as f64 / seconds;
        for row in after {
            let earlier = before.get(&row.id).copied();
            if earlier == Some(row) {
                continue;
            }
            let usage = self.0.entry(subject(row)).or_default();
            usage.work += rate(row.work, earlier.map(|it| it.work));
            for now in &row.activities {
                let old = earlier
                    .and_then(|report| report.activities.iter().find(|it| it.kind == now.kind));
                if old == Some(now) {
                    continue;
                }
                let added = Rate {
                    requests: rate(now.count, old.map(|it| it.count)),
                    bytes: rate(now.bytes, old.map(|it| it.bytes)),
                    seconds: rate(now.time_us, old.map(|it| it.time_us)) / 1e6,
                };
                usage.total.add(added);
                usage
                    .activities
                    .entry(now.kind.clone())
                    .or_default()
                    .add(added);
            }
        }
    }

    /// Returns at most `limit` rows, heaviest first.
    pub fn heaviest(&self, order: Order, limit: usize) -> Vec<(&Subject, &Usage)> {
        let measure = |usage: &Usage| match order {
            Order::Load => usage.work,
            Order::Requests => usage.total.requests,
            Order::Bytes => usage.total.bytes,
            Order::Time => usage.total.seconds,
        };
        let mut rows = Vec::from_iter(&self.0);
        rows.sort_by(|a, b| measure(b.1).total_cmp(&measure(a.1)));
        rows.truncate(limit);
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::inspect::v1::LoadActivity;

    /// Each row has an ID, a user, a number of reads and an amount of work.
    fn reading(seconds: u64, rows: &[(u64, &str, u64, u64)]) -> LoadResponse {
        let rows = rows.iter().map(|&(id, user, count, work)| LoadRow {
            id,
            user: user.to_owned(),
            work,
            activities: vec![LoadActivity {
                kind: "reads".to_owned(),
                count,
                ..LoadActivity::default()
            }],
            ..LoadRow::default()
        });
        LoadResponse {
            uptime_us: seconds * 1_000_000,
            clients: rows.collect(),
            ..LoadResponse::default()
        }
    }

    fn rates(list: &List, order: Order) -> Vec<(&str, f64)> {
        let rows = list.heaviest(order, 10).into_iter();
        rows.map(|(subject, usage)| (&*subject.user, usage.total.requests))
            .collect()
    }

    #[test]
    fn rates_cover_only_the_interval_and_are_summed_over_members() {
        let mut ranking = Ranking::default();
        ranking.add(
            &reading(
                10,
                &[
                    (1, "idle", 900, 900),
                    (2, "busy", 10, 10),
                    (3, "evicted", 50, 50),
                ],
            ),
            &reading(
                12,
                &[
                    (1, "idle", 900, 900),
                    (2, "busy", 30, 30),
                    (4, "evicted", 4, 400),
                ],
            ),
        );
        ranking.add(&reading(1, &[]), &reading(5, &[(2, "busy", 20, 20)]));
        assert_eq!(
            rates(&ranking.clients, Order::Load),
            [("evicted", 2.0), ("busy", 15.0)]
        );
        assert_eq!(
            rates(&ranking.clients, Order::Requests),
            [("busy", 15.0), ("evicted", 2.0)]
        );
        assert_eq!(rates(&ranking.addresses, Order::Load), [("", 17.0)]);
    }
}
