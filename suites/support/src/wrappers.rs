//! Creates programs that start a server with a slow disk, a small volume, another number of cores,
//! a memory limit or its own group.

use crate::cluster::Server;
use crate::shell;
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The file name of the library that [`with_cores`] preloads.
pub const CORES_LIBRARY: &str = "cores.so";

/// Delays each sync by the milliseconds in the file `DATA_DIR.delay`, while that exists.
///
/// Unless `megabytes_per_s` is 0, each process also gets a modeled disk with that bandwidth.
pub fn with_delays(server: &Server, dir: &Path, megabytes_per_s: u32) -> Result<Server> {
    let program = dir.join(format!("{}-with-delays", server.name));
    let define = format!("-DPROGRAM=\"{}\"", server.program.display());
    let bandwidth = format!("-DBYTES_PER_US={megabytes_per_s}");
    compile("syncs.c", &["-pthread", &define, &bandwidth], &program)?;
    Ok(running(server, program))
}

/// Wraps a server so that it has a 200 MiB volume at `data`, in a private mount namespace.
pub fn on_a_volume(server: &Server, data: &Path) -> Result<Server> {
    shell::output("unshare", &["-rm", "true"])
        .context("a small volume needs a mount namespace: run as root, or allow user namespaces")?;
    fs::create_dir_all(data)?;
    let mount = "mount -t tmpfs -o size=200m none \"$0\" && exec \"$@\"";
    let prefix = format!("unshare -rm sh -c '{mount}' {data:?}");
    prefixed(server, &prefix, data.with_extension("on-a-volume"))
}

/// Lets a dynamically linked server see this many cores. It still runs on the real ones.
pub fn with_cores(server: &Server, dir: &Path, cores: u32) -> Result<Server> {
    let library = dir.join(CORES_LIBRARY);
    let define = format!("-DCORES={cores}");
    compile("cores.c", &["-shared", "-fPIC", &define], &library)?;
    let prefix = format!("env LD_PRELOAD={library:?}");
    prefixed(server, &prefix, dir.join("with-cores"))
}

/// Makes the runtime of a Go server keep its memory below this many MiB.
pub fn with_go_memory_limit(server: &Server, dir: &Path, mib: u32) -> Result<Server> {
    let prefix = format!("env GOMEMLIMIT={mib}MiB");
    prefixed(server, &prefix, dir.join("with-memory-limit"))
}

/// Runs the member `mN` with the group ID `first_group + N`, by which a firewall can recognize it.
pub fn in_own_group(server: &Server, dir: &Path, first_group: usize) -> Result<Server> {
    let find = "for arg; do case $arg in --name=m*) slot=${arg#--name=m};; esac; done";
    let start = format!("exec setpriv --clear-groups --regid=$(({first_group} + slot)) \"$@\"");
    let prefix = format!("sh -c '{find}; {start}' sh");
    prefixed(server, &prefix, dir.join("in-own-group"))
}

/// Compiles a C file of this directory.
pub(crate) fn compile(source: &str, flags: &[&str], output: &Path) -> Result<()> {
    output.parent().map(fs::create_dir_all).transpose()?;
    let source = shell::root().join("suites/support/src").join(source);
    let paths = ["-o", &output.to_string_lossy(), &source.to_string_lossy()];
    shell::output("cc", &[&["-std=gnu23"], flags, &paths].concat()).map(drop)
}

fn prefixed(server: &Server, prefix: &str, script: PathBuf) -> Result<Server> {
    let text = format!("#!/bin/sh\nexec {prefix} {:?} \"$@\"\n", server.program);
    fs::write(&script, text)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o700))?;
    Ok(running(server, script))
}

fn running(server: &Server, program: PathBuf) -> Server {
    Server {
        program,
        ..server.clone()
    }
}
