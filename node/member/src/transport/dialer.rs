//! Opens connections to peers with the configured network and certificates, and sends the hello.

use super::address::Place;
use super::frame::{FrameError, FrameReader};
use super::hello::{HELLO_BYTES_MAX, Hello, HelloReply, Purpose};
use super::stream::{PeerStream, failure_within};
use super::{Local, Route, message, negotiation};
use crate::peer::{Capabilities, HelloRefusal};
use crate::tls::Port;
use quorate_api::tls::HandshakeFailure;
use quorate_base::env::real::RealNetwork;
use quorate_base::env::{Network, Socket};
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::{PeerIncarnation, PeerStart};
use quorate_raft::MemberId;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// The connect timeout for a known address. It is short, because a peer that has moved is found
/// only afterward, when its name is resolved.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection is closed if its data stays unacknowledged for this long.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Both sides close a snapshot connection that is silent for this long. A slow disk can delay the
/// writer, and a receiver that is busy for longer sends keep-alives.
const SNAPSHOT_SILENCE_MAX: Duration = Duration::from_secs(30);
const _: () = assert!(SNAPSHOT_SILENCE_MAX.as_secs() > HANDSHAKE_TIMEOUT.as_secs());
/// The maximum size of an encoded membership received from a peer.
const MEMBERSHIP_BYTES_MAX: usize = 16 << 20;

const NOBODY: PeerIncarnation = PeerIncarnation {
    directory: [0; 16],
    start: PeerStart {
        incarnation: 0,
        boot_nonce: 0,
        seal: [0; 16],
    },
};

/// Opens outgoing connections to peers.
#[derive(Clone)]
pub struct Dialer {
    /// The real or simulated network that resolves host names and opens sockets.
    pub network: Arc<dyn Network>,
    /// The certificates for `https://` URLs, in both directions.
    pub tls: Option<Arc<Port>>,
    /// Whether `http://` URLs may be dialed even though TLS is configured.
    pub allows_plaintext: bool,
    /// The versions that this member offers, to the peers that it dials and to those that call it.
    pub capabilities: Capabilities,
    /// The longest round trip to a peer that this member is configured for.
    pub round_trip_max: Duration,
}

/// The reason why an outgoing peer connection could not be established.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Name resolution, connecting or a socket operation failed.
    #[error("{0}")]
    Io(io::Error),
    /// The TLS handshake failed on either side.
    #[error("TLS: {0}")]
    Tls(HandshakeFailure),
    /// The URL and this member disagree about TLS.
    #[error("{0}")]
    Scheme(&'static str),
    /// The reply was missing or did not follow the peer protocol.
    #[error("no valid response from a Quorate peer: {0}")]
    Protocol(String),
    /// The peer rejected this member's [`Hello`].
    #[error("rejected by the peer: {0}")]
    Refused(HelloRefusal),
    /// The peer does not support the feature level of the cluster.
    #[error(
        "the peer runs version {} and supports feature levels up to {}, but the cluster is at \
         level {level}. Upgrade that member",
        peer.version,
        peer.max_level
    )]
    PeerTooOld {
        /// The capabilities of the peer.
        peer: Capabilities,
        /// The level of the cluster.
        level: FeatureLevel,
    },
    /// This member does not support the feature level of the cluster.
    #[error(
        "the cluster is at feature level {0}, which this member does not support. Use a version \
         that supports it, and do not set --max-feature-level below it"
    )]
    TooOld(FeatureLevel),
    /// This member rejected the peer that responded.
    #[error("this member rejected the peer: {0}")]
    RefusedHere(HelloRefusal),
}

impl ConnectError {
    /// Returns whether the error may come from the intended peer. If so, the peer is still at this
    /// address, and another process that connects under its ID runs on a copy of its directory.
    pub(super) const fn is_from_the_peer(&self) -> bool {
        match self {
            Self::Io(_) | Self::Tls(_) | Self::Scheme(_) | Self::Protocol(_) => false,
            Self::Refused(why) | Self::RefusedHere(why) => {
                !matches!(why, HelloRefusal::OtherMember | HelloRefusal::OtherCluster)
            }
            Self::PeerTooOld { .. } | Self::TooOld(_) => true,
        }
    }

    /// Returns whether no other address needs to be tried. Any node can be not ready, including one
    /// that has taken over the peer's old address.
    pub(super) const fn is_final(&self) -> bool {
        self.is_from_the_peer() && !matches!(self, Self::Refused(HelloRefusal::NotReady))
    }

