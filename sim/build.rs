//! Lists the coverage probes (marks) in the sources, so that the simulator can report unreached
//! ones. It also passes on the optimization level, which the simulator prints.

use std::path::Path;
use std::{env, fs, io};

/// The source directories that are searched for `mark!` coverage probes.
const FOLDERS: [&str; 6] = [
    "../raft/src",
    "../node/storage/src",
    "../node/kv/src",
    "../node/member/src",
    "../node/backup/src",
    "src",
];

fn main() -> io::Result<()> {
    let level = env::var("OPT_LEVEL").expect("cargo sets it");
    println!("cargo::rustc-env=OPT_LEVEL={level}");
    let mut names = Vec::new();
    for folder in FOLDERS {
        println!("cargo::rerun-if-changed={folder}");
        collect(Path::new(folder), &mut names)?;
    }
    names.sort();
    let out = env::var_os("OUT_DIR").expect("cargo names it");
    fs::write(Path::new(&out).join("marks.txt"), names.join("\n"))
}

fn collect(path: &Path, names: &mut Vec<String>) -> io::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| collect(&entry?.path(), names));
    }
    if path.extension().is_some_and(|extension| extension == "rs") {
        for arguments in fs::read_to_string(path)?.split("mark!(").skip(1) {
            let quoted = arguments.trim_start().strip_prefix('"');
            names.extend(quoted.and_then(|rest| Some(rest.split_once('"')?.0.to_owned())));
        }
    }
    Ok(())
}
