//! Commands that run a member, a local cluster or the operator.

pub mod launch;
pub mod operator;
pub mod operator_run;
pub mod up;
pub mod wal;
