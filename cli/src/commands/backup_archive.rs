//! `quorate backup list`, `verify` and `prune`, which work on an archive and need no cluster.

use clap::{ArgGroup, Args};
use quorate_api::moment::shown;
use quorate_backup::{Catalog, Error, Opener, Point, Timeline, prune, verify};
use serde_json::{Value, json};

use crate::archive::{self, AccessArgs, work};
use crate::difference::confirm;
use crate::failure::Failure;
use crate::options::Format;
use crate::output::{Printer, counted, size};
use crate::progress;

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
    /// The start of a timeline's name [default: the one that was written last].
    #[arg(long, value_name = "NAME")]
    timeline: Option<String>,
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
    #[command(flatten)]
    archive: ListArgs,
}

impl ListArgs {
    async fn catalog(&self) -> Result<(Opener, Catalog), Failure> {
        let opener = self.access.opener(&self.url)?;
        work("Listing", move |_| {
            let archive = opener()?;
            let catalog = Catalog::read(&archive)?;
            match catalog.others.first() {
                _ if !catalog.timelines.is_empty() || !catalog.kept.is_empty() => Ok((opener, catalog)),
                Some(other) => Err(Error::Target(format!(
                    "{0} is not an archive, but has entries such as {other:?}. Use the URL that the \
                     cluster backs up to, which may be {0}/{1}",
                    archive.url,
                    other.escape_debug()
                ))),
                None => Err(Error::Empty(archive.url)),
            }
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
        vec![
            name,
            from,
            to,
            revisions,
            bytes.map_or("-".into(), |it| size(it.cast_signed())),
        ]
    };
    let mut rows = Vec::new();
    for timeline in &catalog.timelines {
        let name = match printer.format() {
            Format::Table => short_name(&catalog, timeline),
            Format::Simple | Format::Json => timeline.name.to_string(),
        };
        let mut spans = timeline.spans().into_iter().map(|it| (it.from, it.to));
        rows.push(row(name.clone(), spans.next(), Some(timeline.stored_bytes)));
        rows.extend(spans.map(|span| row(name.clone(), Some(span), None)));
    }
    for (name, (base, bytes)) in &catalog.kept {
        rows.push(row(
            format!("kept/{name}"),
            Some((base.at, base.at)),
            Some(*bytes),
        ));
    }
    let heading = ["TIMELINE", "FROM", "TO", "REVISIONS", "SIZE"];
    printer.records(&heading, rows, &document(&catalog))?;
    warnings(&catalog)
        .iter()
        .for_each(|it| eprintln!("Warning: {it}."));
    Ok(())
}

/// Returns the fewest leading fields of a timeline's name that identify it.
fn short_name(catalog: &Catalog, timeline: &Timeline) -> String {
    let name = timeline.name.to_string();
    let mut starts = name.match_indices('-').map(|(at, _)| &name[..at]);
    starts
        .find(|it| catalog.find(it).is_ok())
        .unwrap_or(&name)
        .to_owned()
}

fn point(point: Point) -> Value {
    json!({"time": shown(point.unix_ms), "revision": point.revision})
}

fn document(catalog: &Catalog) -> Value {
    let timelines = catalog.timelines.iter().map(|it| {
        let spans = it.spans().into_iter();
        let spans = spans.map(|it| json!({"from": point(it.from), "to": point(it.to)}));
        json!({
            "name": it.name.to_string(),
            "encrypted": it.name.is_encrypted,
            "restorable": Vec::from_iter(spans),
            "bases": it.bases.len(),
            "logs": it.logs.len(),
            "bytes": it.stored_bytes,
        })
    });
    let kept = catalog.kept.iter();
    let kept = kept.map(|(name, it)| json!({"name": name, "at": point(it.0.at), "bytes": it.1}));
    json!({"timelines": Vec::from_iter(timelines), "kept": Vec::from_iter(kept)})
}

fn warnings(catalog: &Catalog) -> Vec<String> {
    let (mut warnings, mut previous) = (Vec::new(), None::<(&Timeline, Point)>);
    for timeline in &catalog.timelines {
        let (name, spans) = (short_name(catalog, timeline), timeline.spans());
        let misnamed = timeline.misnamed.iter();
        warnings.extend(misnamed.map(|it| format!("{it:?} has an invalid name and is ignored")));
        let Some(last) = spans.last() else {
            warnings.push(format!(
                "timeline {name} has no complete base, so it cannot be restored"
            ));
            continue;
        };
        let before = previous.filter(|(it, _)| it.name.has_same_writer(&timeline.name));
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
        let (scratch, timeline) = (archive::scratch()?, args.timeline.as_deref());
        verify::verify(
            &opener()?,
            timeline,
            args.deep,
            scratch.destination(),
            observer,
        )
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
    let row = heading.map(|name| json[name.to_lowercase()].to_string());
    printer.records(&heading, vec![row.into()], &json)
}

pub async fn prune(args: PruneArgs) -> Result<(), Failure> {
    let (opener, catalog) = args.archive.catalog().await?;
    let timeline = args
        .timeline
        .as_deref()
        .map(|it| catalog.find(it))
        .transpose()?;
    let (timeline, kept) = (timeline.map(|it| it.name), args.kept.unwrap_or_default());
    let what = timeline.map_or(format!("the kept snapshot {kept:?}"), |it| {
        format!("timeline {it}")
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
