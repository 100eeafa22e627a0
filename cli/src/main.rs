//! The `quorate` binary.

/// mimalloc returns freed memory to the OS, for example after a million keys are deleted.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::main()
}
