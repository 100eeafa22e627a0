//! Plain HTTP: etcd's JSON gateway, the key routes, probes, metrics and the web console.
//!
//! `routes` is the entry point.

pub mod browse_routes;
pub mod console;
pub mod gateway;
pub mod info;
pub mod json;
pub mod openapi;
pub mod origin;
pub mod probes;
pub mod query;
pub mod render;
pub mod reply;
pub mod routes;
pub mod sse;
pub mod websocket;
