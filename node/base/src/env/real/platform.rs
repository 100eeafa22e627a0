//! The system calls that differ between Linux and macOS.
//!
//! Each is an optimization or serves systemd, so a member is correct without it. Syncing needs no
//! code here: the standard library uses `fdatasync` on Linux and `F_FULLFSYNC` on macOS.

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use other::*;

#[cfg(target_os = "linux")]
mod linux {
    use rustix::fs::{Advice, FallocateFlags};
    use rustix::io::{Errno, ReadWriteFlags};
    use rustix::net::SendFlags;
    use std::fs::File;
    use std::io;
    use std::net::TcpStream;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// Reserves disk space for a range without changing the length of the file.
    pub fn reserve(file: &File, offset: u64, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, offset, len) {
            Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Evicts the clean pages of a range from the page cache.
    pub fn drop_cache(file: &File, offset: u64, len: u64) -> io::Result<()> {
        let len = std::num::NonZeroU64::new(len);
        match rustix::fs::fadvise(file, offset, len, Advice::DontNeed) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Returns whether the page cache could fill `buffer`. If not, it announces the read.
    pub fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<bool> {
        let len = buffer.len();
        let buffers = &mut [io::IoSliceMut::new(buffer)];
        match rustix::io::preadv2(file, buffers, offset, ReadWriteFlags::NOWAIT) {
            Ok(read) if read == len => return Ok(true),
            Ok(_) | Err(Errno::AGAIN) => {}
            Err(errno) => return Err(errno.into()),
        }

        let len = std::num::NonZeroU64::new(len as u64);
        rustix::fs::fadvise(file, offset, len, Advice::WillNeed)?;
        Ok(false)
    }

    /// Sends as many bytes as a blocking socket accepts without waiting.
    pub fn send_now(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        match rustix::net::send(stream, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            Err(Errno::AGAIN | Errno::INTR) => Ok(0),
            other => Ok(other?),
        }
    }

    /// Closes the connection when sent data stays unacknowledged for `timeout`.
    pub fn set_user_timeout(socket: &socket2::Socket, timeout: Duration) -> io::Result<()> {
        socket.set_tcp_user_timeout(Some(timeout))
    }

    /// Accepts no more output while `bytes` are waiting to be sent for the first time.
    pub fn limit_unsent(socket: &socket2::Socket, bytes: u32) -> io::Result<()> {
        socket.set_tcp_notsent_lowat(bytes)
    }

    /// Returns the address of a Unix socket in the abstract namespace.
    pub fn abstract_address(name: &str) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::fs::File;
    use std::io;
    use std::net::TcpStream;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// Does nothing on macOS. A full disk is detected later, when the range is written.
    pub fn reserve(_: &File, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    /// macOS cannot evict the pages of one file, so verification may read cached data.
    pub fn drop_cache(_: &File, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    /// Always fails, because macOS has no read that avoids the device.
    pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Sends nothing, because `MSG_DONTWAIT` is unreliable on macOS. A blocking write follows.
    pub fn send_now(_: &TcpStream, _: &[u8]) -> io::Result<usize> {
        Ok(0)
    }

    /// Does nothing on macOS. Keep-alive probes and write timeouts still close a dead connection.
    pub fn set_user_timeout(_: &socket2::Socket, _: Duration) -> io::Result<()> {
        Ok(())
    }

    /// Does nothing on macOS, which does not charge socket buffers to a memory limit.
    pub fn limit_unsent(_: &socket2::Socket, _: u32) -> io::Result<()> {
        Ok(())
    }

    /// Always fails, because only Linux has abstract Unix socket addresses.
    pub fn abstract_address(_: &str) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