    /// Returns whether the error shows that no member runs at the address.
    pub(super) fn is_member_down(&self) -> bool {
        self.is_port_closed() || matches!(self, Self::Refused(HelloRefusal::NotReady))
    }

    /// Returns the error that says more about the peer, of those from two of its addresses.
    pub(super) fn or_clearer(self, later: Self) -> Self {
        match (&self, &later) {
            (Self::Io(_), Self::Io(_)) if self.is_port_closed() => self,
            (Self::Io(_), _) => later,
            _ => self,
        }
    }

    /// Returns whether the address has not responded in time.
    pub(super) fn is_timeout(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::TimedOut)
    }

    fn is_port_closed(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

impl From<HelloRefusal> for ConnectError {
    fn from(refusal: HelloRefusal) -> Self {
        match refusal {
            HelloRefusal::FeatureLevel(level) => Self::TooOld(level),
            other => Self::Refused(other),
        }
    }
}

impl From<FrameError> for ConnectError {
    /// With TLS 1.3, a client learns only after the handshake that its certificate was rejected.
    fn from(error: FrameError) -> Self {
        match &error {
            FrameError::Io(io) => failure_within(io).map(Self::Tls),
            FrameError::Closed
            | FrameError::ClosedWithin
            | FrameError::Length { .. }
            | FrameError::Checksum { .. } => None,
        }
        .unwrap_or_else(|| Self::Protocol(error.to_string()))
    }
}

impl Dialer {
    /// Creates a dialer that uses the operating system's network.
    pub fn real(tls: Option<Arc<Port>>) -> Self {
        Self {
            network: Arc::new(RealNetwork),
            tls,
            allows_plaintext: false,
            capabilities: Capabilities::latest(),
            round_trip_max: Duration::ZERO,
        }
    }

    /// Returns the connect timeout for a resolved address. A longer one than the handshake's would
    /// only delay the attempt at the next address.
    pub(super) fn connect_timeout(&self) -> Duration {
        (CONNECT_TIMEOUT + self.round_trip_max).min(HANDSHAKE_TIMEOUT)
    }

    /// Returns a dialer for the `urls` of a peer that has connected and advertised `advertised`.
    ///
    /// An `http://` URL is allowed despite TLS only if the peer has advertised it itself, so
    /// changing a stored URL cannot turn TLS off.
    pub(super) fn toward(&self, urls: &[String], advertised: &[String]) -> Self {
        let is_confirmed = |url: &String| url.starts_with("https://") || advertised.contains(url);
        Self {
            allows_plaintext: self.allows_plaintext || urls.iter().all(is_confirmed),
            ..self.clone()
        }
    }

    /// Dials a peer and exchanges hellos in the latest protocol that both speak.
    pub(super) fn open(
        &self,
        place: &Place,
        hello: &Hello,
        connect_timeout: Duration,
    ) -> Result<(PeerStream, HelloReply), ConnectError> {
        let attempt = |protocol| {
            let stream = self.connect(place, connect_timeout)?;
            let hello = Hello {
                capabilities: self.capabilities.speaking(protocol),
                ..hello.clone()
            };
            handshake(&stream, &hello).map(|reply| (stream, reply))
        };

        let ours = self.capabilities.protocol;
        let (protocol, connection) = negotiation::descend(ours, attempt)?;
        match hello.purpose == Purpose::Messages {
            true => negotiation::ascend(protocol + 1..=ours, connection, attempt),
            false => Ok(connection),
        }
    }

    /// Asks the node at `place` for the replicated membership, encoded, and for its epoch.
    pub(super) fn query_membership(
        &self,
        place: &Place,
        connect_timeout: Duration,
    ) -> Result<(Vec<u8>, u64), ConnectError> {
        let attempt = |protocol| {
            let stream = self.connect(place, connect_timeout)?;
            query(&stream, self.capabilities.speaking(protocol))
        };
        negotiation::descend(self.capabilities.protocol, attempt).map(|(_, answer)| answer)
    }

    /// Connects to an address, and starts TLS for an `https://` URL.
    fn connect(&self, place: &Place, timeout: Duration) -> Result<PeerStream, ConnectError> {
        let tls = match (place.secure, &self.tls) {
            (false, Some(_)) if !self.allows_plaintext => {
                return Err(ConnectError::Scheme(
                    "its peer URL starts with http://, but this member requires TLS for peers; \
                     give that member the peer TLS flags, or an https:// peer URL",
                ));
            }
            (false, _) => None,
            (true, Some(port)) => Some(port),
            (true, None) => {
                return Err(ConnectError::Scheme(
                    "its peer URL starts with https://, but this member has no usable \
                     --peer-cert-file; restart this member with the peer TLS flags",
                ));
            }
        };
        let socket = self.network.connect(place.address, timeout);
        let socket = socket.map_err(ConnectError::Io)?;
        let limited = socket.set_silence_max(SILENCE_MAX);
        limited.map_err(ConnectError::Io)?;
        let mut stream = match tls {
            None => PeerStream::plain(socket),
            Some(port) => PeerStream::dial(socket, &place.host, port).map_err(ConnectError::Tls)?,
        };
        stream.dialed = Some(place.clone());
        Ok(stream)
    }
}

/// Opens a connection for one snapshot to `peer`.
///
/// # Errors
/// [`ConnectError`]; `Refused(Busy)` while another snapshot arrives there.
pub(crate) fn connect_snapshot(
    local: &Local,
    peer: MemberId,
    route: &Route,
) -> Result<PeerStream, ConnectError> {
    let hello = local.hello(peer, Purpose::Snapshot);
    let (stream, reply) = route.open(&hello)?;
    if reply.member != peer.0 {
        return Err(ConnectError::RefusedHere(HelloRefusal::OtherMember));
    }
    expect_silence(stream.socket()).map_err(ConnectError::Io)?;
    Ok(stream)
}

fn query(
    mut stream: &PeerStream,
    capabilities: Capabilities,
) -> Result<(Vec<u8>, u64), ConnectError> {
    let question = Hello {
        cluster_uuid: [0; 16],
        epoch: 0,
        from: 0,
        to: 0,
        life: NOBODY,
        seen: None,
        purpose: Purpose::Query,
        peer_urls: Vec::new(),
        capabilities,
    };
    let mut bytes = Vec::new();
    question.put(&mut bytes);
    let limited = stream.socket().set_read_timeout(HANDSHAKE_TIMEOUT);
    limited.map_err(ConnectError::Io)?;
    stream.write_all(&bytes).map_err(ConnectError::Io)?;
    let mut reader = FrameReader::new(stream);
    reader.limit(MEMBERSHIP_BYTES_MAX);
    let protocol = |error: String| ConnectError::Protocol(error);
    let reply = HelloReply::decode(reader.next_frame()?);
    let reply = reply.map_err(|error| protocol(error.to_string()))?;
    if let Some(refusal) = reply.refusal {
        return Err(refusal.into());
    }
    match reader.next_frame()? {
        [message::number::MEMBERSHIP, encoded @ ..] => Ok((encoded.to_vec(), reply.epoch)),
        _ => Err(protocol(
            "expected the membership, but received a different frame".to_owned(),
        )),
    }
}

/// Sets the timeouts for a snapshot transfer, which may be silent for longer than a handshake.
pub(super) fn expect_silence(socket: &dyn Socket) -> io::Result<()> {
    socket.set_read_timeout(SNAPSHOT_SILENCE_MAX)?;
    socket.set_write_timeout(SNAPSHOT_SILENCE_MAX)?;
    // The default TCP timeout would drop the connection while the peer is too busy to read.
    socket.set_silence_max(SNAPSHOT_SILENCE_MAX)
}

fn handshake(stream: &PeerStream, hello: &Hello) -> Result<HelloReply, ConnectError> {
    let mut bytes = Vec::new();
    hello.put(&mut bytes);
    let socket = stream.socket();
    socket
        .set_read_timeout(HANDSHAKE_TIMEOUT)
        .and_then(|()| socket.set_write_timeout(HANDSHAKE_TIMEOUT))
        .map_err(ConnectError::Io)?;
    let mut writer = stream;
    let said = writer.write_all(&bytes);
    // The reply is the only frame that arrives before the next request, so nothing is lost in the
    // reader's buffer. A TLS alert may be waiting even if the write failed.
    let mut reader = FrameReader::new(stream);
    reader.limit(HELLO_BYTES_MAX);
    let answer = match (reader.next_frame(), said) {
        (Ok(frame), Ok(())) => frame,
        (Err(error), Ok(())) => return Err(error.into()),
        (heard, Err(said)) => {
            let refused = heard.err().map(ConnectError::from);
            return Err(match refused {
                Some(refused @ ConnectError::Tls(_)) => refused,
                _ => ConnectError::Io(said),
            });
        }
    };
    let reply =
        HelloReply::decode(answer).map_err(|error| ConnectError::Protocol(error.to_string()))?;
    match reply.refusal {
        None => Ok(reply),
        Some(refusal) => Err(refusal.into()),
    }
}
