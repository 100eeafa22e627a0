//! The CAs that the members trust, and those that they no longer trust.
//!
//! The operator keeps CAs outside the store, so they can be restored from an earlier time than the
//! data. This record lets it notice that. The store does not know what a CA is.

use quorate_base::codec::codec;

/// The key of the record.
pub(super) const AUTHORITIES_ROW: &[u8] = b"authorities";
/// How many dropped CAs are remembered.
const DROPPED_MAX: usize = 64;

/// The digests of the present and the former CAs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    /// The UUID of the cluster that trusts `trusted`.
    pub cluster: [u8; 16],
    /// The CAs that were last declared.
    pub trusted: Vec<String>,
    /// The CAs that this cluster, or one that it was restored from, has dropped, oldest first.
    pub dropped: Vec<String>,
}

codec! {
    struct Authorities { cluster, trusted, dropped }
}

impl Authorities {
    /// Returns the record after `cluster` has declared its CAs. A restored cluster does not drop
    /// those of its source, which may still be in use there.
    pub(super) fn after(&self, cluster: [u8; 16], trusted: &[String]) -> Self {
        let mut dropped = self.dropped.clone();
        if cluster == self.cluster {
            dropped.extend_from_slice(&self.trusted);
        }
        dropped.retain(|authority| !trusted.contains(authority));
        dropped.drain(..dropped.len().saturating_sub(DROPPED_MAX));
        Self {
            cluster,
            trusted: trusted.to_vec(),
            dropped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declare(before: &Authorities, cluster: u8, trusted: &[&str]) -> Authorities {
        let trusted = Vec::from_iter(trusted.iter().map(|name| (*name).to_owned()));
        before.after([cluster; 16], &trusted)
    }

    #[test]
    fn ca_counts_as_dropped_until_it_is_trusted_again() {
        let rotating = declare(&Authorities::default(), 1, &["old", "new"]);
        assert!(rotating.dropped.is_empty());
        let rotated = declare(&rotating, 1, &["new"]);
        assert_eq!(rotated.dropped, ["old"]);
        assert_eq!(declare(&rotated, 1, &["old"]).dropped, ["new"]);
    }

    #[test]
    fn restored_cluster_inherits_dropped_cas_but_drops_none_of_its_source() {
        let source = declare(&declare(&Authorities::default(), 1, &["a"]), 1, &["b"]);
        assert_eq!(declare(&source, 2, &["c"]).dropped, ["a"]);
    }

    #[test]
    fn only_the_latest_dropped_cas_are_kept() {
        let mut record = Authorities::default();
        for number in 0..100 {
            record = declare(&record, 1, &[&number.to_string()]);
        }
        assert_eq!(record.dropped.len(), DROPPED_MAX);
        assert_eq!(record.dropped.last().unwrap(), "98");
    }
}
