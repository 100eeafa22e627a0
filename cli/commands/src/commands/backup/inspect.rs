//! `quorate backup list`, `verify`, `choose` and `prune`, which need an archive and no cluster.

use clap::{ArgGroup, Args};
use quorate_api::moment::shown;
use quorate_backup::{ALIVE_MS, Catalog, Opener, Point, Timeline, prune, verify};
use serde_json::{Value, json};

use super::archive::{self, AccessArgs, work};
use crate::failure::Failure;
use crate::options::Format;
use crate::output::difference::confirm;
use crate::output::{Printer, counted, progress, size};

/// Options of `backup list`, which the other commands share.
#[derive(Args, Debug)]
pub struct ListArgs {
    /// The archive: s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or a directory.
    url: String,
    #[command(flatten)]
    access: AccessArgs,
}

/// Options of `backup verify`.
#[derive(Args, Debug)]
pub struct VerifyArgs {
    /// Read every object, and compare each base with the one before it plus the logs.
    #[arg(long)]
    deep: bool,
    /// The start of a timeline's name [default: the one that a restore would use].
    #[arg(long, value_name = "NAME")]
    timeline: Option<String>,
    #[command(flatten)]
    archive: ListArgs,
}

/// Options of `backup choose`.
#[derive(Args, Debug)]
#[command(
    after_help = "The other timelines stay restorable by name. One that is written again \
    competes again, so stop its cluster first."
)]
pub struct ChooseArgs {
    /// The start of the name of the timeline to use.
    #[arg(long, value_name = "NAME")]
    timeline: String,
    #[command(flatten)]
    archive: ListArgs,
}

/// Options of `backup prune`.
#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("what").required(true),
    after_help = "A cluster deletes its own expired objects. Use this command for the timelines of \
        clusters that no longer exist."
)]
pub struct PruneArgs {
    /// The start of the name of the timeline to delete.
    #[arg(long, value_name = "NAME", group = "what")]
    timeline: Option<String>,
    /// The name of the kept snapshot to delete.
    #[arg(long, value_name = "NAME", group = "what")]
    kept: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
    /// Delete the timeline even if its cluster may still be running.
    #[arg(long, requires = "timeline")]
    force: bool,
    #[command(flatten)]
    archive: ListArgs,
}

impl ListArgs {
    async fn catalog(&self) -> Result<(Opener, Catalog), Failure> {
        let opener = self.access.opener(&self.url)?;
        work("Listing", move |_| {
            let archive = opener()?;
            let catalog = Catalog::read(&archive)?;
            catalog.check_has_backups(&archive.url)?;
            Ok((opener, catalog))
        })
        .await
    }
}

pub async fn list(args: &ListArgs, printer: &Printer) -> Result<(), Failure> {
    let (_, catalog) = args.catalog().await?;
    let row = |name: String, span: Option<(Point, Point)>, bytes: Option<u64>| {
        let [from, to, revisions] = span.map_or(["-"; 3].map(str::to_owned), |(from, to)| {
            let revisions = format!("{}-{}", from.revision, to.revision);
            [shown(from.unix_ms), shown(to.unix_ms), revisions]
        });
        let stored = bytes.map_or("-".into(), |bytes| size(bytes.cast_signed()));
        vec![name, from, to, revisions, stored]
    };
    let mut rows = Vec::new();
    for timeline in &catalog.timelines {
        let name = match printer.format() {
            Format::Table => catalog.short_name(timeline.name),
            Format::Simple | Format::Json => timeline.name.to_string(),
        };
        let mut spans = timeline
            .spans()
            .into_iter()
            .map(|span| (span.from, span.to));
        let mut first = row(name.clone(), spans.next(), Some(timeline.stored_bytes));
        first.extend([
            state(&catalog, timeline).to_owned(),
            catalog.describe_origin(timeline),
        ]);
        rows.push(first);
        rows.extend(spans.map(|span| row(name.clone(), Some(span), None)));
    }
    for (name, (base, bytes)) in &catalog.kept {
        let span = (base.at, base.at);
        rows.push(row(format!("kept/{name}"), Some(span), Some(*bytes)));
    }
    let heading = [
        "TIMELINE",
        "FROM",
        "TO",
        "REVISIONS",
        "SIZE",
        "STATE",
        "ORIGIN",
    ];
    rows.iter_mut()
        .for_each(|it| it.resize(heading.len(), "-".to_owned()));
    printer.records(&heading, rows, &document(&catalog))?;
    warnings(&catalog)
        .iter()
        .for_each(|it| eprintln!("Warning: {it}."));
    Ok(())
}

fn state(catalog: &Catalog, timeline: &Timeline) -> &'static str {
    if catalog.is_replaced(timeline) {
        return "replaced";
    }
    match catalog.current().len() {
        1 => "current",
        _ => "competing",
    }
}

fn point(point: Point) -> Value {
    json!({"time": shown(point.unix_ms), "revision": point.revision})
}

fn document(catalog: &Catalog) -> Value {
    let timelines = catalog.timelines.iter().map(|timeline| {
        let spans = timeline.spans().into_iter();
        let spans = spans.map(|span| json!({"from": point(span.from), "to": point(span.to)}));
        json!({
            "name": timeline.name.to_string(),
            "encrypted": timeline.name.is_encrypted,
            "state": state(catalog, timeline),
            "origin": timeline.origin.map(|it| json!({
                "kind": it.kind.to_string(),
                "parent": it.parent.map(|parent| parent.to_string()),
                "revision": it.parent.and(Some(it.revision)),
            })),
            "restorable": Vec::from_iter(spans),
            "bases": timeline.bases.len(),
            "logs": timeline.logs.len(),
            "bytes": timeline.stored_bytes,
        })
    });
    let kept = catalog.kept.iter();
    let kept = kept
        .map(|(name, backup)| json!({"name": name, "at": point(backup.0.at), "bytes": backup.1}));
    json!({"timelines": Vec::from_iter(timelines), "kept": Vec::from_iter(kept)})
}

