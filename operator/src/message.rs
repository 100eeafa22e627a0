//! Limits the length of the messages in a status or an event.

/// Returns at most `length_max` characters of a message. An ellipsis marks a cut.
pub(crate) fn shorten(message: &str, length_max: usize) -> String {
    if message.chars().count() <= length_max {
        return message.to_owned();
    }
    let kept = message.chars().take(length_max.saturating_sub(1));
    kept.chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_above_the_limit_ends_with_an_ellipsis() {
        assert_eq!(shorten("größer", 6), "größer");
        assert_eq!(shorten("größer", 5), "größ…");
    }
}
