//! Opens the archive for a member, if its settings fit those in the cluster's replicated record.
//!
//! Each member reads its own flags and key file, and one of them may have missed a change. The
//! uploader reaches the bucket only through [`Gate`], so such a member cannot write elsewhere, in
//! plaintext or with a retired key, and cannot shorten the retention.

use crate::archive::{Archive, Opener};
use crate::error::Error;
use crate::record::{Record, Settings};
use quorate_base::codec::codec;
use quorate_base::env::locks::Mutex;
use quorate_member::config::Backup;

const SAME_SETTINGS: &str = "Give every member the same backup settings. New settings take effect \
                             when the leader and most voters have them";
const ACCEPT: &str = "If you intend that, give the leader those settings too, and run `quorate \
                      backup wait --accept-settings`";
const UNDECIDED: &str = "nothing is uploaded until the leader and most voters have the same backup \
                         settings. Give them to every member, or run `quorate backup wait \
                         --accept-settings` to take those of the leader";

/// A member's settings, as it reports them to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Declared {
    pub settings: Settings,
    /// The term whose leader an administrator asks to accept them. A later leader must not, because
    /// the administrator may have been told that the request has failed.
    pub accepted_in: Option<u64>,
    /// Why the member cannot read its files now. `settings` is then outdated or empty.
    pub problem: Option<String>,
}

codec! {
    struct Declared { settings, accepted_in, problem }
    struct Settings { url, key, retention_ms }
}

/// A member whose settings are known.
pub(super) struct Declaring {
    pub name: String,
    pub is_voter: bool,
    pub declared: Declared,
}

/// The voters of the cluster, as one member knows them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Voters {
    pub count: usize,
    pub term: u64,
    /// Whether one of them has a version before 0.3.0, which reports no settings.
    pub has_silent: bool,
}

impl Voters {
    /// Returns whether nothing may be uploaded until the leader has recorded the first settings.
    /// An upgrade keeps the backup running, but restored data waits in any case.
    pub const fn await_settings(self, record: &Record) -> bool {
        record.settings.is_none() && (record.restored.is_some() || !self.has_silent)
    }
}

pub(super) struct Gate {
    opener: Opener,
    url: String,
    retention_ms: u64,
    /// The first key in the member's file when it was last readable.
    key: Mutex<Option<u64>>,
    /// Why the member's files were unreadable at the last attempt.
    problem: Mutex<Option<String>>,
}

impl Gate {
    pub fn new(opener: Opener, backup: &Backup) -> Self {
        Self {
            opener,
            url: backup.url.trim_end_matches('/').to_owned(),
            retention_ms: backup.retention_ms.unwrap_or(0),
            key: Mutex::default(),
            problem: Mutex::default(),
        }
    }

    /// Reads the key file again, and returns the member's settings.
    pub fn reload(&self) -> Result<Settings, Error> {
        self.load().map(|(settings, _)| settings)
    }

    /// Returns the member's settings as they were last read.
    pub fn settings(&self) -> Option<Settings> {
        self.key.lock().map(|key| self.with_key(key))
    }

    /// Returns why the member's files were unreadable when they were last read.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Returns the archive with the cluster's key, wherever the member's file has it.
    pub fn open(&self, record: &Record, voters: Voters) -> Result<Archive, Error> {
        let (own, mut archive) = self.load()?;
        // Settings that need consent fail in `check` below, with a more specific message.
        if voters.await_settings(record) && !needs_consent(record, &own) {
            return Err(Error::Setting(UNDECIDED.to_owned()));
        }

        if let Some(agreed) = &record.settings {
            archive.keys.write_with(agreed.key);
        }
        self.check(record, &archive)
            .map_err(|_| rejected(record, &own))?;
        Ok(archive)
    }

    /// Fails unless an open archive still has the cluster's URL and key.
    pub fn check(&self, record: &Record, archive: &Archive) -> Result<(), Error> {
        let used = self.with_key(archive.keys.writing_id());
        let fits = match &record.settings {
            Some(agreed) => used.url == agreed.url && used.key == agreed.key,
            None => !needs_consent(record, &used),
        };
        fits.then_some(()).ok_or_else(|| rejected(record, &used))
    }

