//! Checks that a data directory belongs to the member that this node is configured to be.

use quorate_kv as kv;
use quorate_raft::MemberId;

/// The data directory belongs to a different member than the flags describe.
#[derive(Debug, thiserror::Error)]
#[error(
    "the data directory belongs to member {found:x} with peer URLs {theirs:?}, but this node \
     advertises {ours:?}, the peer URLs of member {other:x}. Two data directories were swapped. \
     Swap them back; nothing was changed"
)]
pub struct SwappedDirectory {
    pub found: u64,
    pub theirs: Vec<String>,
    pub ours: Vec<String>,
    pub other: u64,
}

/// Detects swapped data directories. Fails if this node's peer URLs, `ours`, belong to another
/// member instead of the directory's owner, `id`.
pub fn check_addresses(
    id: MemberId,
    ours: &[String],
    members: &kv::Members,
) -> Result<(), SwappedDirectory> {
    let shares = |urls: &[String]| urls.iter().any(|url| ours.contains(url));
    let Some(us) = members.members.get(&id.0) else {
        return Ok(());
    };
    let other = members
        .members
        .values()
        .find(|other| other.id != id.0 && shares(&other.peer_urls));
    match other {
        Some(other) if !shares(&us.peer_urls) => Err(SwappedDirectory {
            found: id.0,
            theirs: us.peer_urls.clone(),
            ours: ours.to_vec(),
            other: other.id,
        }),
        Some(_) | None => Ok(()),
    }
}
