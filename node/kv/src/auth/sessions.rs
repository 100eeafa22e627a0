//! The auth tokens that this member knows.
//!
//! As in etcd, tokens are kept only in memory, and each member tracks their last use separately. A
//! client whose token is rejected logs in again. Applying a command writes to this table but never
//! reads it, so the table may differ between members.

use super::types::{Credentials, Login, TokenDigest};
use std::collections::BTreeMap;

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
}

impl Sessions {
    /// Adds a login that the leader proposed at `stamp_ms`.
    pub fn add(&mut self, login: Login, stamp_ms: u64, now: SessionTime) {
        if self.logins.len() > 2 * self.kept {
            self.logins
                .retain(|_, (_, expiry_ms)| now.monotonic_ms < *expiry_ms);
            self.kept = self.logins.len();
        }
        let age_ms = now.unix_ms.saturating_sub(stamp_ms);
        let left_ms = login.ttl_ms.saturating_sub(age_ms);
        let expiry_ms = now.monotonic_ms.saturating_add(left_ms);
        self.logins.insert(login.token, (login, expiry_ms));
    }

    /// Returns a token's credentials, and restarts its TTL.
    pub fn renew(&mut self, token: &TokenDigest, monotonic_ms: u64) -> Option<Credentials> {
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
    fn future_or_replayed_login_does_not_extend_auth_token_lifetime() {
        let mut sessions = Sessions::default();
        sessions.add(login(1), 900_000, clock(0, 500));
        sessions.add(login(2), 400, clock(0, 500));
        assert_eq!(sessions.renew(&[1; 32], 10), None);
        assert_eq!(sessions.renew(&[2; 32], 0), None);
    }
}
