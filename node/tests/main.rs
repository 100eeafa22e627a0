//! Tests of the node through its public door, in one binary.

mod auth;
mod auth_matrix;
mod auto_compaction;
mod embedded;
mod inspect;
mod kv_large_delete;
mod kv_model;
mod kv_property;
mod kv_readers;
mod kv_scripts;
mod leases;
mod lone;
mod maintenance;
mod openapi;
mod provenance;
mod quota;
mod tls;
mod watches;
mod wire;
