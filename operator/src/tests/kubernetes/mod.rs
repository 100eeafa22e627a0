//! Black-box tests of the Kubernetes platform: rendered objects, and real passes against an
//! in-process API server.

use crate::sim::api;

mod admission;
mod auth;
mod backup;
mod capacity;
mod certificates;
mod clients;
mod clocks;
mod copies;
mod dead_nodes;
mod domains;
mod hazards;
mod histories;
mod keyspaces;
mod limits;
mod manifest_alone;
mod marks;
mod objects;
mod optional_crds;
mod orphans;
mod passes;
mod placement;
mod recover;
mod refused;
mod requests;
mod restore;
mod sets;
mod settings;
mod status;
mod storage;
mod wire;
