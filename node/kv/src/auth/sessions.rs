//! The auth tokens that this member knows.
//!
//! As in etcd, tokens are kept only in memory, and each member tracks their last use separately. A
//! client whose token is rejected logs in again. Applying a command writes to this table but never
//! reads it, so the table may differ between members.

use super::types::{Credentials, Login, TokenDigest};
use crate::memory::{SESSION_BYTES, allocated};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most memory of all sessions. A login is never rejected for memory, so it evicts others.
const BYTES_MAX: u64 = 16 << 20;
/// How often expired sessions are removed.
const EXPIRY_INTERVAL_MS: u64 = 10_000;

/// The two clocks of a member at one moment, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionTime {
    /// The monotonic clock, by which tokens expire.
    pub monotonic_ms: u64,
    /// The cluster's time, which gives the age of a login that is applied late.
    pub unix_ms: u64,
}

#[derive(Default)]
pub struct Sessions {
    /// Each login with the monotonic time at which it expires.
    logins: BTreeMap<TokenDigest, (Login, u64)>,
    /// The number of logins that remained after expired ones were last removed.
    kept: usize,
    /// The monotonic time at which expired logins were last removed.
    expired_ms: u64,
    memory_bytes: u64,
}

fn memory_bytes(login: &Login) -> u64 {
    SESSION_BYTES + allocated(login.credentials.user.len())
}

impl Sessions {
    /// Adds a login that the leader proposed at `stamp_ms`.
    pub fn add(&mut self, login: Login, stamp_ms: u64, now: SessionTime) {
        if self.logins.len() > 2 * self.kept {
            self.remove_expired(now.monotonic_ms);
        }
        if self.memory_bytes >= BYTES_MAX {
            self.remove_expired(now.monotonic_ms);
            self.evict();
        }
        let age_ms = now.unix_ms.saturating_sub(stamp_ms);
        let left_ms = login.ttl_ms.saturating_sub(age_ms);
        let expiry_ms = now.monotonic_ms.saturating_add(left_ms);
        self.memory_bytes += memory_bytes(&login);
        if let Some((replaced, _)) = self.logins.insert(login.token, (login, expiry_ms)) {
            self.memory_bytes -= memory_bytes(&replaced);
        }
    }

    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Frees the memory of expired sessions, unless that was done recently.
    pub fn expire(&mut self, monotonic_ms: u64) {
        if monotonic_ms.saturating_sub(self.expired_ms) >= EXPIRY_INTERVAL_MS {
            self.remove_expired(monotonic_ms);
        }
    }

    fn remove_expired(&mut self, monotonic_ms: u64) {
        let expired = self
            .logins
            .extract_if(.., |_, login| login.1 <= monotonic_ms);
        self.memory_bytes -= expired.map(|(_, it)| memory_bytes(&it.0)).sum::<u64>();
        self.kept = self.logins.len();
        self.expired_ms = monotonic_ms;
    }

    /// Frees an eighth of the memory. It removes the least recently used sessions of the users that
    /// hold the most, so that a storm of logins does not log out other users.
    fn evict(&mut self) {
        let mut newest_first = Vec::from_iter(self.logins.values());
        newest_first.sort_by_key(|(_, expiry_ms)| Reverse(*expiry_ms));
        let mut held = BTreeMap::<&str, u64>::new();
        let mut ranked = Vec::from_iter(newest_first.into_iter().map(|(login, _)| {
            let bytes = held.entry(&login.credentials.user).or_default();
            *bytes += memory_bytes(login);
            (*bytes, login.token)
        }));
        ranked.sort_unstable();
        while self.memory_bytes > BYTES_MAX / 8 * 7
            && let Some((login, _)) = ranked.pop().and_then(|it| self.logins.remove(&it.1))
        {
            self.memory_bytes -= memory_bytes(&login);
        }
    }

    /// Returns a token's credentials, and restarts its TTL.
    pub fn renew(&mut self, token: &TokenDigest, monotonic_ms: u64) -> Option<Credentials> {
        self.expire(monotonic_ms);
        let (login, expiry_ms) = self.logins.get_mut(token)?;
        (monotonic_ms < *expiry_ms).then(|| {
            *expiry_ms = monotonic_ms.saturating_add(login.ttl_ms);
            login.credentials.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(token: u8) -> Login {
        Login {
            token: [token; 32],
            credentials: Credentials {
                user: "ada".into(),
                revision: Some(1),
            },
            ttl_ms: 10,
        }
    }

    fn clock(monotonic_ms: u64, unix_ms: u64) -> SessionTime {
        SessionTime {
            monotonic_ms,
            unix_ms,
        }
    }

    #[test]
    fn token_is_renewed_by_use_and_removed_after_expiry() {
        let mut sessions = Sessions::default();
        sessions.add(login(1), 0, clock(0, 0));
        let known = [9, 18, 28, 29].map(|now_ms| sessions.renew(&[1; 32], now_ms).is_some());
        assert_eq!(known, [true, true, false, false]);
        sessions.add(login(2), 30, clock(30, 30));
        assert!(sessions.logins.keys().eq([&[2; 32]]));
    }

    #[test]
    fn login_storm_is_bounded_and_evicts_only_its_own_sessions() {
        let mut sessions = Sessions::default();
        sessions.add(login(255), 0, clock(0, 0));
        for number in 0..100_000_u32 {
            let mut storm = login(0);
            storm.token[..4].copy_from_slice(&number.to_be_bytes());
            storm.credentials.user = "storm".into();
            sessions.add(storm, 1, clock(1, 1));
            assert!(sessions.memory_bytes() < BYTES_MAX + 1000);
        }
        assert!(sessions.renew(&[255; 32], 2).is_some());
        sessions.expire(2 * EXPIRY_INTERVAL_MS);
        assert_eq!(sessions.memory_bytes(), 0);
    }

    #[test]
    fn future_or_replayed_login_does_not_extend_auth_token_lifetime() {
        let mut sessions = Sessions::default();
        sessions.add(login(1), 900_000, clock(0, 500));
        sessions.add(login(2), 400, clock(0, 500));
        assert_eq!(sessions.renew(&[1; 32], 10), None);
        assert_eq!(sessions.renew(&[2; 32], 0), None);
    }
}
