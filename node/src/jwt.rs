//! Signs and verifies JSON Web Tokens in etcd's format, with the claims `username`, `revision` and
//! `exp`.
//!
//! Only the configured signing method is used. The algorithm that a token names never selects the
//! method.
//!
//! Must not know: users, passwords, the clock.

use crate::config::JwtSettings;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use p521::ecdsa::signature::{Signer as _, Verifier as _};
use quorate_api::tls::files::normalize;
use quorate_kv::auth::Credentials;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{self as sig, KeyPair, UnparsedPublicKey, VerificationAlgorithm};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use std::io::Read;
use std::path::Path;
use x509_parser::der_parser::parse_der;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, parse_x509_pem};

const KEY_FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn sig::RsaEncoding, &'static sig::RsaParameters),
    Ecdsa(
        &'static sig::EcdsaSigningAlgorithm,
        &'static sig::EcdsaVerificationAlgorithm,
    ),
    /// The P-521 curve, which the `ring` crate does not support.
    P521,
    Ed25519,
}

impl Method {
    pub fn named(name: &str) -> Result<Self, String> {
        Ok(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(&sig::RSA_PKCS1_SHA256, &sig::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&sig::RSA_PKCS1_SHA384, &sig::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&sig::RSA_PKCS1_SHA512, &sig::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&sig::RSA_PSS_SHA256, &sig::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&sig::RSA_PSS_SHA384, &sig::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&sig::RSA_PSS_SHA512, &sig::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Ecdsa(
                &sig::ECDSA_P256_SHA256_FIXED_SIGNING,
                &sig::ECDSA_P256_SHA256_FIXED,
            ),
            "ES384" => Self::Ecdsa(
                &sig::ECDSA_P384_SHA384_FIXED_SIGNING,
                &sig::ECDSA_P384_SHA384_FIXED,
            ),
            "ES512" => Self::P521,
            "EdDSA" => Self::Ed25519,
            _ => {
                return Err(format!(
                    "sign-method={name} is not supported; use EdDSA, or ES, HS, RS or PS followed \
                     by 256, 384 or 512"
                ));
            }
        })
    }
}

#[derive(Debug)]
enum Signer {
    Hmac(hmac::Key),
    Rsa(sig::RsaKeyPair, &'static dyn sig::RsaEncoding),
    Ecdsa(sig::EcdsaKeyPair),
    P521(p521::ecdsa::SigningKey),
    Ed25519(sig::Ed25519KeyPair),
}

impl Signer {
    fn parse(method: Method, file: &[u8]) -> Option<Self> {
        let random = &SystemRandom::new();
        let key = PrivateKeyDer::from_pem_slice(&normalize(file));
        Some(match (method, key) {
            (Method::Hmac(hash), _) if !file.is_empty() => Self::Hmac(hmac::Key::new(hash, file)),
            (Method::Rsa(padding, _), Ok(key)) => {
                let pair = sig::RsaKeyPair::from_pkcs8(key.secret_der());
                let pair = pair.or_else(|_| sig::RsaKeyPair::from_der(key.secret_der()));
                Self::Rsa(pair.ok()?, padding)
            }
            (Method::Ecdsa(curve, _), Ok(key @ PrivateKeyDer::Sec1(_))) => {
                // RFC 5915: the private key is field 2, and the public point ends the key.
                let der = key.secret_der();
                let (_, fields) = parse_der(key.secret_der()).ok()?;
                let secret = fields.as_sequence().ok()?.get(1)?.as_slice().ok()?;
                let point = &der[der.len().checked_sub(1 + 2 * secret.len())?..];
                let pair = sig::EcdsaKeyPair::from_private_key_and_public_key(
                    curve, secret, point, random,
                );
                Self::Ecdsa(pair.ok()?)
            }
            (Method::Ecdsa(curve, _), Ok(key)) => {
                Self::Ecdsa(sig::EcdsaKeyPair::from_pkcs8(curve, key.secret_der(), random).ok()?)
            }
            (Method::P521, Ok(key)) => {
                Self::P521(p521::SecretKey::from_der(key.secret_der()).ok()?.into())
            }
            (Method::Ed25519, Ok(key)) => Self::Ed25519(
                sig::Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.secret_der()).ok()?,
            ),
            _ => return None,
        })
    }

