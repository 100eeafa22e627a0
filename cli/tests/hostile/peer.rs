//! A fake peer. It listens on a member's address, sends scripted responses, and connects to members
//! under any identity.

use crate::process::harness::{json, wait_for};
use quorate_api::etcdserverpb::{
    MemberAddRequest, MemberRemoveRequest, cluster_client::ClusterClient,
};
use quorate_base::incarnation::{OwnIncarnation, PeerIncarnation};
use quorate_member::peer::Capabilities;
use quorate_member::peer::HelloRefusal;
use quorate_member::transport::{FrameReader, Hello, HelloReply, Purpose, put_frame};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Kind of a frame that carries a Raft message.
pub const RAFT: u8 = 3;

/// How the fake peer responds to a member's hello.
#[derive(Clone, Copy, Debug)]
pub enum Answer {
    /// Accepts the hello, as a real member does.
    Welcome,
    /// Rejects the hello for this reason.
    Refuse(HelloRefusal),
    /// Sends bytes that are not a valid reply.
    Garbage,
}

/// A fake peer, which listens until the test process exits.
pub struct FakePeer {
    /// Its peer URL.
    pub url: String,
    /// Its member ID, once it has been added.
    pub id: Arc<AtomicU64>,
    /// The incarnation that it claims, which identifies one start of one data directory.
    pub life: OwnIncarnation,
    answer: Arc<Mutex<Answer>>,
    callers: Arc<Mutex<BTreeMap<u64, PeerIncarnation>>>,
}

impl FakePeer {
    /// Starts listening on a free loopback port.
    pub fn start(answer: Answer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let peer = Self {
            url: format!("http://{address}"),
            id: Arc::default(),
            life: OwnIncarnation::new([7; 16], 5, 9),
            answer: Arc::new(Mutex::new(answer)),
            callers: Arc::default(),
        };
        let id = Arc::clone(&peer.id);
        let life = peer.life;
        let answer = Arc::clone(&peer.answer);
        let callers = Arc::clone(&peer.callers);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let id = Arc::clone(&id);
                let answer = Arc::clone(&answer);
                let callers = Arc::clone(&callers);
                std::thread::spawn(move || {
                    // Ignore failures, because the caller can disconnect at any time.
                    let _ = serve(&stream, id.load(Ordering::Relaxed), life, &answer, &callers);
                });
            }
        });
        peer
    }

    /// Sets the response to later hellos.
    pub fn now(&self, answer: Answer) {
        *self.answer.lock().expect("nobody panicked") = answer;
    }

    /// Returns the members that have connected to it, with the incarnation in each one's hello.
    pub fn callers(&self) -> BTreeMap<u64, PeerIncarnation> {
        self.callers.lock().expect("nobody panicked").clone()
    }

    /// Clears the list of members that have connected.
    pub fn forget_callers(&self) {
        self.callers.lock().expect("nobody panicked").clear();
    }

    /// Adds this peer to the cluster through the client port `port`.
    pub fn add(&self, port: u16, is_learner: bool) {
        let request = MemberAddRequest {
            peer_urls: vec![self.url.clone()],
            is_learner,
        };
        wait_for("the addition to be taken", || {
            let added = cluster(port, async |mut client| {
                client.member_add(request.clone()).await
            });
            let member = added.ok().and_then(|added| added.into_inner().member);
            member.is_some_and(|member| {
                self.id.store(member.id, Ordering::Relaxed);
                true
            })
        });
    }

    /// Removes this peer from the cluster through the client port `port`.
    pub fn remove(&self, port: u16) {
        let id = self.id.load(Ordering::Relaxed);
        wait_for("the removal to be taken", || {
            let request = MemberRemoveRequest { id };
            let removed = cluster(port, async |mut client| client.member_remove(request).await);
            removed.is_ok_and(|_| true)
        });
    }

    /// Returns a valid hello from this peer to the member that serves clients on `port`.
    pub fn hello(&self, port: u16, purpose: Purpose) -> Hello {
        let (_, status) = json(port, "GET", "/status", "").expect("the member serves");
        let text = |name: &str| status[name].as_str().expect("a text").replace('-', "");
        let uuid = u128::from_str_radix(&text("cluster_uuid"), 16).expect("a UUID");
        let to = u64::from_str_radix(&text("member_id"), 16).expect("a member ID");
        Hello {
            cluster_uuid: uuid.to_be_bytes(),
            epoch: 1,
            from: self.id.load(Ordering::Relaxed),
            to,
            life: self.life.told_to(to),
            seen: None,
            purpose,
            peer_urls: vec![self.url.clone()],
            capabilities: Capabilities::latest(),
        }
    }
}

/// Calls the Cluster service on `port`.
fn cluster<T>(
    port: u16,
    call: impl AsyncFnOnce(ClusterClient<tonic::transport::Channel>) -> Result<T, tonic::Status>,
) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(async {
        let client = ClusterClient::connect(format!("http://127.0.0.1:{port}")).await;
        let client = client.map_err(|error| error.to_string())?;
        call(client).await.map_err(|status| status.to_string())
    })
}

fn serve(
    mut stream: &TcpStream,
    id: u64,
    life: OwnIncarnation,
    answer: &Mutex<Answer>,
    callers: &Mutex<BTreeMap<u64, PeerIncarnation>>,
) -> Option<()> {
    let mut reader = FrameReader::new(stream);
    let hello = Hello::decode(reader.next_frame().ok()?).ok()??;
    let asked = hello.purpose == Purpose::Confirm;
    let answer = *answer.lock().expect("nobody panicked");
    let refusal = match answer {
        // Always accept a connection that only checks this peer's identity.
        _ if asked => None,
        Answer::Welcome => None,
        Answer::Refuse(why) => Some(why),
        Answer::Garbage => {
            callers
                .lock()
                .expect("nobody panicked")
                .insert(hello.from, hello.life);
            return stream.write_all(&[0xee; 5000]).ok();
        }
    };
    let reply = HelloReply {
        refusal,
        member: id,
        epoch: hello.epoch,
        life: (refusal.is_none() && !asked).then(|| life.told_to(hello.from)),
        capabilities: Capabilities::latest(),
    };
    let mut bytes = Vec::new();
    reply.put(&mut bytes);
    stream.write_all(&bytes).ok()?;
    callers
        .lock()
        .expect("nobody panicked")
        .insert(hello.from, hello.life);
    // Discard all input until the member closes the connection.
    while stream.read(&mut [0; 4096]).ok()? > 0 {}
    Some(())
}

/// Sends `hello` to the peer port of the member on client port `port`. Returns the connection and
/// the reply.
pub fn call(port: u16, hello: &Hello) -> (TcpStream, HelloReply) {
    let mut stream = TcpStream::connect(("127.0.0.1", port + 1)).expect("it listens");
    let timeout = Some(Duration::from_secs(20));
    stream.set_read_timeout(timeout).expect("a socket");
    let mut bytes = Vec::new();
    hello.put(&mut bytes);
    stream.write_all(&bytes).expect("it takes a hello");
    let mut reader = FrameReader::new(&stream);
    let answer = reader.next_frame().expect("it answers a hello");
    let reply = HelloReply::decode(answer).expect("a reply");
    (stream, reply)
}

/// Returns a frame whose message is the kind byte `number` followed by `rest`.
pub fn framed(number: u8, rest: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_frame(&mut bytes, |to| {
        to.push(number);
        to.extend_from_slice(rest);
    });
    bytes
}
