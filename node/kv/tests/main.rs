//! Tests of the state machine on real files, in one binary.

mod authorities;
mod authors;
mod gate;
mod keyspaces;
mod large_delete;
mod large_entries;
mod model;
mod property;
mod readers;
mod scripts;
mod switch;
