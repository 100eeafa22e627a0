//! `quorate keyspace import`: creates a keyspace from an etcd snapshot.
//!
//! The space, the clients and the lease IDs are checked before the first key is sent, and the
//! clients are confined only after the last one. A failed import therefore changes no access.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_api::etcdserverpb::LeaseLeasesRequest;
use quorate_api::keyspace::v1::move_request::{Empty, Import, Prepare, Step};
use quorate_api::keyspace::v1::{self as pb, Stage};
use quorate_backup::Scratch;
use quorate_node::snapshot::Snapshot;
use ring::rand::{SystemRandom, generate};

use super::listing::warn_if_full;
use super::moving::{patient, require_level, serve_after_loss};
use super::{Limits, Named, find, list, save, stored_prefix};
use crate::client::{Client, rpc};
use crate::commands::backup::archive;
use crate::commands::backup::snapshot::source::failed;
use crate::failure::Failure;
use crate::input::revisions::LongRevisions;
use crate::options::Common;
use crate::output::{counted, progress, size};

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
    /// Give the leases new IDs, as for a copy of a keyspace of this cluster. Clients then cannot
    /// renew them.
    #[arg(long)]
    new_lease_ids: bool,
    #[command(flatten)]
    long: LongRevisions,
    #[command(flatten)]
    limits: Limits,
}

pub async fn run(args: ImportArgs, common: &Common) -> Result<(), Failure> {
    let name = &*args.keyspace.name;
    let client = Client::new(&patient(common))?;
    let listed = list(&client, name).await?;
    require_level(&listed, "an import")?;
    if listed
        .keyspaces
        .iter()
        .any(|keyspace| keyspace.move_id != IMPORT_ID || keyspace.stage() != Stage::Filling)
    {
        return Err(Failure::refused(format!(
            "keyspace {name} already exists. Remove it first, or choose another name."
        )));
    }
    check_clients(&client, name, &args.clients).await?;
    let mut scratch = unpack(&args.file, !args.skip_hash_check).await?;
    let reader = scratch.reader()?;
    if reader.keyspaces().all().len() > 0 {
        return Err(Failure::refused(
            "the snapshot has keyspaces, so one tenant would get the keys of all. Use a file of \
             `quorate keyspace export`, or `quorate keyspace restore`.",
        ));
    }
    args.long.check(listed.revision, reader.revision().0)?;
    let mut settings = pb::Settings {
        clients: args.clients,
        ..pb::Settings::default()
    };
    args.limits.apply(&mut settings);
    let generation = listed
        .keyspaces
        .first()
        .map_or(0, |keyspace| keyspace.generation);
    let mut target = Target {
        client,
        name,
        generation,
    };
    let key_bytes = reader.keys_total() * stored_prefix(name).len() as u64;
    let identity = random()?;
    let prepare = Prepare {
        identity,
        progress: exact(),
        bytes: reader.live_total().bytes + key_bytes,
        revision: 0,
    };
    let prepared = target.step(Step::Prepare(prepare)).await;
    prepared.map_err(|failure| failure.and("Nothing was imported"))?;
    if let Err(failure) = target
        .fill(&mut scratch, settings, args.new_lease_ids)
        .await
        && !target.serves(identity).await
    {
        return Err(failure.and(&target.discard().await));
    }
    warn_if_full(&find(&target.client, name).await?);
    let keys = reader.keys_total() as usize;
    let leases = reader.leases_total() as usize;
    eprintln!(
        "Imported {} and {} of revision {}.",
        counted(keys, "key"),
        counted(leases, "lease"),
        reader.revision()
    );
    Ok(())
}

async fn check_clients(client: &Client, name: &str, clients: &[String]) -> Result<(), Failure> {
    let others = list(client, "").await?.keyspaces;
    for other in others.into_iter().filter(|it| it.name != name) {
        let theirs = other.settings.unwrap_or_default().clients;
        if let Some(taken) = clients.iter().find(|it| theirs.contains(it)) {
            return Err(Failure::refused(format!(
                "client {taken:?} already belongs to keyspace {}. Choose another client name.",
                other.name
            )));
        }
    }
    Ok(())
}

/// Returns a random number that is a valid identity and a valid lease ID.
fn random() -> Result<u64, Failure> {
    let random = generate::<[u8; 8]>(&SystemRandom::new());
    let random = random.map_err(|_| Failure::refused("the system has no random numbers."))?;
    Ok((u64::from_le_bytes(random.expose()) >> 1).max(1))
}

