//! Chooses between the short and the exhaustive form of a slow test.

/// Set this variable to run the exhaustive forms.
pub const EXHAUSTIVE: &str = "QUORATE_TEST_EXHAUSTIVE";
/// Set this variable to a number to run only a sixth of the exhaustive forms, as CI does.
const SHARE: &str = "QUORATE_TEST_SHARE";
const SHARES: usize = 6;

/// Returns the value for this run, such as a number of seeds or a stride.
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
