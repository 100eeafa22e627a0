//! Reports a node or a zone whose loss would end the quorum.

use std::collections::BTreeMap;

use crate::condition::Reason;
use crate::observed::InstanceView;
use crate::plan::{Facts, quorum};

/// Describes the node, or else the zone, without which the voters have no quorum.
pub(super) fn weak_point(facts: &Facts) -> Option<(Reason, String)> {
    let by_node = shared(facts, "Node", |life| life.host.as_ref());
    let by_zone = || shared(facts, "Zone", |life| life.zone.as_ref());
    let by_node = by_node.map(|message| (Reason::SharedNode, message));
    by_node.or_else(|| Some((Reason::SharedZone, by_zone()?)))
}

fn shared(
    facts: &Facts,
    kind: &str,
    place: fn(&InstanceView) -> Option<&String>,
) -> Option<String> {
    let voters = facts.voters.len();
    let slots = facts.voters.iter().filter_map(|id| facts.member(*id)?.slot);
    let mut pods: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for life in slots.filter_map(|slot| facts.life(slot)) {
        if let Some(place) = place(life) {
            pods.entry(place).or_default().push(&life.label);
        }
    }
    let (place, mut pods) = pods.into_iter().max_by_key(|(_, pods)| pods.len())?;
    pods.sort_unstable();
    // One or two voters tolerate no failure wherever they run, which the status already says.
    (voters > 2 && voters - pods.len() < quorum(voters)).then(|| {
        let needed = if kind == "Zone" {
            "three zones"
        } else {
            "a node for each member"
        };
        format!(
            "{kind} {place} runs {}, so its loss would end the quorum. To keep members apart, set \
             spec.scheduling.requireSpread to {kind}, which needs {needed}.",
            pods.join(", ")
        )
    })
}
