//! The latest known incarnation of each peer (W7).
//!
//! A peer whose disk was wiped, swapped or rolled back must not rejoin under its old member ID. The
//! same file stores the seed addresses that a member contacts while it knows no other member.
//!
//! [`decide`] is a pure function. [`PeersSeen`] stores its inputs in a small file with two copies.
//! A newly accepted incarnation is durable before the peer's first message is handled.

use super::error::{Error, is_full, misplaced};
use super::twin::{self, Found, Small, Twin};
use quorate_base::codec::codec;
use quorate_base::env::{Disk, OpenMode};
use quorate_base::incarnation::{PeerIncarnation, PeerStart};
use quorate_raft::{MemberId, mark};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

const PEERS_FILE: &str = "peers";
/// The text that an administrator writes into the `peers` file to reset the list of known peers.
const NONE_SEEN: &[u8] = b"none";
const PEER_BYTES: usize = 56;
/// The maximum number of recorded peers. [`PeersSeen::retain`] removes former members.
const PEERS_MAX: usize = 1024;
const SEEDS_BYTES_MAX: usize = 64 << 10;

/// The result of comparing the incarnation a peer presents with the one recorded for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerDecision {
    /// The peer presents the incarnation that is already recorded, so nothing is written.
    Accept,
    /// The peer has restarted. Its new incarnation must be recorded durably before it is accepted.
    AcceptNew,
    /// No incarnation is recorded for the peer. Its identity must be verified before one is.
    Unseen,
    /// The peer contradicts the recorded incarnation and must be rejected for this reason.
    Refuse(PeerRefusal),
}

/// The reason why a peer's data directory is not accepted under its member ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRefusal {
    /// A different directory is recorded for this member ID.
    OtherDirectory,
    /// A later incarnation is recorded: the peer's disk was rolled back, or the connection is old.
    OlderStart {
        /// The latest incarnation recorded for the peer.
        seen: PeerStart,
        /// The lower start counter that the peer presented.
        claimed: u64,
    },
    /// Another process presented the same incarnation, so the peer's data directory was copied.
    CopiedDirectory {
        /// The recorded incarnation, which has the same counter but a different boot nonce.
        seen: PeerStart,
    },
}

impl fmt::Display for PeerRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherDirectory => {
                f.write_str("its data directory differs from the one recorded for this member ID")
            }
            Self::OlderStart { seen, claimed } => {
                write!(
                    f,
                    "its data directory is at incarnation {claimed}, but a later one was already \
                     seen: {seen:?}"
                )
            }
            Self::CopiedDirectory { .. } => {
                f.write_str("another process is running on a copy of the same data directory")
            }
        }
    }
}

/// Decides whether to accept a peer, given its latest recorded incarnation.
pub fn decide(seen: Option<&PeerIncarnation>, claimed: &PeerIncarnation) -> PeerDecision {
    let Some(seen) = seen else {
        return PeerDecision::Unseen;
    };
    if seen.directory != claimed.directory {
        mark!("peer: has another directory");
        return PeerDecision::Refuse(PeerRefusal::OtherDirectory);
    }

    let seen = seen.start;
    let claimed = claimed.start;
    match claimed.incarnation.cmp(&seen.incarnation) {
        std::cmp::Ordering::Less => PeerDecision::Refuse(PeerRefusal::OlderStart {
            seen,
            claimed: claimed.incarnation,
        }),
        std::cmp::Ordering::Equal if claimed.boot_nonce != seen.boot_nonce => {
            mark!("peer: runs on a copy");
            PeerDecision::Refuse(PeerRefusal::CopiedDirectory { seen })
        }
        std::cmp::Ordering::Equal => PeerDecision::Accept,
        std::cmp::Ordering::Greater => PeerDecision::AcceptNew,
    }
}

/// The durable list of each peer's latest known incarnation.
pub struct PeersSeen {
    file: Twin<PeerList>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PeerList {
    seen: BTreeMap<MemberId, PeerIncarnation>,
    /// The addresses of the cluster's members at the time this member joined.
    seeds: Vec<String>,
}

codec! {
    struct PeerList { seen, seeds }
}

impl PeerList {
    fn known(&self) -> KnownPeers {
        KnownPeers {
            seen: self.seen.keys().copied().collect(),
            has_seeds: !self.seeds.is_empty(),
        }
    }
}

/// What a data directory knows about other members, apart from its logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownPeers {
    /// The peers that have ever connected.
    pub seen: BTreeSet<MemberId>,
    /// Whether the member had the addresses of others when it was created.
    pub has_seeds: bool,
}

impl KnownPeers {
    /// Returns whether the cluster has ever had another member.
    pub fn knows_others(&self) -> bool {
        !self.seen.is_empty() || self.has_seeds
    }
}

impl Small for PeerList {
    const MAGIC: [u8; 7] = *b"QRT-PER";
}

