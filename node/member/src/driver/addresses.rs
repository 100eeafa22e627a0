//! Checks that a data directory belongs to the member that this node is configured to be.
//!
//! The check is pure. The caller decides when to run it.

use quorate_kv as kv;

/// The directory belongs to another member than the flags describe.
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

/// A directory whose member is reached elsewhere, at a node that is reached where another member
/// is: two directories were exchanged.
pub fn check_addresses(
    id: u64,
    ours: &[String],
    members: &kv::Members,
) -> Result<(), SwappedDirectory> {
    let shares = |urls: &[String]| urls.iter().any(|url| ours.contains(url));
    let Some(us) = members.members.get(&id) else {
        return Ok(());
    };
    let other = members
        .members
        .values()
        .find(|other| other.id != id && shares(&other.peer_urls));
    match other {
        Some(other) if !shares(&us.peer_urls) => Err(SwappedDirectory {
            found: id,
            theirs: us.peer_urls.clone(),
            ours: ours.to_vec(),
            other: other.id,
        }),
        Some(_) | None => Ok(()),
    }
}
