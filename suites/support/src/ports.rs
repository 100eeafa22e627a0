//! Reserves loopback ports for a test, so that no other test uses them, even in another process.
//!
//! A test cannot keep its ports open, because the members that it starts and stops need them.
//! Instead it reserves a block of TCP ports by binding the *UDP* port with its first number.
//! The reservation ends with the test's thread, and the kernel ends it if the process is killed.

use crate::wait;
use anyhow::{Context, Result};
use std::cell::RefCell;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

/// The number of ports in a block.
pub const BLOCK: u16 = 100;
/// The blocks end before the fixtures' ports, and before those of outgoing connections.
const FIRST: u16 = 10_000;
const BLOCKS: u16 = 200;
/// How long a test waits for another one to release its ports.
const TIMEOUT: Duration = Duration::from_mins(5);

thread_local! {
    static RESERVED: RefCell<Vec<UdpSocket>> = const { RefCell::new(Vec::new()) };
}

/// Reserves `count` adjacent blocks, and returns their first port.
pub fn reserve(count: u16) -> Result<u16> {
    // Rotate, so that a client that has outlived its test does not reach the next test's member.
    static NEXT: AtomicU16 = AtomicU16::new(0);

    let mut first = None;
    wait::until("a free block of ports", TIMEOUT, || {
        let blocks = (0..BLOCKS).map(|_| NEXT.fetch_add(1, Ordering::Relaxed) % (BLOCKS - count));
        first = blocks
            .map(|block| FIRST + block * BLOCK)
            .find(|first| try_reserve(*first, count));
        first.is_some()
    })?;
    first.context("no block of ports is free")
}

/// Reserves the block that starts at `first`, for stored data that names its ports. It waits while
/// another run of the tests has that block.
pub fn reserve_at(first: u16) -> Result<()> {
    let what = format!("the ports from {first} to be free");
    wait::until(&what, TIMEOUT, || try_reserve(first, 1))
}

/// Returns a new loopback address, for tests that start too many clusters to reserve a block for
/// each. It depends on the process ID, so that a concurrent run almost never has the same one.
pub fn own_host() -> Ipv4Addr {
    static NEXT: AtomicU16 = AtomicU16::new(1);

    let run = 1 + (std::process::id() % 250).to_le_bytes()[0];
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Ipv4Addr::new(127, run, high, low)
}

fn try_reserve(first: u16, count: u16) -> bool {
    let ports = first..first + count * BLOCK;
    let bind = |port| UdpSocket::bind((Ipv4Addr::LOCALHOST, port));
    let blocks = ports.clone().step_by(BLOCK.into());
    let Ok(sockets) = blocks.map(bind).collect::<Result<Vec<_>, _>>() else {
        return false;
    };

    // Other programs do not know about reservations.
    let is_used = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err();
    if ports.into_iter().any(is_used) {
        return false;
    }

    RESERVED.with_borrow_mut(|reserved| reserved.extend(sockets));
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_block_cannot_be_reserved_again() {
        let first = reserve(2).unwrap();

        assert!(!try_reserve(first, 1));
        assert!(!try_reserve(first + BLOCK, 1));
        assert!(TcpListener::bind((Ipv4Addr::LOCALHOST, first)).is_ok());
    }

    #[test]
    fn block_with_a_port_of_another_program_is_not_reserved() {
        let first = reserve(1).unwrap();
        let _other = TcpListener::bind((Ipv4Addr::LOCALHOST, first + BLOCK - 1)).unwrap();
        RESERVED.take();

        assert!(!try_reserve(first, 1));
    }
}
