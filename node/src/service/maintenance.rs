//! etcd's Maintenance service, apart from `snapshot` and `defragment`.

use super::call::{Call, Service};
use super::errors::{self, Code, Status};
use super::kv::propose;
use super::permissions::Request;
use super::serving;
use super::space::MemoryUse;
use super::space::Shortage;
use super::verdict::Verdict;
use crate::config::QUOTA_BYTES_DEFAULT;
use quorate_base::env::Space;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{Alarm, HashKv, Op, Response, Revision};
use quorate_member::{MemberStatus, Phase, Serving};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Standing {
    pub member: Arc<MemberStatus>,
    pub verdict: Verdict,
    pub stored: Option<Stored>,
    pub quota_bytes: Option<u64>,
    pub disk: Space,
    pub shortage: Option<Shortage>,
    pub memory: MemoryUse,
    pub alarms: Vec<Alarm>,
    pub damage: Option<Arc<quorate_member::Damage>>,
    pub inflight_requests: usize,
    /// How far this machine's clock is ahead of the time that the member uses.
    pub clock_skew_ms: i64,
    /// How far the latest revision's timestamp is in the future, if that exceeds usual clock skew.
    pub timestamp_lead_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Stored {
    pub revision: Revision,
    pub compact_revision: Revision,
    pub keys: u64,
    pub size_bytes: u64,
    pub in_use_bytes: u64,
}

impl Standing {
    /// Returns a warning about a wrong clock. It is not an error, because the member still serves.
    pub fn clock_warning(&self) -> Option<String> {
        match (self.clock_skew_ms / 1000, self.timestamp_lead_ms / 1000) {
            (0, 0) => None,
            (0, lead_s) => Some(format!(
                "the last revision has a timestamp {lead_s} s in the future. If the clocks are \
                 right, the leader corrects that within a minute, from feature level 4 on"
            )),
            (skew_s, _) => Some(format!(
                "its machine's clock is off by {skew_s} s, compared with the other members or with \
                 its own earlier time. Synchronize the clocks with NTP"
            )),
        }
    }

    /// Names the members whose disks are stalled. The others still serve, so this is not an error.
    pub fn disk_warning(&self) -> Option<String> {
        let stalled = &self.member.resources.stalled;
        let members = self
            .member
            .members
            .iter()
            .filter(|member| stalled.contains(&member.id));
        let names =
            Vec::from_iter(members.map(|member| format!("{} ({:x})", member.name, member.id)));
        (!names.is_empty()).then(|| {
            format!(
                "the disk is stalled on {}. Writes need a majority of members with working disks, \
                 so stop no other member",
                names.join(" and ")
            )
        })
    }

    pub fn has_stalled_disk(&self) -> bool {
        self.member
            .resources
            .stalled
            .contains(&self.member.member_id)
    }

    /// Returns the problems that this member's status reports as errors.
    pub fn errors(&self) -> Vec<String> {
        let mut errors = Vec::new();
        if self.member.leader == 0 {
            errors.push(errors::NO_LEADER.message.into_owned());
        }

        let phase = self.member.phase;
        if phase != Phase::Joined {
            errors.push(format!("quorate: this node is {}", phase.as_str()));
        } else if self.stored.is_none() {
            errors.push(errors::STATE_NOT_OPEN.message.into_owned());
        } else if self.member.serving != Serving::NoQuorum || self.member.leader != 0 {
            // This branch skips a lack of quorum without a leader, which is reported above.
            let obstacle = serving::obstacle(&self.member);
            errors.extend(obstacle.map(|why| why.message.into_owned()));
        }

        for Alarm { kind, member } in &self.alarms {
            errors.push(format!("memberID:{member} alarm:{}", kind.name()));
        }
        errors.extend(
            self.damage
                .iter()
                .map(|damage| format!("quorate: {}", damage.report)),
        );
        errors.extend(self.shortage.map(|shortage| shortage.to_string()));
        errors
    }

    /// Returns the quota as etcd reports it, which is the default quota if there is no limit.
    pub fn quota_shown_bytes(&self) -> u64 {
        self.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT)
    }
}

impl Service {
    /// Returns the active alarms in this member's local state.
    pub(super) fn alarms(&self) -> Vec<Alarm> {
        self.handle
            .reader_for_status()
            .map(|reader| reader.alarms())
            .unwrap_or_default()
    }

    /// Returns this member's local status, without contacting its peers.
    pub fn standing(&self) -> Standing {
        let reader = self.handle.reader_for_status();
        let time = self.handle.time();
        let last_ms = reader.as_ref().map_or(0, |reader| reader.last_change_ms());
        let lead_ms = last_ms.checked_sub(time.unix_ms);

        // The member responds to writes before it publishes its status.
        let applied = reader.as_ref().map_or(0, |reader| reader.batch_end());
        let mut member = self.handle.status();
        if member.applied < applied {
            let member = Arc::make_mut(&mut member);
            member.applied = applied;
            member.commit = member.commit.max(applied);
        }

        Standing {
            clock_skew_ms: time.skew_ms,
            timestamp_lead_ms: lead_ms
                .filter(|lead_ms| *lead_ms > quorate_kv::CLOCK_TOLERANCE_MS)
                .unwrap_or(0),
            verdict: self.verdict(&member),
            member,
            stored: reader.map(|reader| {
                let sizes = reader.sizes();
                Stored {
                    revision: reader.revision(),
                    compact_revision: reader.compact_revision(),
                    keys: reader.keys_total(),
                    size_bytes: sizes.total,
                    in_use_bytes: sizes.in_use,
                }
            }),
            quota_bytes: self.settings.quota_backend_bytes(),
            disk: self.handle.volume().space(),
            shortage: self.shortage(),
            memory: self.memory_use(),
            alarms: self.alarms(),
            damage: self.handle.damage(),
            inflight_requests: self.admission.inflight().0,
        }
    }
}

