//! Parses and formats points in time, such as `90s` (ago) or `2026-01-31T14:30:00Z`.
//!
//! It accepts every form that Quorate and its console print, and those of `date`, Go and HTTP.

use crate::text::excerpt;
use crate::units::duration_ms;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use std::fmt;
use std::str::FromStr;

/// A point in time that a user specified, either relative or absolute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// This many milliseconds before the current time.
    Ago(u64),
    /// This many milliseconds after the Unix epoch.
    At(u64),
}

impl Moment {
    /// Returns the time in milliseconds since 1970. An age is subtracted from `now_ms`.
    pub fn unix_ms(self, now_ms: u64) -> u64 {
        match self {
            Self::Ago(ms) => now_ms.saturating_sub(ms),
            Self::At(ms) => ms,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoMoment {
    Unreadable(String),
    /// Never returned. The variant exists only to keep the public API compatible.
    TooExact(String),
}

impl fmt::Display for NoMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unreadable(text) | Self::TooExact(text)) = self;
        if parse(text.trim(), || TimeZone::UTC, Timestamp::UNIX_EPOCH).is_some() {
            return write!(
                f,
                "{:?} exists twice or not at all in this time zone, because the clocks change then. \
                 Add an offset, such as +01:00",
                excerpt(text)
            );
        }
        write!(
            f,
            "{:?} is not a point in time. Use an age, such as 90s, 1h30m or 7d, or a timestamp, \
             such as 2026-01-31T14:30:00Z",
            excerpt(text)
        )
    }
}

impl std::error::Error for NoMoment {}

impl FromStr for Moment {
    type Err = NoMoment;

    /// Parses a duration or a time. The default time zone is this machine's. A time without a date
    /// refers to the last 24 hours.
    fn from_str(text: &str) -> Result<Self, NoMoment> {
        let parsed = parse(text.trim(), TimeZone::system, Timestamp::now());
        parsed.ok_or_else(|| NoMoment::Unreadable(text.to_owned()))
    }
}

const UNITS: [(&str, &str); 7] = [
    ("second", "s"),
    ("sec", "s"),
    ("minute", "m"),
    ("min", "m"),
    ("hour", "h"),
    ("day", "d"),
    ("week", "w"),
];
const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
/// The time formats of the `date` command and of HTTP, without the weekday and the zone.
const LAYOUTS: [&str; 4] = [
    "%b %d %H:%M:%S %Y",
    "%b %d %I:%M:%S %p %Y",
    "%d %b %Y %H:%M:%S",
    "%d %b %Y %I:%M:%S %p",
];

fn parse(text: &str, local_zone: impl FnOnce() -> TimeZone, now: Timestamp) -> Option<Moment> {
    let abbreviated = UNITS.iter().fold(text.to_owned(), |text, (word, unit)| {
        text.replace(&format!("{word}s"), unit).replace(word, unit)
    });
    // `0` is a valid duration, but a number without a unit means a revision, not an age.
    if let Some(ms) = duration_ms(abbreviated.trim_end_matches("ago")).filter(|_| text != "0") {
        return Some(Moment::Ago(ms));
    }
    let time = text
        .parse()
        .ok()
        .or_else(|| written(text, local_zone, now))?;
    u64::try_from(time.as_millisecond()).ok().map(Moment::At)
}

/// Parses a timestamp whose time zone, if it has one, is a separate word.
fn written(text: &str, local_zone: impl FnOnce() -> TimeZone, now: Timestamp) -> Option<Timestamp> {
    let words = text
        .split([' ', ','])
        .filter(|word| !word.is_empty() && !WEEKDAYS.contains(word));
    let mut words = Some(Vec::from_iter(words)).filter(|words| !words.is_empty())?;
    // Remove all UTC offsets. Go prints the offset twice for a zone without a name.
    let offsets = Vec::from_iter(words.extract_if(1.., |word| word.starts_with(['+', '-'])));
    let offset = offsets.first();
    let is_name = |word: &mut &str| word.len() > 2 && word.bytes().all(|c| c.is_ascii_uppercase());
    let name = words.extract_if(1.., is_name).next();
    let (zone, name) = match (offset, name) {
        (Some(offset), _) => (DateTimeParser::new().parse_time_zone(offset).ok()?, None),
        (None, Some("UTC" | "GMT")) => (TimeZone::UTC, None),
        (None, name) => (local_zone(), name),
    };
    let rest = words.join(" ");
    // Reject a remaining offset or `[zone]`, which the parsers of local times would ignore.
    let after_date = rest.split_once(':').map_or("", |(_, rest)| rest);
    if after_date.contains(['[', '+', '-']) || rest.contains('[') {
        return None;
    }
    let of_day = || {
        let time = rest.parse::<civil::Time>().ok()?;
        let now = zone.to_datetime(now);
        let date = if time <= now.time() {
            now.date()
        } else {
            now.date().yesterday().ok()?
        };
        rest.contains(':').then(|| date.to_datetime(time))
    };
    let laid_out = || {
        LAYOUTS
            .iter()
            .find_map(|it| civil::DateTime::strptime(it, &rest).ok())
    };
    let is_iso = rest.get(4..5) == Some("-");
    let civil = match is_iso {
        true => rest.parse().ok(),
        false => laid_out().or_else(of_day),
    };
    // A daylight saving change repeats or skips local times. The zone's name picks the instant.
    let found = zone.to_ambiguous_timestamp(civil?);
    let Some(name) = name else {
        return found.unambiguous().ok();
    };
    let mut both = [found.earlier(), found.later()].into_iter().flatten();
    both.find(|time| zone.to_offset_info(*time).abbreviation() == name)
}

