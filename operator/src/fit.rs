//! Compares the memory limit and the quota of a spec with the data that the members hold.
//!
//! The smallest limit of any member applies to the whole cluster, so a value that is too low stops
//! all writes as soon as one member has it. Such a value is held back. Only lowering is rejected: a
//! cluster that has filled its present limit can still be restarted, upgraded and given more.
//!
//! Pure. A member that is too old to report its memory holds no memory limit back.

use std::collections::BTreeMap;

use quorate_api::units;

use crate::crd::KvClusterSpec;
use crate::desired::Sizes;
use crate::ids::Slot;
use crate::observed::{NodeView, Quota, Seen};
use crate::quantity::{bytes, show_bytes};
use crate::record::{Record, Usage};
use crate::settings::history_bytes;

/// The smallest memory limit that a member can keep.
pub const MEMORY_BYTES_MIN: u64 = 128 << 20;
const MEMORY_SETTING: &str = "memory-limit";
const MEMORY_VARIABLE: &str = "ETCD_MEMORY_LIMIT";
/// The maximum default quota, in bytes. As in etcd, it is limited because keys are held in memory.
const QUOTA_BYTES_MAX: u64 = 2 << 30;

impl Usage {
    /// Returns what the ready members report. While none is ready, the last report stands.
    pub fn of(nodes: &BTreeMap<Slot, Seen<NodeView>>, record: &Record) -> Option<Usage> {
        let ready = nodes
            .values()
            .filter_map(Seen::known)
            .filter(|node| node.ready);
        let ready = Vec::from_iter(ready);
        if ready.is_empty() {
            return record.last_usage;
        }
        let highest = |value: fn(&NodeView) -> Option<u64>| {
            ready.iter().filter_map(|it| value(it)).max().unwrap_or(0)
        };
        Some(Usage {
            memory_needed_bytes: highest(|node| Some(node.memory?.needed_bytes)),
            memory_limit_bytes: highest(|node| {
                Some(node.memory?.limit_bytes.max(node.memory?.start_limit_bytes))
            }),
            in_use_bytes: highest(|node| Some(node.storage?.in_use_bytes)),
            quota_bytes: highest(|node| Some(node.storage?.quota_bytes)),
        })
    }

    /// Rounds the size of the data up to mebibytes, so that small changes cause no status write.
    pub const fn rounded_up(self) -> Usage {
        Usage {
            memory_needed_bytes: self.memory_needed_bytes.next_multiple_of(1 << 20),
            in_use_bytes: self.in_use_bytes.next_multiple_of(1 << 20),
            ..self
        }
    }
}

/// Returns the spec with every memory limit raised to at least `limit_bytes`.
pub fn with_memory(spec: &KvClusterSpec, limit_bytes: u64) -> KvClusterSpec {
    let raise = |limit: &mut String, read: fn(&str) -> Option<u64>| {
        if read(limit).is_some_and(|bytes| bytes > 0 && bytes < limit_bytes) {
            *limit = limit_bytes.to_string();
        }
    };
    let mut spec = spec.clone();
    let resources = spec.resources();
    let limits = spec.resources.insert(resources).limits.as_mut();
    if let Some(limit) = limits.and_then(|limits| limits.get_mut("memory")) {
        raise(&mut limit.0, bytes);
    }
    let variable = spec.env.iter_mut().find(|it| it.name == MEMORY_VARIABLE);
    let variable = variable.and_then(|it| it.value.as_mut());
    for limit in variable
        .into_iter()
        .chain(spec.config.get_mut(MEMORY_SETTING))
    {
        raise(limit, units::bytes);
    }
    spec
}

impl Sizes {
    pub fn of(spec: &KvClusterSpec) -> Sizes {
        let limits = spec.resources().limits;
        let container = limits.and_then(|limits| bytes(&limits.get("memory")?.0));
        let setting = spec.config.get(MEMORY_SETTING);
        let variable = spec.env.iter().find(|it| it.name == MEMORY_VARIABLE);
        let variable = variable.and_then(|it| units::bytes(it.value.as_ref()?));
        let memory = [
            (container, "spec.resources.limits.memory"),
            (
                setting.and_then(|it| units::bytes(it)),
                "spec.config.memory-limit",
            ),
            (variable, "ETCD_MEMORY_LIMIT in spec.env"),
        ];
        let memory = memory.map(|(limit, field)| Some((limit.filter(|it| *it > 0)?, field)));
        let quota = spec.quota_backend_bytes.and_then(|it| it.try_into().ok());
        Sizes {
            memory: memory.into_iter().flatten().min(),
            quota: quota.filter(|it| *it > 0),
            volume: bytes(&spec.storage.size).unwrap_or(u64::MAX),
        }
    }

    /// Returns why the members must keep their present memory limit, if they must.
    pub fn memory_refusal(&self, usage: Option<Usage>) -> Option<String> {
        let (limit, field) = self.memory?;
        // A member with a limit below the minimum reports the minimum.
        let effective = limit.max(MEMORY_BYTES_MIN);
        let usage = usage.filter(|it| effective < it.memory_limit_bytes)?;
        let needed = usage.memory_needed_bytes;
        (limit < needed).then(|| {
            format!(
                "{field} is {}, but the keys, their history and the leases need a limit of at \
                 least {}Mi. The pods keep their template until you raise the limit, or delete \
                 keys and compact.",
                show_bytes(limit),
                needed.div_ceil(1 << 20)
            )
        })
    }

    /// Returns the quota that the spec asks for. The default follows the smallest of `capacities`,
    /// because a volume may be slow to reach the size of the spec, or may never reach it.
    pub fn wanted_quota(&self, capacities: impl IntoIterator<Item = u64>) -> u64 {
        let smallest = capacities.into_iter().fold(self.volume, u64::min);
        let default = history_bytes(smallest).min(QUOTA_BYTES_MAX);
        self.quota.unwrap_or(default)
    }

    /// Returns the wanted quota, unless that would lower it below the stored data.
    pub fn quota(&self, usage: Option<Usage>, capacities: impl IntoIterator<Item = u64>) -> Quota {
        let wanted = self.wanted_quota(capacities);
        let present = usage.map_or(0, |usage| usage.quota_bytes);
        let in_use = usage.map_or(0, |usage| usage.in_use_bytes);
        if wanted >= present || wanted > in_use {
            return Quota {
                bytes: wanted,
                refusal: None,
            };
        }
        let smallest = ((in_use >> 20) + 1) << 20;
        let refusal = format!(
            "The data does not fit into a quota of {}, so the members keep theirs of {}. Set \
             spec.quotaBackendBytes to at least {smallest}, or delete keys and compact.",
            show_bytes(wanted),
            show_bytes(present)
        );
        Quota {
            bytes: present,
            refusal: Some(refusal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_quota_follows_the_smallest_volume_up_to_the_limit_of_etcd() {
        for (size, capacities, given, expected) in [
            ("64Mi", &[][..], None, 16 << 20),
            ("1Gi", &[4 << 30], Some(0), 256 << 20),
            ("8Gi", &[], None, 2 << 30),
            ("8Gi", &[8 << 30, 1 << 30], None, 256 << 20),
            ("100Gi", &[], None, 2 << 30),
            ("100Gi", &[1 << 30], Some(25 << 30), 25 << 30),
        ] {
            let mut spec: KvClusterSpec = serde_json::from_str("{}").unwrap();
            size.clone_into(&mut spec.storage.size);
            spec.quota_backend_bytes = given;
            let quota = Sizes::of(&spec).wanted_quota(capacities.iter().copied());
            assert_eq!(quota, expected, "{size} {given:?}");
        }
    }
}
