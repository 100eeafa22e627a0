//! Exchanges a user's name and password for an auth token.

use super::{Cause, auth};
use crate::etcdserverpb::AuthenticateRequest;
use http::HeaderValue;
use std::fmt;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// A user's name and password.
#[derive(Clone)]
pub(super) struct Login(AuthenticateRequest);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Login").field(&self.0.name).finish()
    }
}

impl Login {
    pub fn new(name: &str, password: &str) -> Self {
        let name = name.to_owned();
        let password = password.to_owned();
        Self(AuthenticateRequest { name, password })
    }

    /// Returns a new auth token, or `None` if authentication is disabled.
    pub async fn token(&self, channel: Channel) -> Result<Option<HeaderValue>, Status> {
        let mut stub = auth(channel);
        let mut result = stub.authenticate(self.0.clone()).await;
        // A password from a file can have a BOM and a CR, which `quorate user add` drops.
        let bare = self.0.password.trim_start_matches('\u{feff}');
        let bare = bare.trim_end_matches('\r');
        let is_wrong = |status: &Status| status.code() == Code::InvalidArgument;
        if bare != self.0.password && result.as_ref().is_err_and(is_wrong) {
            result = stub.authenticate(Self::new(&self.0.name, bare).0).await;
        }
        match result {
            Ok(response) => {
                let mut token = HeaderValue::from_str(&response.get_ref().token).ok();
                token.iter_mut().for_each(|it| it.set_sensitive(true));
                Ok(token)
            }
            Err(status) => match (Cause::of(&status), status.code()) {
                (Cause::AuthNotEnabled, _) => Ok(None),
                // etcd rejects a user who has no password with the code `Unknown`. Do not retry it.
                (Cause::AuthenticationFailed, Code::Unknown) => {
                    Err(Status::invalid_argument(status.message()))
                }
                _ => Err(status),
            },
        }
    }
}
