//! Commands that manage and inspect a cluster: its members, users, health and speed.

pub mod auth;
pub mod bench;
pub mod endpoint_health;
pub mod feature_level;
pub mod maintenance;
pub mod member;
pub mod move_leader;
pub mod probe;
pub mod report;
pub mod status;
pub mod switch;
pub mod verdict;
