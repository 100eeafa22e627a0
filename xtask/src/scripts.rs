//! `cargo xtask lint-scripts`: lints and type-checks the files that are not written in Rust.
//!
//! Tests are linted but not type-checked. The files in `xtask/lint/exempt.txt` are not checked. A
//! tool is installed only when there is a file for it.

use anyhow::{Context, Result, ensure};
use quorate_support::{conda, go, packages, shell};
use std::path::Path;

const CONFIG: &str = "xtask/lint";

pub fn run() -> Result<()> {
    let exempt = shell::read(&shell::root().join(CONFIG).join("exempt.txt"))?;
    let listed = ["ls-files", "--cached", "--others", "--exclude-standard"];
    let listed = shell::output("git", &listed)?;
    let listed = listed
        .lines()
        .filter(|file| shell::root().join(file).exists());
    let listed: Vec<&str> = listed.collect();
    let with = |endings| select(&listed, &exempt, endings);
    python(&with(&[".py"]))?;
    with(&[".go"]).into_iter().try_for_each(go_file)?;
    javascript(&with(&[".js", ".mjs", ".cjs", ".jsx", ".ts", ".tsx"]))?;
    packages::need("shellcheck", "shellcheck")?;
    let actionlint = conda::required("actionlint", "1.7.12", "actionlint")?;
    shell::run(&actionlint.to_string_lossy(), &[])?;
    let options = ["-std=gnu23", "-fsyntax-only", "-Wall", "-Wextra", "-Werror"];
    check(Path::new("cc"), &options, &with(&[".c"]))?;
    let shell_scripts = with(&[".sh", ".ci/run", "/postinst", "/prerm"]);
    check(
        Path::new("shellcheck"),
        &["--external-sources"],
        &shell_scripts,
    )
}

fn select<'a>(files: &[&'a str], exempt: &str, endings: &[&str]) -> Vec<&'a str> {
    let is_selected = |file: &&str| {
        endings.iter().any(|ending| file.ends_with(ending)) && !exempt.lines().any(|it| it == *file)
    };
    files.iter().copied().filter(is_selected).collect()
}

fn sources<'a>(files: &[&'a str]) -> Vec<&'a str> {
    let is_test = |file: &str| {
        let mut parts = file.split('/');
        parts.any(|part| part == "tests" || part.starts_with("test_") || part.contains(".test."))
    };
    files
        .iter()
        .copied()
        .filter(|file| !is_test(file))
        .collect()
}

/// Runs a tool on the files, if there are any.
fn check(program: &Path, options: &[&str], files: &[&str]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    shell::run(&program.to_string_lossy(), &[options, files].concat())
}

fn python(files: &[&str]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    packages::need("python3", "python3-venv")?;
    let venv = shell::target().join("lint/python");
    shell::run("python3", &["-m", "venv", &venv.to_string_lossy()])?;
    let requirements = format!("{CONFIG}/requirements.txt");
    check(
        &venv.join("bin/pip"),
        &["install", "--quiet", "-r"],
        &[&requirements],
    )?;
    check(&venv.join("bin/ruff"), &["check", "--no-cache"], files)?;
    // Imports of exempt files are followed, but errors in those files are not reported.
    let options = [
        "--strict",
        "--follow-imports=silent",
        "--ignore-missing-imports",
        "--cache-dir=/dev/null",
    ];
    let mypy = |file: &&str| check(&venv.join("bin/mypy"), &options, &[file]);
    sources(files).iter().try_for_each(mypy)
}

/// `go vet` also checks the types.
fn go_file(file: &str) -> Result<()> {
    let path = shell::root().join(file);
    let directory = path.parent().context("a file has a directory")?;
    let unformatted = shell::output("gofmt", &["-l", file])?;
    ensure!(
        unformatted.is_empty(),
        "{file} is not formatted: run `gofmt -w {file}`"
    );
    // With the flag of the builds, `go vet` reuses their compiled dependencies.
    let vet = |module: &Path| go::run(module, &["vet", "-mod=readonly", "-trimpath", "."]);
    let mut inside = directory
        .ancestors()
        .take_while(|it| it.starts_with(shell::root()));
    if inside.any(|it| it.join("go.mod").exists()) {
        return vet(directory).map(drop);
    }
    // `go vet` needs a module, so copy a standalone Go file into a temporary one.
    let module = shell::target().join("lint/go");
    std::fs::create_dir_all(&module)?;
    let module_file = format!("module lint\n\ngo {}\n", go::VERSION);
    std::fs::write(module.join("go.mod"), module_file)?;
    std::fs::copy(&path, module.join("main.go"))?;
    go::run(&module, &["mod", "tidy"])?;
    vet(&module).with_context(|| file.to_owned()).map(drop)
}

/// TypeScript files are type-checked by `cargo xtask console check`.
fn javascript(files: &[&str]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    packages::need("npm", "npm")?;
    shell::run(
        "npm",
        &["--prefix", CONFIG, "--silent", "ci", "--ignore-scripts"],
    )?;
    let bin = shell::root().join(CONFIG).join("node_modules/.bin");
    let config = format!("--config={CONFIG}/eslint.config.mjs");
    check(&bin.join("eslint"), &[&config, "--max-warnings=0"], files)?;
    let mut plain = sources(files);
    plain.retain(|file| !file.ends_with(".ts") && !file.ends_with(".tsx"));
    let types = format!("{CONFIG}/node_modules/@types");
    let options = "--allowJs --checkJs --noEmit --strict --skipLibCheck --module nodenext --target es2025 --types node --typeRoots";
    let options = Vec::from_iter(options.split(' ').chain([types.as_str()]));
    check(&bin.join("tsc"), &options, &plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_lint_skips_exempt_files_and_does_not_type_check_tests() {
        let files = ["old.py", "new.py", "tests/new.py", "test_new.py", "new.go"];
        let python = select(&files, "# A comment.\nold.py\n", &[".py"]);
        assert_eq!(python, ["new.py", "tests/new.py", "test_new.py"]);
        assert_eq!(sources(&python), ["new.py"]);
    }
}
