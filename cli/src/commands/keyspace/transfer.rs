//! `quorate keyspace import` and `export`: convert between a keyspace and an etcd snapshot.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_api::keyspace::v1::cursor::Position;
use quorate_api::keyspace::v1::move_request::{Empty, Import, Prepare, Serve, Step};
use quorate_api::keyspace::v1::{self as pb, Stage};
use quorate_backup::Scratch;
use quorate_backup::restore::Observer;
use quorate_node::snapshot::{Format, Snapshot, Spool};
use quorate_operator::partitions::Side as _;
use ring::rand::{SystemRandom, generate};

use super::listing::warn_if_full;
use super::moving::{patient, require_level};
use super::{Limits, Named, find, list, require_active, save, stored_prefix, warn_of_partitions};
use crate::client::Client;
use crate::commands::backup::archive;
use crate::commands::backup::snapshot::export;
use crate::commands::backup::snapshot::part::Part;
use crate::commands::backup::snapshot::source::failed;
use crate::failure::Failure;
use crate::options::Common;
use crate::output::{counted, progress};

/// An import runs as a keyspace move with this ID, so a retry recognizes its own unfinished copy.
pub(super) const IMPORT_ID: u64 = u64::MAX;
/// The most bytes and entries in one imported page. A single key may exceed the byte limit.
const PAGE_BYTES_MAX: usize = 512 << 10;
const PAGE_ITEMS_MAX: usize = 2048;
/// The bytes that an entry adds to a page, in addition to its key and its value.
const ENTRY_BYTES: usize = 64;
/// The number of keys per read from the snapshot.
const READ_KEYS: i64 = 64;

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  quorate keyspace import shop etcd.db --client shop --quota 512Mi

The new keyspace gets the current keys with their revisions and leases, but no history, users or \
roles. The cluster's revision rises above any that the snapshot's cluster can have reached. If \
the command is interrupted, run it again.")]
pub struct ImportArgs {
    #[command(flatten)]
    keyspace: Named,
    /// A snapshot of etcd, or of Quorate without keyspaces. It is unpacked in $TMPDIR.
    file: PathBuf,
    /// Accept a file without a checksum, such as member/snap/db of a stopped etcd member.
    #[arg(long)]
    skip_hash_check: bool,
    /// A user name or certificate common name to confine to the keyspace. Can be repeated.
    #[arg(long = "client", value_name = "NAME")]
    clients: Vec<String>,
    #[command(flatten)]
    limits: Limits,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  quorate keyspace suspend shop && quorate keyspace export shop etcd.db

The file has the current keys without their prefix, with their revisions and leases. etcdutl, \
`quorate snapshot restore` and `quorate keyspace import` read it.")]
pub struct ExportArgs {
    #[command(flatten)]
    keyspace: Named,
    /// The file to write. An existing file is replaced.
    file: PathBuf,
}

pub async fn import(args: ImportArgs, common: &Common) -> Result<(), Failure> {
    let (name, client) = (&*args.keyspace.name, Client::new(&patient(common))?);
    let listed = list(&client, name).await?;
    require_level(&listed, "an import")?;
    if listed
        .keyspaces
        .iter()
        .any(|it| it.move_id != IMPORT_ID || it.stage() != Stage::Filling)
    {
        return Err(Failure::refused(format!(
            "keyspace {name} already exists. Remove it first, or choose another name."
        )));
    }
    let mut scratch = unpack(&args.file, !args.skip_hash_check).await?;
    let reader = scratch.reader()?;
    if reader.keyspaces().all().len() > 0 {
        return Err(Failure::refused(
            "the snapshot has keyspaces, so one tenant would get the keys of all. Use a file of \
             `quorate keyspace export`, or `quorate keyspace restore`.",
        ));
    }
    let mut settings = pb::Settings {
        clients: args.clients,
        ..pb::Settings::default()
    };
    args.limits.apply(&mut settings);
    let generation = listed.keyspaces.first().map_or(0, |it| it.generation);
    let mut target = Target {
        client,
        name,
        generation,
    };
    let random = generate::<[u8; 8]>(&SystemRandom::new());
    let random = random.map_err(|_| Failure::refused("the system has no random numbers."))?;
    let identity = u64::from_le_bytes(random.expose()).max(1);
    target
        .step(Step::Prepare(Prepare {
            identity,
            progress: exact(),
            ..Prepare::default()
        }))
        .await?;
    if let Err(failure) = target.fill(&mut scratch, settings).await {
        let remedy = match target.step(Step::Discard(Empty {})).await {
            Ok(()) => "Nothing was imported".to_owned(),
            Err(_) => {
                format!("Repeat the command, or run `quorate keyspace remove {name} --delete-keys`")
            }
        };
        return Err(failure.and(&remedy));
    }
    warn_if_full(&find(&target.client, name).await?);
    let (keys, leases) = (reader.keys_total() as usize, reader.leases_total() as usize);
    eprintln!(
        "Imported {} and {} of revision {}.",
        counted(keys, "key"),
        counted(leases, "lease"),
        reader.revision()
    );
    Ok(())
}

async fn unpack(file: &Path, needs_checksum: bool) -> Result<Scratch, Failure> {
    let path = file.to_owned();
    let job = move || {
        let scratch = archive::scratch()?;
        let _spinner = progress::spinner("Reading the snapshot");
        let unpacked =
            Snapshot::open(&path, needs_checksum).and_then(|it| it.unpack(scratch.destination()));
        Ok(unpacked.map(|()| scratch))
    };
    archive::blocking(job)
        .await?
        .map_err(|error| failed(file, &error))
}

fn exact() -> Option<pb::Progress> {
    Some(pb::Progress {
        exact: true,
        ..pb::Progress::default()
    })
}

struct Target<'a> {
    client: Client,
    name: &'a str,
    /// The keyspace's generation after our last call. If another import changes it, the next fails.
    generation: u64,
}

