//! The operator's client certificate for the admin service, which is kept only in memory.
//!
//! The operator holds the CA key, so it can issue this certificate at any time and need not expose
//! it in a Secret. The signer is the CA that all members trust in the current rotation phase.
//! During a rotation, the operator trusts both CAs.
//!
//! Must not know: which calls are made.

use quorate_api::tls::Material;
use quorate_api::tls::client::Pem;

use super::cluster_names;
use super::store::Secrets;
use crate::certificates::{Holder, Use, renew_at_s};
use crate::platform::kubernetes::names::Names;
use crate::platform::members::Security;

/// The certificate's lifetime in seconds. It can be short, because reissuing is cheap.
const LIFE_S: i64 = 7 * 86_400;

#[derive(Debug)]
pub(in super::super) struct AdminCredentials {
    /// The digests of the signing CA and the bundle. The certificate is reissued when they change.
    mark: String,
    renew_at_s: i64,
    material: Material,
}

impl AdminCredentials {
    /// Returns the TLS settings for member calls, and reissues the certificate if needed. Without a
    /// CA, no call is possible, because the operator never falls back to plaintext (H47).
    pub(in super::super) fn security(
        kept: &mut Option<AdminCredentials>,
        secrets: &Secrets,
        names: &Names,
        now_s: i64,
    ) -> Security {
        let peer = secrets.managed.get(&Use::Peer);
        let Some((peer, signer)) = peer.and_then(|peer| Some((peer, peer.signer()?))) else {
            return Security::Missing("its certificates have not been issued yet".to_owned());
        };
        let bundle = peer.bundle(true, true);
        let mark = format!(
            "{}/{}",
            signer.bundle_hash,
            super::store::digest(bundle.as_bytes())
        );
        let fits = |caller: &&AdminCredentials| caller.mark == mark && now_s < caller.renew_at_s;
        if let Some(caller) = kept.as_ref().filter(fits) {
            return caller.shown();
        }
        let issued = match signer.issue(&cluster_names(names), Holder::Operator, now_s, LIFE_S) {
            Ok(issued) => issued,
            Err(error) => return Security::Missing(error.to_string()),
        };
        let pem = |name: &str, text: &str| Pem {
            name: name.to_owned(),
            bytes: text.as_bytes().to_vec(),
        };
        let until_s = (now_s + LIFE_S).min(signer.facts.not_after_s);
        let caller = AdminCredentials {
            mark,
            renew_at_s: renew_at_s(now_s, until_s),
            material: Material {
                trusted_ca: Some(pem("the members' CA", &bundle)),
                identity: Some((
                    pem("the operator's certificate", &issued.certificate_pem),
                    pem("the operator's key", &issued.key_pem),
                )),
                ..Material::default()
            },
        };
        kept.insert(caller).shown()
    }

    fn shown(&self) -> Security {
        Security::Encrypted {
            material: Box::new(self.material.clone()),
            mark: format!("{}/{}", self.mark, self.renew_at_s),
        }
    }
}
