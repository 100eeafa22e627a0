//! Ports and connections: listening, TLS, the connection limit, and receiving requests.
//!
//! `connection` detects the HTTP version and passes each request to `grpc` or `http`.

pub mod admin_port;
mod authority;
mod blocks;
pub mod client_io;
pub mod connection;
pub mod connection_limit;
pub mod frames;
mod gather;
pub mod hold;
mod http2;
pub mod huffman;
mod incomplete;
mod inflow;
pub mod listeners;
pub mod monitor_port;
pub mod pass;
pub mod read_ahead;
pub mod receive;
pub mod route;
pub mod secure;
pub mod socket;
mod windows;