impl Target<'_> {
    async fn step(&mut self, step: Step) -> Result<(), Failure> {
        let request = pb::MoveRequest {
            name: self.name.to_owned(),
            generation: self.generation,
            move_id: IMPORT_ID,
            step: Some(step),
        };
        self.generation = super::moving::step(&self.client, request).await?.generation;
        Ok(())
    }

    async fn send(&mut self, page: pb::Page) -> Result<(), Failure> {
        self.step(Step::Import(Import {
            page: Some(page),
            progress: exact(),
        }))
        .await
    }

    async fn fill(&mut self, scratch: &mut Scratch, settings: pb::Settings) -> Result<(), Failure> {
        let name = self.name.to_owned();
        save(&self.client, name, self.generation, settings).await?;
        self.generation = find(&self.client, self.name).await?.generation;
        let reader = scratch.reader()?;
        let leases = reader.leases().into_iter().map(|(id, lease)| pb::Lease {
            id: id.0,
            ttl: lease.ttl,
        });
        self.copy(scratch, &Vec::from_iter(leases)).await?;
        self.step(Step::Serve(Serve {
            above_revision: reader.revision().0,
            above_all: true,
        }))
        .await
    }

    /// Sends the leases and then the keys, in pages. `leases` must be sorted by ID.
    async fn copy(&mut self, scratch: &mut Scratch, leases: &[pb::Lease]) -> Result<(), Failure> {
        for some in leases.chunks(PAGE_ITEMS_MAX) {
            self.send(pb::Page {
                leases: some.to_vec(),
                ..pb::Page::default()
            })
            .await?;
        }
        let (prefix, _spinner) = (stored_prefix(self.name), progress::spinner("Importing"));
        let (mut page, mut bytes, mut from) = (pb::Page::default(), 0, Some(vec![0]));
        while let Some(key) = from {
            let found = scratch.range(key.into(), vec![0].into(), READ_KEYS)?;
            from = found
                .kvs
                .last()
                .filter(|_| found.more)
                .map(|last| [&last.key[..], &[0]].concat());
            for kv in found.kvs {
                let entry_bytes = ENTRY_BYTES + prefix.len() + kv.key.len() + kv.value.len();
                if bytes + entry_bytes > PAGE_BYTES_MAX || page.entries.len() == PAGE_ITEMS_MAX {
                    self.send(std::mem::take(&mut page)).await?;
                    bytes = 0;
                }
                bytes += entry_bytes;
                let lease = leases
                    .binary_search_by_key(&kv.lease, |it| it.id)
                    .ok()
                    .map(|at| leases[at]);
                page.leases.extend(lease);
                page.entries.push(pb::Entry {
                    key: [prefix.as_bytes(), &kv.key].concat().into(),
                    value: kv.value,
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                    version: kv.version,
                    lease: lease.map_or(0, |it| it.id),
                });
            }
        }
        self.send(page).await
    }
}

pub async fn export(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    let (name, file) = (args.keyspace.name, args.file);
    // Report an invalid path before the slow export starts.
    drop(Part::new(&file).map_err(|error| failed(&file, &error))?);
    let mut client = Client::new(&patient(common))?;
    let keyspace = find(&client, &name).await?;
    let listed = list(&client, &name).await?;
    require_level(&listed, "an export")?;
    require_active(&keyspace)?;
    warn_of_partitions(&keyspace);
    let mut spool = Spool::new().map_err(|error| failed(&file, &error))?;
    let prefix = stored_prefix(&name);
    let mut from = Some(pb::Cursor {
        position: Some(Position::Key(Default::default())),
    });
    let spinner = progress::spinner("Reading the keyspace");
    while from.is_some() {
        let (name, revision) = (name.clone(), listed.revision);
        let request = pb::ExportRequest {
            name,
            revision,
            from,
            since: 0,
            bytes_max: u64::MAX,
            exact: true,
        };
        let read = client.export(request).await?;
        let mut page = read.page.ok_or_else(|| {
            Failure::refused("the cluster has compacted the revision of the export. Try again, or keep more history.")
        })?;
        page.entries
            .iter_mut()
            .for_each(|entry| entry.key = entry.key.slice(prefix.len()..));
        spool.add(&page).map_err(|error| failed(&file, &error))?;
        from = read.next;
    }
    drop(spinner);
    let (target, revision) = (file.clone(), listed.revision.cast_unsigned());
    let job = move |observer: Observer<'_>| {
        let scratch = archive::scratch()?;
        Ok(match spool.finish(scratch.destination(), revision) {
            Ok(()) => {
                let store = scratch.destination().open()?;
                export::write(&store, &target, Format::Etcd, observer)
            }
            Err(error) => Err(error),
        })
    };
    let part = archive::work("Exporting", job)
        .await?
        .map_err(|error| failed(&file, &error))?;
    if keyspace.settings.is_none_or(|it| !it.suspended) {
        eprintln!(
            "Warning: the keyspace is not suspended, so its clients may see revisions after {revision}. \
             Give etcdutl --bump-revision and --mark-compacted when you restore the file."
        );
    }
    export::finish(part, &file, common)
}
