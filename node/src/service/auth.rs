//! etcd's Auth service.
//!
//! Passwords are hashed and verified here, off the threads that serve requests. Neither passwords
//! nor tokens are written to the log.

use super::budget::{ClientName, Share};
use super::call::{Call, Client, Service};
use super::errors::{self, Code, Status};
use super::kv::{mismatch, propose};
use super::logins::HASH_COST;
use super::permissions::Request;
use bytes::Bytes;
use quorate_base::env::threads::offload;
use quorate_kv::auth::{Auth, AuthOp, AuthStatus, Credentials, Login, Permission, ROOT};
use quorate_kv::{Caller, Identity, Interval, Op, Response, Revision};
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use std::sync::Arc;

/// The length of a simple token's secret. 32 lowercase letters have about 150 bits of entropy.
const TOKEN_LETTERS: usize = 32;
/// The maximum password length. bcrypt would ignore further bytes.
const PASSWORD_BYTES_MAX: usize = 72;

/// A new password.
pub enum Password {
    /// The password in plaintext.
    Plain(String),
    /// A bcrypt hash of the password.
    Hashed(String),
}

impl Service {
    pub(super) fn random<const N: usize>(&self, byte: impl Fn(u64) -> u8) -> [u8; N] {
        let mut rng = self.rng.lock();
        std::array::from_fn(|_| byte(rng.next_u64()))
    }

    /// Returns a closure that hashes `plain` with a fresh salt. Rejects a password that is too
    /// long.
    pub(super) fn hasher(
        &self,
        plain: String,
    ) -> Result<impl FnOnce() -> Result<String, Status> + use<>, Status> {
        if plain.len() > PASSWORD_BYTES_MAX {
            let text = "bcrypt: password length exceeds 72 bytes";
            return Err(Status::new(Code::Unknown, text));
        }

        let cost = self.config.bcrypt_cost;
        let salt = self.random(|random| random as u8);
        Ok(move || match bcrypt::hash_with_salt(plain, cost, salt) {
            Ok(hash) => Ok(hash.format_for_version(bcrypt::Version::TwoA)),
            Err(error) => Err(Status::new(Code::Unknown, format!("bcrypt: {error}"))),
        })
    }
}

impl Client {
    /// Returns a client on the same connection that acts as the user of `token`. While auth is
    /// disabled, any token is accepted.
    pub async fn with_token(&self, token: &[u8]) -> Self {
        let credentials = self.resolve(token).await;
        let mut client = self.clone();
        client.caller.identity = match &credentials {
            Some(credentials) => Identity::User(Arc::clone(&credentials.user)),
            None => Identity::Anonymous,
        };
        client.has_bad_token = credentials.is_none();
        client.credentials = credentials;
        client.token = Some(token.into());
        client
    }

    /// Validates the auth token again, because a long-lived stream can outlast its token.
    pub(crate) async fn revalidated(&self) -> Cow<'_, Self> {
        match &self.token {
            Some(token) => Cow::Owned(self.with_token(token).await),
            None => Cow::Borrowed(self),
        }
    }

    /// Returns a client that keeps its user after the token expires, for a running call.
    pub(super) fn outliving_token(self) -> Self {
        Self {
            token: None,
            ..self
        }
    }

    /// Returns the credentials of a valid token. A simple token consists of a secret, a dot, and
    /// the log index of its login, with or without a sign.
    async fn resolve(&self, token: &[u8]) -> Option<Credentials> {
        let service = &self.service;
        let token = std::str::from_utf8(token).ok()?;
        if let Some(jwt) = &service.config.jwt {
            return jwt.verify(token, service.unix_ms());
        }

        // This member may not have applied the login yet, if another member has served it.
        let (secret, index) = token.split_once('.')?;
        if index.parse::<u64>().ok()? > service.member().applied {
            service.started().await.ok()?;
            service.handle.read_barrier().await.ok()?;
        }

        // A session only names the user. Its permissions come from the state that is served.
        service
            .handle
            .reader_for_status()?
            .session(&Sha256::digest(secret).into(), service.now_ms())
    }

    /// Runs CPU-heavy `work` on a blocking thread, when it is this client's turn for hashing.
    pub(super) async fn hashing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let share = Share::new(&self.service.admission.hashing, &self.shares.party);
        let turn = share.turn(HASH_COST).await;
        let done = offload(move || (work(), turn).0);
        done.await.ok_or(errors::STOPPED)
    }
}

