//! Limits the length of the messages in a status or an event.

/// The schema's limit for the message of a condition, in characters.
pub(crate) const CONDITION_LENGTH_MAX: usize = 2_048;

const ELLIPSIS: char = '…';

/// Returns at most `length_max` characters of a message. An ellipsis marks a cut.
pub(crate) fn shorten(message: &str, length_max: usize) -> String {
    if message.chars().count() <= length_max {
        return message.to_owned();
    }
    let kept = message.chars().take(length_max.saturating_sub(1));
    kept.chain([ELLIPSIS]).collect()
}

/// Like [`shorten`], for a limit in bytes. It cuts between characters.
pub(crate) fn shorten_to_bytes(message: &str, bytes_max: usize) -> String {
    if message.len() <= bytes_max {
        return message.to_owned();
    }
    let end = message.floor_char_boundary(bytes_max.saturating_sub(ELLIPSIS.len_utf8()));
    format!("{}{ELLIPSIS}", &message[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_above_the_limit_ends_with_an_ellipsis() {
        assert_eq!(shorten("größer", 6), "größer");
        assert_eq!(shorten("größer", 5), "größ…");
    }

    #[test]
    fn ellipsis_counts_toward_a_limit_in_bytes() {
        assert_eq!(shorten_to_bytes("größer", 8), "größer");
        assert_eq!(shorten_to_bytes("größer", 7), "grö…");
        assert_eq!(shorten_to_bytes("größer", 6), "gr…");
    }
}
