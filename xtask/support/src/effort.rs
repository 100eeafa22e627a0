//! Chooses between the short and the exhaustive form of a slow test.

/// The environment variable that enables the exhaustive forms of slow tests.
pub const EXHAUSTIVE: &str = "QUORATE_TEST_EXHAUSTIVE";
/// The environment variable whose number selects a sixth of the exhaustive tests, as CI does.
const SHARE: &str = "QUORATE_TEST_SHARE";
const SHARES: usize = 6;

/// Returns `exhaustive` if the calling test must run in its exhaustive form, and otherwise `short`.
pub fn choose<T>(short: T, exhaustive: T) -> T {
    let thread = std::thread::current();
    let own: usize = thread.name().unwrap_or("").bytes().map(usize::from).sum();
    let share = std::env::var(SHARE).ok().and_then(|it| it.parse().ok());
    let is_due = share.is_none_or(|it: usize| it % SHARES == own % SHARES);
    match std::env::var_os(EXHAUSTIVE) {
        Some(_) if is_due => exhaustive,
        _ => short,
    }
}
