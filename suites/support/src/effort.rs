//! Chooses between the short and the exhaustive form of a slow test.

/// The environment variable that enables the exhaustive forms of slow tests.
pub const EXHAUSTIVE: &str = "QUORATE_TEST_EXHAUSTIVE";

/// Returns `exhaustive` if [`EXHAUSTIVE`] is set, and otherwise `short`.
pub fn choose<T>(short: T, exhaustive: T) -> T {
    match std::env::var_os(EXHAUSTIVE) {
        Some(_) => exhaustive,
        None => short,
    }
}
