//! Keeps clients away from data of an earlier time until the operator has checked it.
//!
//! Such data can revive revoked credentials, and a copy of a volume also has a lower revision than
//! clients have seen. Only the first member of the new history is quarantined, because the operator
//! admits clients before it adds another. An empty file in the data directory marks the quarantine,
//! so a restart does not end it.

use quorate_base::env::{Disk, OpenMode};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Why a member serves no client yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quarantined {
    /// Its data comes from a restore or from a quorum recovery.
    Rewound,
    /// Its data directory is a copy, so the revision must be raised too.
    Copied,
}

impl Quarantined {
    /// The reasons, with the one that asks for more first.
    const ALL: [Self; 2] = [Self::Copied, Self::Rewound];

    const fn file(self) -> &'static str {
        match self {
            Self::Rewound => "quarantine",
            Self::Copied => "quarantine-of-copy",
        }
    }
}

pub struct Quarantine {
    disk: Arc<dyn Disk>,
    /// Whether the file of each reason exists, in the order of the enum.
    is_marked: [AtomicBool; 2],
}

impl Quarantine {
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Self> {
        let quarantine = Self {
            disk,
            is_marked: Default::default(),
        };
        for reason in Quarantined::ALL {
            if quarantine.disk.exists(reason.file())? {
                quarantine.mark(reason).store(true, Ordering::Release);
                tracing::warn!(
                    file = quarantine.disk.display(reason.file()),
                    "this member serves no client until the operator has checked its data. To \
                     serve without that check, delete the file and restart the member"
                );
            }
        }
        Ok(quarantine)
    }

    const fn mark(&self, reason: Quarantined) -> &AtomicBool {
        &self.is_marked[reason as usize]
    }

    pub fn reason(&self) -> Option<Quarantined> {
        let is_marked = |reason: &Quarantined| self.mark(*reason).load(Ordering::Acquire);
        Quarantined::ALL.into_iter().find(is_marked)
    }

    /// Begins the quarantine. Durable on return.
    pub fn begin(&self, reason: Quarantined) -> io::Result<()> {
        self.mark(reason).store(true, Ordering::Release);
        let file = self.disk.open(reason.file(), OpenMode::OpenOrCreate)?;
        file.sync_all()?;
        self.disk.sync_dir("")
    }

    /// Ends the quarantine. Clients are admitted only once that is durable.
    pub fn end(&self) -> io::Result<()> {
        if self.reason().is_none() {
            return Ok(());
        }
        for reason in Quarantined::ALL {
            if self.disk.exists(reason.file())? {
                self.disk.remove(reason.file())?;
            }
        }
        self.disk.sync_dir("")?;
        for reason in Quarantined::ALL {
            self.mark(reason).store(false, Ordering::Release);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::sim::{Loss, SimDisk};

    #[test]
    fn quarantine_and_its_end_survive_a_power_loss() {
        let disk = SimDisk::new(0);
        let restart = || {
            disk.lose_power(Loss::Torn);
            Quarantine::open(disk.door()).unwrap()
        };
        assert_eq!(restart().reason(), None);
        restart().begin(Quarantined::Copied).unwrap();
        restart().begin(Quarantined::Rewound).unwrap();
        assert_eq!(restart().reason(), Some(Quarantined::Copied));
        restart().end().unwrap();
        assert_eq!(restart().reason(), None);
    }
}
