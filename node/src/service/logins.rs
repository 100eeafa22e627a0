//! Keeps a storm of logins cheap: it repeats neither the password check nor the session.
//!
//! A remembered password is a keyed digest that includes the stored hash, so a change of the
//! password voids it. It is consulted only in the user's turn for hashing. A wrong guess holds that
//! turn for a whole hash, so the memory does not make guessing faster.

use super::budget::{ClientName, Share};
use super::call::Client;
use super::errors::{self, Status};
use crate::client_host::Host;
use quorate_base::env::threads::offload;
use quorate_kv::auth::{Credentials, ROOT};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The time for which the result of a password check is used.
const CHECKED_MS: u64 = 60_000;
/// The cost of a hash in the fair queue. That of root is less, so that it passes other users'.
pub(super) const HASH_COST: u64 = 1 << 16;
const ROOT_HASH_COST: u64 = HASH_COST / 16;
/// The TTL of a token is divided into this many periods.
const PERIODS: u64 = 100;
/// After this many logins in one period, the further logins of each user share one token.
const OWN_TOKENS_MAX: usize = 128;

/// A token, which the first login that needs it creates.
type Token = Arc<OnceCell<String>>;

#[derive(Default)]
pub(super) struct Logins {
    digest_key: Option<[u8; 32]>,
    /// The digests of each user's last correct password and last wrong one.
    checked: BTreeMap<(Arc<str>, bool), [u8; 32]>,
    checked_since_ms: u64,
    period: u64,
    own_tokens: usize,
    /// The shared tokens of this period, by user and auth revision.
    shared_tokens: BTreeMap<(Arc<str>, Option<u64>), Token>,
}

impl Logins {
    /// Forgets the checked passwords once they are too old.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if self.checked.is_empty() || now_ms >= self.checked_since_ms + CHECKED_MS {
            self.checked.clear();
            self.checked_since_ms = now_ms;
        }
    }

    fn recall(&mut self, user: &Arc<str>, digest: [u8; 32], now_ms: u64) -> Option<bool> {
        self.expire(now_ms);
        let is_known =
            |result: &bool| self.checked.get(&(Arc::clone(user), *result)) == Some(&digest);
        [true, false].into_iter().find(is_known)
    }

    /// Returns the place for a login's token. Every member stores a session for each token, so
    /// sharing them bounds that memory.
    pub(super) fn token(&mut self, credentials: &Credentials, ttl_ms: u64, now_ms: u64) -> Token {
        let period = now_ms / (ttl_ms / PERIODS).max(1);
        if std::mem::replace(&mut self.period, period) != period {
            self.own_tokens = 0;
            self.shared_tokens.clear();
        }

        if self.own_tokens < OWN_TOKENS_MAX {
            self.own_tokens += 1;
            return Arc::default();
        }

        let key = (Arc::clone(&credentials.user), credentials.revision);
        Arc::clone(self.shared_tokens.entry(key).or_default())
    }
}

impl Client {
    /// Returns whether `password` matches the stored `hash` of `user`, who belongs to `client`.
    pub(super) async fn check_password(
        &self,
        client: ClientName,
        user: Arc<str>,
        password: String,
        hash: String,
    ) -> Result<bool, Status> {
        let service = Arc::clone(&self.service);
        let new_key = || service.random(|random| random as u8);
        let key = *service.logins.lock().digest_key.get_or_insert_with(new_key);
        let salted = Sha256::new_with_prefix(key).chain_update(Sha256::digest(&hash));
        let digest: [u8; 32] = salted.chain_update(&password).finalize().into();

        let admission = &service.admission;
        let party = admission.accounts.claimant(client, Host::of(&self.caller));
        let cost = if &*user == ROOT {
            ROOT_HASH_COST
        } else {
            HASH_COST
        };
        let turn = Share::new(&admission.hashing, &party).turn(cost).await;

        // Consult the cache only in the user's turn. Otherwise, guesses would bypass the queue.
        if let Some(matches) = service
            .logins
            .lock()
            .recall(&user, digest, service.now_ms())
        {
            return Ok(matches);
        }

        let from = self.caller.clone();
        // The result is kept even if the caller has given up, so that its next attempt succeeds.
        let check = move || {
            let matches = bcrypt::verify(password, &hash).unwrap_or(false);
            if !matches {
                tracing::warn!(user = &*user, %from, "authentication failed: wrong password");
            }
            service
                .logins
                .lock()
                .checked
                .insert((user, matches), digest);
            drop(turn);
            matches
        };
        offload(check).await.ok_or(errors::STOPPED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_shared_only_in_a_storm_by_one_user_at_one_auth_revision() {
        let mut logins = Logins::default();
        let mut token = |user: &str, revision, now_ms| {
            let credentials = Credentials {
                user: user.into(),
                revision: Some(revision),
            };
            logins.token(&credentials, 300_000, now_ms)
        };
        for _ in 0..=OWN_TOKENS_MAX {
            token("ada", 1, 0).set("first".to_owned()).unwrap();
        }
        assert!(token("ada", 1, 2999).initialized());
        assert!(!token("bob", 1, 2999).initialized());
        assert!(!token("ada", 2, 2999).initialized());
        assert!(!token("ada", 1, 3000).initialized());
    }

    #[test]
    fn checked_password_is_forgotten_after_a_minute() {
        let mut logins = Logins::default();
        let ada: Arc<str> = "ada".into();
        assert_eq!(logins.recall(&ada, [1; 32], 500), None);
        logins.checked.insert((ada.clone(), true), [1; 32]);
        logins.checked.insert((ada.clone(), false), [2; 32]);
        let results = [1, 2, 3].map(|byte| logins.recall(&ada, [byte; 32], 60_499));
        assert_eq!(results, [Some(true), Some(false), None]);
        assert_eq!(logins.recall(&ada, [1; 32], 60_500), None);
    }
}
