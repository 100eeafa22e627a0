//! Tests of the planner and both platforms: golden scripts on a small model, the same model under
//! random faults, and real passes against an in-process API server.

mod certificates;
mod convergence;
mod damage;
mod fields;
mod keyspace_crashes;
mod keyspaces;
mod kubernetes;
mod manifests;
mod matrix;
mod newcomer;
mod orphaned_pod;
mod rng;
mod scripts;
mod settings;
mod switch;
mod world;