    /// Returns the retention, if objects expire and the cluster's settings are this member's.
    pub fn retention_ms(&self, record: &Record) -> Option<u64> {
        let agreed = record.settings.as_ref()?;
        let is_shared = agreed.url == self.url && agreed.retention_ms == self.retention_ms;
        Some(self.retention_ms).filter(|ms| is_shared && *ms > 0)
    }

    fn load(&self) -> Result<(Settings, Archive), Error> {
        let opened = (self.opener)();
        *self.problem.lock() = opened.as_ref().err().map(ToString::to_string);
        let archive = opened?;
        let key = archive.keys.writing_id();
        *self.key.lock() = Some(key);
        Ok((self.with_key(key), archive))
    }

    fn with_key(&self, key: u64) -> Settings {
        Settings {
            url: self.url.clone(),
            key,
            retention_ms: self.retention_ms,
        }
    }
}

fn rejected(record: &Record, own: &Settings) -> Error {
    let agreed = record.settings.as_ref().unwrap_or(own);
    let why = difference(record, agreed, own).unwrap_or_default();
    Error::Setting(format!("this member uploads nothing, because it has {why}"))
}

/// Returns whether the settings would end the encryption, or return to a retired key.
fn needs_consent(record: &Record, wanted: &Settings) -> bool {
    wanted.key == 0 && record.is_encrypted() || record.retired_keys.contains(&wanted.key)
}

/// Returns whether a leader with the settings `own` records them. `members` includes it.
pub(super) fn adopts(
    record: &Record,
    own: &Settings,
    members: &[Declaring],
    voters: Voters,
) -> bool {
    let mut agreeing = members
        .iter()
        .filter(|member| member.declared.settings == *own);
    let has_majority = 2 * agreeing.clone().filter(|it| it.is_voter).count() > voters.count;
    // A majority is enough, unless the change weakens the encryption. An administrator's consent is
    // enough even without a majority.
    let is_wanted = has_majority && !needs_consent(record, own);
    let is_accepted = agreeing.any(|member| member.declared.accepted_in == Some(voters.term));
    record.settings.as_ref() != Some(own) && (is_wanted || is_accepted)
}

/// Describes the first member that cannot read its settings, or whose settings differ from the
/// cluster's. Until the cluster has some, the most common ones stand in for them.
pub(super) fn dissent(record: &Record, members: &[Declaring]) -> Option<String> {
    let all = members.iter().map(|it| &it.declared.settings);
    // In a tie, the advice must not be to remove a key.
    let rank = |one: &&Settings| (all.clone().filter(|it| it == one).count(), one.key != 0);
    let agreed = record.settings.as_ref().or(all.clone().max_by_key(rank))?;

    members.iter().find_map(|Declaring { name, declared, .. }| {
        if let Some(why) = &declared.problem {
            return Some(format!(
                "member {name} cannot read its backup settings: {why}"
            ));
        }
        let why = difference(record, agreed, &declared.settings)?;
        Some(format!("member {name} has {why}"))
    })
}