impl PeersSeen {
    /// Reads the list, and rejects one that is damaged, missing or from another directory. Without
    /// the list, a peer whose disk was wiped or rolled back could vote (N9). No crash damages both
    /// copies, and they are written before the directory belongs to a member (`must_exist`).
    ///
    /// An administrator who is sure that no such peer exists can reset the list by writing
    /// `NONE_SEEN` to the file. If the other copy is valid, that text is treated as damage.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory_id: [u8; 16],
        must_exist: bool,
    ) -> Result<Self, Error> {
        let mode = OpenMode::Existing;
        let found = Self::read(&*disk, directory_id, must_exist, mode)?;

        if let Some(mut file) = Twin::adopt(Arc::clone(&disk), PEERS_FILE, &found) {
            return match file.repair() {
                // If the disk is too full to repair one copy of the list, rely on the other copy.
                Err(Error::Io { source, .. }) if is_full(&source) => Ok(Self { file }),
                repaired => repaired.map(|()| Self { file }),
            };
        }

        // Neither copy is valid, so the directory is unjoined or the list was reset manually.
        // Only a reset is stored now. `begin` writes the list of a new member.
        let mut file = Twin::new(disk, PEERS_FILE, directory_id, PeerList::default());
        if !found.is_missing() {
            file.repair()?;
        }
        Ok(Self { file })
    }

    /// Reads the list, and fails if a start must reject it.
    fn read(
        disk: &dyn Disk,
        directory_id: [u8; 16],
        must_exist: bool,
        mode: OpenMode,
    ) -> Result<Found<PeerList>, Error> {
        let refused = |what: &str| Error::Foreign {
            path: disk.display(""),
            found: format!("has {what} list of known peers ({PEERS_FILE:?})"),
            remedy: "Replace this member with a new one that has an empty directory. \
                     Alternatively, if you are sure that no peer's disk has been wiped, swapped or \
                     restored from a copy, write the word \"none\" to that file to reset the list.",
        };

        let found = Found::read(disk, PEERS_FILE, Some(directory_id), mode).map_err(misplaced)?;
        if found.newest().is_some() {
            return Ok(found);
        }

        // Without a valid copy, accept only a reset, or an unjoined directory that has no list yet.
        let text = twin::read(disk, PEERS_FILE, mode)?;
        let is_reset = text.is_some_and(|text| text.trim_ascii() == NONE_SEEN);
        if found.is_missing() && must_exist {
            return Err(refused("lost its"));
        }
        if !found.is_missing() && !is_reset {
            return Err(refused("a damaged"));
        }
        Ok(found)
    }

    /// Reads the list without changing anything.
    ///
    /// # Errors
    /// The same as [`PeersSeen::open`].
    pub fn examine(
        disk: &dyn Disk,
        directory_id: [u8; 16],
        must_exist: bool,
    ) -> Result<KnownPeers, Error> {
        let found = Self::read(disk, directory_id, must_exist, OpenMode::ReadOnly)?;
        let known = found.newest().map(|record| record.content.known());
        Ok(known.unwrap_or_default())
    }

    /// Rewrites a damaged copy of the list.
    pub fn scrub(&mut self) -> Result<(), Error> {
        self.file.scrub()
    }

    /// Durably writes an empty peer list into `dir`, when converting from another format.
    pub fn write_converted(
        disk: Arc<dyn Disk>,
        dir: &str,
        directory_id: [u8; 16],
        seeds: &[String],
    ) -> Result<(), Error> {
        let file = Twin::new(
            disk,
            &format!("{dir}/{PEERS_FILE}"),
            directory_id,
            PeerList::default(),
        );
        Self { file }.begin(seeds)
    }

    fn list(&self) -> &PeerList {
        &self.file.current().content
    }

    /// Durably writes a new member's peer list, which has only the cluster addresses in `seeds`.
    /// Call this before the data directory is assigned to the member.
    pub fn begin(&mut self, seeds: &[String]) -> Result<(), Error> {
        let mut bytes = 0;
        let fitting = seeds.iter().take_while(|seed| {
            bytes += 4 + seed.len();
            bytes <= SEEDS_BYTES_MAX
        });
        self.file.write(PeerList {
            seen: BTreeMap::new(),
            seeds: fitting.cloned().collect(),
        })
    }

    /// Returns the addresses saved at join time, to contact while no other member is known.
    pub fn seeds(&self) -> &[String] {
        &self.list().seeds
    }

    /// Returns what the list says about other members.
    pub fn known(&self) -> KnownPeers {
        self.list().known()
    }

    /// Decides whether to accept a peer. A newly accepted incarnation is durable on return. A peer
    /// without a record is accepted only if it is `known` to be the member that it claims to be.
    pub fn introduce(
        &mut self,
        peer: MemberId,
        claimed: PeerIncarnation,
        known: bool,
    ) -> Result<PeerDecision, Error> {
        let decision = decide(self.list().seen.get(&peer), &claimed);
        match decision {
            PeerDecision::AcceptNew => {}
            PeerDecision::Unseen if known && self.is_full() => {
                return Err(Error::TooLarge {
                    what: "the list of peers",
                    bytes: PEER_BYTES * (PEERS_MAX + 1),
                    bytes_max: PEER_BYTES * PEERS_MAX,
                });
            }
            PeerDecision::Unseen if known => {}
            other => return Ok(other),
        }

        // Update the list in memory only after the write, or a restart would forget the peer.
        let mut list = self.list().clone();
        list.seen.insert(peer, claimed);
        self.file.write(list)?;
        Ok(PeerDecision::AcceptNew)
    }

    /// Returns the latest incarnation recorded for `peer`, or `None` if there is no record of it.
    pub fn start_of(&self, peer: MemberId) -> Option<PeerStart> {
        self.list().seen.get(&peer).map(|seen| seen.start)
    }

    /// Returns whether the list is at its limit, so that no additional peer can be recorded.
    pub fn is_full(&self) -> bool {
        self.list().seen.len() >= PEERS_MAX
    }

    /// Forgets all peers except `members`. Former members cannot connect, so they need no record.
    pub fn retain(&mut self, members: &BTreeSet<MemberId>) -> Result<(), Error> {
        let mut list = self.list().clone();
        list.seen.retain(|peer, _| members.contains(peer));
        if list.seen.len() < self.list().seen.len() {
            self.file.write(list)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::RealDisk;
    use quorate_base::env::sim::SimDisk;
    use quorate_base::incarnation::OwnIncarnation;

    fn life() -> PeerIncarnation {
        start(5, 9)
    }

    fn start(incarnation: u64, boot_nonce: u64) -> PeerIncarnation {
        OwnIncarnation::new([1; 16], incarnation, boot_nonce).told_to(1)
    }

    fn open(disk: &Arc<dyn Disk>, must_exist: bool) -> Result<PeersSeen, Error> {
        PeersSeen::open(Arc::clone(disk), [9; 16], must_exist)
    }

    #[test]
    fn member_that_has_met_no_peer_knows_of_others_from_its_seeds() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let seeds = ["http://a:1".to_owned()];
        open(&disk, false).unwrap().begin(&seeds).unwrap();
        assert!(open(&disk, true).unwrap().known().knows_others());
    }

    #[test]
    fn n9_missing_peer_list_is_accepted_only_before_joining_a_cluster() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let mut seen = open(&disk, false).unwrap();
        assert!(!seen.known().knows_others());
        let error = open(&disk, true).err().expect("a member had one");
        assert!(
            error.is_refusal() && error.to_string().contains("none"),
            "{error}"
        );
        let seeds = ["http://a:1".to_owned(), "http://b:1".to_owned()];
        seen.begin(&seeds).unwrap();
        let mut seen = open(&disk, true).unwrap();
        seen.introduce(MemberId(3), life(), true).unwrap();
        assert_eq!(open(&disk, true).unwrap().seeds(), seeds);
        // The list of another directory is rejected.
        let other = PeersSeen::open(Arc::clone(&disk), [8; 16], true).err();
        assert!(other.expect("another directory's list").is_refusal());
        // A manual reset takes effect only if no valid copy remains.
        let by_hand = || std::fs::write(root.path().join(PEERS_FILE), "none\n").unwrap();
        by_hand();
        assert!(
            open(&disk, true).unwrap().known().knows_others(),
            "the copy is good"
        );
        by_hand();
        std::fs::write(root.path().join("peers.copy"), "damaged").unwrap();
        for _ in 0..2 {
            assert!(!open(&disk, true).unwrap().known().knows_others());
        }
    }

    #[test]
    fn restarted_peer_is_accepted_but_rolled_back_or_copied_one_is_not() {
        let seen = life().start;
        let other = OwnIncarnation::new([2; 16], 6, 1).told_to(1);
        let older = PeerRefusal::OlderStart { seen, claimed: 4 };
        let copied = PeerRefusal::CopiedDirectory { seen };
        let claims = [
            (life(), PeerDecision::Accept),
            (start(6, 1), PeerDecision::AcceptNew),
            (start(4, 9), PeerDecision::Refuse(older)),
            (start(5, 8), PeerDecision::Refuse(copied)),
            (other, PeerDecision::Refuse(PeerRefusal::OtherDirectory)),
        ];
        for (claimed, expected) in claims {
            assert_eq!(decide(Some(&life()), &claimed), expected, "{claimed:?}");
        }
        assert_eq!(decide(None, &life()), PeerDecision::Unseen);
    }

    #[test]
    fn new_peer_is_recorded_only_after_its_identity_is_verified() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let mut seen = open(&disk, false).unwrap();
        let peer = MemberId(3);
        let forged = OwnIncarnation::new([2; 16], 1 << 40, 1).told_to(1);
        assert_eq!(
            seen.introduce(peer, forged, false).unwrap(),
            PeerDecision::Unseen
        );
        assert_eq!(
            seen.introduce(peer, life(), true).unwrap(),
            PeerDecision::AcceptNew
        );
        // Once a peer is recorded, its directory ID is enough to authenticate it after it restarts.
        assert_eq!(
            seen.introduce(peer, start(6, 1), false).unwrap(),
            PeerDecision::AcceptNew
        );
    }

    #[test]
    fn n9_damaged_peer_list_is_rejected_instead_of_treated_as_empty() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let mut seen = open(&disk, false).unwrap();
        seen.begin(&["http://a:1".to_owned()]).unwrap();
        seen.introduce(MemberId(3), life(), true).unwrap();
        let [list, copy] = ["peers", "peers.copy"].map(|name| root.path().join(name));
        let whole = std::fs::read(&list).unwrap();
        // Bytes after the record are ignored.
        let length = 16 + quorate_base::codec::u32_at(&whole, 12) as usize;
        for at in 0..length {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped[..], &whole[..at]] {
                std::fs::write(&list, damaged).unwrap();
                std::fs::write(&copy, &whole).unwrap();
                let seen = open(&disk, true).expect("the copy is whole");
                assert!(seen.known().knows_others(), "byte {at}");
                for file in [&list, &copy] {
                    std::fs::write(file, damaged).unwrap();
                }
                let error = open(&disk, true).err();
                let error = error.expect("both are damaged, or cut short");
                assert!(error.is_refusal(), "{error}");
            }
        }
    }

    #[test]
    fn a_rolled_back_peer_is_refused_after_a_restart_too() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let mut seen = open(&disk, false).unwrap();
        let peer = MemberId(3);
        seen.introduce(peer, life(), true).unwrap();
        let mut seen = open(&disk, false).unwrap();
        let refusal = PeerRefusal::OlderStart {
            seen: life().start,
            claimed: 4,
        };
        assert_eq!(
            seen.introduce(peer, start(4, 9), true).unwrap(),
            PeerDecision::Refuse(refusal)
        );
        seen.retain(&BTreeSet::new()).unwrap();
        let mut seen = open(&disk, true).unwrap();
        assert_eq!(
            seen.introduce(peer, start(4, 9), true).unwrap(),
            PeerDecision::AcceptNew
        );
    }

    #[test]
    fn failed_write_leaves_the_in_memory_peer_list_unchanged() {
        let disk = SimDisk::new(0);
        let mut seen = open(&disk.door(), false).unwrap();
        disk.set_full(true);
        assert!(seen.introduce(MemberId(3), life(), true).is_err());
        disk.set_full(false);
        let decision = seen.introduce(MemberId(3), life(), true).unwrap();
        assert_eq!(decision, PeerDecision::AcceptNew, "it is written now");
        let mut seen = open(&disk.door(), true).unwrap();
        let decision = seen.introduce(MemberId(3), life(), true).unwrap();
        assert_eq!(decision, PeerDecision::Accept);
        disk.stop_after(0);
        assert!(seen.retain(&BTreeSet::new()).is_err());
        assert!(seen.known().knows_others(), "nor is it forgotten");
    }

    #[test]
    fn f12_restarted_peer_is_recorded_on_a_full_disk() {
        let disk = SimDisk::new(0);
        let mut seen = open(&disk.door(), false).unwrap();
        seen.introduce(MemberId(3), life(), true).unwrap();
        disk.set_full(true);
        let decision = seen.introduce(MemberId(3), start(6, 1), true).unwrap();
        assert_eq!(decision, PeerDecision::AcceptNew);
        let mut seen = open(&disk.door(), true).unwrap();
        let decision = seen.introduce(MemberId(3), start(6, 1), true).unwrap();
        assert_eq!(decision, PeerDecision::Accept);
    }

    #[test]
    fn full_peer_list_accepts_new_peers_after_former_members_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path()));
        let mut seen = open(&disk, false).unwrap();
        let many = (1..=PEERS_MAX as u64).map(|peer| (MemberId(peer), life()));
        let mut list = seen.list().clone();
        list.seen.extend(many);
        seen.file.write(list).unwrap();
        assert!(seen.is_full());
        let refused = seen.introduce(MemberId(5000), life(), true);
        assert!(matches!(refused, Err(Error::TooLarge { .. })));
        seen.retain(&BTreeSet::from([MemberId(7), MemberId(9000)]))
            .unwrap();
        assert_eq!(
            seen.introduce(MemberId(5000), life(), true).unwrap(),
            PeerDecision::AcceptNew
        );
    }
}