    fn public_key(&self) -> Option<Vec<u8>> {
        match self {
            Self::Hmac(_) => None,
            Self::Rsa(pair, _) => Some(pair.public_key().as_ref().to_vec()),
            Self::Ecdsa(pair) => Some(pair.public_key().as_ref().to_vec()),
            Self::P521(key) => Some(key.verifying_key().to_sec1_point(false).as_bytes().to_vec()),
            Self::Ed25519(pair) => Some(pair.public_key().as_ref().to_vec()),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<String> {
        let random = &SystemRandom::new();
        Some(match self {
            Self::Hmac(key) => BASE64.encode(hmac::sign(key, message)),
            Self::Ecdsa(pair) => BASE64.encode(pair.sign(random, message).ok()?),
            Self::P521(key) => BASE64.encode(p521::ecdsa::Signature::to_bytes(
                &key.try_sign(message).ok()?,
            )),
            Self::Ed25519(pair) => BASE64.encode(pair.sign(message)),
            Self::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, random, message, &mut signature).ok()?;
                BASE64.encode(signature)
            }
        })
    }
}

/// Issues and verifies signed tokens.
#[derive(Debug)]
pub struct Jwt {
    settings: JwtSettings,
    /// `None` if tokens are issued externally and only verified here.
    signer: Option<Signer>,
    /// The public key, or `None` if tokens are signed with a shared secret (HMAC).
    verifier: Option<Verifier>,
}

#[derive(Debug)]
enum Verifier {
    Ring(UnparsedPublicKey<Vec<u8>>),
    P521(p521::ecdsa::VerifyingKey),
}

impl Verifier {
    fn new(method: Method, key: Vec<u8>) -> Option<Self> {
        let algorithm: &dyn VerificationAlgorithm = match method {
            Method::Hmac(_) => return None,
            Method::P521 => {
                return p521::ecdsa::VerifyingKey::from_sec1_bytes(&key)
                    .ok()
                    .map(Self::P521);
            }
            Method::Rsa(_, algorithm) => algorithm,
            Method::Ecdsa(_, algorithm) => algorithm,
            Method::Ed25519 => &sig::ED25519,
        };
        Some(Self::Ring(UnparsedPublicKey::new(algorithm, key)))
    }

    fn verify(&self, message: &[u8], signature: &[u8]) -> Option<()> {
        match self {
            Self::Ring(key) => key.verify(message, signature).ok(),
            Self::P521(key) => {
                let signature = p521::ecdsa::Signature::from_slice(signature).ok()?;
                key.verify(message, &signature).ok()
            }
        }
    }
}

impl Jwt {
    /// Reads the key files.
    pub fn open(settings: &JwtSettings) -> Result<Self, String> {
        let method = Method::named(&settings.method)?;
        let signer = read_key(settings.private_key.as_deref(), |file| {
            Signer::parse(method, file)
        })?;
        let given = read_key(settings.public_key.as_deref(), |file| {
            parse_public_key(&settings.method, file)
        })?;
        let own = signer.as_ref().and_then(Signer::public_key);
        if signer.is_some() && given.is_some() && own != given {
            return Err("pub-key does not belong to priv-key; remove pub-key".to_owned());
        }
        let verifier = own.or(given).and_then(|key| Verifier::new(method, key));
        if signer.is_none() && verifier.is_none() {
            return Err("no key is configured; set priv-key=FILE".to_owned());
        }
        Ok(Self {
            settings: settings.clone(),
            signer,
            verifier,
        })
    }

