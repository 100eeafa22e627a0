//! Malformed input against the real binary. Each error names the cause and the remedy, nothing
//! panics, and existing data stays readable.

mod bursts;
mod directories;
mod estimates;
mod forged_peers;
mod frames;
mod http2;
mod lost_values;
mod member;
mod neighbors;
mod peer;
mod requests;
mod resaved;
mod stalled_clients;
