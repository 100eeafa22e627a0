//! Entry points into the node crate: `quorate node` and `quorate wal inspect`.
//!
//! These functions only pass arguments on and map the result to an exit code. Client commands do
//! not use them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::ControlFlow;
use std::path::{Component, Path};
use std::process::ExitCode;

pub use quorate_node::flags::CalledAs;
use quorate_node::flags::{self, LogConfig};
use quorate_node::{NodeOptions, logging};

use super::wal::{WalArgs, WalCommand};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::Printer;
use crate::output::text::printable;

const WAL_DIR: &str = "wal";
/// Images before 0.3.0 started in `/`, so a relative `--data-dir` can mean a volume there.
const IMAGE_WORKING_DIR: &str = "var/lib/etcd";

/// Runs a member with the given flags until it is stopped. Invalid flags result in the same exit
/// code as in etcd.
pub fn node(called_as: CalledAs, args: &[OsString]) -> Result<ExitCode, Failure> {
    let args = args
        .iter()
        .map(|arg| {
            let text = arg.to_str().map(str::to_owned);
            text.ok_or_else(|| {
                let shown = arg.display();
                Failure::usage(format!("the argument {shown} is not valid UTF-8"))
            })
        })
        .collect::<Result<Vec<_>, _>>()?;
    // Skip variables that are not UTF-8, because they cannot be valid settings.
    let env: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    match flags::parse_options(called_as, &args, &env) {
        Ok(ControlFlow::Break(text)) => {
            print!("{text}");
            Ok(ExitCode::SUCCESS)
        }
        Ok(ControlFlow::Continue((options, log))) => run(options, &log),
        Err(error) => {
            eprintln!("quorate node: {}", printable(&error.to_string()));
            Ok(ExitCode::from(error.exit_code))
        }
    }
}

fn run(mut options: NodeOptions, log: &LogConfig) -> Result<ExitCode, Failure> {
    // Huge pages double a member's memory under load, and zeroing them cancels their speedup. If a
    // sandbox denies this call, the member only uses more memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    logging::init(log)
        .map_err(|error| Failure::refused(format!("cannot open the log: {error}")))?;
    let here = std::env::current_dir().unwrap_or_default();
    if is_on_an_image_volume(Path::new("/"), &here, &options.config.data_dir) {
        std::env::set_current_dir("/")
            .map_err(|error| Failure::refused(format!("cannot change to /: {error}")))?;
    }
    // The member runs its heavy work on dedicated threads. This thread only waits for signals.
    let runtime = crate::runtime()?;
    options.owns_process = true;
    match runtime.block_on(quorate_node::run_with(options)) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) if error.exit_code() == 4 => {
            Err(Failure::DataDirectory(format!("cannot run: {error}")))
        }
        Err(error) => Err(Failure::refused(format!("cannot run: {error}"))),
    }
}

/// Returns whether this is the image, and a relative data directory starts with a directory that
/// only `root` has. A host can have the same working directory, but it also has a shell.
fn is_on_an_image_volume(root: &Path, here: &Path, data_dir: &Path) -> bool {
    if here != root.join(IMAGE_WORKING_DIR) || root.join("bin/sh").exists() {
        return false;
    }
    let first = data_dir.components().find(|it| *it != Component::CurDir);
    let Some(Component::Normal(name)) = first else {
        return false;
    };
    root.join(name).is_dir() && !here.join(name).exists()
}

/// Prints a summary of the write-ahead log of a stopped member.
pub fn wal(args: &WalArgs, common: &Common) -> Result<(), Failure> {
    let WalCommand::Inspect { dir } = &args.command;
    let shown = dir.display();
    if !dir.join(WAL_DIR).is_dir() {
        return Err(Failure::usage(format!(
            "{shown} has no {WAL_DIR:?} directory. Specify a member's data directory. For \
             `quorate up`, that is slot-N/volume/data."
        )));
    }
    let report = quorate_node::inspect(dir)
        .map_err(|error| Failure::refused(format!("cannot read {shown}: {error}.")))?;
    let printer = Printer::new(common, Format::Table);
    match printer.format() {
        Format::Json => {
            let document = serde_json::to_value(&report).map_err(|error| {
                Failure::refused(format!("cannot encode the report as JSON: {error}"))
            })?;
            printer.json(&document)?;
        }
        Format::Table | Format::Simple => printer.raw(report.to_string().as_bytes())?,
    }
    match report.refused {
        None if report.damaged_files.is_empty() && report.damaged.is_empty() => Ok(()),
        None => Err(Failure::DataDirectory(
            "this directory is damaged. Start its member, which repairs it if there is an intact \
             copy. Otherwise, restore a backup."
                .to_owned(),
        )),
        Some(why) => Err(Failure::DataDirectory(format!(
            "a member cannot start from this directory: {why}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_data_directory_stays_on_the_volume_of_an_earlier_image() {
        let root = tempfile::tempdir().unwrap();
        let here = root.path().join("var/lib/etcd");
        for dir in ["data", "both", "var/lib/etcd/both"] {
            std::fs::create_dir_all(root.path().join(dir)).unwrap();
        }
        let moves = |dir: &str| is_on_an_image_volume(root.path(), &here, Path::new(dir));
        assert!(moves("data") && moves("./data/m1"));
        assert!(!moves("default.etcd") && !moves("both") && !moves("/data"));
        std::fs::create_dir_all(root.path().join("bin/sh")).unwrap();
        assert!(!moves("data"), "this is a host");
    }
}
