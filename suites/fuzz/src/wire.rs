//! Fuzzes the decoders of binary data that comes from outside the member.

use quorate_kv::Members;
use quorate_member::testing::frames::reencoded;
use quorate_member::transport::{FrameReader, HEADER_BYTES};
use quorate_node::snapshot::Snapshot;

/// Frames on the peer port. The input is also read as the body of a frame with a good checksum.
pub fn peer_frames(bytes: &[u8]) {
    let mut frames = FrameReader::new(bytes);
    while let Ok(frame) = frames.next_frame() {
        assert!(frame.len() + HEADER_BYTES <= bytes.len());
    }
    if let Some(body) = reencoded(bytes) {
        assert_eq!(reencoded(&body), Some(body));
    }
    if let Ok(members) = Members::decode(bytes) {
        assert_eq!(Members::decode(&members.encode()), Ok(members));
    }
}

/// A snapshot file of etcd or of Quorate, restored without its checksum.
pub fn snapshot_file(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, bytes).expect("space for the input");
    if let Ok(summary) = Snapshot::open(file.path(), false).and_then(Snapshot::summary) {
        assert!(summary.revision >= 1 && summary.keys <= bytes.len() as u64);
    }
}
