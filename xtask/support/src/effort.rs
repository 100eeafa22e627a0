//! Chooses between the short and the exhaustive form of a slow test.

/// Set this variable to run the exhaustive forms. CI does so in rotation.
pub const EXHAUSTIVE: &str = "QUORATE_TEST_EXHAUSTIVE";

/// Returns the value for this run, such as a number of seeds or a stride.
pub fn choose<T>(short: T, exhaustive: T) -> T {
    match std::env::var_os(EXHAUSTIVE) {
        Some(_) => exhaustive,
        None => short,
    }
}
