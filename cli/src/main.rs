//! The `quorate` binary.

/// mimalloc lets a member release the memory of a million deleted and compacted keys.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::main()
}