/// Formats milliseconds since 1970 as a UTC timestamp.
pub fn shown(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).map(Timestamp::from_millisecond);
    match time {
        Ok(Ok(time)) => format!("{time:.3}"),
        _ => format!("{unix_ms} ms after 1970"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moment_parses_from_an_age_or_a_timestamp() {
        assert_eq!("90s".parse(), Ok(Moment::Ago(90_000)));
        assert_eq!("10m".parse(), Ok(Moment::Ago(600_000)));
        assert_eq!("7d".parse(), Ok(Moment::Ago(604_800_000)));
        assert_eq!(
            "1970-01-02T01:00:00+01:00".parse(),
            Ok(Moment::At(86_400_000))
        );
        for bad in [
            "",
            "10",
            "m",
            "-1m",
            "10x",
            "yesterday",
            "2026-01-31T10:00[Europe/Berlin]",
            "1969-12-31T00:00:00Z",
        ] {
            let error = bad.parse::<Moment>().expect_err(bad).to_string();
            assert!(error.contains("2026-01-31T14:30:00Z"), "{error}");
        }
        assert_eq!(Moment::Ago(1_000).unix_ms(5_000), 4_000);
    }

    #[test]
    fn timestamps_in_date_go_and_http_formats_are_parsed() {
        let berlin = || TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = Timestamp::from_second(100_000).unwrap();
        for (text, expected) in [
            (&*shown(86_400_123), Some(Moment::At(86_400_123))),
            ("1970-01-02 01:00:00", Some(Moment::At(86_400_000))),
            ("1970-01-02 00:00:00 UTC", Some(Moment::At(86_400_000))),
            ("1970-01-02 02:00:00 +0200", Some(Moment::At(86_400_000))),
            ("1970-01-02", Some(Moment::At(82_800_000))),
            ("1h30m ago", Some(Moment::Ago(5_400_000))),
            ("25 seconds ago", Some(Moment::Ago(25_000))),
            ("1 hour 2 min ago", Some(Moment::Ago(3_720_000))),
            ("2026-10-25 02:30:00", None),
            (
                "2026-10-25 02:30:00 CET",
                Some(Moment::At(1_792_891_800_000)),
            ),
            ("2026-02-30 02:30:00", None),
            ("1970-01-02 01:00:00 PST", None),
        ] {
            assert_eq!(parse(text, berlin, now), expected, "{text}");
        }
        for text in [
            "1970-01-01 16:00:00 -08:00",
            "1970-01-02 01:00:00 +0100 CET",
            "1970-01-02 04:00:00 +0400 +04",
            "1970-01-02 00:00 GMT",
            "Fri Jan  2 00:00:00 UTC 1970",
            "Fri Jan  2 01:00:00 AM CET 1970",
            "Fri, 02 Jan 1970 01:00:00 +0100",
            "Fri, 02 Jan 1970 00:00:00 GMT",
            "01:00:00 +01:00",
            "23:00:00 -01:00",
            "01:00",
        ] {
            assert_eq!(
                parse(text, berlin, now),
                Some(Moment::At(86_400_000)),
                "{text}"
            );
        }
    }

    #[test]
    fn times_are_shown_to_the_millisecond() {
        assert_eq!(shown(86_400_123), "1970-01-02T00:00:00.123Z");
        assert_eq!(shown(u64::MAX), "18446744073709551615 ms after 1970");
    }
}
