//! The user as which a switch calls etcd.

use super::SwitchFrom;
use crate::switch::{Fault, Rules};
use quorate_api::tls::client::Pem;
use quorate_api::tls::{Certificate, files};
use quorate_base::env::threads::offload;
use quorate_kv::auth::{Auth, ROOT};

impl SwitchFrom {
    /// Returns the user and the password, if there is a login.
    pub(super) fn password(&self) -> Result<Option<(&str, String)>, Fault> {
        let Some((user, file)) = &self.login else {
            return Ok(None);
        };

        let invalid = |why: String| Fault::Other(format!("--switch-password-file: {why}"));
        let bytes = Pem::read(file)
            .map_err(|why| invalid(why.to_string()))?
            .bytes;
        let text =
            quorate_api::text::decode(&bytes).map_err(|why| invalid(format!("{file:?} {why}")))?;

        let password = text.lines().next().filter(|line| !line.is_empty());
        let empty = || invalid(format!("{file:?} has no password in its first line"));
        Ok(Some((user, password.ok_or_else(empty)?.to_owned())))
    }

    /// Returns the common name of `--switch-cert`.
    pub(super) fn common_name(&self) -> Result<Option<String>, Fault> {
        let Some((certificate, _)) = self.material()?.identity else {
            return Ok(None);
        };

        let chain = files::certificates("--switch-cert", &certificate.bytes);
        let chain = chain.map_err(Fault::other)?;
        let own = chain.first().and_then(|der| Certificate::parse(der).ok());
        Ok(own.and_then(|it| it.common_name))
    }

    /// Checks that the members can log in as root to an etcd with these users and rules.
    pub(super) async fn check_login(&self, auth: &Auth, rules: Rules) -> Result<(), Fault> {
        if !auth.status.enabled {
            return Ok(());
        }
        let root = |name: &str| auth.user(name).ok().filter(|it| it.roles.contains(ROOT));

        let is_root = match self.password()? {
            Some((name, password)) => {
                let hash = root(name).and_then(|user| user.hash.clone());
                let matches = move || bcrypt::verify(password, &hash?).ok();
                offload(matches).await.flatten() == Some(true)
            }
            None if rules.certificates_are_users => {
                self.common_name()?.as_deref().and_then(root).is_some()
            }
            None => false,
        };

        is_root.then_some(()).ok_or_else(|| {
            Fault::other(
                "auth is enabled, and the members need a login for the new etcd. Check that they \
                 have --switch-user, for a user with the role root, and that \
                 --switch-password-file has its current password",
            )
        })
    }
}
