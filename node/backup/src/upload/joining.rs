//! Decides which timeline a leader writes, and starts one if it must.
//!
//! The replicated [`Record`] names the cluster's timeline. The leader appends to it only if the
//! digests prove that the archive has this member's history and no other.

use super::cut::{Relation, relation};
use super::frontier::{Frontier, Writer};
use super::uploader::Uploader;
use crate::archive::Archive;
use crate::catalog::{self, Catalog, Timeline};
use crate::error::Error;
use crate::lineage::{Kind, Origin};
use crate::names::{Log, Point, TimelineName};
use crate::record::Record;
use quorate_raft::mark;
use quorate_storage::revision_log::LogReader;
use std::collections::BTreeSet;

/// A listing of the archive, and the member's state after a read barrier that followed the listing.
pub(super) struct Survey<'a> {
    pub archive: &'a Archive,
    pub catalog: Catalog,
    pub log: &'a LogReader,
    pub writer: Writer,
}

impl Uploader {
    /// Continues the cluster's timeline or starts a new one. Returns true only if it continued a
    /// listed timeline and wrote no lineage objects. Otherwise, the archive must be listed again.
    pub(super) fn join(&mut self, survey: &Survey<'_>) -> Result<bool, Error> {
        let Survey {
            archive,
            catalog,
            log,
            writer,
        } = survey;

        let record = self.adopt_legacy_timeline(survey)?;
        let listed = record.timeline.and_then(|name| catalog.get(name));
        let is_encrypted = archive.keys.writing().is_some();
        let is_own = record.timeline.is_some_and(|name| writer.wrote(name));
        let can_append = is_own
            && record
                .timeline
                .is_some_and(|name| name.is_encrypted == is_encrypted);
        let previous = self.frontier.take();
        let origin = |kind, revision| Origin {
            kind,
            parent: record.timeline,
            revision,
            unix_ms: 0,
        };

        // After a restore, the record still names the source's timeline, so start a new one.
        if let (Some(_), Some(revision)) = (record.timeline, record.restored) {
            return self.start(survey, &record, origin(Kind::Restored, revision), None);
        }

        // The record names no timeline, or the archive has no log or complete base of it. A gap is
        // reported only if this leader was writing that timeline.
        let Some((listed, frontier)) =
            listed.and_then(|timeline| Some((timeline, Frontier::of(timeline, None)?)))
        else {
            let gap = previous.filter(|frontier| Some(frontier.timeline) == record.timeline);
            let gap = gap.map(|frontier| format!("timeline {} was deleted", frontier.timeline));
            return match (record.timeline, record.origin) {
                (Some(name), _) if can_append => self.begin(survey, name, record.origin, gap),
                (_, Some(origin)) if is_own => self.start(survey, &record, origin, gap),
                (Some(_), _) => self.start(survey, &record, origin(Kind::Diverged, 0), gap),
                (None, _) => self.start(survey, &record, origin(Kind::Created, 0), gap),
            };
        };

        // If the archive ends where this leader left it, that end needs no check, and the place in
        // the revision log is still valid.
        let name = frontier.timeline;
        let end = frontier.end;
        if previous.map(|it| it.end.position) == Some(end.position) {
            self.verified_tips.insert(end.position);
        } else {
            self.place = None;
        }

        if let Some(revision) = self.divergence(log, listed, is_own)? {
            let why = format!("timeline {name} has changes that this cluster does not have");
            return self.start(survey, &record, origin(Kind::Diverged, revision), Some(why));
        }

        // No other history was found in the timeline, so try to append to it.
        self.frontier = can_append.then_some(frontier);
        // Another timeline has declared this one ended. Upload a log promptly to disprove that.
        self.is_hurried |= catalog.is_replaced(listed);
        if can_append && self.upload(archive, log, true)? {
            self.shared.state.lock().listed = Some(frontier);
            return self.write_lineage(survey, name, record.origin);
        }

        // The timeline cannot be extended. For example, it ends in the future, its writer or its
        // encryption differs, or this member lacks the records after its end.
        let last = self.frontier.map_or(end, |frontier| frontier.end);
        if self.is_misdated(last) {
            mark!("backup: the archive is dated ahead");
            return self.start(survey, &record, origin(Kind::Retimed, last.revision), None);
        }
        let gap = can_append.then(|| {
            format!("the leader does not have the changes that follow {end} in timeline {name}")
        });
        self.start(survey, &record, origin(Kind::Continued, end.revision), gap)
    }

    /// Takes over a timeline that Quorate 0.1.1 started. Returns the cluster's backup record.
    fn adopt_legacy_timeline(&self, survey: &Survey<'_>) -> Result<Record, Error> {
        let record = self.shared.record();
        let found = survey.catalog.timelines.iter().rfind(|old| {
            old.origin.is_none()
                && survey.writer.wrote(old.name)
                && Some(old.name) > record.timeline
        });

        // A recreated cluster can have the same UUID, so the digest must prove that it is ours.
        match found.and_then(|timeline| Frontier::of(timeline, None)) {
            Some(frontier)
                if relation(survey.log, frontier.end.position)? == Relation::Contains =>
            {
                self.shared.change_record(&record, |record| {
                    record.timeline = Some(frontier.timeline);
                    record.origin = None;
                    record.restored = None;
                })
            }
            _ => Ok(record),
        }
    }

