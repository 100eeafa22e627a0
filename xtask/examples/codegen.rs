//! Generates Rust types, clients and descriptors from `api/proto`, for `cargo xtask codegen`.
//!
//! The output is committed in `api/src/gen`, so that building Quorate needs no code generator. With
//! `--check`, it compares the output and writes nothing. It is a Cargo example so that `xtask` does
//! not depend on the protobuf compiler.

use anyhow::{Context, Result, bail};
use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet};
use quorate_support::shell;
use std::fs;
use std::path::Path;

/// The files to compile, relative to `api/proto`. Their imports are included automatically.
const PROTOS: [&str; 13] = [
    "mvccpb/kv.proto",
    "authpb/auth.proto",
    "etcdserverpb/rpc.proto",
    "v3lockpb/v3lock.proto",
    "v3electionpb/v3election.proto",
    "quorate/admin/v1/admin.proto",
    "quorate/backup/v1/backup.proto",
    "quorate/history/v1/history.proto",
    "quorate/keyspace/v1/keyspace.proto",
    "quorate/upgrade/v1/upgrade.proto",
    "quorate/inspect/v1/inspect.proto",
    "quorate/switch/v1/switch.proto",
    "otlp/trace.proto",
];

/// Packages that need server traits. etcd's services are routed by `node/src/server/grpc/mod.rs`.
const SERVED_BY_TONIC: [&str; 2] = ["quorate.admin.v1", "quorate.switch.v1"];

/// Fields whose etcd spelling gives an unreadable Rust name, and their Rust names. The wire format
/// uses field numbers, and the descriptors keep the original names for reflection and JSON.
const RENAMED: [(&str, &str); 2] = [("peerURLs", "peer_urls"), ("clientURLs", "client_urls")];

fn main() -> Result<()> {
    let check = std::env::args().any(|argument| argument == "--check");
    let root = shell::root();
    let committed = root.join("api/src/gen");
    let fresh = root.join("target/codegen");
    if fresh.exists() {
        fs::remove_dir_all(&fresh).context("clearing target/codegen")?;
    }
    fs::create_dir_all(&fresh).context("creating target/codegen")?;
    generate(&root.join("api/proto"), &fresh)?;

    if check {
        return compare(&fresh, &committed);
    }
    fs::create_dir_all(&committed).context("creating api/src/gen")?;
    for name in names(&committed)? {
        fs::remove_file(committed.join(&name)).with_context(|| format!("removing {name}"))?;
    }
    for name in names(&fresh)? {
        fs::copy(fresh.join(&name), committed.join(&name))
            .with_context(|| format!("writing api/src/gen/{name}"))?;
    }
    Ok(())
}

fn generate(protos: &Path, out: &Path) -> Result<()> {
    let mut compiler = protox::Compiler::new([protos]).context("opening api/proto")?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(PROTOS).context("compiling api/proto")?;
    let set = compiler.file_descriptor_set();

    let mut descriptors = set.clone();
    // The client port, which uses the descriptors, serves neither of these.
    let unserved = ["otlp", "quorate.switch.v1"];
    descriptors
        .file
        .retain(|file| !unserved.contains(&file.package()));
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let mut named = set;
    for file in &mut named.file {
        file.message_type.iter_mut().for_each(rename_fields);
    }
    // Generate all packages with servers, and then overwrite those that need only clients.
    for served in [true, false] {
        let files = named.file.iter();
        let files = files.filter(|file| served || !SERVED_BY_TONIC.contains(&file.package()));
        let part = FileDescriptorSet {
            file: files.cloned().collect(),
        };
        tonic_prost_build::configure()
            .build_client(true)
            .build_server(served)
            .bytes(".")
            .btree_map(".quorate")
            .emit_rerun_if_changed(false)
            .out_dir(out)
            .compile_fds(part)
            .context("generating Rust")?;
    }
    Ok(())
}

fn rename_fields(message: &mut DescriptorProto) {
    for field in &mut message.field {
        if let Some((_, rust)) = RENAMED.iter().find(|(etcd, _)| *etcd == field.name()) {
            field.name = Some((*rust).to_owned());
        }
    }
    message.nested_type.iter_mut().for_each(rename_fields);
}

fn compare(fresh: &Path, committed: &Path) -> Result<()> {
    let new = names(fresh)?;
    let old = names(committed)?;
    let mut stale: Vec<&String> = old.iter().filter(|name| !new.contains(name)).collect();
    for name in &new {
        let same =
            old.contains(name) && fs::read(fresh.join(name))? == fs::read(committed.join(name))?;
        if !same {
            stale.push(name);
        }
    }
    if !stale.is_empty() {
        bail!("api/src/gen is out of date ({stale:?}): run `cargo xtask codegen` and commit");
    }
    Ok(())
}

fn names(dir: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("listing {}", dir.display()))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}
