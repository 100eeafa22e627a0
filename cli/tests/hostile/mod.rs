//! Malformed input against the real binary: every piece is told what is wrong with it and what to
//! do, nothing panics, and a key written before is readable after.

mod bursts;
mod directories;
mod frames;
mod hoarders;
mod http2;
mod member;
mod neighbors;
mod peer;
mod requests;
mod resaved;
mod strangers;
