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
    for (path, in_image) in loaded(&shell::output("ldd", &[&built])?)? {
        let bytes = std::fs::read(&path).with_context(|| format!("cannot read {path}"))?;
        libraries.push(File::program(in_image.trim_start_matches('/'), bytes));
    }
    Ok((small, libraries))
}

/// Returns each file in the output of `ldd`, with its path in the image.
///
/// The image has no `ld.so.cache`, so its loader would not find a library in a directory such as
/// `/usr/local/lib`. Every library therefore goes into the directory of libc.
fn loaded(ldd: &str) -> Result<Vec<(String, String)>> {
    let libc = ldd
        .split_whitespace()
        .find_map(|word| word.strip_suffix("/libc.so.6"));
    let mut files = Vec::new();
    for line in ldd.lines() {
        ensure!(!line.contains("not found"), "a library is missing: {line}");
        match Vec::from_iter(line.split_whitespace())[..] {
            [name, "=>", path, ..] => {
                let directory = libc.context("the binary does not use glibc")?;
                files.push((path.to_owned(), format!("{directory}/{name}")));
            }
            [loader, ..] if loader.starts_with('/') => {
                files.push((loader.to_owned(), loader.to_owned()))
            }
            // The kernel provides the vDSO, which has no path.
            _ => {}
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_go_next_to_libc_and_a_missing_one_is_an_error() {
        let ldd = "\tlinux-vdso.so.1 (0x1)\n\tlibgcc_s.so.1 => /usr/local/lib/libgcc_s.so.1 (0x2)\n\
                   \tlibc.so.6 => /lib/libc.so.6 (0x3)\n\t/lib64/ld.so (0x4)\n";
        let expected = [
            ("/usr/local/lib/libgcc_s.so.1", "/lib/libgcc_s.so.1"),
            ("/lib/libc.so.6", "/lib/libc.so.6"),
            ("/lib64/ld.so", "/lib64/ld.so"),
        ];
        let expected = expected.map(|(path, in_image)| (path.to_owned(), in_image.to_owned()));
        assert_eq!(loaded(ldd).expect("all found"), expected);
        assert!(loaded("\tlibz.so => not found\n").is_err());
    }
}
