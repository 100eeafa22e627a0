//! Durations and sizes, as every flag, field and parameter accepts them.

/// Examples of durations, for error messages.
pub const DURATION_EXAMPLES: &str = "500ms, 30s, 1h30m or 7d";
/// Examples of sizes, for error messages.
pub const SIZE_EXAMPLES: &str = "1048576, 512Mi or 8GiB";

/// The fraction digits that are parsed. Later ones amount to less than a nanosecond or a byte.
const FRACTION_DIGITS_MAX: usize = 18;

/// Parses a duration into milliseconds, rounded up so that only zero becomes zero.
///
/// The syntax is Go's (`1h30m`, `1.5s`, `0`), with the additional units `d` and `w`. Spaces are
/// allowed around units. A duration that overflows is returned as [`u64::MAX`].
pub fn duration_ms(text: &str) -> Option<u64> {
    let text = text.trim();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let mut total_ns: u128 = 0;
    loop {
        let (number, tail) = split_number(rest);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit_ns = match unit.trim() {
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" => 86_400_000_000_000,
            "w" => 604_800_000_000_000,
            _ => return None,
        };
        total_ns = total_ns.saturating_add(multiply(number, unit_ns)?);
        rest = tail;
        if rest.is_empty() {
            return Some(u64::try_from(total_ns.div_ceil(1_000_000)).unwrap_or(u64::MAX));
        }
    }
}

/// Like [`duration_ms`], but a number without a unit counts seconds.
pub fn duration_or_seconds_ms(text: &str) -> Option<u64> {
    duration_ms(text).or_else(|| {
        let is_bare = text.ends_with(is_numeric) && !text.contains(char::is_alphabetic);
        duration_ms(&format!("{text}s")).filter(|_| is_bare)
    })
}

/// Parses the time to live of a lease, which is a whole number of seconds.
pub fn ttl_seconds(text: &str) -> Option<i64> {
    let ms = duration_or_seconds_ms(text).filter(|ms| ms % 1000 == 0)?;
    i64::try_from(ms / 1000).ok()
}

/// Parses a size into bytes, rounded up.
///
/// The syntax is that of Kubernetes (`8Gi`, `1.5M`), optionally with a `B` and a space (`1.5 KiB`).
pub fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = split_number(text.trim());
    let unit = unit.trim_start();
    let (base, prefix): (u128, _) = match unit.strip_suffix('B').unwrap_or(unit).as_bytes() {
        [] => return multiply(number, 1)?.try_into().ok(),
        [prefix, b'i'] => (1024, *prefix),
        [b'k'] => (1000, b'K'),
        [prefix] => (1000, *prefix),
        _ => return None,
    };
    let (power, _) = (1..).zip(b"KMGTP").find(|(_, known)| **known == prefix)?;
    multiply(number, base.pow(power))?.try_into().ok()
}

fn is_numeric(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_numeric(c)).unwrap_or(text.len()))
}

/// Multiplies a decimal number by `unit`. The result is rounded up, and saturates.
fn multiply(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() || fraction.contains('.') {
        return None;
    }
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let value = |digits: &str| match digits {
        "" => 0,
        _ => digits.parse().unwrap_or(u128::MAX),
    };
    let part = (value(fraction) * unit).div_ceil(10_u128.pow(fraction.len() as u32));
    Some(value(whole).saturating_mul(unit).saturating_add(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_in_go_syntax_plus_days_and_weeks() {
        for (text, ms) in [
            ("+1h", 3_600_000),
            ("30m1h", 5_400_000),
            ("1h 30 m ", 5_400_000),
            ("1.5h", 5_400_000),
            (".5s", 500),
            ("1.s", 1_000),
            ("1\u{b5}s", 1),
            ("0", 0),
            ("1w1d", 691_200_000),
            ("99999999999999999999999999999999999999999999h", u64::MAX),
            ("0.99999999999999999999999999999999999999999h", 3_600_000),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in "|+|.|.h|1|1.5|1e9s|1H|1h-5m|-1h|1..5h|1,5h|1 1h|\u{661}h".split('|') {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn a_ttl_is_whole_seconds() {
        let parsed = ["30", "1m30s", "1.5", "500ms", "1m30", "-1"].map(ttl_seconds);
        assert_eq!(parsed, [Some(30), Some(90), None, None, None, None]);
    }

    #[test]
    fn sizes_parse_as_kubernetes_quantities_with_an_optional_b_suffix() {
        for (text, size) in [
            ("12", 12),
            ("12 B", 12),
            ("1.5 KiB", 1536),
            ("8Gi", 8 << 30),
            ("2k", 2000),
            ("500MB", 500_000_000),
        ] {
            assert_eq!(bytes(text), Some(size), "{text}");
        }
        for text in "|Gi|.|-1Gi|1e3|1m|8gb|1,5Gi|99999999999Pi".split('|') {
            assert_eq!(bytes(text), None, "{text}");
        }
    }
}