    /// Issues a token. Returns `None` if there is no private key.
    pub fn issue(&self, credentials: &Credentials, unix_ms: u64) -> Option<String> {
        let header = json!({"alg": self.settings.method, "typ": "JWT"});
        let expiry = unix_ms.saturating_add(self.settings.ttl_ms).div_ceil(1000);
        let claims =
            json!({"username": *credentials.user, "revision": credentials.revision, "exp": expiry});
        let message = [header, claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = self.signer.as_ref()?.sign(message.as_bytes())?;
        Some(format!("{message}.{signature}"))
    }

    /// Returns the token's credentials if its signature is valid and it is valid at `unix_ms`.
    pub fn verify(&self, token: &str, unix_ms: u64) -> Option<Credentials> {
        let (message, signature) = token.rsplit_once('.')?;
        let signature = BASE64.decode(signature).ok()?;
        match &self.signer {
            Some(Signer::Hmac(key)) => hmac::verify(key, message.as_bytes(), &signature).ok()?,
            _ => self
                .verifier
                .as_ref()?
                .verify(message.as_bytes(), &signature)?,
        }
        let parse = |part| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let (header, claims) = message.split_once('.')?;
        let header = parse(header)?;
        let claims = parse(claims)?;
        let lifetime =
            claims.get("nbf").map_or(Some(0.0), Value::as_f64)?..claims["exp"].as_f64()?;
        let credentials = Credentials {
            user: claims["username"].as_str()?.into(),
            revision: Some(claims["revision"].as_u64()?),
        };
        let is_valid =
            header["alg"] == self.settings.method && lifetime.contains(&(unix_ms as f64 / 1000.0));
        is_valid.then_some(credentials)
    }
}

fn read_key<T>(
    path: Option<&Path>,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, String> {
    let Some(path) = path else { return Ok(None) };
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| format!("{path:?} cannot be read: {error}"))?;
    let unfit = || {
        format!(
            "{path:?} has no key for this sign-method. Generate one with the defaults of `openssl \
             genpkey`; an RSA key must have 2048, 3072 or 4096 bits"
        )
    };
    parse(&bytes).map(Some).ok_or_else(unfit)
}

/// Parses a PEM certificate or public key. The key must have the size that `method` requires.
fn parse_public_key(method: &str, file: &[u8]) -> Option<Vec<u8>> {
    let bits = |info: &SubjectPublicKeyInfo<'_>| info.subject_public_key.data.to_vec();
    let (_, pem) = parse_x509_pem(&normalize(file)).ok()?;
    let key = match pem.label.as_str() {
        "CERTIFICATE" => bits(pem.parse_x509().ok()?.public_key()),
        "RSA PUBLIC KEY" => pem.contents,
        _ => bits(&SubjectPublicKeyInfo::from_der(&pem.contents).ok()?.1),
    };
    let fits = match method {
        "EdDSA" => key.len() == 32,
        "ES256" => key.len() == 65,
        "ES384" => key.len() == 97,
        "ES512" => key.len() == 133,
        _ => key.len() > 256,
    };
    fits.then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(method: &str, private: Option<String>, public: Option<String>) -> Result<Jwt, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = |name, pem: Option<String>| {
            std::fs::write(dir.path().join(name), pem?).unwrap();
            Some(dir.path().join(name))
        };
        Jwt::open(&JwtSettings {
            method: method.to_owned(),
            private_key: file("private", private),
            public_key: file("public", public),
            ttl_ms: 5000,
        })
    }

    fn ada() -> Credentials {
        Credentials {
            user: "ada".into(),
            revision: Some(7),
        }
    }

    #[test]
    fn expired_or_modified_token_is_rejected() {
        for (method, algorithm) in [
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("ES384", &rcgen::PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &rcgen::PKCS_ED25519),
            ("HS512", &rcgen::PKCS_ED25519),
        ] {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let jwt = open(method, Some(key.serialize_pem()), None).unwrap();
            let token = jwt.issue(&ada(), 1000).unwrap();
            assert_eq!(jwt.verify(&token, 5999), Some(ada()), "{method}");
            assert_eq!(jwt.verify(&token, 6000), None, "{method}");
            for (at, letter) in token.char_indices() {
                let mut forged = token.clone();
                forged.replace_range(at..=at, if letter == 'A' { "B" } else { "A" });
                assert_eq!(jwt.verify(&forged, 1000), None, "{method} {at}");
            }
        }
    }

    #[test]
    fn public_key_verifies_and_is_never_used_as_hmac_secret() {
        let [key, other] =
            [(); 2].map(|()| rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let verifier = open("ES256", None, Some(key.public_key_pem())).unwrap();
        let token = |method, pem| {
            open(method, Some(pem), None)
                .unwrap()
                .issue(&ada(), 0)
                .unwrap()
        };
        assert_eq!(verifier.issue(&ada(), 0), None);
        assert_eq!(
            verifier.verify(&token("ES256", key.serialize_pem()), 0),
            Some(ada())
        );
        assert_eq!(
            verifier.verify(&token("ES256", other.serialize_pem()), 0),
            None
        );
        assert_eq!(
            verifier.verify(&token("HS256", key.public_key_pem()), 0),
            None
        );
        assert!(
            open(
                "ES256",
                Some(other.serialize_pem()),
                Some(key.public_key_pem())
            )
            .is_err()
        );
        assert!(open("ES384", None, Some(key.public_key_pem())).is_err());
        assert!(open("HS256", None, Some(key.public_key_pem())).is_err());
    }
}
