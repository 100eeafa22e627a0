//! `quorate keyspace export`: writes a keyspace as an etcd snapshot.

use std::path::PathBuf;

use clap::Args;
use quorate_api::keyspace::v1 as pb;
use quorate_api::keyspace::v1::cursor::Position;
use quorate_backup::restore::Observer;
use quorate_node::snapshot::{Format, Spool};
use quorate_operator::partitions::Side as _;

use super::moving::{patient, require_level};
use super::{Named, find, list, require_active, require_whole, stored_prefix, warn_of_partitions};
use crate::client::Client;
use crate::commands::backup::archive;
use crate::commands::backup::snapshot::export::{self, Saved};
use crate::commands::backup::snapshot::part::Part;
use crate::commands::backup::snapshot::source::failed;
use crate::failure::Failure;
use crate::options::Common;
use crate::output::progress;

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

pub async fn run(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    let name = args.keyspace.name;
    let file = args.file;
    // Report an invalid path before the slow export starts.
    drop(Part::new(&file).map_err(|error| failed(&file, &error))?);
    let mut client = Client::new(&patient(common))?;
    let keyspace = find(&client, &name).await?;
    let listed = list(&client, &name).await?;
    require_level(&listed, "an export")?;
    require_active(&keyspace)?;
    require_whole(&keyspace)?;
    warn_of_partitions(&keyspace);
    let mut spool = Spool::new().map_err(|error| failed(&file, &error))?;
    let prefix = stored_prefix(&name);
    let mut from = Some(pb::Cursor {
        position: Some(Position::Key(Default::default())),
    });
    let spinner = progress::spinner("Reading the keyspace");
    while from.is_some() {
        let name = name.clone();
        let revision = listed.revision;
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
    let target = file.clone();
    let revision = listed.revision.cast_unsigned();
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
    let saved = Saved::at(listed.revision);
    export::finish(part, &file, saved, common)?;
    if keyspace.settings.is_none_or(|it| !it.suspended) {
        eprintln!(
            "Warning: the keyspace is not suspended, so its clients may see revisions after {revision}."
        );
        saved.print_etcdutl_flags();
    }
    Ok(())
}
