//! Tests the status that a member reports.

use super::fixture::{TestCore, raft_config};

#[test]
fn member_with_an_empty_member_list_is_not_reported_as_a_learner() {
    let mut lone = TestCore::of(3, 1 << 20);
    let config = raft_config(lone.core.id());
    lone.core.raft = quorate_raft::Node::new(config, Default::default()).unwrap();
    lone.core.members = [].into();
    lone.core.was_voter = false;
    assert!(!lone.core.status().is_standby);
}
