//! Finds the dynamically linked test binary and the libraries that it loads.

use super::archive::File;
use anyhow::{Context, Result, ensure};
use quorate_support::shell;
use std::path::{Path, PathBuf};

/// Returns a stripped copy of the binary that `QUORATE_BIN` names, and its libraries. Without that
/// variable, it uses the debug build.
pub fn program_of_the_tests() -> Result<(PathBuf, Vec<File>)> {
    let built = if let Some(program) = std::env::var_os("QUORATE_BIN") {
        PathBuf::from(program)
    } else {
        shell::run("cargo", &["build", "--locked"])?;
        shell::target().join("debug/quorate")
    };
    with_libraries(&built, "quorate")
}

/// Returns a stripped copy of a binary, which is stored under `name`, and its libraries.
pub fn with_libraries(built: &Path, name: &str) -> Result<(PathBuf, Vec<File>)> {
    let built = built.to_string_lossy();
    let folder = shell::target().join("image");
    std::fs::create_dir_all(&folder)?;
    let small = folder.join(name);
    shell::run(
        "strip",
        &["--output-file", &small.to_string_lossy(), &built],
    )
    .context("is binutils installed?")?;
    let mut libraries = Vec::new();
    for path in loaded(&shell::output("ldd", &[&built])?)? {
        let bytes = std::fs::read(&path).with_context(|| format!("cannot read {path}"))?;
        libraries.push(File::program(path.trim_start_matches('/'), bytes));
    }
    Ok((small, libraries))
}

/// Returns the paths in the output of `ldd`, as in `libc.so.6 => /lib/libc.so.6 (0x…)`. The vDSO,
/// which the kernel provides, has no path.
fn loaded(ldd: &str) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for line in ldd.lines() {
        ensure!(!line.contains("not found"), "a library is missing: {line}");
        let path = line.split_whitespace().find(|word| word.starts_with('/'));
        paths.extend(path.map(str::to_owned));
    }
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ldd_paths_are_collected_and_a_missing_library_is_an_error() {
        let ldd =
            "\tlinux-vdso.so.1 (0x1)\n\tlibc.so.6 => /lib/libc.so.6 (0x2)\n\t/lib64/ld.so (0x3)\n";
        assert_eq!(
            loaded(ldd).expect("all found"),
            ["/lib/libc.so.6", "/lib64/ld.so"]
        );
        assert!(loaded("\tlibz.so => not found\n").is_err());
    }
}