fn warnings(catalog: &Catalog) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut previous = None::<(&Timeline, Point)>;
    let missing = catalog.missing_kept.iter();
    warnings.extend(missing.map(|it| format!("a kept snapshot lacks {it:?}")));
    if catalog.current().len() > 1 {
        warnings.push(
            "several timelines compete, so a restore needs --timeline. To settle that, run \
             `quorate backup choose`"
                .to_owned(),
        );
    }
    for timeline in &catalog.timelines {
        let name = catalog.short_name(timeline.name);
        let spans = timeline.spans();
        let misnamed = timeline.misnamed.iter();
        warnings
            .extend(misnamed.map(|name| format!("{name:?} has an invalid name and is ignored")));
        let broken = timeline.broken.iter();
        warnings.extend(broken.map(|(base, part)| format!("the base of {} lacks {part}", base.at)));
        warnings.extend(catalog.last_dated(timeline, archive::now_ms()).map(|last| {
            format!("the times of timeline {name} are wrong after {last}, so use revisions there")
        }));
        let Some(last) = spans.last() else {
            warnings.push(format!(
                "timeline {name} has no complete base, so it cannot be restored"
            ));
            continue;
        };
        let before = previous.filter(|(earlier, _)| earlier.name.has_same_writer(&timeline.name));
        let ends = before
            .map(|(_, end)| end)
            .into_iter()
            .chain(spans.iter().map(|it| it.to));
        let starts = spans.iter().skip(usize::from(before.is_none()));
        for (end, next) in ends
            .zip(starts)
            .filter(|(end, it)| end.revision + 1 < it.from.revision)
        {
            warnings.push(format!("there is a gap between {end} and {}", next.from));
        }
        if timeline.highest_revision() > last.to.revision {
            warnings.push(format!("timeline {name} lacks a log after {}", last.to));
        }
        previous = Some((timeline, last.to));
    }
    warnings
}

pub async fn verify(args: VerifyArgs, printer: &Printer) -> Result<(), Failure> {
    let opener = args.archive.access.opener(&args.archive.url)?;
    let verified = work("Verifying", move |observer| {
        let scratch = archive::scratch()?;
        let timeline = args.timeline.as_deref();
        let to = scratch.destination();
        verify::verify(&opener()?, timeline, args.deep, to, observer)
    })
    .await?;
    let restored = &verified.restored;
    archive::describe("Verified", restored);
    let json = json!({
        "timeline": restored.timeline.map(|it| it.to_string()),
        "time": shown(restored.point.unix_ms),
        "revision": restored.point.revision,
        "hash": verified.hash,
        "keys": verified.keys,
        "bases": verified.bases,
    });
    let heading = ["REVISION", "HASH", "KEYS", "BASES"];
    printer.numbers(&heading, &json)
}

pub async fn choose(args: ChooseArgs) -> Result<(), Failure> {
    let (opener, catalog) = args.archive.catalog().await?;
    let chosen = catalog.find(&args.timeline)?.name;
    let revision = catalog.get(chosen).map_or(0, Timeline::highest_revision);
    for other in catalog
        .current()
        .iter()
        .filter(|it| it.highest_revision() > revision)
    {
        eprintln!(
            "Warning: timeline {} reaches revision {}, and the chosen one only {revision}.",
            other.name,
            other.highest_revision()
        );
    }
    archive::blocking(move || opener()?.choose(&catalog, chosen)).await?;
    eprintln!("Restores now use timeline {chosen}. The others stay restorable with --timeline.");
    Ok(())
}

pub async fn prune(args: PruneArgs) -> Result<(), Failure> {
    let (opener, catalog) = args.archive.catalog().await?;
    let timeline = args
        .timeline
        .as_deref()
        .map(|it| catalog.find(it))
        .transpose()?;
    if let Some(live) = timeline.filter(|_| !args.force)
        && live.extent().1 + ALIVE_MS > archive::now_ms()
    {
        return Err(Failure::refused(format!(
            "timeline {} was written at {}, so its cluster may still be running. To delete it \
             anyway, add --force.",
            live.name,
            shown(live.extent().1)
        )));
    }
    let timeline = timeline.map(|it| it.name);
    let kept = args.kept.unwrap_or_default();
    let what = timeline.map_or(format!("the kept snapshot {kept:?}"), |name| {
        format!("timeline {name}")
    });
    if !args.yes {
        confirm(&format!("delete {what}"), "yes")?;
    }
    let deleted = archive::blocking(move || {
        let mut bar = None;
        let mut show = |done: usize, total: usize| {
            bar.get_or_insert_with(|| progress::items("Deleting", "objects", total as u64))
                .set_position(done as u64);
            archive::check_interrupt()
        };
        match timeline {
            Some(name) => prune::delete_timeline(&opener()?, name, &mut show),
            None => prune::delete_kept(&opener()?, &kept, &mut show),
        }
    });
    match deleted.await? {
        0 => Err(Failure::refused(format!(
            "{what} does not exist. See `quorate backup list`."
        ))),
        count => {
            eprintln!("Deleted {what} ({}).", counted(count, "object"));
            Ok(())
        }
    }
}
