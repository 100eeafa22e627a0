//! Parses and formats points in time, such as `90s` (ago) or `2026-01-31T14:30:00Z`.
//!
//! Must not know: the current time.

use crate::text::excerpt;
use crate::units::duration_ms;
use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use std::fmt;
use std::str::FromStr;

/// A moment that somebody asks about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// So many milliseconds before now.
    Ago(u64),
    /// So many milliseconds after the beginning of 1970.
    At(u64),
}

impl Moment {
    /// Milliseconds since 1970, by what the clock shows now.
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
    /// No longer returned: fractions of a second are accepted.
    TooExact(String),
}

impl fmt::Display for NoMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unreadable(text) | Self::TooExact(text)) = self;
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

    /// Parses a duration or a time. A time without a zone is in the zone of this machine.
    fn from_str(text: &str) -> Result<Self, NoMoment> {
        parse(text.trim(), TimeZone::system).ok_or_else(|| NoMoment::Unreadable(text.to_owned()))
    }
}

fn parse(text: &str, local_zone: impl FnOnce() -> TimeZone) -> Option<Moment> {
    // A number without a unit is a revision.
    if let Some(ms) = duration_ms(text.trim_end_matches("ago")).filter(|_| text != "0") {
        return Some(Moment::Ago(ms));
    }
    let (text, is_utc) = (text.trim_end_matches(" UTC"), text.ends_with(" UTC"));
    let joined = text.replace(" +", "+").replace(" -", "-");
    let time = joined.parse::<Timestamp>().ok().or_else(|| {
        // The parser of civil times would ignore a zone in brackets.
        let civil: civil::DateTime = joined.parse().ok().filter(|_| !text.contains('['))?;
        let zone = if is_utc { TimeZone::UTC } else { local_zone() };
        // When clocks change, a local time exists twice or not at all.
        zone.to_ambiguous_timestamp(civil).unambiguous().ok()
    });
    u64::try_from(time?.as_millisecond()).ok().map(Moment::At)
}

/// Milliseconds since 1970 as text, in UTC.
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
    fn a_moment_is_how_long_ago_or_a_time() {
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
    fn times_are_accepted_as_tools_print_them() {
        let berlin = || TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (text, expected) in [
            (&*shown(86_400_123), Some(Moment::At(86_400_123))),
            ("1970-01-02 01:00:00", Some(Moment::At(86_400_000))),
            ("1970-01-02 00:00:00 UTC", Some(Moment::At(86_400_000))),
            ("1970-01-02 02:00:00 +0200", Some(Moment::At(86_400_000))),
            ("1970-01-02", Some(Moment::At(82_800_000))),
            ("1h30m ago", Some(Moment::Ago(5_400_000))),
            ("2026-10-25 02:30:00", None),
        ] {
            assert_eq!(parse(text, berlin), expected, "{text}");
        }
    }

    #[test]
    fn times_are_shown_to_the_millisecond() {
        assert_eq!(shown(86_400_123), "1970-01-02T00:00:00.123Z");
        assert_eq!(shown(u64::MAX), "18446744073709551615 ms after 1970");
    }
}
