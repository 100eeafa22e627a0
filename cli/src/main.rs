//! The `quorate` binary. Its code is in `quorate-cli`, a separate package so that it can be
//! optimized for size while the program is linked for speed.

/// mimalloc returns freed memory to the OS, for example after a million keys are deleted.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    #[cfg(target_os = "linux")]
    return_memory_promptly();
    quorate_cli::main()
}

/// By default, mimalloc returns only whole huge pages, after four seconds. A member has no huge
/// pages, and it rejects writes when its memory is nearly used. So return any page after a second.
#[cfg(target_os = "linux")]
fn return_memory_promptly() {
    use mimalloc::sys::{mi_option_allow_thp, mi_option_arena_purge_mult};

    const MAY_SPLIT_HUGE_PAGES: std::ffi::c_long = 1;
    mimalloc::option_set(mi_option_allow_thp, MAY_SPLIT_HUGE_PAGES);
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
}
