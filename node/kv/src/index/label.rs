//! Packs the number of a key version and its author into eight bytes.

/// The bit that marks a version number that leaves no room for an author.
const LARGE: u64 = 1 << 63;

/// A key's `version` as in etcd, and the number of the author that wrote it.
///
/// A version of 2^47 or more has no author. Only an import can create one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label(u64);

impl Label {
    /// Packs a version, which must not be negative, and an author.
    pub const fn new(version: i64, author: u16) -> Self {
        let version = version.cast_unsigned();
        if version < LARGE >> u16::BITS {
            Self(version << u16::BITS | author as u64)
        } else {
            Self(LARGE | version)
        }
    }

    /// Returns the number of puts since the key was created, or 0 for a deletion.
    pub const fn version(self) -> i64 {
        match self.0 & LARGE {
            0 => (self.0 >> u16::BITS).cast_signed(),
            _ => (self.0 ^ LARGE).cast_signed(),
        }
    }

    /// Returns the number of the author, or 0 if it is unknown.
    pub const fn author(self) -> u16 {
        match self.0 & LARGE {
            0 => self.0 as u16,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_keeps_every_version_and_never_has_a_wrong_author() {
        for (version, author) in [(0, 7), ((1 << 47) - 1, 7), (1 << 47, 0), (i64::MAX, 0)] {
            let label = Label::new(version, 7);
            assert_eq!((label.version(), label.author()), (version, author));
        }
    }
}
