//! The planner and both platforms as a whole: golden scripts over a small model of the world, the
//! same model under random faults, and real passes against an API server in this process.

mod certificates;
mod convergence;
mod fields;
mod kubernetes;
mod manifests;
mod matrix;
mod newcomer;
mod orphaned_pod;
mod rng;
mod scripts;
mod settings;
mod world;
