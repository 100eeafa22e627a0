//! Tests of the state machine on real files, in one binary.

mod gate;
mod keyspaces;
mod large_delete;
mod model;
mod property;
mod readers;
mod scripts;
