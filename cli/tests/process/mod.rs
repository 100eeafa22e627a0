//! Tests with real processes on loopback. Members are killed, wiped, swapped and restarted while
//! clients record the acknowledged writes.
//!
//! `QUORATE_TEST_ROUNDS` sets the number of iterations. The release list uses 20.

mod backup;
mod bad_endpoints;
mod browsing;
mod bulk;
mod client;
mod coordination;
mod copied_volumes;
mod directories;
mod etcdctl;
mod export;
mod feature_level;
mod fixtures;
mod flags;
pub mod harness;
mod histories;
mod interactive;
mod kill;
mod lock_client;
mod lock_command;
mod metrics;
mod moved_users;
mod moving;
pub mod partitions;
mod pause;
mod replace;
mod returning;
mod revisions;
mod routing;
mod scale;
mod shell;
mod short_form;
mod stale_snapshots;
mod startup;
mod stop;
mod supervisor;
mod tenants;
mod tls;
mod top;
mod verdict;
mod writers;
