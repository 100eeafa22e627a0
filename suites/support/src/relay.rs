//! Forwards a loopback port, and imitates a bad network or a bad member behind it.

use crate::wait;
use anyhow::Result;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// The most pieces that are on their way over a distant link.
const PIECES_MAX: usize = 256;

/// How a [`Relay`] treats its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// It forwards everything at once.
    Open,
    /// It closes every connection.
    Closed,
    /// It accepts connections, and holds their bytes back until the link changes.
    Frozen,
    /// Each piece of a response waits this long.
    Delayed(Duration),
    /// Everything arrives this much later in both directions, at full speed. A relay must start
    /// with this link.
    Distant(Duration),
    /// The responses of each connection flow at this many bytes per second.
    Throttled(u32),
    /// The requests of each connection flow at this many bytes per second.
    Congested(u32),
}

#[derive(Debug)]
struct State {
    link: Link,
    streams: Vec<TcpStream>,
    is_dropped: bool,
}

/// A relay. Dropping it closes its port and its connections.
#[derive(Debug)]
pub struct Relay {
    port: u16,
    state: Arc<Mutex<State>>,
}

impl Relay {
    /// Forwards `port` to `target`. The system chooses a port if it is 0.
    pub fn start(port: u16, target: u16, link: Link) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        let relay = Self {
            port: listener.local_addr()?.port(),
            state: Arc::new(Mutex::new(State {
                link,
                streams: Vec::new(),
                is_dropped: false,
            })),
        };
        let state = Arc::clone(&relay.state);
        spawn(move || {
            for client in listener.incoming().flatten() {
                if with(&state, |state| state.is_dropped) {
                    break;
                }
                // The client sees a failure as a closed connection.
                let _ = connect(client, target, &state);
            }
        });
        Ok(relay)
    }

    /// Returns the relay's address as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Changes the link, also for the open connections.
    pub fn set(&self, link: Link) {
        with(&self.state, |state| {
            state.link = link;
            if link == Link::Closed {
                for stream in state.streams.drain(..) {
                    let _ = stream.shutdown(Shutdown::Both);
                }
            }
        });
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        with(&self.state, |state| state.is_dropped = true);
        self.set(Link::Closed);
        // This wakes the listener.
        let _ = TcpStream::connect(self.endpoint());
    }
}

fn with<T>(state: &Mutex<State>, action: impl FnOnce(&mut State) -> T) -> T {
    action(&mut state.lock().unwrap_or_else(PoisonError::into_inner))
}

fn connect(client: TcpStream, target: u16, state: &Arc<Mutex<State>>) -> Result<()> {
    if with(state, |state| state.link == Link::Closed) {
        return Ok(());
    }
    let server = TcpStream::connect(("127.0.0.1", target))?;
    let kept = client.try_clone()?;
    with(state, |state| {
        state.streams.retain(|it| it.peer_addr().is_ok());
        state.streams.push(kept);
    });
    let requests = (client.try_clone()?, server.try_clone()?, false);
    for (from, to, is_response) in [requests, (server, client, true)] {
        to.set_nodelay(true)?;
        let state = Arc::clone(state);
        spawn(move || match with(&state, |state| state.link) {
            Link::Distant(delay) => forward_later(from, to, delay),
            _ => forward(from, to, is_response, &state),
        });
    }
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_response: bool, state: &Mutex<State>) {
    let mut buffer = [0; 16 << 10];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        while with(state, |state| state.link == Link::Frozen) {
            sleep(Duration::from_millis(10));
        }
        match with(state, |state| state.link) {
            Link::Closed => break,
            Link::Delayed(delay) if is_response => sleep(delay),
            Link::Throttled(rate) if is_response => {
                sleep(Duration::from_secs_f64(len as f64 / f64::from(rate)));
            }
            Link::Congested(rate) if !is_response => {
                sleep(Duration::from_secs_f64(len as f64 / f64::from(rate)));
            }
            _ => {}
        }
        if to.write_all(&buffer[..len]).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn forward_later(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, pieces) = mpsc::sync_channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    spawn(move || {
        for (due, piece) in pieces {
            sleep(due.saturating_duration_since(wait::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });

    let mut buffer = vec![0; 256 << 10];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        if sender
            .send((wait::now() + delay, buffer[..len].to_vec()))
            .is_err()
        {
            break;
        }
    }
}
