//! Checks an archive by restoring it.

use crate::archive::Archive;
use crate::catalog::{self, Catalog, Timeline};
use crate::error::Error;
use crate::names::Base;
use crate::plan::{self, Plan, Selector, Target};
use crate::restore::{Copy, Destination, Observer, Restored};
use quorate_kv::{HashKv, Revision};

/// The result of a successful verification.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The end of the timeline.
    pub restored: Restored,
    /// The number of keys there.
    pub keys: u64,
    /// What `HashKV` returns there.
    pub hash: u32,
    /// The number of bases that were read.
    pub bases: usize,
}

/// Checks by name that a timeline has no holes, and restores and opens its end.
///
/// Without `timeline`, it is the one that was written last. With `is_deep`, every base and log is
/// read, and each base must equal the one before it plus the logs between them.
pub fn verify(
    archive: &Archive,
    timeline: Option<&str>,
    is_deep: bool,
    scratch: &Destination,
    observer: Observer<'_>,
) -> Result<Verified, Error> {
    let catalog = Catalog::read(archive)?;
    let mut trial = |plan: &Plan| -> Result<(Restored, u64, HashKv), Error> {
        let restored = Copy::create(archive, &catalog, plan, scratch, observer)?.into_restored();
        let reader = scratch.open()?.reader();
        Ok((restored, reader.keys_total(), reader.hash_kv(Revision(0))?))
    };
    let (mut bases, timeline) = (1, timeline.map(str::to_owned));
    let end = if archive.kept.is_some() {
        let target = Target::End;
        plan::plan(archive, &catalog, &Selector { target, timeline })?
    } else {
        let timeline = choose(archive, &catalog, timeline.as_deref())?;
        let first = timeline.spans()[0];
        catalog::check_complete(archive, timeline.name, first.to, &timeline.logs)?;
        for pair in timeline.bases.windows(2).filter(|_| is_deep) {
            let to = |from: Base| plan::from(timeline, from, Target::Position(pair[1].at.position));
            if trial(&to(pair[0]))?.2 != trial(&to(pair[1]))?.2 {
                let why = "it differs from the base before it plus the logs between them";
                return Err(archive.damaged(&pair[1].name(&timeline.name.to_string()), why));
            }
            bases += 1;
        }
        plan::to_end(archive, timeline)?
    };
    let (restored, keys, hashed) = trial(&end)?;
    Ok(Verified {
        restored,
        keys,
        hash: hashed.hash,
        bases,
    })
}

fn choose<'a>(
    archive: &Archive,
    catalog: &'a Catalog,
    prefix: Option<&str>,
) -> Result<&'a Timeline, Error> {
    let candidates = match prefix {
        Some(prefix) => vec![catalog.find(prefix)?],
        None => Vec::from_iter(&catalog.timelines),
    };
    Ok(plan::written_last(&plan::restorable(
        archive, catalog, candidates,
    )?))
}