    /// If the timeline has a history that this member lacks, returns the last common revision.
    /// After a forced recovery, a history that cannot be compared counts as diverged.
    fn divergence(
        &mut self,
        log: &LogReader,
        timeline: &Timeline,
        is_own: bool,
    ) -> Result<Option<u64>, Error> {
        // Find the tip of each branch: a position at which a log ends and no log continues.
        let steps = timeline
            .logs
            .iter()
            .filter(|log| log.from != log.to.position);
        let starts = BTreeSet::from_iter(steps.map(|it| it.from));
        let ends = timeline.logs.iter().map(|it| it.to.position);
        let tips = BTreeSet::from_iter(ends.filter(|end| !starts.contains(end)));
        self.verified_tips.retain(|tip| tips.contains(tip));

        for tip in &tips - &self.verified_tips {
            let is_last = Some(&tip) == tips.last();
            match relation(log, tip)? {
                Relation::Contains => {}
                Relation::Unknown if is_own || !is_last => {}
                Relation::Unknown | Relation::Differs => {
                    // The logs match up to some point and differ after it, so bisect the route.
                    let first = timeline.logs[0].to;
                    let route = catalog::route(first.position, &timeline.logs);
                    let common = route.partition_point(|step| {
                        relation(log, step.to.position)
                            .is_ok_and(|relation| relation != Relation::Differs)
                    });
                    return Ok(Some(
                        route[..common].last().map_or(0, |step| step.to.revision),
                    ));
                }
            }
            self.verified_tips.insert(tip);
        }
        Ok(None)
    }

    /// Names a new timeline in the replicated state, and then starts it in the archive. If the
    /// read barrier in between fails, a later round does that. Like `begin`, it never returns true.
    fn start(
        &mut self,
        survey: &Survey<'_>,
        seen: &Record,
        origin: Origin,
        gap: Option<String>,
    ) -> Result<bool, Error> {
        self.frontier = None;

        // The name must sort after the parent and every timeline with data, even if the clock has
        // gone back.
        let unix_ms = self.shared.handle.time().unix_ms;
        let listed = survey.catalog.timelines.iter().map(|it| it.name);
        let last_s = listed.chain(origin.parent).map(|it| it.started_s).max();
        let name = TimelineName {
            started_s: (unix_ms / 1000).max(last_s.unwrap_or(0) + 1),
            cluster: survey.writer.cluster,
            epoch: survey.writer.epoch,
            random: self.shared.rng.lock().next_u64() as u32,
            is_encrypted: survey.archive.keys.writing().is_some(),
        };

        let origin = Some(Origin { unix_ms, ..origin });
        self.shared.change_record(seen, |record| {
            record.timeline = Some(name);
            record.origin = origin;
            record.restored = None;
        })?;
        self.report_gap(name, gap);

        match self.pass_barrier(survey.log)? {
            true => self.begin(survey, name, origin, None),
            false => Ok(false),
        }
    }

    /// Writes a new timeline's origin and claims, and an empty log that marks its start position.
    /// Returns false on success, which tells the caller of `join` to list the archive again.
    fn begin(
        &mut self,
        survey: &Survey<'_>,
        timeline: TimelineName,
        origin: Option<Origin>,
        gap: Option<String>,
    ) -> Result<bool, Error> {
        self.report_gap(timeline, gap);
        self.write_lineage(survey, timeline, origin)?;

        let to = self.durable_point(survey.log);
        let first = Log {
            from: to.position,
            to,
            bytes: 0,
        };
        let name = first.name(&timeline.to_string());
        survey.archive.put_empty(&name, &self.shared.rng)?;
        tracing::info!(%timeline, revision = to.revision, "started a backup timeline");

        self.place = None;
        // A new timeline cannot be restored without a base, so cancel the pause after a failed one.
        self.next_base_ms = 0;
        self.publish(Frontier::new(timeline, to));
        Ok(false)
    }

    fn report_gap(&self, timeline: TimelineName, gap: Option<String>) {
        if let Some(why) = gap {
            mark!("backup: a gap");
            self.shared.metrics.backup.gaps.inc();
            tracing::error!(%timeline, why, "the backup has a gap, and continues with a new base");
            self.shared.state.lock().gap = Some((timeline, why));
        }
    }

    /// Writes the timeline's missing origin and claim objects. Returns true if none were missing.
    fn write_lineage(
        &self,
        survey: &Survey<'_>,
        timeline: TimelineName,
        origin: Option<Origin>,
    ) -> Result<bool, Error> {
        let catalog = &survey.catalog;
        let folder = timeline.to_string();
        let has_origin = catalog
            .lineage_of(timeline)
            .is_some_and(|it| it.origin.is_some());
        let origin_name = origin
            .filter(|_| !has_origin)
            .map(|origin| origin.name(&folder));

        let claims = catalog.due_claims(timeline, origin, self.durable_point(survey.log));
        let claims = claims.iter().map(|claim| claim.name(&folder));

        let names = Vec::from_iter(origin_name.into_iter().chain(claims));
        for name in &names {
            survey.archive.put_empty(name, &self.shared.rng)?;
        }
        Ok(names.is_empty())
    }

    fn durable_point(&self, log: &LogReader) -> Point {
        let (durable, revision) = log.durable();
        Point {
            position: durable.into(),
            revision: revision.max(1),
            unix_ms: self.covered.map_or(0, |(_, unix_ms)| unix_ms),
        }
    }
}

/// Describes the timelines that prevent a restore from choosing `own` automatically.
pub(super) fn conflict(catalog: &Catalog, own: TimelineName) -> Option<String> {
    let mut others = catalog.current();
    others.retain(|timeline| timeline.name != own);
    (!others.is_empty()).then(|| {
        format!(
            "the archive also has {}, so a restore cannot choose this cluster's timeline {own} \
             automatically. If this cluster has lost its data, stop it and restore that other timeline. \
             Otherwise, give each cluster its own URL, or run `quorate backup choose URL \
             --timeline NAME`",
            catalog.describe(&others)
        )
    })
}