impl Call<'_> {
    /// Returns this member's status, in any phase. The client of a keyspace gets the size and the
    /// quota of that keyspace.
    pub async fn status(self) -> Result<Standing, Status> {
        let entered = self.enter(Request::Status).await?;
        let mut standing = self.client.service.standing();

        if let Some((keyspace, stored)) = entered.scope.keyspace().zip(standing.stored.as_mut()) {
            let usage = self.client.service.reader()?.usage(keyspace);
            stored.keys = usage.keys;
            stored.size_bytes = usage.bytes;
            stored.in_use_bytes = usage.bytes;
            stored.compact_revision = stored.compact_revision.max(keyspace.compacted);
            let quota_bytes = Some(keyspace.settings.limits.quota_bytes).filter(|bytes| *bytes > 0);
            standing.quota_bytes = quota_bytes.or(standing.quota_bytes);
        }
        Ok(standing)
    }

    /// Returns the status for etcd's `Status`, whose clients rely on the revision. It waits
    /// briefly until the member has a state that includes every acknowledged write.
    pub(crate) async fn settled_status(self) -> Result<Standing, Status> {
        let service = &self.client.service;
        // Use a short timeout. Administrators query a member that cannot join to learn the reason.
        service.state_opened().await?;
        service.reader_for_status()?;
        service.settled().await;

        let standing = self.status().await?;
        standing.stored.ok_or(errors::STATE_NOT_OPEN)?;
        Ok(standing)
    }

    /// Returns the active alarms, including every one that was raised before this call.
    pub async fn alarms(self) -> Result<(Revision, Vec<Alarm>), Status> {
        let _entered = self.enter(Request::Alarms).await?;

        // `etcdctl endpoint health` takes this call as proof of a commit, because etcd proposes it.
        if self.client.service.serving() == Serving::Stalled {
            return Err(errors::STALLED);
        }

        let reader = self.client.fresh_reader(Request::Alarms).await?;
        Ok((reader.revision(), reader.alarms()))
    }

    /// Raises or disarms an alarm. Returns it, unless there was nothing to disarm.
    pub async fn set_alarm(
        self,
        alarm: Option<Alarm>,
        raised: bool,
    ) -> Result<(Revision, Vec<Alarm>), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let op = alarm.map_or(Op::Noop, |alarm| Op::Alarm { alarm, raised });
        let (revision, response) = propose(self.client, op).await?;
        let is_affected = raised || response == Response::Alarm { was_raised: true };
        Ok((revision, Vec::from_iter(alarm.filter(|_| is_affected))))
    }

    /// Rejects every downgrade `target`, because no etcd release can read our files. `None` cancels
    /// a downgrade, which always succeeds.
    pub async fn downgrade(self, target: Option<&str>) -> Result<Revision, Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let reader = self.client.fresh_reader(Request::Maintenance).await?;
        let Some(target) = target else {
            return Ok(reader.revision());
        };

        let numbers: Result<Vec<u64>, _> = target.split('.').map(str::parse).collect();
        Err(match numbers.as_deref() {
            Ok([3, 6] | [3, 6, _]) => Status::new(
                Code::FailedPrecondition,
                "quorate: etcd 3.6 cannot read this data; use `quorate snapshot export --format etcd`",
            ),
            Ok([_, _] | [_, _, _]) => errors::DOWNGRADE_TARGET,
            _ => errors::DOWNGRADE_FORMAT,
        })
    }

    /// Raises the feature level, which rules out a rollback. Returns the old and the new level.
    pub async fn raise_feature_level(self) -> Result<(FeatureLevel, FeatureLevel), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let reader = self.client.fresh_reader(Request::Maintenance).await?;
        let previous = reader.members().feature_level;
        let service = &self.client.service;
        service.handle.raise_feature_level().await?;
        Ok((previous, service.reader()?.members().feature_level))
    }

    /// Hashes the stored key versions up to `revision`, so that members can be compared. Returns
    /// the store revision with the hash.
    pub async fn hash_kv(self, revision: Option<Revision>) -> Result<(Revision, HashKv), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let service = Arc::clone(&self.client.service);
        let reader = service.reader()?;

        // Hashing visits every key, so it runs on a blocking thread.
        let hash = move || {
            let started_ns = service.clock.monotonic_ns();
            let hashed = reader.hash_kv(revision.unwrap_or(Revision(0)))?;
            let metrics = &service.metrics.server;
            let timer = revision.map_or(&metrics.hash_duration, |_| &metrics.hash_rev_duration);
            timer.observe(service.clock.seconds_since(started_ns));
            Ok((reader.revision(), hashed))
        };
        self.client.offload(hash).await
    }

    /// Transfers leadership to the voter `to`, like etcd's `MoveLeader`. Fails on a non-leader.
    pub async fn move_leader(self, to: u64) -> Result<(), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let handle = &self.client.service.handle;
        handle.transfer_leader(Some(to)).await?;
        Ok(())
    }
}
