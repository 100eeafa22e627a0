//! Sizes and durations as users write them.
//!
//! Must not know: which field they are read for.

use quorate_api::units;

/// Parses a size such as `8Gi`, `1.5Ti` or `500M`, in a spelling that Kubernetes accepts too.
pub fn bytes(text: &str) -> Option<u64> {
    let is_quantity = !text.contains(char::is_whitespace) && !text.ends_with(['B', 'K']);
    units::bytes(text).filter(|_| is_quantity)
}

/// Parses a Kubernetes quantity, and returns its value in billionths.
pub fn amount(text: &str) -> Option<i128> {
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, suffix) = text.split_at(digits.unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.len() + fraction.len() == 0 || fraction.len() > 9 {
        return None;
    }
    let scale: i128 = match suffix {
        "n" => 1,
        "u" => 1_000,
        "m" => 1_000_000,
        "" => 1_000_000_000,
        _ => 1_000_000_000 * i128::from(bytes(&format!("1{suffix}"))?),
    };
    let mantissa: i128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    Some(mantissa.checked_mul(scale)? / divisor)
}

/// Formats a size for display, as in `1.5Gi`.
pub fn show_bytes(bytes: u64) -> String {
    for (suffix, unit) in [("Pi", 50), ("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)] {
        if bytes >= 1 << unit {
            let tenths = (u128::from(bytes) * 10) >> unit;
            return match tenths % 10 {
                0 => format!("{}{suffix}", tenths / 10),
                rest => format!("{}.{rest}{suffix}", tenths / 10),
            };
        }
    }
    bytes.to_string()
}

/// Parses a duration such as `15m`, `1h30m` or `90s` into milliseconds.
pub fn duration_ms(text: &str) -> Option<i64> {
    units::duration_ms(text)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed_as_in_kubernetes() {
        for (text, expected) in [
            ("8Gi", Some(8 << 30)),
            ("1.5Gi", Some(3 << 29)),
            ("500M", Some(500_000_000)),
            ("67108864", Some(64 << 20)),
            ("64 Mi", None),
            ("", None),
            ("Gi", None),
            (".", None),
            ("-1Gi", None),
            ("1e3", None),
            ("99999999999Pi", None),
        ] {
            assert_eq!(bytes(text), expected, "{text:?}");
        }
    }

    #[test]
    fn sizes_are_shown_with_at_most_one_decimal() {
        assert_eq!(show_bytes(3 << 29), "1.5Gi");
        assert_eq!(show_bytes(8 << 30), "8Gi");
        assert_eq!(show_bytes(12), "12");
    }

    #[test]
    fn durations_with_units_are_parsed_into_milliseconds() {
        for (text, expected) in [
            ("15m", Some(900_000)),
            ("1h30m", Some(5_400_000)),
            ("90s", Some(90_000)),
            ("", None),
            ("5", None),
            ("1.5d", Some(129_600_000)),
            ("m", None),
            ("-5m", None),
            ("9999999999999999h", None),
        ] {
            assert_eq!(duration_ms(text), expected, "{text:?}");
        }
    }
}
