//! The Kubernetes platform from outside: what it renders, and real passes against an API server in
//! this process.

use crate::sim::api;

mod auth;
mod certificates;
mod clocks;
mod hazards;
mod histories;
mod marks;
mod objects;
mod orphans;
mod passes;
mod recover;
mod refused;
mod requests;
mod sets;
mod settings;
mod status;
mod storage;
mod wire;
