//! Prints the load as tables or as JSON.

use serde_json::{Map, Value, json};

use super::members::Measurement;
use super::ranking::{List, Order, Ranking, Rate, Subject, Usage};
use super::{ROWS, short_name};
use crate::failure::Failure;
use crate::output::{Printer, Table, escaped, put_bytes, size};

/// A part of a row's subject.
#[derive(Clone, Copy)]
enum Column {
    User,
    Address,
    Prefix,
}

/// Returns each list with its JSON field, its columns, and the most rows in its table.
fn lists(ranking: &Ranking) -> [(&'static str, &List, &'static [Column], usize); 4] {
    [
        (
            "clients",
            &ranking.clients,
            &[Column::User, Column::Address],
            5,
        ),
        (
            "prefixes",
            &ranking.prefixes,
            &[Column::Prefix, Column::User],
            5,
        ),
        ("users", &ranking.users, &[Column::User], 2),
        ("addresses", &ranking.addresses, &[Column::Address], 2),
    ]
}

impl Column {
    fn heading(self) -> &'static str {
        match self {
            Self::User => "USER",
            Self::Address => "ADDRESS",
            Self::Prefix => "PREFIX",
        }
    }

    fn cell(self, subject: &Subject) -> String {
        let user = escaped(subject.user.as_bytes());
        match self {
            Self::User if user.is_empty() => "(anonymous)".to_owned(),
            Self::User if subject.keyspace.is_empty() => user,
            Self::User => format!("{user} in {}", subject.keyspace),
            Self::Address if subject.address.is_empty() => "(local)".to_owned(),
            Self::Address => subject.address.clone(),
            Self::Prefix if subject.prefix[..] == [0] => "(all keys)".to_owned(),
            Self::Prefix => short_name(&subject.prefix),
        }
    }

    fn put(self, object: &mut Map<String, Value>, subject: &Subject) {
        match self {
            Self::User => {
                put_bytes(object, "user", subject.user.as_bytes());
                put_bytes(object, "keyspace", subject.keyspace.as_bytes());
            }
            Self::Address => put_bytes(object, "address", subject.address.as_bytes()),
            Self::Prefix => put_bytes(object, "prefix", &subject.prefix),
        }
    }
}

/// Prints tables that together fit a terminal of 24 lines.
pub fn print(printer: &Printer, measurement: &Measurement, order: Order) -> Result<(), Failure> {
    let ranking = &measurement.ranking;
    for (_, list, columns, limit) in lists(ranking) {
        let mut heading = Vec::from_iter(columns.iter().map(|it| it.heading()));
        heading.extend(["LOAD", "BYTES/S", "TIME/S", "REQUESTS/S"]);
        let mut table = Table::new(&heading);
        for (subject, usage) in list.heaviest(order, limit) {
            let mut cells = Vec::from_iter(columns.iter().map(|it| it.cell(subject)));
            cells.extend([
                format!("{:.0}%", 100.0 * ranking.share(usage)),
                size(usage.total.bytes as i64),
                format!("{:.2}s", usage.total.seconds),
                requests(usage),
            ]);
            table.row(cells);
        }
        printer.table(&table)?;
        let has_more = list.heaviest(order, limit + 1).len() > limit;
        printer.line(if has_more {
            "(-o json shows more rows)"
        } else {
            ""
        })?;
    }
    printer.line(format!("Members: {}", measurement.members.join(", ")))?;
    for (member, reason) in &measurement.unreachable {
        printer.line(format!("Not included: {member} ({reason})"))?;
    }
    Ok(())
}

/// Lists the rate of each activity, such as `120 reads, 0.5 logins`.
fn requests(usage: &Usage) -> String {
    let mut activities = Vec::from_iter(&usage.activities);
    activities.sort_by(|a, b| b.1.requests.total_cmp(&a.1.requests));
    let texts = activities.into_iter().map(|(kind, rate)| {
        let decimals = usize::from(rate.requests < 10.0);
        format!("{:.decimals$} {kind}", rate.requests)
    });
    Vec::from_iter(texts).join(", ")
}

pub fn json(measurement: &Measurement, order: Order) -> Map<String, Value> {
    let ranking = &measurement.ranking;
    let mut fields = Map::new();
    for (field, list, columns, _) in lists(ranking) {
        let rows = list.heaviest(order, ROWS).into_iter();
        let objects = rows.map(|(subject, usage)| {
            let mut object = Map::new();
            for column in columns {
                column.put(&mut object, subject);
            }
            object.insert("load".to_owned(), ranking.share(usage).into());
            object.extend(rate_fields(usage.total));
            let activities = usage.activities.iter();
            let activities = activities.map(|(kind, rate)| (kind.clone(), rate_fields(*rate)));
            object.insert("activities".to_owned(), activities.collect());
            object
        });
        fields.insert(field.to_owned(), objects.collect());
    }
    let missing = measurement.unreachable.iter();
    let missing = missing.map(|(member, error)| json!({"member": member, "error": error}));
    fields.insert("members".to_owned(), json!(measurement.members));
    fields.insert("unreachable".to_owned(), missing.collect());
    fields
}

fn rate_fields(rate: Rate) -> Map<String, Value> {
    Map::from_iter([
        ("requests_per_s".to_owned(), rate.requests.into()),
        ("bytes_per_s".to_owned(), rate.bytes.into()),
        ("seconds_per_s".to_owned(), rate.seconds.into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_users_and_prefixes_are_escaped() {
        let subject = Subject {
            user: "\x1b[2J".to_owned(),
            prefix: b"\x1b]0;\xff\x07".to_vec(),
            ..Subject::default()
        };
        for column in [Column::User, Column::Prefix] {
            assert!(!column.cell(&subject).contains(char::is_control));
        }
    }
}
