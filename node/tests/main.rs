//! Integration tests of the node's public API, in one binary.

mod auth;
mod auth_matrix;
mod auto_compaction;
mod catching_up;
mod copies;
mod embedded;
mod inspect;
mod keyspaces;
mod leases;
mod load;
mod maintenance;
mod openapi;
mod provenance;
mod quota;
mod reserve;
mod test_node;
mod tls;
mod watches;
mod wire;