impl Call<'_> {
    /// Checks a password, and returns a token for [`Client::with_token`].
    pub async fn authenticate(
        self,
        user: &str,
        password: String,
    ) -> Result<(Revision, String), Status> {
        let _meter = self.client.meter_login(user);
        let token = self.log_in(user, password).await;

        // A watch whose member has exited logs in again, and must outlast a short outage.
        token.map_err(|error| self.resumable(error, true))
    }

    /// Verifies the password against the current auth state, and issues a JWT or a simple token.
    async fn log_in(self, user: &str, password: String) -> Result<(Revision, String), Status> {
        let _entered = self.enter(Request::Authenticate).await?;
        let reader = self.client.fresh_reader(Request::Authenticate).await?;
        // An activation changes the users before the keyspace, so read them in the other order.
        let keyspaces = reader.keyspaces();
        let auth = reader.auth();
        drop(reader);

        if !auth.status.enabled {
            return Err(errors::AUTH_NOT_ENABLED);
        }
        if !self.client.service.config.takes_passwords {
            return Err(errors::AUTHENTICATION_FAILED);
        }

        // The source of a move redirects its clients before the target has their users.
        let awaits_user = keyspaces.awaits_user(&auth, user);
        let hash = match auth.user(user).map(|account| account.hash.clone()) {
            Ok(None) | Err(_) if awaits_user => return Err(errors::KEYSPACE_MOVING),
            hash => hash.or(Err(errors::AUTHENTICATION_FAILED))?,
        };
        let hash = hash.ok_or(errors::NO_PASSWORD)?;

        // The check waits in the queue of the claimed user, or of that user's keyspace.
        let claimed = Caller {
            identity: Identity::User(user.into()),
            address: None,
        };
        let name = ClientName::of(&claimed, keyspaces.of_client(user).map(Arc::as_ref));
        let matches = self
            .client
            .check_password(name.clone(), user.into(), password, hash);
        if !matches.await? {
            return Err(match awaits_user {
                true => errors::KEYSPACE_MOVING,
                false => errors::AUTHENTICATION_FAILED,
            });
        }

        // The identity is proven, so charge the connection to that user or keyspace from now on.
        let service = &self.client.service;
        service
            .admission
            .accounts
            .assign(&self.client.shares.party, name);

        // Bind the token to the auth revision read above, so a concurrent password change voids it.
        let credentials = Credentials {
            user: user.into(),
            revision: Some(auth.status.revision),
        };

        if let Some(jwt) = service.config.jwt.clone() {
            let unix_ms = service.unix_ms();
            let token = self
                .client
                .hashing(move || jwt.issue(&credentials, unix_ms))
                .await?;
            let text = "auth: token signing attempted with verify-only key";
            let token = token.ok_or_else(|| Status::new(Code::Unknown, text))?;
            return Ok((service.reader()?.revision(), token));
        }

        // In a storm of logins, a user's logins share the cell, and thus one session.
        let ttl_ms = service.config.token_ttl_ms;
        let token_cell = service
            .logins
            .lock()
            .token(&credentials, ttl_ms, service.now_ms());
        let token = token_cell
            .get_or_try_init(|| self.open_session(credentials))
            .await?;
        Ok((service.reader()?.revision(), token.clone()))
    }

    /// Creates a session on every member, and returns its token.
    async fn open_session(self, credentials: Credentials) -> Result<String, Status> {
        let service = &self.client.service;
        let secret = service.random::<TOKEN_LETTERS>(|random| b'a' + (random % 26) as u8);
        let login = Login {
            token: Sha256::digest(secret).into(),
            credentials,
            ttl_ms: service.config.token_ttl_ms,
        };

        match propose(self.client, Op::Login(login)).await? {
            // The sign makes etcd reject the token immediately. Otherwise, an etcd that replaces
            // this cluster would first wait for that index. Earlier versions accept the sign.
            (_, Response::LoggedIn(index)) => Ok(format!("{}.+{index}", secret.escape_ascii())),
            (_, other) => Err(mismatch(&other)),
        }
    }

    /// Returns the hash to store for a password.
    pub async fn hash_password(self, password: Password) -> Result<String, Status> {
        let _entered = self.enter(Request::AuthManagement).await?;
        match password {
            Password::Hashed(hash) => Ok(hash),
            Password::Plain(plain) => {
                let hasher = self.client.service.hasher(plain)?;
                self.client.hashing(hasher).await?
            }
        }
    }

    /// Changes users or roles, or switches auth on or off.
    pub async fn change_auth(self, op: AuthOp) -> Result<Revision, Status> {
        let _entered = self.enter(Request::AuthManagement).await?;
        Ok(propose(self.client, Op::Auth(op)).await?.0)
    }

    /// Returns the store revision and the auth status, like etcd's `AuthStatus`.
    pub async fn auth_status(self) -> Result<(Revision, AuthStatus), Status> {
        let credentials = self.client.credentials.as_ref();
        let has_token = self.client.has_bad_token
            || credentials.is_some_and(|credentials| credentials.revision.is_some());
        let (revision, auth) = self.read_auth(Request::AuthStatus { has_token }).await?;
        Ok((revision, auth.status))
    }

    /// Returns the store revision and the names of all users, like etcd's `UserList`.
    pub async fn users(self) -> Result<(Revision, Vec<String>), Status> {
        let (revision, auth) = self.read_auth(Request::AuthListing).await?;
        Ok((revision, auth.user_names()))
    }

    /// Returns the store revision and the names of all roles, like etcd's `RoleList`.
    pub async fn roles(self) -> Result<(Revision, Vec<String>), Status> {
        let (revision, auth) = self.read_auth(Request::AuthListing).await?;
        Ok((revision, auth.roles.keys().cloned().collect()))
    }

    /// Returns the store revision and the roles granted to `user`, like etcd's `UserGet`.
    pub async fn roles_of(self, user: &str) -> Result<(Revision, Vec<String>), Status> {
        let (revision, auth) = self.read_auth(Request::User(user)).await?;
        Ok((revision, auth.user(user)?.roles.iter().cloned().collect()))
    }

    /// Returns the store revision and the permissions of `role`, like etcd's `RoleGet`.
    ///
    /// The `root` role always reports read and write access to all keys.
    pub async fn permissions_of(self, role: &str) -> Result<(Revision, Vec<Permission>), Status> {
        let (revision, auth) = self.read_auth(Request::Role(role)).await?;
        let mut permissions = auth.role(role)?.to_vec();
        if role == ROOT {
            let interval = Interval::From(Bytes::new());
            permissions = vec![Permission {
                interval,
                reads: true,
                writes: true,
            }];
        }
        Ok((revision, permissions))
    }

    async fn read_auth(self, request: Request<'_>) -> Result<(Revision, Arc<Auth>), Status> {
        let _entered = self.enter(request).await?;
        let reader = self.client.fresh_reader(request).await?;
        Ok((reader.revision(), reader.auth()))
    }
}