async fn unpack(file: &Path, needs_checksum: bool) -> Result<Scratch, Failure> {
    let path = file.to_owned();
    let job = move || {
        let scratch = archive::scratch()?;
        let _spinner = progress::spinner("Reading the snapshot");
        let unpacked = Snapshot::open(&path, needs_checksum)
            .and_then(|snapshot| snapshot.unpack(scratch.destination()));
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

    /// Returns whether the last step has taken effect, although its response may have been lost.
    async fn serves(&self, identity: u64) -> bool {
        let found = find(&self.client, self.name).await;
        found.is_ok_and(|keyspace| {
            keyspace.identity == identity && keyspace.stage() == Stage::Active
        })
    }

    /// Removes the unfinished copy, and returns a sentence about what is left.
    async fn discard(&mut self) -> String {
        let name = self.name;
        let copied = find(&self.client, name)
            .await
            .map_or(0, |keyspace| keyspace.stored_bytes);
        match (self.step(Step::Discard(Empty {})).await, copied) {
            (Ok(()), 0) => "Nothing was imported".to_owned(),
            (Ok(()), bytes) => format!(
                "Nothing was imported. The {} that were copied stay in use until the cluster is compacted",
                size(bytes.cast_signed())
            ),
            (Err(_), _) => format!(
                "Run `quorate keyspace list`. Unless the keyspace is active, repeat the command, or \
                 run `quorate keyspace remove {name} --delete-keys`"
            ),
        }
    }

    /// Returns the leases to create, by their IDs in the snapshot.
    async fn leases(
        &self,
        scratch: &mut Scratch,
        has_new_ids: bool,
    ) -> Result<BTreeMap<i64, pb::Lease>, Failure> {
        let request = || quorate_api::client::requiring_leader(LeaseLeasesRequest {});
        let list = rpc!(lease.lease_leases(request()));
        let existing = self.client.read("listing leases", list).await?.leases;
        let existing = BTreeSet::from_iter(existing.iter().map(|it| it.id));
        let mut leases = BTreeMap::new();
        for (old, lease) in scratch.reader()?.leases() {
            let id = if has_new_ids {
                random()?.cast_signed()
            } else {
                old.0
            };
            if existing.contains(&id) {
                return Err(Failure::refused(format!(
                    "lease {id:x} of the snapshot has the ID of a lease in this cluster. Revoke \
                     that one, or add --new-lease-ids."
                )));
            }
            leases.insert(old.0, pb::Lease { id, ttl: lease.ttl });
        }
        Ok(leases)
    }

    async fn fill(
        &mut self,
        scratch: &mut Scratch,
        settings: pb::Settings,
        has_new_lease_ids: bool,
    ) -> Result<(), Failure> {
        let leases = self.leases(scratch, has_new_lease_ids).await?;
        self.copy(scratch, &leases).await?;
        let name = self.name.to_owned();
        save(&self.client, name, self.generation, settings).await?;
        self.generation = find(&self.client, self.name).await?.generation;
        let known = scratch.reader()?.revision().0;
        let cluster = list(&self.client, self.name).await?;
        self.step(serve_after_loss(&cluster, known)).await
    }

    /// Sends the leases and then the keys, in pages.
    async fn copy(
        &mut self,
        scratch: &mut Scratch,
        leases: &BTreeMap<i64, pb::Lease>,
    ) -> Result<(), Failure> {
        for some in Vec::from_iter(leases.values().copied()).chunks(PAGE_ITEMS_MAX) {
            self.send(pb::Page {
                leases: some.to_vec(),
                ..pb::Page::default()
            })
            .await?;
        }
        let prefix = stored_prefix(self.name);
        let _spinner = progress::spinner("Importing");
        let mut page = pb::Page::default();
        let mut bytes = 0;
        let mut from = Some(vec![0]);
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
                let lease = leases.get(&kv.lease).copied();
                page.leases.extend(lease);
                page.entries.push(pb::Entry {
                    key: [prefix.as_bytes(), &kv.key].concat().into(),
                    value: kv.value,
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                    version: kv.version,
                    lease: lease.map_or(0, |lease| lease.id),
                });
            }
        }
        self.send(page).await
    }
}
