//! The `quorate` binary. Its code is in `quorate-cli`, a separate package so that it can be
//! optimized for size while the program is linked for speed.

/// mimalloc returns freed memory to the OS, for example after a million keys are deleted.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate_cli::main()
}
