//! Chooses the CA for a certificate that all clusters of a pool (which share a client CA) accept.
//!
//! The clusters rotate their shared CA independently, so they can be in different phases.
//!
//! Pure. Must not know: Secrets, keyspaces.

use super::issue::Authority;
use super::rotation::Phase;

/// The current and the next client CA of one cluster, and the phase of their rotation.
#[derive(Clone, Copy)]
pub struct Authorities<'a> {
    pub phase: Phase,
    pub current: Option<&'a Authority>,
    pub next: Option<&'a Authority>,
}

impl<'a> Authorities<'a> {
    /// Returns the CAs that the members trust in this rotation phase, the oldest first.
    pub fn offered(self) -> Vec<&'a Authority> {
        let both = match self.phase {
            Phase::Stable => [self.current, None],
            Phase::TrustBoth | Phase::NewLeaves => [self.current, self.next],
            Phase::TrustNew => [None, self.next],
        };
        both.into_iter().flatten().collect()
    }

    fn offers(self, authority: &Authority) -> bool {
        let offered = self.offered();
        offered.iter().any(|it| it.kept() == authority.kept())
    }

    /// Whether some members may not have loaded this CA yet.
    fn is_introducing(self, authority: &Authority) -> bool {
        let is_next = self.next.is_some_and(|it| it.kept() == authority.kept());
        self.phase == Phase::TrustBoth && is_next
    }
}

/// Returns the newest CA that all these clusters trust, preferring one that is fully rolled out.
pub fn common_signer<'a>(clusters: &[Authorities<'a>]) -> Option<&'a Authority> {
    let mut common = clusters.first()?.offered();
    common.retain(|authority| clusters.iter().all(|it| it.offers(authority)));
    let is_loaded =
        |authority: &&&Authority| !clusters.iter().any(|it| it.is_introducing(authority));
    common.iter().rfind(is_loaded).or(common.last()).copied()
}

/// Returns the part of a CA's subject that distinguishes it from the other CAs of its pool.
pub fn last_word(subject: &str) -> &str {
    subject.rsplit(' ').next().unwrap_or(subject)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::{ClusterNames, Use};
    use Phase::{NewLeaves, Stable, TrustBoth, TrustNew};

    #[test]
    fn chosen_ca_is_trusted_by_both_clusters_in_any_rotation_phase() {
        let names = ClusterNames {
            cluster: "pool".to_owned(),
            namespace: "data".to_owned(),
            domain: None,
            peer_service: String::new(),
            client_services: Vec::new(),
        };
        let create = || Authority::create(&names, Use::Client, 1_000_000, 1_000).unwrap();
        let old = create();
        let new = create();
        let rotating = |phase| Authorities {
            phase,
            current: Some(&old),
            next: Some(&new),
        };
        let finished = Authorities {
            phase: Stable,
            current: Some(&new),
            next: None,
        };
        for (one, other, expected) in [
            (rotating(Stable), rotating(Stable), Some(&old)),
            (rotating(Stable), rotating(NewLeaves), Some(&old)),
            (rotating(TrustBoth), rotating(NewLeaves), Some(&old)),
            (rotating(NewLeaves), rotating(NewLeaves), Some(&new)),
            (rotating(TrustBoth), rotating(TrustNew), Some(&new)),
            (rotating(NewLeaves), finished, Some(&new)),
            (rotating(Stable), rotating(TrustNew), None),
            (rotating(Stable), finished, None),
        ] {
            for pool in [[one, other], [other, one]] {
                let signer = common_signer(&pool).map(Authority::kept);
                let phases = pool.map(|it| it.phase);
                assert!(signer == expected.map(Authority::kept), "{phases:?}");
            }
        }
    }
}
