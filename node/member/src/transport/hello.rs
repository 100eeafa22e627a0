//! The handshake of a peer connection: the hello and its reply.
//!
//! The hello identifies both members and the incarnation of the caller's data directory. This
//! module does not know what follows the handshake.

use super::frame::{FRAME_ITEMS_MAX, put_frame};
use super::message::number;
use crate::config::{URL_BYTES_MAX, URLS_MAX};
use crate::peer::{Capabilities, HelloRefusal, PROTOCOL_MAX, PROTOCOL_MIN, Protocol};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_base::incarnation::{PeerIncarnation, PeerStart};
use quorate_raft::MemberId;

/// The longest version string that a peer may send.
const VERSION_BYTES_MAX: usize = 64;

/// The maximum size of a hello: the most URLs at their maximum length, plus the other fields.
pub(super) const HELLO_BYTES_MAX: usize = (URLS_MAX + 1) * (URL_BYTES_MAX + 4);

/// The first bytes of a hello, which distinguish peers from other clients of the port.
const MAGIC: [u8; 8] = *b"quorate\n";

/// What the caller wants to use a peer connection for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A long-lived stream of Raft messages and other peer messages.
    Messages,
    /// A second stream, for log entries, so that they delay no other message.
    Entries,
    /// One snapshot, so that it delays no message.
    Snapshot,
    /// One membership query, from a node that has no identity yet or does not know a caller.
    Query,
    /// One request that asks the receiver to confirm that it has just connected to the sender. It
    /// goes to the receiver's known address, which exposes an impostor.
    Confirm,
}

impl Purpose {
    /// Returns whether only a cluster member may open a connection for this purpose.
    pub(super) const fn is_a_members(self) -> bool {
        match self {
            Self::Messages | Self::Entries | Self::Snapshot => true,
            Self::Query | Self::Confirm => false,
        }
    }
}

/// The first frame of a connection, which identifies the caller and the member that it expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// UUID of the caller's cluster; all zero for a query.
    pub cluster_uuid: [u8; 16],
    /// The caller's cluster epoch, or 0 for a query.
    pub epoch: u64,
    /// The caller; 0 for a query.
    pub from: u64,
    /// The member that the caller expects to reach, or 0 for a query.
    pub to: u64,
    /// The caller's data directory ID and start counter (W7), in a form unique to these two
    /// members. With [`Purpose::Confirm`], it is the value that the receiver must confirm.
    pub life: PeerIncarnation,
    /// The latest start of the receiver that the caller has seen. From this, an older copy of the
    /// receiver's data directory learns that it is stale.
    pub seen: Option<PeerStart>,
    /// What the caller wants to use this connection for.
    pub purpose: Purpose,
    /// The caller's peer URLs, so that a member can respond even before it has applied the caller's
    /// addition (C15).
    pub peer_urls: Vec<String>,
    /// The caller's capabilities, with the protocol that it proposes for this connection.
    pub capabilities: Capabilities,
}

/// The response to a [`Hello`], which accepts or rejects the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloReply {
    /// The reason for the rejection, or `None` if the connection is accepted.
    pub refusal: Option<HelloRefusal>,
    /// The answering member; 0 while unjoined.
    pub member: u64,
    /// The receiver's cluster epoch, or 0 while it is unjoined.
    pub epoch: u64,
    /// The receiver's data directory and incarnation. It is never sent to a rejected caller.
    pub life: Option<PeerIncarnation>,
    /// The receiver's capabilities, with the protocol that the caller has proposed.
    pub capabilities: Capabilities,
}

codec! {
    enum Purpose {
        1 = Messages,
        2 = Snapshot,
        3 = Query,
        4 = Confirm,
        5 = Entries,
    }

    enum HelloRefusal {
        1 = OtherCluster,
        2 = OtherMember,
        3 = Stale(seen),
        4 = Removed,
        5 = NotReady,
        6 = Version,
        7 = Busy,
        8 = OtherEpoch,
        9 = OtherDirectory,
        10 = Unconfirmed,
        11 = FeatureLevel(level),
    }
}