/// Describes how a member's settings differ from the cluster's, with the remedy.
fn difference(record: &Record, agreed: &Settings, own: &Settings) -> Option<String> {
    let what = if own.key == 0 && (record.is_encrypted() || agreed.key != 0) {
        "no encryption key, but the backup is encrypted".to_owned()
    } else if record.retired_keys.contains(&own.key) {
        format!("the retired encryption key {:016x}", own.key)
    } else if own.url != agreed.url {
        format!("the backup URL {} instead of {}", own.url, agreed.url)
    } else if own.key != agreed.key && agreed.key == 0 {
        "an encryption key, but the backup is not encrypted".to_owned()
    } else if own.key != agreed.key {
        format!(
            "the encryption key {:016x} instead of {:016x}",
            own.key, agreed.key
        )
    } else if own.retention_ms != agreed.retention_ms {
        let [own_s, agreed_s] = [own, agreed].map(|settings| settings.retention_ms / 1000);
        format!("a retention of {own_s} s instead of {agreed_s} s")
    } else {
        return None;
    };

    Some(match needs_consent(record, own) {
        true => format!("{what}. Correct its key file. {ACCEPT}"),
        false => format!("{what}. {SAME_SETTINGS}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: Voters = Voters {
        count: 3,
        term: 7,
        has_silent: false,
    };

    fn with_key(key: u64) -> Settings {
        Settings {
            key,
            ..Settings::default()
        }
    }

    fn record_of(keys: &[u64]) -> Record {
        let mut record = Record::default();
        keys.iter().for_each(|key| record.adopt(with_key(*key)));
        record
    }

    fn members(keys: &[u64], is_accepted: bool) -> Vec<Declaring> {
        let member = |(number, key): (usize, &u64)| Declaring {
            name: format!("m{number}"),
            is_voter: true,
            declared: Declared {
                settings: with_key(*key),
                accepted_in: (is_accepted && number + 1 == keys.len()).then_some(THREE.term),
                problem: None,
            },
        };
        keys.iter().enumerate().map(member).collect()
    }

    #[test]
    fn leader_adopts_its_settings_with_a_majority_or_with_consent() {
        // The first member leads, and the last one has received the consent, if any.
        type Keys = &'static [u64];
        let cases: [(&str, Keys, Keys, bool, bool); 13] = [
            ("the first settings", &[], &[1, 1], false, true),
            ("the first report", &[], &[1], false, false),
            ("the first leader differs", &[], &[0, 1, 1], false, false),
            ("no change", &[1], &[1, 1, 1], true, false),
            ("a rotation", &[1], &[2, 2, 1], false, true),
            (
                "a new key on the leader only",
                &[1],
                &[2, 1, 1],
                false,
                false,
            ),
            (
                "a new key on the followers only",
                &[1],
                &[1, 2, 2],
                true,
                false,
            ),
            ("the others are down", &[1], &[2], true, true),
            ("encryption starts", &[0], &[1, 0, 1], false, true),
            ("encryption would end", &[1], &[0, 0, 0], false, false),
            ("encryption ends", &[1], &[0, 0, 0], true, true),
            ("a retired key", &[1, 2], &[1, 1, 1], false, false),
            (
                "consent to other settings",
                &[1, 2],
                &[1, 1, 3],
                true,
                false,
            ),
        ];
        for (case, recorded, keys, is_accepted, expected) in cases {
            let members = members(keys, is_accepted);
            let adopted = adopts(&record_of(recorded), &with_key(keys[0]), &members, THREE);
            assert_eq!(adopted, expected, "{case}");
        }
    }

    #[test]
    fn upgrade_waits_for_settings_only_if_the_data_was_restored() {
        let mixed = Voters {
            has_silent: true,
            ..THREE
        };
        for (restored, expected) in [(None, false), (Some(5), true)] {
            let record = Record {
                restored,
                ..Record::default()
            };
            let adopted = adopts(&record, &with_key(0), &members(&[0], false), mixed);
            assert!(!adopted);
            assert_eq!(mixed.await_settings(&record), expected);
        }
    }

    #[test]
    fn consent_does_not_reach_the_next_leader() {
        let later = Voters { term: 8, ..THREE };
        let members = members(&[0, 0], true);
        assert!(adopts(&record_of(&[1]), &with_key(0), &members, THREE));
        assert!(!adopts(&record_of(&[1]), &with_key(0), &members, later));
    }

    #[test]
    fn status_names_the_member_that_differs() {
        let record = record_of(&[1, 2]);
        assert_eq!(dissent(&record, &members(&[2, 2], false)), None);
        let said = dissent(&record, &members(&[2, 1], false)).unwrap();
        assert!(said.starts_with("member m1 has the retired"), "{said}");
        assert!(said.ends_with("--accept-settings`"), "{said}");

        let said = dissent(&record_of(&[]), &members(&[0, 1], false)).unwrap();
        assert!(said.starts_with("member m0 has no encryption"), "{said}");
        let said = dissent(&record_of(&[]), &members(&[1, 0, 0], false)).unwrap();
        assert!(said.starts_with("member m0 has an encryption"), "{said}");
        let mut unreadable = members(&[2, 2], false);
        unreadable[1].declared.problem = Some("no such file".to_owned());
        let said = dissent(&record, &unreadable).unwrap();
        assert!(said.starts_with("member m1 cannot read"), "{said}");
    }
}
