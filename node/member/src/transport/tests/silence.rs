//! Tests how long the kernel may keep trying to deliver what a member has sent.

use super::*;
use quorate_base::env::{Listener, Socket};
use std::net::Shutdown;

/// The real network. It keeps the sockets that it has opened.
#[derive(Default)]
struct Observed(Mutex<Vec<Arc<ObservedSocket>>>);

struct ObservedSocket {
    real: Arc<dyn Socket>,
    silence_max: Mutex<Duration>,
}

impl Observed {
    fn silences_in_seconds(&self) -> Vec<u64> {
        let sockets = self.0.lock();
        let silences = sockets.iter().map(|socket| *socket.silence_max.lock());
        silences.map(|silence| silence.as_secs()).collect()
    }
}

impl Network for Observed {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        RealNetwork.listen(at)
    }

    fn resolve(&self, authority: &str) -> io::Result<Vec<SocketAddr>> {
        RealNetwork.resolve(authority)
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        let socket = Arc::new(ObservedSocket {
            real: RealNetwork.connect(to, timeout)?,
            silence_max: Mutex::default(),
        });
        self.0.lock().push(Arc::clone(&socket));
        Ok(socket)
    }
}

impl Socket for ObservedSocket {
    fn read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.real.read(buf)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.real.write(bytes)
    }

    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        self.real.write_now(bytes)
    }

    fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.real.set_read_timeout(timeout)
    }

    fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.real.set_write_timeout(timeout)
    }

    fn set_silence_max(&self, silence: Duration) -> io::Result<()> {
        *self.silence_max.lock() = silence;
        self.real.set_silence_max(silence)
    }

    fn shutdown(&self, how: Shutdown) {
        self.real.shutdown(how);
    }
}

#[test]
fn socket_for_entries_gets_the_short_timeout_when_its_link_ends() {
    let network = Arc::new(Observed::default());
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.dialer.network = network.clone();
    a.identify(1, 7);
    b.identify(2, 7);
    a.dial(&b, 2);
    a.wait_for_entries_connection(2);
    assert_eq!(network.silences_in_seconds(), [2, 5]);

    let link = a.transport.links.lock()[&MemberId(2)].clone();
    link.close();

    assert_eq!(network.silences_in_seconds(), [2, 2]);
}
