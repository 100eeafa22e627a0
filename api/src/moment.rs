//! Moments of the past as people write and read them.
//!
//! Must not know: what time it is.

use jiff::Timestamp;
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
    /// The history is looked up by the second, so the answer would be that of another moment.
    TooExact(String),
}

impl fmt::Display for NoMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(text) => write!(
                f,
                "{text:?} is not a moment: write how long ago in one unit, such as 90s, 10m, 2h or \
                 7d, or a time with its zone, such as 2026-01-31T14:30:00Z"
            ),
            Self::TooExact(text) => write!(
                f,
                "{text:?} has a fraction of a second: give a whole second, or read at the revision \
                 that the history shows for that change"
            ),
        }
    }
}

impl std::error::Error for NoMoment {}

impl FromStr for Moment {
    type Err = NoMoment;

    fn from_str(text: &str) -> Result<Self, NoMoment> {
        let ago = || {
            let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
            let scale_ms = match unit {
                "s" => 1_000,
                "m" => 60_000,
                "h" => 3_600_000,
                "d" => 86_400_000,
                _ => return None,
            };
            number.parse::<u64>().ok()?.checked_mul(scale_ms)
        };
        let at = || {
            let time: Timestamp = text.parse().ok()?;
            u64::try_from(time.as_millisecond()).ok()
        };
        match ago().map(Self::Ago).or_else(|| at().map(Self::At)) {
            Some(Self::At(ms)) if ms % 1000 != 0 => Err(NoMoment::TooExact(text.to_owned())),
            moment => moment.ok_or_else(|| NoMoment::Unreadable(text.to_owned())),
        }
    }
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
            "2026-01-31",
            "1969-12-31T00:00:00Z",
        ] {
            let error = bad.parse::<Moment>().expect_err(bad).to_string();
            assert!(error.contains("2026-01-31T14:30:00Z"), "{error}");
        }
        assert_eq!(Moment::Ago(1_000).unix_ms(5_000), 4_000);
    }

    #[test]
    fn a_fraction_of_a_second_is_refused_rather_than_dropped() {
        let text = shown(86_400_123);
        assert_eq!(text.parse::<Moment>(), Err(NoMoment::TooExact(text)));
    }

    #[test]
    fn times_are_shown_to_the_millisecond() {
        assert_eq!(shown(86_400_123), "1970-01-02T00:00:00.123Z");
        assert_eq!(shown(u64::MAX), "18446744073709551615 ms after 1970");
    }
}
