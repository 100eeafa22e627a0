//! The auth tokens that this member knows.
//!
//! As in etcd, tokens are kept only in memory, and each member tracks their last use separately. A
//! client whose token is rejected logs in again. Applying a command writes to this table but never
//! reads it, so the table may differ between members.

use super::types::{Credentials, Login, TokenDigest};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Sessions {
    /// With when each was used last, ms since 1970.
    logins: BTreeMap<TokenDigest, (Login, u64)>,
    /// How many were left when the expired ones were last removed.
    kept: usize,
}

impl Sessions {
    pub fn add(&mut self, login: Login, unix_ms: u64) {
        if self.logins.len() > 2 * self.kept {
            self.logins
                .retain(|_, (login, used_ms)| unix_ms.saturating_sub(*used_ms) < login.ttl_ms);
            self.kept = self.logins.len();
        }
        self.logins.insert(login.token, (login, unix_ms));
    }

    /// Whose token this is; using it gives it its whole time again.
    pub fn renew(&mut self, token: &TokenDigest, unix_ms: u64) -> Option<Credentials> {
        let (login, used_ms) = self.logins.get_mut(token)?;
        (unix_ms.saturating_sub(*used_ms) < login.ttl_ms).then(|| {
            *used_ms = unix_ms;
            login.credentials.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lasts_while_it_is_used_and_is_forgotten_afterwards() {
        let credentials = Credentials {
            user: "ada".into(),
            revision: Some(1),
        };
        let login = |token| Login {
            token: [token; 32],
            credentials: credentials.clone(),
            ttl_ms: 10,
        };
        let mut sessions = Sessions::default();
        sessions.add(login(1), 0);
        let known = [9, 18, 28, 29].map(|unix_ms| sessions.renew(&[1; 32], unix_ms).is_some());
        assert_eq!(known, [true, true, false, false]);
        sessions.add(login(2), 30);
        assert!(sessions.logins.keys().eq([&[2; 32]]));
    }
}
