//! Checks an archive by restoring it.

use crate::archive::Archive;
use crate::catalog::{self, Catalog};
use crate::error::Error;
use crate::names::Base;
use crate::plan::{self, Plan, Selector, Target};
use crate::restore::{Copy, Destination, Observer, Restored};
use quorate_kv::{HashKv, Revision};

/// The result of a successful verification.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The position, revision and time that restoring the whole timeline has reached.
    pub restored: Restored,
    /// The number of keys at the end of the timeline.
    pub keys: u64,
    /// The `HashKV` result at the end of the timeline.
    pub hash: u32,
    /// The number of bases that were read.
    pub bases: usize,
}

/// Checks from object names that a timeline has no gaps, and then restores and opens its end.
///
/// Without `timeline`, checks the one that a restore would choose. With `is_deep`, reads every base
/// and log, and each base must equal the previous one plus the logs between them.
pub fn verify(
    archive: &Archive,
    timeline: Option<&str>,
    is_deep: bool,
    scratch: &Destination,
    observer: Observer<'_>,
) -> Result<Verified, Error> {
    let catalog = Catalog::read(archive)?;
    let mut trial = |plan: &Plan| -> Result<(Restored, u64, HashKv), Error> {
        let copy = Copy::create(archive, &catalog, plan, scratch, observer);
        let restored = copy.map_err(|it| it.error)?.into_restored();
        let reader = scratch.open()?.reader();
        Ok((restored, reader.keys_total(), reader.hash_kv(Revision(0))?))
    };
    let wanted = Selector {
        timeline: timeline.map(str::to_owned),
        ..Selector::default()
    };
    let mut bases = 1;
    let end = plan::plan(archive, &catalog, &wanted)?;
    if archive.kept.is_none() {
        let timeline = plan::choose(archive, &catalog, &wanted)?;
        let first = timeline.spans()[0];
        catalog::check_complete(archive, timeline.name, first.to, &timeline.logs)?;
        if let Some((_, part)) = timeline.broken.first().filter(|_| is_deep) {
            return Err(Error::Missing(format!(
                "{} is missing",
                archive.url_of(part)
            )));
        }
        for pair in timeline.bases.windows(2).filter(|_| is_deep) {
            let to = |from: Base| Plan {
                is_branch: end.is_branch,
                ..plan::from(&timeline, from, Target::Position(pair[1].at.position))
            };
            if trial(&to(pair[0]))?.2 != trial(&to(pair[1]))?.2 {
                let why = "it differs from the base before it plus the logs between them";
                return Err(archive.damaged(&pair[1].name(&timeline.name.to_string()), why));
            }
            bases += 1;
        }
    }
    let (restored, keys, hashed) = trial(&end)?;
    Ok(Verified {
        restored,
        keys,
        hash: hashed.hash,
        bases,
    })
}