impl Hello {
    /// Returns the member that the caller claims to be.
    pub(super) const fn caller(&self) -> MemberId {
        MemberId(self.from)
    }

    /// Appends this hello to `out` as one frame, with the magic bytes and the protocol version.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, |to| {
            to.push(number::HELLO);
            MAGIC.write(to);
            self.capabilities.protocol.write(to);
            self.cluster_uuid.write(to);
            self.epoch.write(to);
            self.from.write(to);
            self.to.write(to);
            self.life.write(to);
            self.seen.write(to);
            self.purpose.write(to);
            self.peer_urls.write(to);
            write_capabilities(&self.capabilities, to);
        });
    }

    /// Reads the first frame of a connection. Returns `None` for an unknown protocol.
    pub fn decode(frame: &[u8]) -> Result<Option<Self>, DecodeError> {
        let mut from = Reader::new(frame, FRAME_ITEMS_MAX);
        from.format("first frame", number::HELLO)?;
        if from.read::<[u8; 8]>()? != MAGIC {
            return Err(DecodeError::Unknown {
                what: "greeting",
                number: 0,
                at: 1,
            });
        }
        let protocol = from.read()?;
        if !(PROTOCOL_MIN..=PROTOCOL_MAX).contains(&protocol) {
            return Ok(None);
        }
        let hello = Self {
            cluster_uuid: from.read()?,
            epoch: from.read()?,
            from: from.read()?,
            to: from.read()?,
            life: from.read()?,
            seen: from.read()?,
            purpose: from.read()?,
            peer_urls: from.read()?,
            capabilities: read_capabilities(from)?,
        };
        check_urls(&hello.peer_urls)?;
        if hello.capabilities.protocol != protocol {
            return Err(malformed("handshake protocol"));
        }
        Ok(Some(hello))
    }
}

/// A hello and its reply end with the sender's capabilities, except in the oldest protocol.
fn write_capabilities(capabilities: &Capabilities, to: &mut Vec<u8>) {
    if capabilities.supports(Protocol::FEATURE_LEVELS) {
        capabilities.protocol.write(to);
        capabilities.version.write(to);
        capabilities.max_level.write(to);
    }
}

fn read_capabilities(mut from: Reader<'_>) -> Result<Capabilities, DecodeError> {
    if from.rest().is_empty() {
        return Ok(Capabilities::of_protocol_4());
    }
    let capabilities = Capabilities {
        protocol: from.read()?,
        version: from.read()?,
        max_level: from.read_all()?,
    };
    // Accept only a short, printable version, because it appears in logs and tables.
    let version = capabilities.version.as_bytes();
    if version.len() > VERSION_BYTES_MAX || !version.iter().all(u8::is_ascii_graphic) {
        return Err(malformed("peer version"));
    }
    Ok(capabilities)
}

const fn malformed(what: &'static str) -> DecodeError {
    DecodeError::Unknown {
        what,
        number: 0,
        at: 0,
    }
}

/// Checks the number and length of URLs against a member's limits, because the sender is untrusted.
pub(super) fn check_urls(urls: &[String]) -> Result<(), DecodeError> {
    if urls.len() > URLS_MAX || urls.iter().any(|url| url.len() > URL_BYTES_MAX) {
        return Err(DecodeError::TooLarge {
            what: "too many peer URLs, or one that is too long",
        });
    }
    Ok(())
}

impl HelloReply {
    /// Appends this reply to `out` as one frame.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, |to| {
            to.push(number::HELLO_REPLY);
            self.refusal.write(to);
            self.member.write(to);
            self.epoch.write(to);
            self.life.write(to);
            write_capabilities(&self.capabilities, to);
        });
    }

    /// Decodes the message of a frame. Fails if it is malformed or is not a hello reply.
    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(frame, FRAME_ITEMS_MAX);
        from.format("handshake response", number::HELLO_REPLY)?;
        Ok(Self {
            refusal: from.read()?,
            member: from.read()?,
            epoch: from.read()?,
            life: from.read()?,
            capabilities: read_capabilities(from)?,
        })
    }
}
